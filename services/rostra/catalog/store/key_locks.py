"""Which session holds which key, and which keys cannot be locked yet (*lock delay*).

After a session ended, the process behind it may still work for a moment as if it held its locks. So nobody can lock these keys again before
the lock delay of the session is over, whether they still exist or not. The time is that of the log, so all servers agree.
"""

from __future__ import annotations

import heapq
from collections.abc import Iterator
from functools import partial

from sortedcontainers import SortedDict

from rostra.catalog.store.undo import Journal


class KeyLocks:
    """Holders by key, and the ends of lock delays."""

    def __init__(self, journal: Journal) -> None:
        self._journal = journal
        self._holders: SortedDict[bytes, str] = SortedDict()
        self._held: dict[str, dict[bytes, None]] = {}
        """The keys of each session. The garbage collector would visit a set, but not a dictionary of strings."""
        self._delays: dict[bytes, int] = {}
        self._ends: list[tuple[int, bytes]] = []
        """A heap. An entry that does not agree with ``_delays`` has no meaning."""

    def __contains__(self, key: bytes) -> bool:
        """Whether somebody holds the key."""
        return key in self._holders

    def held_by(self, session: str) -> list[bytes]:
        """The keys that the session holds, in order."""
        return sorted(self._held.get(session, ()))

    def between(self, first: bytes, last: bytes | None) -> list[bytes]:
        """The locked keys from ``first`` on and before ``last``."""
        return list(self._holders.irange(first, last, inclusive=(True, False)))

    def set_holder(self, key: bytes, session: str) -> None:
        """Notes who holds the key; empty: nobody."""
        old = self._holders.pop(key, "")
        if old:
            keys = self._held[old]
            del keys[key]
            if not keys:
                del self._held[old]
        if session:
            self._holders[key] = session
            self._held.setdefault(session, {})[key] = None

    def delay_end(self, key: bytes) -> int:
        """The time of the log, in nanoseconds, from which on the key can be locked; 0: it is not delayed."""
        return self._delays.get(key, 0)

    @property
    def next_end_ns(self) -> int:
        """No delay ends before this time of the log; 0: there is none."""
        return self._ends[0][0] if self._delays else 0

    def set_delay(self, key: bytes, until_ns: int) -> None:
        """Keeps the key from being locked until then. 0 ends the delay."""
        self._journal.undo_with(partial(self.set_delay, key, self._delays.get(key, 0)))
        if until_ns:
            self._delays[key] = until_ns
            heapq.heappush(self._ends, (until_ns, key))
        else:
            self._delays.pop(key, None)

    def expire(self, time_ns: int) -> None:
        """Ends the delays whose time has come."""
        while self._ends and self._ends[0][0] <= time_ns:
            until_ns, key = heapq.heappop(self._ends)
            if self._delays.get(key) == until_ns:
                del self._delays[key]

    def delays(self) -> Iterator[tuple[bytes, int]]:
        """All keys with a lock delay at the time of the call, in order, with its end."""
        return iter(sorted(self._delays.items()))
