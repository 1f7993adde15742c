"""Warns of DNS answers that exist, but give a client no address to which it can connect."""

from collections.abc import Sequence
from ipaddress import ip_address
from typing import Final

from rostra.cli.console_data import Row
from rostra.cli.explain.dns_names import Lookup
from rostra.cli.output import printable

MAX_NAMED: Final = 3


def address_warnings(in_dns: Sequence[Row], found: Lookup | None) -> list[str]:
    """Returns the warnings for the instances that are in DNS. ``found`` has the result of the test query, if there was one."""
    warnings = []
    if found and found["result"] and found["result"].get("is_alias"):
        hosts = f" to {_some([row['address'] for row in in_dns])}" if in_dns else ""
        warnings.append(
            f"DNS returns only an alias (CNAME){hosts}, and no IP address. Clients can connect only if their resolver, or a recursor of "
            "the agent, knows that host name. Otherwise, register an IP address."
        )
    own_node = found.get("node", "") if found and not found.get("is_remote") else ""
    if remote := [row for row in in_dns if row["node"].lower() != own_node.lower() and _is_loopback(row["address"])]:
        instances = _some([f"{row['id']} on {row['node']} ({row['address']})" for row in remote])
        warnings.append(
            f"DNS returns a loopback address for {instances}. Clients on other machines would connect to themselves. "
            "Register an address that they can reach."
        )
    return warnings


def _is_loopback(host: str) -> bool:
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return host.lower().removesuffix(".").rpartition(".")[2] == "localhost"


def _some(texts: Sequence[str]) -> str:
    unique = list(dict.fromkeys(texts))
    return printable(", ".join(unique[:MAX_NAMED])) + (f" and {len(unique) - MAX_NAMED:,} more" if len(unique) > MAX_NAMED else "")
