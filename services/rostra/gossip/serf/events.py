"""Deduplicates Serf's user events, so that each is delivered once, within a window of Lamport time (docs/design/gossip-wire.md, section
12.6)."""

from collections import Counter
from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Final

from rostra.gossip.serf.lamport import LamportClock
from rostra.gossip.serf.ring import Ring
from rostra.gossip.wire import limits
from rostra.gossip.wire.errors import Reason, WireError
from rostra.gossip.wire.serf_messages import PastEvents, UserEvent

_RECORD_BYTES: Final = 250
"""Memory that Python needs for one recorded event, in addition to its name and payload."""


class UserEvents:
    """The events of the most recent Lamport times. They are kept for deduplication, and are sent in each full state exchange
    (push-pull)."""

    def __init__(self) -> None:
        self._oldest_wanted = 0
        self._seen: Ring[tuple[str, bytes]] = Ring()

    @property
    def clock(self) -> LamportClock:
        return self._seen.clock

    def create(self, name: str, payload: bytes, *, coalesce: bool) -> UserEvent:
        """Creates an event of this member. The caller must also pass it to ``receive``, like any other event."""
        event = UserEvent(ltime=self.clock.time, name=name, payload=payload, coalesce=coalesce)
        self.clock.increment()
        return event

    def receive(self, event: UserEvent) -> bool:
        """Returns True if the event is new: the caller must then deliver and rebroadcast it. Raises ``WireError`` if it is too old to
        determine this."""
        if event.ltime < self._oldest_wanted:
            return False
        return self._seen.add(event.ltime, (event.name, event.payload), len(event.name) + len(event.payload) + _RECORD_BYTES)

    def ignore_before(self, ltime: int) -> None:
        """Ignores events with an earlier Lamport time: they happened before this member joined."""
        self._oldest_wanted = max(self._oldest_wanted, ltime)

    def past(self) -> tuple[PastEvents, ...]:
        """Returns the recorded events for a push-pull. Many events of one Lamport time are split into parts that every version can read."""
        return tuple(PastEvents(ltime, part) for ltime, seen in sorted(self._seen) for part in _parts(seen))

    def receive_past(self, past: PastEvents, refused: Counter[Reason]) -> list[UserEvent]:
        """Records the events of one Lamport time, and returns those that are new."""
        first_seen = []
        for name, payload in past.events:
            event = UserEvent(ltime=past.ltime, name=name, payload=payload)
            try:
                if self.receive(event):
                    first_seen.append(event)
            except WireError as error:
                refused[error.reason] += 1
        return first_seen


def _parts(events: Iterable[tuple[str, bytes]]) -> Iterator[tuple[tuple[str, bytes], ...]]:
    rest = iter(events)
    while part := tuple(islice(rest, limits.COLLECTION_ITEMS)):
        yield part
