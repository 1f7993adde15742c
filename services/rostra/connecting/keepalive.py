"""Probes quiet TCP connections, so that firewalls remember them and dead ones end (docs/design/connecting.md#idle-connections)."""

from __future__ import annotations

import socket
from contextlib import suppress
from time import monotonic

QUIET_S = 30
"""The longest silence on any connection. Then it is probed, or it has been closed. The settings of gRPC derive from this time too."""
RESPONSE_S = 60
"""A connection ends when its probes have had no response for this time."""
REPEAT_S = 5
"""Time between probes that get no response."""


def keep_alive(connection: socket.socket) -> None:
    """Lets the system probe a connection, or all that a listener accepts. Skips each option that the system or the socket lacks."""
    first_probe = "TCP_KEEPIDLE" if hasattr(socket, "TCP_KEEPIDLE") else "TCP_KEEPALIVE"  # the name on macOS
    options = (
        (socket.SOL_SOCKET, "SO_KEEPALIVE", 1),
        (socket.IPPROTO_TCP, first_probe, QUIET_S),
        (socket.IPPROTO_TCP, "TCP_KEEPINTVL", REPEAT_S),
        (socket.IPPROTO_TCP, "TCP_KEEPCNT", RESPONSE_S // REPEAT_S),
    )
    for level, name, value in options:
        if hasattr(socket, name):
            with suppress(OSError):
                connection.setsockopt(level, getattr(socket, name), value)


class LastUse:
    """For a library that hides its sockets: tells when its connections must be replaced, because a firewall may have forgotten them."""

    def __init__(self) -> None:
        self._at = monotonic()

    def ends_pause(self) -> bool:
        """Notes a use. Returns whether the one before is more than ``QUIET_S`` ago."""
        before, self._at = self._at, monotonic()
        return self._at - before > QUIET_S
