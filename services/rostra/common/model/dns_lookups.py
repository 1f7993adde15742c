"""What a DNS name stands for, and whether a node's DNS resolves it. For ``rostra explain``."""

from __future__ import annotations

from typing import Final, Protocol

from msgspec import Struct

TIMEOUT: Final = "TIMEOUT"
"""In place of a response code."""


class DnsName(Struct, frozen=True):
    """``kind`` is ``service``, ``node``, ``query``, ``other`` (in the agent's domains), ``outside`` or ``invalid``."""

    kind: str
    subject: str = ""
    """The name of the service, node or prepared query."""
    tag: str = ""
    port: str = ""
    datacenter: str = ""


class DnsResult(Struct, frozen=True):
    """The response to a query, without its records."""

    code: str
    answered: bool = False
    reason: str = ""
    """The extended error (RFC 8914), if there is one."""

    @property
    def is_failure(self) -> bool:
        return self.code not in ("NOERROR", "NXDOMAIN")


class DnsLookups(Protocol):
    def parse(self, name: str) -> DnsName: ...

    async def resolve(self, name: str) -> DnsResult:
        """Queries as a client would, with the agent's token for DNS."""
        ...
