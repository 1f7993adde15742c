"""Finds out whether views are of the log that the servers have now (docs/guides/operate/recovery.md, "Storage rollback").

Cluster ID and index do not name a state: after an older copy of the log was put back, other entries get the same indexes. So a *place* in
the log is an index and the *stamp* of its entry. A hub knows the last place that its views may show, and names it when it opens a stream.
The server compares it with its ``Timeline``. A server that has not reached the place either lags, or has a log that was put back. A barrier
decides this: the leader's index is never below an entry that was committed. Pure.
"""

from __future__ import annotations

import enum
from collections import deque
from typing import Final

from msgspec import Struct

MAX_STAMPS: Final = 65_536
"""Entries whose stamp a server remembers: 2.5 MB. A hub that was away for more entries gets snapshots of its topics."""


class Place(Struct, frozen=True):
    """An entry of the log. ``stamp`` is its time in nanoseconds plus its term, so it never decreases along a log; 0: unknown."""

    index: int = 0
    stamp: int = 0


class Relation(enum.Enum):
    """What a place is to the log of a server. The value is the number in the contract."""

    SAME = 1
    """The log has this entry."""
    AHEAD = 2
    """The server has not got so far, and has nothing that contradicts the place."""
    UNKNOWN = 3
    """The server has got further, and no longer knows which entry was there."""
    OTHER = 4
    """The place is of another log."""


class Timeline:
    """The stamps of the entries before the last one that a server has applied."""

    def __init__(self) -> None:
        self._stamps: deque[int] = deque(maxlen=MAX_STAMPS)

    def add(self, stamp: int) -> None:
        """Takes the stamp of the last entry, before the next one is applied."""
        self._stamps.append(stamp)

    def nearest(self, index: int, last: Place) -> Place:
        """Returns the entry with this index, or else the closest one that is remembered."""
        back = min(last.index - index, len(self._stamps))
        return Place(last.index - back, self._stamps[-back]) if back > 0 else last

    def relation(self, place: Place, last: Place) -> Relation:
        """Compares ``place`` with the log whose last applied entry is ``last``."""
        if not place.index:
            return Relation.SAME
        if place.index > last.index:
            return Relation.OTHER if 0 < place.stamp < last.stamp else Relation.AHEAD
        known = self.nearest(place.index, last)
        if known.index != place.index or not place.stamp:
            return Relation.OTHER if known.stamp < place.stamp else Relation.UNKNOWN
        return Relation.SAME if known.stamp == place.stamp else Relation.OTHER


class History:
    """The log that the views of a hub follow. Two views with the same ``name`` and index show the same state. No view shows an entry after
    ``place``. ``awaited`` is the index of ``place`` while the present server has not shown that it has got so far; else 0."""

    def __init__(self) -> None:
        self.name = ""
        self.place = Place()
        self.awaited = 0
        self._count = 0
        self._former_index = 0

    def begin(self, place: Place) -> None:
        """Takes a new name, so that each view is replaced by its next snapshot, whatever its index."""
        self._count += 1
        self._former_index = max(self._former_index, self.place.index)
        self.name, self.place = f"history {self._count}", place

    def is_former(self, index: int) -> bool:
        """Whether an earlier log had reached this index, and the current one has not."""
        return self.place.index < index <= self._former_index

    def opened(self) -> None:
        """Takes note of a new stream."""
        self.awaited = self.place.index

    def reached(self, place: Place) -> None:
        """Takes the place of the server, before the messages that show it."""
        if place.index >= self.awaited:
            self.awaited = 0
        if place.index > self.place.index or (place.index == self.place.index and place.stamp):
            self.place = place

    def is_lost(self, barrier_index: int) -> bool:
        """Whether the response to a barrier of this stream proves that the log was put back."""
        return barrier_index < self.awaited
