"""Divides the limit of open files among the ports of this process (docs/reference/limits.md#connection-limits).

gRPC accepts connections itself and takes a fixed limit, so each of its ports reserves a share. The other ports divide the remainder by
dynamic thresholds (Choudhury and Hahne, 1998): one port can use most of it, but always leaves room for those that use less.
"""

import logging
import math
import resource
import socket
import time
from collections.abc import Sequence
from typing import Final
from weakref import WeakSet

log = logging.getLogger("rostra.agent")

PORTS_SHARE: Final = 0.85
"""The fraction of the open files limit that all ports together may use. The rest is for the Raft log, snapshots, health checks and outgoing
connections."""
GRPC_SHARES: Final = {"server": 0.25, "grpc": 0.15, "grpc_addr": 0.10, "dev": 0.10}
OPEN_PER_FREE: Final = 9
"""A port is full when it has this many connections for each free descriptor."""
WARN_S: Final = 60.0
"""Shortest time between two warnings about a port."""


def open_files_limit() -> int:
    """Returns how many files this process may have open. Unlimited counts as the largest value that gRPC's options accept."""
    limit, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return limit if 0 < limit < 2**31 else 2**31 - 1


class PortBudget:
    """The connections of one port, on all its addresses."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.connections: WeakSet[socket.socket] = WeakSet()
        self.reserved: dict[str, int] = {}
        """For a gRPC port, the connection limit of each address."""
        self.full_at = -math.inf
        self._warned_at = -math.inf

    def reserve(self, addresses: Sequence[str]) -> int:
        """Sets the share of a gRPC port aside, and returns the connection limit for each of its addresses."""
        limit = max(1, int(open_files_limit() * GRPC_SHARES[self.name]) // len(addresses))
        self.reserved = dict.fromkeys(addresses, limit)
        return limit

    def admit(self, connection: socket.socket) -> socket.socket | None:
        """Returns a socket that replaces ``connection`` and is counted until it closes, or None if the port is full."""
        limit = open_files_limit()
        used = sum(len(each.connections) + sum(each.reserved.values()) for each in BUDGETS.values())
        free = int(limit * PORTS_SHARE) - used
        # A new file gets the lowest free number, so a high one shows that other files have outgrown their share.
        if len(self.connections) >= OPEN_PER_FREE * free or connection.fileno() >= limit * PORTS_SHARE:
            self.report_full()
            return None
        return _CountedSocket(connection, self.connections)

    def report_full(self, *, calls: str = "") -> None:
        """Records that the port refuses connections, or the named kind of ``calls``, for the log and for ``rostra status``."""
        self.full_at = time.monotonic()
        if self.full_at - self._warned_at >= WARN_S:
            self._warned_at = self.full_at
            if calls:
                log.warning("a port is at its limit of open calls", extra={"port": self.name, "calls": calls})
            else:
                log.warning("a port is at its connection limit", extra={"port": self.name, "open_files_limit": open_files_limit()})


BUDGETS: Final[dict[str, PortBudget]] = {}


def budget_of(port: str) -> PortBudget:
    """Returns the budget of a port by its name, such as ``https``."""
    if port not in BUDGETS:
        BUDGETS[port] = PortBudget(port)
    return BUDGETS[port]


class _CountedSocket(socket.socket):
    """A socket that is in the set ``counted`` while it is open. When a connection ends, asyncio closes its socket and uvloop detaches
    it."""

    __slots__ = ("_counted",)

    def __init__(self, connection: socket.socket, counted: WeakSet[socket.socket]) -> None:
        super().__init__(connection.family, connection.type, connection.proto, connection.detach())
        self.setblocking(False)
        self._counted = counted
        counted.add(self)

    def close(self) -> None:
        self._counted.discard(self)
        super().close()

    def detach(self) -> int:
        self._counted.discard(self)
        return super().detach()
