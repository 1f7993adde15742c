"""The address of a member: one IP address and port for both datagrams and streams."""

import functools
import ipaddress
from typing import Final, NamedTuple

from rostra.common.model.addresses import host_port

_IPV4_IN_IPV6: Final = bytes(10) + b"\xff\xff"


class Address(NamedTuple):
    """``ip`` has 4 or 16 bytes, as on the wire. A Go program may send an IPv4 address in 16 bytes (``::ffff:10.0.0.1``), as a Serf agent
    with default settings does. Addresses are compared byte by byte, as other members compare them. Compare ``endpoint`` to find out whether
    two addresses lead to the same socket."""

    ip: bytes
    port: int

    @classmethod
    def parse(cls, host: str, port: int) -> Address:
        """Raises ``ValueError`` unless ``host`` is a literal address."""
        return cls(ipaddress.ip_address(host.partition("%")[0]).packed, port)

    @property
    def host(self) -> str:
        """The address as text, the same for an IPv4 address in 4 and in 16 bytes."""
        return _host(self.ip)

    @property
    def endpoint(self) -> tuple[str, int]:
        """Host and port to send to. Equal for two addresses that lead to the same socket."""
        return self.host, self.port

    @property
    def is_usable(self) -> bool:
        """Whether a member can listen here. False for port 0, the unspecified address (0.0.0.0), multicast and broadcast."""
        return self.port > 0 and _is_unicast(self.ip)

    def __str__(self) -> str:
        return host_port(self.host, self.port)


@functools.lru_cache(maxsize=16384)
def _host(ip: bytes) -> str:
    return str(ipaddress.ip_address(_unmapped(ip))) if len(ip) in (4, 16) else ip.hex()


def _is_unicast(ip: bytes) -> bool:
    plain = _unmapped(ip)
    if len(plain) == 4:
        return any(plain) and not 224 <= plain[0] < 240 and plain != b"\xff\xff\xff\xff"
    return len(plain) == 16 and any(plain) and plain[0] != 0xFF


def _unmapped(ip: bytes) -> bytes:
    return ip[12:] if len(ip) == 16 and ip.startswith(_IPV4_IN_IPV6) else ip
