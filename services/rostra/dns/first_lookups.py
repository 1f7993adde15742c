"""Makes the first lookups of a preloaded name reflect every acknowledged write (docs/design/dns.md#preloading).

Without preloading, the first lookups of a name are sent to the catalog, and so are fresh. A preloaded name is served from a view, and a
client may get the response to a write before the change reaches that view. So these first lookups wait for a read barrier.
"""

import asyncio
from typing import Final

from msgspec import Struct

from rostra.common.model.consistency import Consistency
from rostra.common.model.topics import Topic
from rostra.errors import RostraError
from rostra.views import read_rules
from rostra.views.barriers import Barrier
from rostra.views.limits import DEFAULT_LIMITS
from rostra.views.reader import BarrierReader

MAX_NAMES: Final = 65_536
"""The most names that are counted. Further names always count as new. The limit is needed because a node list that is not preloaded also
serves lookups of names that do not exist."""


class _Lookups(Struct, gc=False):
    count: int
    last_at: float


class FirstLookups:
    """Counts the lookups of each name that has a view. A name counts as new again once it has been idle for as long as an unused view is
    kept."""

    def __init__(self, reader: BarrierReader) -> None:
        self._reader = reader
        self._lookups: dict[Topic, _Lookups] = {}
        self._overdue: asyncio.Future[Barrier] | None = None
        """The last barrier that was not reached in time. No lookup waits while it is pending."""

    def is_popular(self, topic: Topic, now: float) -> bool:
        """Whether the name has had its first lookups. If so, resets its idle time."""
        lookups = self._lookups.get(topic)
        if lookups is None or read_rules.lookup_must_be_fresh(lookups.count + 1) or now - lookups.last_at >= DEFAULT_LIMITS.idle_s:
            return False
        lookups.last_at = now
        return True

    def count(self, topic: Topic, now: float) -> None:
        """Counts a lookup. Calls with the same ``now`` count once, because one answer may read a view several times."""
        lookups = self._lookups.get(topic)
        if lookups is None and len(self._lookups) >= MAX_NAMES:
            return
        if lookups is None or now - lookups.last_at >= DEFAULT_LIMITS.idle_s:
            self._lookups[topic] = _Lookups(1, now)
        elif lookups.last_at != now:
            lookups.count, lookups.last_at = lookups.count + 1, now

    def forget_idle(self, now: float) -> None:
        self._lookups = {topic: each for topic, each in self._lookups.items() if now - each.last_at < DEFAULT_LIMITS.idle_s}

    def must_wait(self) -> bool:
        """Whether a first lookup must wait for a barrier: the views may be missing a write, and a catalog can be expected to deliver it."""
        if self._reader.immediate_barrier(Consistency.DEFAULT, 1) is not None:
            return False
        return self._reader.contact.known_leader and (self._overdue is None or self._overdue.done())

    async def wait(self) -> None:
        """Returns when the views have all writes that were acknowledged before this call, or when the catalog has proved too slow."""
        try:
            barrier = self._reader.barrier(Consistency.DEFAULT)
        except RostraError:
            return
        await asyncio.wait((barrier,), timeout=DEFAULT_LIMITS.timeout_s)
        if not barrier.done():
            self._overdue = barrier
