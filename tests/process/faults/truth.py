"""What really runs, and the right answers to the queries about it. ``comparison`` asks every agent."""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final

from ..harness.http import Json

WELL: Final = "well"


@dataclass(frozen=True, slots=True)
class Truth:
    """``addresses`` has every machine, ``off`` those that are off. Instances are named ``MACHINE:PORT``. ``nodes`` has the name of a
    machine in the cluster, if that is another one. Names are compared without their case. ``orphaned`` instances have lost their token,
    so the catalog may have dropped them."""

    addresses: Mapping[str, str]
    servers: Collection[str]
    off: Collection[str]
    deployed: Collection[str]
    failing: Collection[str]
    nodes: Mapping[str, str] = field(default_factory=dict)
    orphaned: Collection[str] = ()

    def expected(self) -> dict[str, set[str]]:
        """A dead client is critical and still listed. A dead server may also be gone, because autopilot removes dead servers."""
        living = [machine for machine in self.addresses if machine not in self.off]
        well = [instance for instance in self.deployed if _machine_of(instance) in living and instance not in self.failing]
        expected = {
            "living members": {members_at({self._node(machine): self.addresses[machine] for machine in living})},
            "passing nodes": {_words(map(self._node, living))},
            "instances in DNS": {self._instances(well)},
            "addresses in DNS": {_words({self.addresses[_machine_of(instance)] for instance in well})},
            "passing instances": {self._instances(well)},
            "passing instances, stale": {self._instances(well)},
            "the holder of the lock": {machine for machine in living if machine not in self.servers} or {""},
            "all instances": {self._names(self.deployed), self._names(set(self.deployed) - set(self.orphaned))},
        }
        for machine in self.addresses:
            dead = {"listed, critical", "not listed"} if machine in self.servers else {"listed, critical"}
            expected[f"node {machine}"] = dead if machine in self.off else {"listed, passing"}
        return expected | {f"server {machine}": {"votes"} for machine in living if machine in self.servers}

    def _node(self, machine: str) -> str:
        return self.nodes.get(machine, machine)

    def _names(self, instances: Iterable[str]) -> str:
        return _words(f"{self._node(_machine_of(each))}:{each.partition(':')[2]}" for each in instances)

    def _instances(self, instances: Iterable[str]) -> str:
        parts = (instance.partition(":") for instance in instances)
        return _words(instance_at(self._node(machine), int(port), self.addresses[machine]) for machine, _, port in parts)


def instance_at(node: str, port: int, address: str) -> str:
    return f"{node.lower()}:{port}@{address}"


def members_at(addresses: Mapping[str, str]) -> str:
    return _words(f"{node}@{address}" for node, address in addresses.items())


def instances_in(entries: Json) -> str:
    """From ``/v1/health/service``."""
    return _words(instance_at(entry["Node"]["Node"], entry["Service"]["Port"], entry["Node"]["Address"]) for entry in entries)


def names_in(entries: Json) -> str:
    """The same without addresses, because the catalog cannot know that of a machine that has moved and is off."""
    return _words(f"{entry['Node']['Node']}:{entry['Service']['Port']}" for entry in entries)


def members_in(members: Json, but_at: str) -> str:
    """The living ones, from ``/v1/agent/members``. An intruder, at the address ``but_at``, may be a member."""
    return _words(f"{member['Name']}@{member['Addr']}" for member in members if member["Status"] == 1 and member["Addr"] != but_at)


def passing_in(checks: Json) -> str:
    """The nodes that count as alive, from ``/v1/health/state/any``."""
    return _words(check["Node"] for check in checks if (check["CheckID"], check["Status"]) == ("serfHealth", "passing"))


def state_in(nodes: Json, checks: Json, node: str) -> str:
    """From ``/v1/catalog/nodes`` and ``/v1/health/state/any``."""
    listed = "listed" if any(each["Node"].lower() == node.lower() for each in nodes) else "not listed"
    own = [check for check in checks if check["Node"].lower() == node.lower()]
    return ", ".join([listed, *(check["Status"] for check in own if check["CheckID"] == "serfHealth")])


def verdicts_in(status: Json) -> str:
    """``WELL``, or the other verdicts of ``/v1/console/status``. The disks of the tests are so small that they always get a warning, which
    would hide every false claim. So that warning counts as well."""
    found = [each for each in status["verdicts"] if each["state"] != "passing" and (each["subject"], each["state"]) != ("disk", "warning")]
    if status["state"] == "passing" or not found:
        return WELL
    return " ".join(f"{each['subject']}: {each['text']} {each.get('advice') or ''}".strip() for each in found)


def admits(said: str, word: str) -> bool:
    """Whether what ``Calls.status`` returned is a response of the agent, other than ``WELL``, with this word. ``WELL`` is one word, and so
    is the name of an error of the connection."""
    return " " in said and word in said


def _machine_of(instance: str) -> str:
    return instance.partition(":")[0]


def _words(names: Iterable[str]) -> str:
    return " ".join(sorted(name.lower() for name in names))
