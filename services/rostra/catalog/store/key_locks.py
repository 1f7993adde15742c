"""Tracks which session holds the lock on each key, and which keys cannot be locked yet (*lock delay*).

After a session is destroyed, its process may continue for a moment as if it still held its locks. These keys, whether or not they still
exist, therefore cannot be locked again until the session's lock delay has passed. Times come from the log entries, so all servers agree.
"""

import heapq
from collections.abc import Iterator
from functools import partial

from sortedcontainers import SortedDict

from rostra.catalog.store.undo import Journal
from rostra.catalog.store.untracked import untracked


class KeyLocks:
    """The lock holder of each key, and the end time of each lock delay."""

    def __init__(self, journal: Journal) -> None:
        self._journal = journal
        self._holders: SortedDict[bytes, str] = SortedDict()
        self._held: dict[str, dict[bytes, None]] = untracked({})
        """The keys of each session."""
        self._delays: dict[bytes, int] = untracked({})
        self._ends: list[tuple[int, bytes]] = []
        """A heap of the end times. An entry that does not match ``_delays`` is outdated and ignored."""

    def __contains__(self, key: bytes) -> bool:
        """Whether a session holds the key."""
        return key in self._holders

    def held_by(self, session: str) -> list[bytes]:
        """Returns the keys that the session holds, in order."""
        return sorted(self._held.get(session, ()))

    def between(self, first: bytes, last: bytes | None) -> list[bytes]:
        """Returns the locked keys from ``first`` (inclusive) to ``last`` (exclusive)."""
        return list(self._holders.irange(first, last, inclusive=(True, False)))

    def set_holder(self, key: bytes, session: str) -> None:
        """Records the session that holds the key. An empty ID releases the lock."""
        old = self._holders.pop(key, "")
        if old:
            keys = self._held[old]
            del keys[key]
            if not keys:
                del self._held[old]
        if session:
            self._holders[key] = session
            self._held.setdefault(session, untracked({}))[key] = None

    def delay_end(self, key: bytes) -> int:
        """Returns the log time, in nanoseconds, at which the lock delay of the key expires, or 0 if it has none."""
        return self._delays.get(key, 0)

    @property
    def next_end_ns(self) -> int:
        """Returns a lower bound of the log time at which the next delay expires, or 0 if there is no delay."""
        return self._ends[0][0] if self._delays else 0

    def set_delay(self, key: bytes, until_ns: int) -> None:
        """Prevents the key from being locked before ``until_ns``. 0 removes the delay."""
        self._journal.undo_with(partial(self.set_delay, key, self._delays.get(key, 0)))
        if until_ns:
            self._delays[key] = until_ns
            heapq.heappush(self._ends, (until_ns, key))
        else:
            self._delays.pop(key, None)

    def expire(self, time_ns: int) -> None:
        """Removes the delays that have expired."""
        while self._ends and self._ends[0][0] <= time_ns:
            until_ns, key = heapq.heappop(self._ends)
            if self._delays.get(key) == until_ns:
                del self._delays[key]

    def delays(self) -> Iterator[tuple[bytes, int]]:
        """Returns each key with a lock delay and the end of that delay, in order, as of this call."""
        return iter(sorted(self._delays.items()))
