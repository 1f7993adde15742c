"""Reduces addresses to the plain IP address or host name before a registration is proposed. Users and programs also write them as
``[2001:db8::1]``, ``192.0.2.3:80`` or ``http://web.example/x``. An address without a plain form stays as it is. Pure.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from ipaddress import ip_address
from typing import Final

from msgspec.structs import replace

from rostra.common.model.catalog import Node, Registration, Service, ServiceAddress

_MAX_PORT: Final = 65535
_PLAIN: Final = re.compile(r"[0-9A-Za-z._-]*")
"""The usual case: an address that is already plain."""
_DRESSED: Final = re.compile(
    r"(?P<scheme>[A-Za-z][A-Za-z0-9+.-]*://)?"
    r"(?:\[(?P<ipv6>[0-9A-Fa-f:.]+(?:%[0-9A-Za-z._-]+)?)\]|(?P<host>[0-9A-Za-z_](?:[0-9A-Za-z._-]*[0-9A-Za-z_])?\.?))"
    r"(?::(?P<port>[0-9]{1,5}))?"
    r"(?(scheme)(?:[/?#].*)?)",
    re.DOTALL,
)


def plain_address(text: str) -> tuple[str, int]:
    """The host and port in ``text``; the port is 0 if there is none. Returns ``text`` itself if it has no plain form. The unspecified
    address (``0.0.0.0``, ``::``) also stays as it is, because ``rules`` refuses it."""
    if _PLAIN.fullmatch(text):
        return text, 0
    found = _DRESSED.fullmatch(text.strip())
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


def plain_service(service: Service) -> Service:
    """The service with plain addresses. A port in an address applies if the service has no port."""
    address, port = plain_address(service.address)
    tagged = {tag: _plain_place(place) for tag, place in service.tagged_addresses.items()}
    if address == service.address and tagged == service.tagged_addresses:
        return service
    return replace(service, address=address, port=service.port or port, tagged_addresses=tagged)


def plain_registration(registration: Registration) -> Registration:
    """The registration with plain addresses in its node and service."""
    node, service = _plain_node(registration.node), registration.service
    plain = plain_service(service) if service is not None else None
    return registration if node is registration.node and plain is service else replace(registration, node=node, service=plain)


def _plain_node(node: Node) -> Node:
    address = plain_address(node.address)[0]
    tagged: Mapping[str, str] = {tag: plain_address(text)[0] for tag, text in node.tagged_addresses.items()}
    if address == node.address and tagged == node.tagged_addresses:
        return node
    return replace(node, address=address, tagged_addresses=tagged)


def _plain_place(place: ServiceAddress) -> ServiceAddress:
    address, port = plain_address(place.address)
    return place if address == place.address else ServiceAddress(address, place.port or port)
