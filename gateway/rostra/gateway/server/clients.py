"""Counts the connections of each client address, and refuses those above its limits.

Each blocking query needs a connection, so connections that are used for watches have a separate limit. A connection's use is known only
once it sends a request, so a new one is accepted as long as its address is within the sum of both limits.
"""

from enum import IntEnum
from typing import Final

from rostra.gateway.server.router import Head
from rostra.gateway.settings import Limits

BLOCKING_PARAMETERS: Final = ("index", "wait", "hash")
"""Parameters of a blocking query."""
TOO_MANY: Final = "Too many connections from this address (limits.http_max_conns_per_client)"
TOO_MANY_WATCHES: Final = "Too many blocking queries from this address (limits.http_max_watch_conns_per_client)"


class ConnectionUse(IntEnum):
    """What a connection is used for. The value is its position in the counts of an address."""

    NEW = 0
    """It has sent no request."""
    ON_TRIAL = 1
    """It has sent one read while its address was at the limit. A watch starts like this, because it first needs an index."""
    ORDINARY = 2
    WATCH = 3
    """It has sent a blocking query. It keeps this use between two queries."""


class ConnectionCounts:
    """The open connections by address and use. Those of unix sockets have no address, and no limit."""

    def __init__(self) -> None:
        self._counts: dict[str, list[int]] = {}

    def add(self, peer: str, limits: Limits) -> bool:
        """Counts a ``NEW`` connection. Returns False if its address has too many."""
        counts = self._counts.setdefault(peer, [0, 0, 0, 0])
        counts[ConnectionUse.NEW] += 1
        maximum = limits.connections_per_client + limits.watches_per_client
        return not _is_limited(peer, limits) or sum(counts) <= maximum

    def remove(self, peer: str, use: ConnectionUse) -> None:
        counts = self._counts[peer]
        counts[use] -= 1
        if not any(counts):
            del self._counts[peer]

    def use_after(self, head: Head, peer: str, use: ConnectionUse, limits: Limits) -> ConnectionUse | str:
        """Reclassifies a connection that sends this request, and returns its new use. If it must be refused, returns the reason instead."""
        can_wait = head.method == "GET" and head.route is not None and "wait" in head.route.parameters
        waits = can_wait and head.parameters is not None and not head.parameters.isdisjoint(BLOCKING_PARAMETERS)
        is_limited, counts = _is_limited(peer, limits), self._counts[peer]
        if waits and limits.watches_per_client:
            if is_limited and counts[ConnectionUse.WATCH] >= limits.watches_per_client:
                return TOO_MANY_WATCHES
            new = ConnectionUse.WATCH
        elif use is ConnectionUse.ORDINARY:
            return use
        elif not is_limited or counts[ConnectionUse.ORDINARY] < limits.connections_per_client:
            new = ConnectionUse.ORDINARY
        elif can_wait and use is ConnectionUse.NEW:
            new = ConnectionUse.ON_TRIAL
        else:
            return TOO_MANY
        counts[use] -= 1
        counts[new] += 1
        return new

    def is_surplus(self, peer: str, use: ConnectionUse, limits: Limits) -> bool:
        """Whether a connection exceeds the ordinary limit, and so may stay open only if it soon turns out to be a watch."""
        if use in (ConnectionUse.ORDINARY, ConnectionUse.WATCH) or not _is_limited(peer, limits):
            return False
        counts = self._counts[peer]
        return sum(counts) - counts[ConnectionUse.WATCH] > limits.connections_per_client


def _is_limited(peer: str, limits: Limits) -> bool:
    return bool(peer and limits.connections_per_client)
