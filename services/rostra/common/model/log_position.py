"""Detects whether a hub's views come from the log that the servers have now, or from one that was since rolled back
(docs/guides/operate/recovery.md, "Storage rollback"). No I/O.

Cluster ID and index do not identify a state: after the storage was rolled back to an older copy of the log, different entries get the same
indexes. A ``LogPosition`` is therefore an index together with the *stamp* of its entry: the entry's time plus its term.

A hub knows the last position that its views may reflect, and sends it when it opens a stream. The server compares it with its ``Timeline``.
A server that has not reached that position either lags, or has a log that was rolled back. A read barrier decides which, because the
leader's index is never below that of a committed entry.
"""

import enum
from collections import deque
from typing import Final

from msgspec import Struct

MAX_STAMPS: Final = 65_536
"""The number of entries whose stamp a server remembers, which takes 2.5 MB. A hub that has missed more entries gets snapshots of its
topics."""


class LogPosition(Struct, frozen=True):
    """Identifies an entry of the log. ``stamp`` is its time in nanoseconds plus its term, so it never decreases along a log. A stamp of 0
    means unknown."""

    index: int = 0
    stamp: int = 0


class Relation(enum.Enum):
    """How a position relates to a server's log. The value is the number in the protobuf enum."""

    SAME = 1
    """The log has this entry."""
    AHEAD = 2
    """The server has not reached the position, and has nothing that contradicts it."""
    UNKNOWN = 3
    """The server has passed the position, and no longer knows which entry was there."""
    OTHER = 4
    """The position belongs to a different log."""


class Timeline:
    """The stamps of the entries before the last one that a server has applied."""

    def __init__(self) -> None:
        self._stamps: deque[int] = deque(maxlen=MAX_STAMPS)

    def add(self, stamp: int) -> None:
        """Records the stamp of the last applied entry, before the next one is applied."""
        self._stamps.append(stamp)

    def closest(self, index: int, last: LogPosition) -> LogPosition:
        """Returns the entry with this index, or else the closest one that is remembered."""
        back = min(last.index - index, len(self._stamps))
        return LogPosition(last.index - back, self._stamps[-back]) if back > 0 else last

    def relation(self, position: LogPosition, last: LogPosition) -> Relation:
        """Compares ``position`` with the log whose last applied entry is ``last``."""
        if not position.index:
            return Relation.SAME
        if position.index > last.index:
            # Stamps never decrease along a log, so a later index with an earlier stamp belongs to another log.
            return Relation.OTHER if 0 < position.stamp < last.stamp else Relation.AHEAD
        known = self.closest(position.index, last)
        # No exact comparison is possible. Only a stamp above that of the same or a later entry proves another log.
        if known.index != position.index or not position.stamp:
            return Relation.OTHER if known.stamp < position.stamp else Relation.UNKNOWN
        return Relation.SAME if known.stamp == position.stamp else Relation.OTHER


class FollowedLog:
    """The hub's record of which log its views follow.

    Two views with the same ``name`` and index show the same state. No view reflects an entry after ``position``. ``unconfirmed_index`` is
    the index of ``position`` until the current server has shown that it has reached it, and then 0.
    """

    def __init__(self) -> None:
        self.name = ""
        self.position = LogPosition()
        self.unconfirmed_index = 0
        self._count = 0
        self._former_index = 0
        """The highest index that any earlier log had reached."""

    def switch_log(self, position: LogPosition) -> None:
        """Switches to a different log. The new name makes each view accept its next snapshot, whatever its index."""
        self._count += 1
        self._former_index = max(self._former_index, self.position.index)
        self.name, self.position = f"history {self._count}", position

    def is_former(self, index: int) -> bool:
        """Whether an earlier log had reached this index, and the current one has not."""
        return self.position.index < index <= self._former_index

    def on_stream_opened(self) -> None:
        """Notes that a new stream was opened, whose server has yet to confirm the position."""
        self.unconfirmed_index = self.position.index

    def reached(self, position: LogPosition) -> None:
        """Records the server's position. Call it before applying the messages that reflect that position."""
        if position.index >= self.unconfirmed_index:
            self.unconfirmed_index = 0
        if position.index > self.position.index or (position.index == self.position.index and position.stamp):
            self.position = position

    def is_rolled_back(self, barrier_index: int) -> bool:
        """Whether the response to a barrier on this stream proves that the log was rolled back."""
        return barrier_index < self.unconfirmed_index
