"""Formats and compares network addresses, and lists the private networks."""

import ipaddress
from typing import Final

PRIVATE_NETWORKS: Final = ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "fc00::/7")
"""RFC 1918, RFC 6598 and RFC 4193."""
NOT_PUBLIC_NETWORKS: Final = ("127.0.0.0/8", "::1/128", *PRIVATE_NETWORKS, "169.254.0.0/16", "fe80::/10")
"""The private networks, plus the loopback and link-local ones."""


def host_port(host: str, port: int | str) -> str:
    """Returns ``host:port``, with an IPv6 address in brackets (RFC 3986 section 3.2.2)."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def without_node_name(address: str) -> str:
    """Returns the ``HOST[:PORT]`` of a join address, which may start with ``NAME/``. As in Consul, the name is not checked.

    A network such as ``10.0.0.0/8`` or a URL is returned whole, so that it fails as a host.
    """
    name, _, rest = address.partition("/")
    return rest if name and rest and not rest.isdecimal() and "/" not in rest else address


def same_host(one: str, other: str) -> bool:
    """Whether two texts denote the same host. Gossip writes an IPv6 address in its shortest form and without a zone, while an agent writes
    it as it was configured."""
    return one == other or _normalized(one) == _normalized(other)


def reachable_ip(text: str) -> str:
    """Returns the IP address in its shortest form. Returns an empty string if the text is not an IP address, or is the wildcard address."""
    try:
        address = ipaddress.ip_address(_normalized(text))
    except ValueError:
        return ""
    return "" if address.is_unspecified else str(address)


def _normalized(host: str) -> str:
    try:
        address = ipaddress.ip_address(host.partition("%")[0])
    except ValueError:
        return host
    return str(getattr(address, "ipv4_mapped", None) or address)
