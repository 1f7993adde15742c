"""The settings of the DNS role: the user's ``DnsConfig``, plus where to listen."""

import ssl

from rostra.common.dns_config import DnsConfig
from rostra.common.net.listening import DEFAULT_OWNERSHIP, Ownership


class DnsSettings(DnsConfig, frozen=True):
    addresses: tuple[str, ...] = ("127.0.0.1",)
    """IP addresses, or ``unix://PATH`` for a unix socket with the format of TCP."""
    port: int = 0
    """0 selects any free port, as does a ``tls_port`` of 0."""
    is_port_optional: bool = False
    """Whether to start without the port if another process has it."""
    unix_sockets: Ownership = DEFAULT_OWNERSHIP
    tls: ssl.SSLContext | None = None
    """If set, the role also serves DNS over TLS (RFC 7858) on ``tls_port``."""
    tls_port: int = 0
    datacenter: str = "dc1"
    view_timeout_s: float = 1.0
    """How long a query waits for the leader if it may not be served from stale views."""
    max_cached_bytes: int = 32 << 20
    """Size of the cache of responses."""

    @property
    def shares_port(self) -> bool:
        return self.reuse_port or self.workers > 1
