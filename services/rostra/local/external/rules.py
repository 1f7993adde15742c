"""Decides which checks of external nodes (nodes without an agent) this agent runs, and which addresses they may connect to.

The definitions come from the catalog and are not trusted: anyone who may write an external node can have written them.
"""

from collections.abc import Iterable
from ipaddress import IPv6Address, ip_address, ip_network
from typing import Final

from rostra.common.agent_api.rules import kinds_of
from rostra.common.model.catalog import CheckDefinition

GUARDED: Final = tuple(map(ip_network, ("127.0.0.0/8", "::1/128", "169.254.0.0/16", "fe80::/10", "0.0.0.0/8", "::/128")))
"""Loopback, link-local, and the unspecified addresses, which also lead to this machine."""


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
            if address.scope_id and not address.is_link_local:  # a resolver might treat the whole text as a name
                return False
            address = address.ipv4_mapped or address
        shortest = next((each.prefixlen for each in GUARDED if address in each), 0)
        return any(address in each and each.prefixlen >= shortest for each in self._networks)


def needs_runner(definition: CheckDefinition) -> bool:
    """Whether an agent must run the check. False without a kind, and for a TTL: the application that registered such a check writes its
    status and output."""
    return any(kind.type != "ttl" for kind in kinds_of(definition))
