"""TCP keepalive for idle connections, so that firewalls keep their state and dead connections are closed
(docs/design/channels.md#idle-connections)."""

import socket
from contextlib import suppress
from time import monotonic

QUIET_S = 30
"""The longest idle time of any connection. After it, the connection is probed or has been closed. The gRPC options derive from this time
too."""
PROBE_TIMEOUT_S = 60
"""A connection is closed when its probes have had no response for this time."""
PROBE_INTERVAL_S = 5
"""Time between probes that get no response."""


def keep_alive(connection: socket.socket) -> None:
    """Enables keepalive on a connection, or on all connections that a listener accepts. Skips each option that the system or the socket
    lacks."""
    first_probe = "TCP_KEEPIDLE" if hasattr(socket, "TCP_KEEPIDLE") else "TCP_KEEPALIVE"  # the name on macOS
    options = (
        (socket.SOL_SOCKET, "SO_KEEPALIVE", 1),
        (socket.IPPROTO_TCP, first_probe, QUIET_S),
        (socket.IPPROTO_TCP, "TCP_KEEPINTVL", PROBE_INTERVAL_S),
        (socket.IPPROTO_TCP, "TCP_KEEPCNT", PROBE_TIMEOUT_S // PROBE_INTERVAL_S),
    )
    for level, name, value in options:
        if hasattr(socket, name):
            with suppress(OSError):
                connection.setsockopt(level, getattr(socket, name), value)


class LastUse:
    """Tracks idle time for a library that hides its sockets. After a long pause, its connections must be replaced, because a firewall may
    have dropped them."""

    def __init__(self) -> None:
        self._at = monotonic()

    def record_use(self) -> bool:
        """Records a use, and returns whether the previous one was more than ``QUIET_S`` ago."""
        before, self._at = self._at, monotonic()
        return self._at - before > QUIET_S
