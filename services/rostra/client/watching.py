"""Blocking queries, one after the other. https://developer.hashicorp.com/consul/api-docs/features/blocking

After an error, the next query has no index, because another agent, or a restarted one, may answer. An index that fell counts as none. An
agent that answers at once although nothing has changed is asked more slowly.
"""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import Hashable, Mapping
from functools import partial
from typing import Final, TypeVar

from rostra.client.connection import RawResponse
from rostra.client.errors import NotReachable, Refused
from rostra.client.http import Http, Query

WAIT_S: Final = 45.0
"""How long a query waits for a change, and up to a sixteenth more. In a cluster that was restored from a backup, a real Consul may hide a
change for as long. Even with 7 s of waiting for a leader, a query stays below the usual proxy timeout of 60 s."""
RESPONSE_S: Final = 10.0
"""Without a response so long after the wait, the connection counts as lost."""
QUICK_S: Final = 1.0
PAUSE_MIN_S, PAUSE_MAX_S = 0.05, 2.0
"""Before the next query after an error, or after a quick answer without a change. It doubles each time."""

Key = TypeVar("Key", bound=Hashable)
Value = TypeVar("Value")

log = logging.getLogger("rostra.client")


class Watcher:
    """The responses to one read. Between two calls of ``next``, no connection is in use. ``warns`` is as in ``Http.ask``."""

    def __init__(self, http: Http, path: str, query: Query | None = None, *, warns: bool = True) -> None:
        self._ask_agent = partial(http.ask, "GET", path, is_blocking=True, warns=warns, accepted=(200, 404))
        self._query = query or {}
        self._index = 0
        self._last: tuple[int, int, bool] | None = None
        self.is_current = False
        """Whether the agent answered the last query."""
        self.failure = ""
        """Why it did not."""

    async def next(self, wait: float = WAIT_S) -> RawResponse:
        """The response now, and then each one that differs from the one before. Waits as long as there is no agent. Raises ``Refused`` if
        the agent will not answer, as without a right."""
        clock = asyncio.get_running_loop().time
        pause = PAUSE_MIN_S
        while True:
            began = clock()
            if (response := await self._ask(wait)) is not None:
                seen = response.status, hash(response.body), response.is_filtered
                if seen != self._last:
                    self._last = seen
                    return response
            if clock() - began < QUICK_S or response is None:
                await asyncio.sleep(random.uniform(pause / 2, pause))
                pause = min(2 * pause, PAUSE_MAX_S)
            else:
                pause = PAUSE_MIN_S

    def start_over(self) -> None:
        """Makes ``next`` return the response of that moment, also if it is the same as the last one."""
        self._index, self._last = 0, None

    async def stale(self) -> RawResponse:
        """The response that the agent can give without a leader."""
        return await self._ask_agent({**self._query, "stale": ""})

    async def _ask(self, wait: float) -> RawResponse | None:
        blocking = {"index": str(self._index), "wait": f"{wait:.0f}s"} if self._index else {}
        try:
            response = await self._ask_agent({**self._query, **blocking}, timeout=wait + wait / 16 + RESPONSE_S)
        except (NotReachable, Refused) as error:
            is_last_word = isinstance(error, Refused) and error.status < 500
            if self.is_current and not is_last_word:
                log.warning("a watch is interrupted and tries again: %s", error)
            self._index, self.is_current, self.failure = 0, False, str(error)
            if is_last_word:
                raise
            return None
        self._index = response.index if response.index >= self._index else 0
        self.is_current = True
        return response


def difference(old: Mapping[Key, Value], new: Mapping[Key, Value]) -> tuple[tuple[Value, ...], tuple[Value, ...], tuple[Value, ...]]:
    """What was added, what was updated, and what was removed."""
    added = tuple(value for key, value in new.items() if key not in old)
    updated = tuple(value for key, value in new.items() if key in old and old[key] != value)
    return added, updated, tuple(value for key, value in old.items() if key not in new)
