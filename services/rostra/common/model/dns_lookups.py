"""The interface by which ``rostra explain`` finds out what a DNS name refers to, and whether a node's DNS server resolves it."""

from typing import Final, Protocol

from msgspec import Struct

TIMEOUT: Final = "TIMEOUT"
"""The value of ``DnsResult.code`` if no response arrived."""


class DnsName(Struct, frozen=True):
    """A parsed DNS name. ``kind`` is ``service``, ``node``, ``query``, ``other`` (any other name in the agent's domains), ``outside`` or
    ``invalid``."""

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
    is_alias: bool = False
    """Whether the response has only CNAME records, without the address of their target. A test query uses no recursor."""

    @property
    def is_failure(self) -> bool:
        return self.code not in ("NOERROR", "NXDOMAIN")


class DnsLookups(Protocol):
    def parse(self, name: str) -> DnsName: ...

    async def resolve(self, name: str) -> DnsResult:
        """Resolves the name as a client would, with the agent's token for DNS."""
        ...
