"""Finds the IP address of a client of a gateway replica, from the source that ``agentless.client_address`` names.

A replica has no node of its own, so it registers services on *virtual nodes*: one for each client address, and a shared one for clients
without a known address. The address only selects the node; it grants no permission.
"""

import re
from collections.abc import Mapping
from typing import Final

from rostra.common.model.virtual_nodes import virtual_node
from rostra.errors import BadRequest

PEER: Final = "peer"
_WITH_PORT: Final = re.compile(r"\[(.+)\](?::\d+)?|([\d.]+):\d+")
_FORWARDED_FOR: Final = re.compile(r'(?:^|;) ?for="?([^;"]*)', re.IGNORECASE)
"""Matches the address in an element of the ``Forwarded`` header (RFC 7239)."""


def client_address(source: str, peer: str, headers: Mapping[str, str]) -> str:
    """Returns an IP address, or an empty string for the shared node. ``headers`` has the last line of each lowercase name.

    Only the last value counts, because the load balancer has added that one.
    """
    if source.lower() == PEER:
        return _ip_address(peer)  # a Unix socket has none
    if source.lower() not in headers:
        return ""
    if address := _last_address(headers[source.lower()]):
        return address
    raise BadRequest(f"the header {source} must end with the client's IP address (agentless.client_address)", field=source)


def sender_address(peer: str, headers: Mapping[str, str]) -> str:
    """Guesses the address of a client of the shared node. It may be that of a proxy."""
    return _last_address(headers.get("x-forwarded-for", peer))


def _last_address(header: str) -> str:
    last = header.rpartition(",")[2].strip()
    return _ip_address(found[1] if (found := _FORWARDED_FOR.search(last)) else last)


def _ip_address(text: str) -> str:
    if found := _WITH_PORT.fullmatch(text):
        text = found[1] or found[2]
    try:
        return virtual_node(text).address
    except ValueError:
        return ""
