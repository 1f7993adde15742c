"""``/v1/console/watch``: streams a console list as server-sent events (https://html.spec.whatwg.org/multipage/server-sent-events.html).

Streams with the same query and the same permissions share one ``WatchedList``. A *list* is the JSON behind one console page, and each
stream is one of its *readers*. One reader sends a blocking query to the servers, and the others wait for that reader. So a query costs the
same for one reader as for many, and nothing runs without readers.

Events are not queued. A reader that missed one, because its client reads slowly, gets the whole list next.

The page does not use ``EventSource``, which could resume a stream but cannot send a token header.
"""

import asyncio
import logging
from collections.abc import AsyncGenerator, Awaitable, Callable
from functools import partial
from typing import Final
from weakref import WeakValueDictionary

from rostra.common.model.consistency import Consistency
from rostra.common.role_clients.catalog import ReadOptions
from rostra.errors import Busy, PermissionDenied, RostraError
from rostra.gateway import metrics
from rostra.gateway.api.base.messages import Fields
from rostra.gateway.console.differences import ROW_KEYS, difference, differs
from rostra.gateway.console.events import COMMENT, StreamEvent, json_event
from rostra.views.access.callers import TokenPermissions

log = logging.getLogger("rostra.gateway.http")

MAX_STREAMS: Final = 100
MIN_PAUSE_S: Final = 0.25
"""Minimum time between a response of the servers and the next query, and therefore between two events."""
KEEPALIVE_S: Final = 15.0
"""Time without an event after which a comment is sent, so that proxies keep the connection."""
WAIT_S: Final = 10.0
"""How long a query blocks for a change before it is repeated."""
POLLED_WAIT_S: Final = 2.0
"""The same for lists that depend on more than the servers' log: on the dns role, or on the state of the servers themselves."""
POLLED_LISTS: Final = frozenset({"now", "instances", "cluster"})

type FetchList = Callable[[ReadOptions], Awaitable[Fields]]


class WatchedList:
    """The current response to one query. Each change increments ``version``."""

    def __init__(self, name: str) -> None:
        self.version = 0
        self.failure: RostraError | None = None
        """The error that fails all readers together. Otherwise each would wait for its own timeout."""
        self._key = ROW_KEYS.get(name)
        """Returns the identity of a row. None for a list that is always sent whole."""
        self._wait_s = POLLED_WAIT_S if name in POLLED_LISTS else WAIT_S
        self._response: Fields = {}
        self._full_event: StreamEvent | None = None
        self._change_event: StreamEvent | None = None
        self._fetch_lock = asyncio.Lock()
        self._next_at = 0.0

    async def wait_for_newer(self, seen: int, fetch: FetchList) -> None:
        """Returns once there is a version after ``seen``. Calls ``fetch`` unless another reader is already fetching."""
        clock = asyncio.get_running_loop().time
        if self.version > seen:
            return
        async with self._fetch_lock:
            while self.version == seen:
                if self.failure is not None:
                    raise self.failure
                await asyncio.sleep(self._next_at - clock())
                response = await self._fetch(fetch)
                self._next_at = clock() + MIN_PAUSE_S
                self._update(response)

    async def _fetch(self, fetch: FetchList) -> Fields:
        try:
            return await fetch(ReadOptions(Consistency.STALE, self._response.get("index", 0), self._wait_s))
        except PermissionDenied:
            raise  # concerns only the token of this reader
        except RostraError as error:
            self.failure = error
            raise

    def event(self, seen: int) -> StreamEvent:
        """Returns the event that brings a client from version ``seen`` to the current one: the last change if that is enough, or else the
        whole list."""
        if self._change_event is not None and seen == self.version - 1:
            return self._change_event
        if self._full_event is None:
            self._full_event = json_event("all", self._response)
        return self._full_event

    def _update(self, response: Fields) -> None:
        before, self._response = self._response, response
        if not differs(before, response):
            return
        self.version += 1
        self._full_event = None
        self._change_event = json_event("change", difference(before, response, self._key)) if before and self._key else None


class Watches:
    """All streams of the gateway."""

    def __init__(self) -> None:
        self._open = 0
        self._watched: WeakValueDictionary[object, WatchedList] = WeakValueDictionary()

    async def stream(self, name: str, share_key: object, fetch: FetchList, permissions: TokenPermissions) -> AsyncGenerator[StreamEvent]:
        """Returns the events of the list ``name``, as soon as its first response has arrived. Streams with an equal ``share_key`` share
        their responses. Raises ``Busy`` if there are too many streams."""
        self._check_limit()
        watched = self._watched.get(share_key)
        if watched is None or watched.failure is not None:
            watched = self._watched[share_key] = WatchedList(name)
        await watched.wait_for_newer(0, fetch)
        return self._events(watched, fetch, permissions)

    def _check_limit(self) -> None:
        if self._open >= MAX_STREAMS:
            metrics.REFUSED.labels("console_streams").inc()
            raise Busy(f"Too many console streams (limit: {MAX_STREAMS})", retry_after_s=10.0)

    async def _events(self, watched: WatchedList, fetch: FetchList, permissions: TokenPermissions) -> AsyncGenerator[StreamEvent]:
        """Yields events until the token's permissions change or no server responds. The client then opens a new stream, and learns the
        reason."""
        self._check_limit()
        self._count(1)
        changed: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        stop_listening = permissions.listen(partial(changed.set_result, None))
        seen, newer = 0, asyncio.ensure_future(watched.wait_for_newer(0, fetch))
        try:
            while permissions.is_current:
                done, _ = await asyncio.wait((newer, changed), timeout=KEEPALIVE_S, return_when=asyncio.FIRST_COMPLETED)
                if not done:
                    yield COMMENT
                elif permissions.is_current:
                    newer.result()
                    event, seen = watched.event(seen), watched.version
                    yield event
                    newer = asyncio.ensure_future(watched.wait_for_newer(seen, fetch))
        except RostraError as error:
            log.info("console stream closed", extra={"error": str(error)})
        finally:
            stop_listening()
            if not newer.cancel() and not newer.cancelled():
                newer.exception()  # marks it as seen
            self._count(-1)

    def _count(self, delta: int) -> None:
        self._open += delta
        metrics.CONSOLE_STREAMS.set(self._open)
