"""What really runs, and the right answers to the questions about it. ``comparison`` asks every agent."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass

from ..harness.http import Json


@dataclass(frozen=True, slots=True)
class Truth:
    """``addresses`` has every node, ``off`` those whose machine is off. Instances are named ``NODE:PORT``."""

    addresses: Mapping[str, str]
    servers: Collection[str]
    off: Collection[str]
    deployed: Collection[str]
    failing: Collection[str]

    def expected(self) -> dict[str, set[str]]:
        """A dead client is critical and still listed. A dead server may also be gone, because autopilot removes dead servers."""
        living = [node for node in self.addresses if node not in self.off]
        well = [instance for instance in self.deployed if _node_of(instance) in living and instance not in self.failing]
        expected = {
            "living members": {_words(living)},
            "instances in DNS": {_words(well)},
            "addresses in DNS": {_words({self.addresses[_node_of(instance)] for instance in well})},
            "passing instances": {_words(well)},
            "passing instances, stale": {_words(well)},
            "all instances": {_words(self.deployed)},
            "the holder of the lock": {node for node in living if node not in self.servers} or {""},
        }
        for node in self.addresses:
            dead = {"listed, critical", "not listed"} if node in self.servers else {"listed, critical"}
            expected[f"node {node}"] = dead if node in self.off else {"listed, passing"}
        return expected | {f"server {node}": {"votes"} for node in living if node in self.servers}


def instances_in(entries: Json) -> str:
    """From ``/v1/health/service``."""
    return _words(f"{entry['Node']['Node']}:{entry['Service']['Port']}" for entry in entries)


def members_in(members: Json) -> str:
    """The living ones, from ``/v1/agent/members``."""
    return _words(member["Name"] for member in members if member["Status"] == 1)


def state_in(nodes: Json, checks: Json, node: str) -> str:
    """From ``/v1/catalog/nodes`` and ``/v1/health/state/any``."""
    listed = "listed" if any(each["Node"] == node for each in nodes) else "not listed"
    return ", ".join([listed, *(check["Status"] for check in checks if check["Node"] == node and check["CheckID"] == "serfHealth")])


def _node_of(instance: str) -> str:
    return instance.partition(":")[0]


def _words(names: Iterable[str]) -> str:
    return " ".join(sorted(names))
