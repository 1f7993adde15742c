"""What a runner may do for a definition in the catalog. Anyone who may write an external node can have written it. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable
from ipaddress import IPv6Address, ip_address, ip_network
from typing import Final

from rostra.common.model.catalog import CheckDefinition
from rostra.common.model.runners import RUN_KINDS
from rostra.local.rules import kinds_of

GUARDED: Final = tuple(map(ip_network, ("127.0.0.0/8", "::1/128", "169.254.0.0/16", "fe80::/10", "0.0.0.0/8", "::/128")))
"""Loopback, link-local, and the unspecified addresses, which also lead to this machine."""
_UNIX_SOCKET: Final = re.compile(r"[/@]|(\w+\+)?unix(-abstract)?:(?!\d+(/|$))", re.IGNORECASE)


class AllowList:
    """The setting ``external_checks.allow``. An address in a ``GUARDED`` range needs an entry that lies wholly inside that range."""

    def __init__(self, networks: Iterable[str]) -> None:
        self._networks = [ip_network(each) for each in networks]

    def permits(self, text: str) -> bool:
        try:
            address = ip_address(text)
        except ValueError:
            return False
        if isinstance(address, IPv6Address):
            if address.scope_id and not address.is_link_local:  # a resolver might take the whole text for a name
                return False
            address = address.ipv4_mapped or address
        shortest = next((each.prefixlen for each in GUARDED if address in each), 0)
        return any(address in each and each.prefixlen >= shortest for each in self._networks)


def asks_for_runner(definition: CheckDefinition) -> bool:
    """False without a kind, and for a TTL: the program that registered such a check writes its status and output."""
    return any(kind.type != "ttl" for kind in kinds_of(definition))


def refusal_of(definition: CheckDefinition) -> str:
    """Returns why the check must not run, whatever its address resolves to; empty: it may."""
    kinds = kinds_of(definition)
    if len(kinds) != 1:
        return f"a check has exactly one kind, but this one has {' and '.join(kind.type for kind in kinds)}"
    if kinds[0].field not in RUN_KINDS:
        return f"{kinds[0].type} checks are not allowed on external nodes"
    if _UNIX_SOCKET.match(getattr(definition, kinds[0].field)):
        return "Unix sockets are not allowed on external nodes"
    return ""
