"""Warns of DNS answers that exist, but give a client no address to which it can connect."""

import json
from collections.abc import Sequence
from ipaddress import ip_address
from typing import Final

from rostra.cli.console_data import Row
from rostra.cli.explain.dns_names import Lookup
from rostra.cli.http_api import Api
from rostra.cli.output import printable
from rostra.errors import RostraError

MAX_NAMED: Final = 3
MEMBER_CHECK: Final = "serfHealth"
"""The check that every node with an agent has."""


def address_warnings(api: Api, in_dns: Sequence[Row], found: Lookup | None) -> list[str]:
    """Returns the warnings for the instances that are in DNS. ``found`` has the result of the test query, if there was one."""
    warnings = []
    if found and found["result"] and found["result"].get("is_alias"):
        hosts = f" to {_some([row['address'] for row in in_dns])}" if in_dns else ""
        warnings.append(
            f"DNS returns only an alias (CNAME){hosts}, and no IP address. Clients can connect only if their resolver, or a recursor of "
            "the agent, knows that host name. Otherwise, register an IP address."
        )
    own_node = found.get("node", "") if found and not found.get("is_remote") else ""
    remote = [row for row in in_dns if row["node"].lower() != own_node.lower() and _is_loopback(row["address"])]
    if not all(map(has_agent, remote)) and _is_cluster_on_loopback(api):  # a node without an agent is then no other machine
        remote = [row for row in remote if has_agent(row)]
    if remote:
        instances = _some([f"{row['id']} on {row['node']} ({row['address']})" for row in remote])
        warnings.append(
            f"DNS returns a loopback address for {instances}. Clients on other machines would connect to themselves. "
            "Register an address that they can reach."
        )
    return warnings


def has_agent(row: Row) -> bool:
    return any(check["id"] == MEMBER_CHECK for check in row["checks"])


def _is_cluster_on_loopback(api: Api) -> bool:
    """Whether the leader is known to have a loopback address, as a development agent does."""
    try:
        leader = str(json.loads(api.request("GET", "/v1/status/leader", "finding the leader").body))
    except RostraError, ValueError:
        return False
    return _is_loopback(leader.rpartition(":")[0].strip("[]"))


def _is_loopback(host: str) -> bool:
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return host.lower().removesuffix(".").rpartition(".")[2] == "localhost"


def _some(texts: Sequence[str]) -> str:
    unique = list(dict.fromkeys(texts))
    return printable(", ".join(unique[:MAX_NAMED])) + (f" and {len(unique) - MAX_NAMED:,} more" if len(unique) > MAX_NAMED else "")
