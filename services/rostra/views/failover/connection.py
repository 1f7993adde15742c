"""The time for which a hub uses one server. The Write stream and all other calls go to that server, and end with it."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable
from typing import Final, TypeVar

from rostra.common.model.identity import Identity
from rostra.errors import Unavailable
from rostra.views.failover.core import Reason
from rostra.views.failover.upstreams import Upstream

T = TypeVar("T")

WHY: Final = {
    Reason.ENDED: "the stream of the server has ended",
    Reason.CHOICE: "another server is preferred",
    Reason.LATE: "the server did not answer in time",
    Reason.BEHIND: "the server has no contact with a leader",
    Reason.SILENT: "the server fell silent (i/o timeout)",
}


class Connection:
    """``watch_id`` names the Watch stream at that server, and ``server`` is its node."""

    def __init__(self, upstream: Upstream, watch_id: int = 0, server: Identity | None = None) -> None:
        self.upstream = upstream
        self.watch_id = watch_id
        self.server = server or Identity("", "", "")
        self._calls: dict[asyncio.Timeout, tuple[Reason, float, bool]] = {}
        self._reason: Reason | None = None

    async def follow(
        self, response: Awaitable[T], ends_at: Reason, repeatable_until: float = -math.inf, *, outlasts_choice: bool = False
    ) -> T:
        """Returns the response of a call. Raises ``Unavailable`` if the hub leaves the server for the reason ``ends_at`` or a higher one,
        or for any reason before ``repeatable_until``. A paused server keeps its connections, so the call would not end by itself.
        With ``outlasts_choice``, the call continues if the hub only prefers another server."""
        timeout = asyncio.timeout(None)
        try:
            async with timeout:
                self._calls[timeout] = (ends_at, repeatable_until, outlasts_choice)
                if self._reason is not None:
                    self.end(self._reason)
                return await response
        except TimeoutError:
            raise Unavailable(WHY[Reason.SILENT if self._reason is None else self._reason]) from None
        finally:
            self._calls.pop(timeout, None)
            del timeout  # it would form a cycle with a cancelled task, which keeps this frame

    def end(self, reason: Reason) -> None:
        self._reason, now = reason, asyncio.get_running_loop().time()
        for timeout, (ends_at, repeatable_until, outlasts_choice) in tuple(self._calls.items()):
            if outlasts_choice and reason is Reason.CHOICE:
                continue
            if reason >= ends_at or now < repeatable_until:
                del self._calls[timeout]
                timeout.reschedule(now)
