"""Whether a server confirms the views of a hub: for readiness, ``rostra status`` and ``rostra info``."""

import asyncio
from collections.abc import Mapping
from typing import Final

from rostra.common.model.lag import Lag
from rostra.views.failover.home import Home
from rostra.views.streams.watch_driver import WatchDriver

LATE_REPORT_S: Final = 0.25
"""How late a heartbeat may be before waiting reads ask the leader for a confirmation."""


class HubHealth:
    """Judges the server's heartbeats. ``election_s`` is how long an ordinary election or failover may take."""

    def __init__(self, stream: WatchDriver, home: Home | None, election_s: float) -> None:
        self._stream = stream
        self._home = home
        self._election_s = election_s

    @property
    def has_reached_own_catalog(self) -> bool:
        """Whether a configured or discovered catalog has responded. A fallback does not count, because it would hide a wrong address."""
        return self._stream.ready and (self._home is None or self._home.has_responded)

    @property
    def is_on_fallback(self) -> bool:
        """Whether the hub has fallen back from its server's own catalog to another server."""
        return self._home is not None and self._home.is_on_fallback

    @property
    def is_connected(self) -> bool:
        """Whether a server that has a leader confirmed the views recently. It stays true during an ordinary election or failover."""
        return self._stream.contact.caught_up and _now() <= self._stream.fresh_until + self._election_s

    def is_confirmed(self) -> bool:
        """Whether the last heartbeat showed a leader, and the next one is not late."""
        return _now() <= self._stream.fresh_until + LATE_REPORT_S

    def lag(self) -> Lag | None:
        """Returns since when no server has confirmed that the views are up to date, or None if the last confirmation is still valid."""
        since = self._stream.fresh_until
        if _now() <= since:
            return None
        return Lag(since, f"Last error: {self._stream.no_leader_error()}.")

    def stats(self) -> Mapping[str, Mapping[str, str]]:
        """Returns the figures for ``rostra info``."""
        figures = {
            "upstream": self._stream.upstream,
            "cluster_id": self._stream.subscriptions.cluster_id,
            "topics": str(len(self._stream.subscriptions)),
            "live_topics": str(self._stream.subscriptions.live_count),
            "tokens": str(len(self._stream.tokens)),
            "reconnects": str(self._stream.failover_driver.reconnects),
        }
        return {"views": figures}


def _now() -> float:
    return asyncio.get_running_loop().time()
