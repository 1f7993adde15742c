"""Watches one API path with a loop of blocking queries. https://developer.hashicorp.com/consul/api-docs/features/blocking

After an error, the next query has no index, because a different or restarted agent may respond. The index is also reset if it goes
backwards. If an agent responds immediately although nothing has changed, the queries back off.
"""

import asyncio
import logging
import random
from collections.abc import Hashable, Mapping
from functools import partial
from typing import Final

from rostra.client.connection import RawResponse
from rostra.client.errors import NotReachable, Refused
from rostra.client.http import Http, Query

WAIT_S: Final = 45.0
"""How long a query waits for a change; the agent adds up to a sixteenth. In a cluster that was restored from a backup, Consul may hide a
change for this long. Even with 7 s of waiting for a leader, a query stays below the usual proxy timeout of 60 s."""
RESPONSE_GRACE_S: Final = 10.0
"""If no response arrives this long after the wait time, the connection counts as lost."""
QUICK_S: Final = 1.0
"""A response without a change that arrives faster than this causes a pause."""
PAUSE_MIN_S, PAUSE_MAX_S = 0.05, 2.0
"""The bounds of the pause after an error, or after a quick response without a change. The pause doubles each time."""


log = logging.getLogger("rostra.client")


class Watcher:
    """Repeats one read, and returns each changed response. No connection is in use between two calls of ``next``. With ``warns``, a result
    that ACLs have filtered is logged, once per path."""

    def __init__(self, http: Http, path: str, query: Query | None = None, *, warns: bool = True) -> None:
        self._get = partial(http.request, "GET", path, is_blocking=True, warns=warns, accepted=(200, 404))
        self._query = query or {}
        self._index = 0
        self._last: tuple[int, int, bool] | None = None
        """The status, the hash of the body and the ACL filter flag of the last response that ``next`` returned."""
        self.is_current = False
        """Whether the agent responded to the last query."""
        self.failure = ""
        """The error of the last failed query."""

    async def next(self, wait: float = WAIT_S) -> RawResponse:
        """Returns the current response on the first call, and then waits for one that differs from the previous one. Retries while the
        agent is unreachable. Raises ``Refused`` if the agent rejects the query, for example because the token lacks a permission."""
        clock = asyncio.get_running_loop().time
        pause = PAUSE_MIN_S
        while True:
            started_at = clock()
            if (response := await self._query_once(wait)) is not None:
                seen = response.status, hash(response.body), response.is_filtered
                if seen != self._last:
                    self._last = seen
                    return response
            if clock() - started_at < QUICK_S or response is None:
                await asyncio.sleep(random.uniform(pause / 2, pause))
                pause = min(2 * pause, PAUSE_MAX_S)
            else:
                pause = PAUSE_MIN_S

    def reset(self) -> None:
        """Makes ``next`` return the current response, even if it is the same as the last one."""
        self._index, self._last = 0, None

    async def stale(self) -> RawResponse:
        """Returns the result of a stale read, which the agent can serve without a leader."""
        return await self._get({**self._query, "stale": ""})

    async def _query_once(self, wait: float) -> RawResponse | None:
        blocking = {"index": str(self._index), "wait": f"{wait:.0f}s"} if self._index else {}
        try:
            response = await self._get({**self._query, **blocking}, timeout=wait + wait / 16 + RESPONSE_GRACE_S)
        except (NotReachable, Refused) as error:
            is_permanent = isinstance(error, Refused) and error.status < 500
            if self.is_current and not is_permanent:
                log.warning("watch interrupted, retrying: %s", error)
            self._index, self.is_current, self.failure = 0, False, str(error)
            if is_permanent:
                raise
            return None
        self._index = response.index if response.index >= self._index else 0
        self.is_current = True
        return response


def difference[Key: Hashable, Value](
    old: Mapping[Key, Value], new: Mapping[Key, Value]
) -> tuple[tuple[Value, ...], tuple[Value, ...], tuple[Value, ...]]:
    """Returns the added, the updated and the removed values."""
    added = tuple(value for key, value in new.items() if key not in old)
    updated = tuple(value for key, value in new.items() if key in old and old[key] != value)
    return added, updated, tuple(value for key, value in old.items() if key not in new)
