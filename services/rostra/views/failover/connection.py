"""Ties gRPC calls to the server that the hub currently uses, so that they are cancelled when it fails over.

The hub receives this process's catalog data from one server, over a Watch stream. The Write stream and all other calls go to the same
server.
"""

import asyncio
import math
from collections.abc import Awaitable
from contextlib import suppress
from functools import partial
from typing import Final

from rostra.common.loop.time_slices import TurnLimit
from rostra.common.model.identity import Identity
from rostra.errors import Unavailable
from rostra.views.failover.core import Reason
from rostra.views.failover.upstreams import Upstream

MAX_CANCELLED_PER_TURN: Final = 64
"""The most calls that are cancelled in one iteration of the event loop. A gateway may forward thousands, and each takes 0.1 ms or more."""
REASON_TEXTS: Final = {
    Reason.ENDED: "the stream from the server ended",
    Reason.CHOICE: "another server is preferred",
    Reason.LATE: "the server did not respond in time",
    Reason.BEHIND: "the server has no contact with a leader",
    Reason.SILENT: "the server stopped responding (i/o timeout)",
}


class Connection:
    """The period in which the hub uses one server. ``watch_id`` identifies the Watch stream at that server, and ``server`` is its node."""

    def __init__(self, upstream: Upstream, watch_id: int = 0, server: Identity | None = None) -> None:
        self.upstream = upstream
        self.watch_id = watch_id
        self.server = server or Identity("", "", "")
        self._calls: dict[asyncio.Timeout, tuple[Reason, float, bool]] = {}
        """The calls in progress: the timeout that cancels each, and the arguments that it passed to ``await_call``."""
        self._reason: Reason | None = None
        """Why the hub left the server; None until then."""
        self._cancellations = TurnLimit(MAX_CANCELLED_PER_TURN)

    async def await_call[T](
        self, response: Awaitable[T], min_reason: Reason, repeatable_until: float = -math.inf, *, survives_rebalance: bool = False
    ) -> T:
        """Awaits the response of a call, and cancels the call if the hub leaves the server. A paused server keeps its connections open, so
        the call would otherwise hang.

        Raises ``Unavailable`` if the hub leaves for a reason at least as severe as ``min_reason``, or for any reason before the time
        ``repeatable_until``. With ``survives_rebalance``, the call continues if the hub only prefers another server.
        """
        timeout = asyncio.timeout(None)
        try:
            async with timeout:
                self._calls[timeout] = (min_reason, repeatable_until, survives_rebalance)
                if self._reason is not None:
                    self.close(self._reason)
                return await response
        except TimeoutError:
            raise Unavailable(REASON_TEXTS[Reason.SILENT if self._reason is None else self._reason]) from None
        finally:
            self._calls.pop(timeout, None)
            del timeout  # it would form a cycle with a cancelled task, which keeps this frame

    def close(self, reason: Reason) -> None:
        """Records why the hub leaves the server, and cancels the calls to which that reason applies.

        The newest go first, so that a renewal or a write does not wait behind streams and blocking reads.
        """
        self._reason, now = reason, asyncio.get_running_loop().time()
        for timeout, (min_reason, repeatable_until, survives_rebalance) in reversed(tuple(self._calls.items())):
            if survives_rebalance and reason is Reason.CHOICE:
                continue
            if reason >= min_reason or now < repeatable_until:
                del self._calls[timeout]
                self._cancellations.run(partial(_expire, timeout, now))


def _expire(timeout: asyncio.Timeout, now: float) -> None:
    with suppress(RuntimeError):  # the call has finished while it waited for its turn
        timeout.reschedule(now)
