"""Serves the stale reads that must wait, because this process does not have their data (docs/design/views.md#answers-in-an-outage).

They wait for the first snapshot of a topic, or for the response to a one-shot read. If no server responds, a read of one service or node
gets the cached response. The server *lags* while it has not reached the log index that this process has already seen.
"""

import asyncio
import contextlib
from collections.abc import Iterator, Sequence
from functools import cached_property
from typing import Final

from msgspec.structs import replace

from rostra.common.access.caller import unrestricted
from rostra.common.access.levels import Resource
from rostra.common.loop.timeouts import timeout_in_steps
from rostra.common.model.consistency import Consistency
from rostra.common.model.topics import KEYS_AND_SESSIONS, Topic
from rostra.errors import ViewLoading
from rostra.views.access.callers import Callers
from rostra.views.limits import HubLimits
from rostra.views.reader import Reading
from rostra.views.reads.current_views import CurrentViews
from rostra.views.reads.one_shot_requests import OneShotRead, OneShotRequests
from rostra.views.reads.time_limits import default_time_limit
from rostra.views.reads.waiting_readers import WaitingReaders
from rostra.views.streams.watch_driver import WatchDriver
from rostra.views.subscriptions.subscription import Pins, TopicSubscription

FIRST_SNAPSHOT_S: Final = 1.0
"""How long a stale read waits for a topic that the hub has never had."""
ONE_SHOT_TIMEOUT_S: Final = 2.5
"""How long a stale read waits for one service or node. That is enough time to try two other servers."""
CACHE_FALLBACK_S: Final = (1.5, 0.5)
"""How long a stale read waits before it falls back to a cached response, provided that the other servers were tried. The first value
applies while the hub has a server, which may only be busy. The second is counted from the loss of the server."""


class StaleReads:
    """The stale reads of a hub that ``peek`` could not serve."""

    def __init__(
        self,
        stream: WatchDriver,
        views: CurrentViews,
        requests: OneShotRequests,
        waiting: WaitingReaders,
        callers: Callers,
        limits: HubLimits,
    ) -> None:
        self._stream = stream
        self._subscriptions = stream.subscriptions
        self._views = views
        self._requests = requests
        self._waiting = waiting
        self._callers = callers
        self._limits = limits

    @cached_property
    def _loop(self) -> asyncio.AbstractEventLoop:
        return asyncio.get_running_loop()

    async def read(self, topics: Sequence[Topic], timeout_s: float | None, one_shot: OneShotRead | None = None) -> Reading:
        """Serves a stale read that ``peek`` could not serve, by waiting for the first snapshot or for a one-shot response."""
        longest_s = FIRST_SNAPSHOT_S if timeout_s is None else min(timeout_s, FIRST_SNAPSHOT_S)
        if reading := await self._wait_for_reload(topics, self._loop.time() + longest_s):
            return reading
        if (name := self._views.one_shot_topic(topics)) is not None and (
            reading := await self._read_once_or_cached(name, timeout_s, one_shot)
        ):
            return reading
        if timeout_s is None and self._stream.upstream and all(topic.kind in KEYS_AND_SESSIONS for topic in topics):
            longest_s = max(longest_s, self._stream.barriers.hold_s)  # they may be large, or wait behind thousands of others
        deadline = self._loop.time() + longest_s
        limit = default_time_limit(self._stream, topics, deadline) if timeout_s is None else asyncio.timeout_at(deadline)
        with Pins() as pins:
            try:
                async with limit:  # only this wait raises the error if the server refuses a topic
                    await self._views.wait_until_live([topic for topic in topics if not self._views.subscription(topic).loaded], pins)
            except TimeoutError:
                # ``parts`` is set while a snapshot is still being received.
                if any(source.parts is not None and not source.loaded for source in pins):
                    raise ViewLoading from None
        with self._stream.activity.keep_active():
            return await self._waiting.wait(tuple(topics), lambda _: True, max(0.0, deadline - self._loop.time()))

    async def _wait_for_reload(self, topics: Sequence[Topic], deadline: float) -> Reading | None:
        """Waits for the topics that may lack a write of this process, and returns the reading. Returns None if there are no such topics, or
        if other topics are missing."""
        now = self._loop.time()
        sources = (self._subscriptions.get(self._views.resolver.one_shot_topic(topic) or topic, now) for topic in topics)
        behind = [source for source in sources if source is not None and self._views.may_lack_own_write(source, now)]
        if not behind:
            return None
        with Pins() as pins, contextlib.suppress(TimeoutError):
            async with asyncio.timeout_at(deadline):
                await self._views.wait_until_live([source.topic for source in behind], pins)
        for source in behind:
            source.reload_started_at = None
        return self._views.peek(topics)

    async def _read_once_or_cached(self, name: Topic, timeout_s: float | None, one_shot: OneShotRead | None) -> Reading | None:
        """Serves a stale read of one service or node. If no server responds, returns the cached response, or raises ``NotReady``."""
        loop, driver = self._loop, self._stream.failover_driver
        started_at = loop.time() if one_shot is None else one_shot.started_at
        deadline = started_at + (ONE_SHOT_TIMEOUT_S if timeout_s is None else min(ONE_SHOT_TIMEOUT_S, timeout_s))

        def is_exhausted() -> bool:
            """Whether all other servers were tried, and none would serve the read. If the current one lags, the hub has found none that
            lags less."""
            lags = bool(self._stream.upstream and self._subscriptions.history.unconfirmed_index)
            return driver.failover.is_exhausted and (lags or not driver.failover.has_alternative)

        def left_s() -> float:
            """Returns how long it is still worth waiting. A cached response may be outdated, so the other servers are tried first."""
            has_usable_server = self._stream.upstream and not self._subscriptions.history.unconfirmed_index
            # Wait until the deadline while other servers are being tried, or if a usable server is the only hope because nothing is cached.
            if not is_exhausted() or (has_usable_server and (driver.failover.attempts or not self._cached_reading(name))):
                return deadline - loop.time()
            longest_s = CACHE_FALLBACK_S[not has_usable_server] if self._cached_reading(name) else FIRST_SNAPSHOT_S
            # A newly chosen server also gets the full wait, even if it knows no leader.
            return min(deadline, max(min(started_at, driver.lost_at or started_at), driver.failover.moved_at) + longest_s) - loop.time()

        def steps_s() -> Iterator[float]:
            while (step_s := min(left_s(), self._limits.timeout_s / 2)) > 0:
                yield step_s + 0.001

        has_response = False
        if left_s() > 0:
            with Pins() as pins, contextlib.suppress(TimeoutError):
                async with timeout_in_steps(steps_s()):
                    reading = await self._requests.fetch(name, None, pins, one_shot) or self._views.peek((name,))
                    if reading or not self._subscriptions.history.unconfirmed_index:
                        return reading
                    has_response = True  # from a lagging server, whose response only counts as a cached one
        if (has_response or is_exhausted()) and (reading := self._cached_reading(name)):
            return reading
        raise self._stream.not_ready_error()

    def _cached_reading(self, name: Topic) -> Reading | None:
        """Returns the cached response with its age, or None. An empty response is not served, because the name may exist by now."""
        cached = self._subscriptions.get_cached(name)
        valid_at = None if cached is None else self._subscriptions.confirmations.valid_at(cached)
        if cached is None or valid_at is None or not len(cached.view) or not self._may_still_see(cached):
            return None
        if (catalog := self._views.in_process_topics) is not None and catalog.version(name)[0] > cached.view.index:
            return None
        contact, age_ms = self._stream.contact, round((self._loop.time() - valid_at) * 1000)
        contact = replace(contact, known_leader=False, last_contact_ms=max(contact.last_contact_ms, age_ms))
        return Reading((cached.view,), contact, Consistency.STALE)

    def _may_still_see(self, cached: TopicSubscription) -> bool:
        """Whether the reader's permissions still match the cached response.

        Only the anonymous token needs this check. The topics of other tokens include a name for their permissions (the visible set), so
        they become different topics when the permissions change.
        """
        if cached.topic.visible_set or not self._callers.is_on:
            return True
        permissions = self._callers.cached_permissions("")
        if permissions is None:
            return False
        catalog = (Resource.NODE, Resource.SERVICE)
        reads_all = permissions.caller.visible_set(*catalog) == unrestricted().visible_set(*catalog)
        return permissions.caller.record_set() == cached.visible_set or (reads_all and not cached.view.hides)
