"""Tracks whether a role that runs as a separate process on a server uses that server's own catalog (its *home*), or has fallen back to
another server."""

from collections.abc import Callable

from rostra.views.failover.connection import Connection
from rostra.views.failover.core import Reason
from rostra.views.failover.upstreams import Upstream


class Home:
    """The home catalog of a hub, and the catalog that is in use. ``upstream`` is the configured home."""

    def __init__(self, upstream: Upstream) -> None:
        self.upstream = upstream
        self.has_responded = False
        """Whether the configured catalog has ever accepted this process."""
        self.node = ""
        """The node of the configured catalog, once it has responded."""
        self.in_use = Connection(upstream)
        """The last catalog that the hub chose. Unlike the hub's connection, it stays set until another catalog is chosen."""
        self.on_move: Callable[[], None] = lambda: None

    @property
    def is_on_fallback(self) -> bool:
        return self.in_use.upstream.address != self.upstream.address

    def use(self, upstream: Upstream, reason: Reason) -> None:
        """Records the catalog that the hub has connected to, and its reason for leaving the previous one."""
        if upstream.address != self.in_use.upstream.address:
            self.in_use.close(reason)
            self.in_use = Connection(upstream)
            self.on_move()
