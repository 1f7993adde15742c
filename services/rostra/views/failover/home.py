"""Tracks whether a hub uses its server's own catalog, or has fallen back to another server."""

from __future__ import annotations

from collections.abc import Callable

from rostra.views.failover.connection import Connection
from rostra.views.failover.core import Reason
from rostra.views.failover.upstreams import Upstream


class Home:
    """``upstream`` is the configured catalog."""

    def __init__(self, upstream: Upstream) -> None:
        self.upstream = upstream
        self.has_answered = False
        """Whether the configured catalog has ever accepted this process."""
        self.node = ""
        """The node of the configured catalog, once it has answered."""
        self.in_use = Connection(upstream)
        """The last catalog that the hub chose. Unlike the hub's connection, it lasts until there is another one."""
        self.on_move: Callable[[], None] = lambda: None

    @property
    def is_away(self) -> bool:
        return self.in_use.upstream.address != self.upstream.address

    def use(self, upstream: Upstream, reason: Reason) -> None:
        """Takes the catalog that the hub has connected to, and its reason for leaving the previous one."""
        if upstream.address != self.in_use.upstream.address:
            self.in_use.end(reason)
            self.in_use = Connection(upstream)
            self.on_move()
