"""Nodes without an agent. Both clients are their runners."""

from collections.abc import Iterator
from typing import Final

from ..harness.http import Json
from .access import RUNNER, secret_of
from .services import Services

SERVICE: Final = "appliance"
HEALTH: Final = f"/v1/health/service/{SERVICE}"
NODES: Final = tuple(f"ext-{number}" for number in range(6))
CHANGING: Final = ("ext-0", "ext-1")
"""They fail and recover in turn. Each client has one of them, and some of the others, which never fail."""


def settings(address: str) -> str:
    return f'external_checks {{ enabled = true allow = ["{address}/32"] token = "{secret_of(RUNNER)}" }}'


def requests(services: Services) -> Iterator[tuple[str, Json]]:
    """Paths and bodies of the registrations."""
    for node in NODES:
        check = {"Name": "page", "ServiceID": SERVICE, "Definition": services.definition(node, 0)["check"]}
        marked = {"Node": node, "Address": "192.0.2.4", "NodeMeta": {"external-node": "true"}}
        yield "/v1/catalog/register", {**marked, "Service": {"Service": SERVICE}, "Check": check}


def change(services: Services) -> None:
    services.failing_external ^= {f"{node}:0" for node in CHANGING}


def wrong_in(entries: Json, services: Services) -> str:
    """Compares the response of ``HEALTH`` with what really runs."""
    seen = {entry["Node"]["Node"]: entry["Checks"][0]["Status"] for entry in entries}
    right = {node: "critical" if f"{node}:0" in services.failing_external else "passing" for node in NODES}
    return "" if seen == right else f"the external nodes are {seen}, not {right}"


def steady_in(entries: Json) -> dict[str, int]:
    """The indexes of the checks that never fail."""
    return {entry["Node"]["Node"]: entry["Checks"][0]["ModifyIndex"] for entry in entries if entry["Node"]["Node"] not in CHANGING}
