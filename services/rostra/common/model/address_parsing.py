"""Extracts the plain host (an IP address or host name) and the port from a registered address. No I/O.

Users and applications also register addresses such as ``[2001:db8::1]``, ``192.0.2.3:80`` or ``http://web.example/x``. The catalog stores
the text unchanged, because tools compare what they read with what they wrote.
"""

import re
from ipaddress import IPv6Address, ip_address
from typing import Final

from rostra.common.model.catalog import Node, Service, ServiceInstance

_MAX_PORT: Final = 65535
_PLAIN: Final = re.compile(r"[0-9A-Za-z._-]*")
"""The usual case: an address that is already plain."""
_URL_OR_HOST_PORT: Final = re.compile(
    r"(?P<scheme>[A-Za-z][A-Za-z0-9+.-]*://)?"
    r"(?:\[(?P<ipv6>[0-9A-Fa-f:.]+(?:%[0-9A-Za-z._-]+)?)\]|(?P<host>[0-9A-Za-z_](?:[0-9A-Za-z._-]*[0-9A-Za-z_])?\.?))"
    r"(?::(?P<port>[0-9]{1,5}))?"
    r"(?(scheme)(?:[/?#].*)?)",
    re.DOTALL,
)
_GROUPS: Final = r"[1-9a-f][0-9a-f]{0,3}(?::(?:0:)?[1-9a-f][0-9a-f]{0,3})*"
_CANONICAL: Final = re.compile(rf"[0-9.]*|{_GROUPS}|(?!(?:[^:]*:){{7}}){_GROUPS}::{_GROUPS}")
"""Matches the usual canonical addresses, and no other spelling of an IP address. Parsing each one would slow down a restore."""
_IPV4: Final = re.compile(r"[0-9.]+")
_HOST_LABEL: Final = re.compile(r"[0-9A-Za-z](?:[0-9A-Za-z-]{0,61}[0-9A-Za-z])?")
_LAN_TAGS: Final = ("lan_ipv4", "lan_ipv6")


def is_host_name(name: str) -> bool:
    """Whether each label of ``name`` has 1 to 63 letters, digits and inner dashes (RFC 1123 section 2.1)."""
    return all(map(_HOST_LABEL.fullmatch, name.split(".")))


def lan_addresses(owner: Node | Service) -> set[str]:
    """Returns the addresses by which a reverse lookup finds a node or service, in canonical spelling: its own, and its tagged LAN
    addresses."""
    found = {canonical_address(owner.address)}
    for tag in _LAN_TAGS:
        if (tagged := owner.tagged_addresses.get(tag)) is not None:
            found.add(canonical_address(tagged if isinstance(tagged, str) else tagged.address))
    found.discard("")
    return found


def canonical_address(text: str) -> str:
    """Returns the canonical spelling (RFC 5952) of the IP address in ``text``, without port and zone. For any other text, the result is
    not an IP address, and is usually empty."""
    if _CANONICAL.fullmatch(text):
        return text
    host = plain_address(text)[0]
    if ":" not in host:
        return host if _IPV4.fullmatch(host) else ""
    try:
        return str(IPv6Address(host.partition("%")[0]))
    except ValueError:
        return ""


def plain_address(text: str) -> tuple[str, int]:
    """Returns the host and port in ``text``; the port is 0 if there is none. Returns ``text`` itself if it has no plain form. The
    unspecified address (``0.0.0.0``, ``::``) also stays as it is, because no client can connect to it."""
    if _PLAIN.fullmatch(text):
        return text, 0
    found = _URL_OR_HOST_PORT.fullmatch(text.strip())
    if found is None:
        return text, 0
    host, port = found["ipv6"] or found["host"], int(found["port"] or 0)
    try:
        address = ip_address(host.partition("%")[0])
    except ValueError:
        is_host = found["host"] is not None
    else:
        is_host = not address.is_unspecified
    return (host, port) if is_host and port <= _MAX_PORT else (text, 0)


def endpoint_of(instance: ServiceInstance) -> tuple[str, int]:
    """Returns the host and port at which clients reach the instance. If the service has no port, a port in its address applies."""
    service = instance.service
    host, port = plain_address(service.address)
    return host or plain_address(instance.node.address)[0], service.port or port
