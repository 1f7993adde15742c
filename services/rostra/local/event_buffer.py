"""The last user events of this node, in order of arrival. Sans-I/O."""

from collections import deque
from collections.abc import Sequence
from typing import Final

from rostra.common.model.events import Event

MAX_EVENTS: Final = 256
"""As many as in Consul."""


class EventBuffer:
    """A ring buffer of events. An event's *position* is the number of events that were added before it. Each reader keeps the position up
    to which it has read."""

    def __init__(self) -> None:
        self._events: deque[Event] = deque(maxlen=MAX_EVENTS)
        self.end = 0

    @property
    def start(self) -> int:
        """The position of the oldest event."""
        return self.end - len(self._events)

    def add(self, event: Event) -> bool:
        """Adds the event. Returns False if it is already there: two events with the same ID are one."""
        if any(known.id == event.id for known in self._events):
            return False
        self._events.append(event)
        self.end += 1
        return True

    def position_after(self, event_id: str) -> int | None:
        """Returns the position of the event after the one with this ID, or None if that ID is not in the buffer."""
        return next((position for position, event in enumerate(self._events, self.start + 1) if event.id == event_id), None)

    def read(self, position: int, name: str = "") -> tuple[Sequence[Event], int]:
        """Returns the events with this name (empty: any) from ``position`` on, oldest first. Also returns how many events of any name were
        dropped from the buffer since ``position``."""
        lost = max(0, self.start - position)
        found = list(self._events)[max(0, position - self.start) :]
        return [event for event in found if name in ("", event.name)], lost
