"""Tracks many deadlines with a single event loop timer.

Most requests finish long before their deadline. A timer for each request would be too expensive: it was measured at a tenth of the time of
a registration. Here, adding and removing a deadline takes only a few dictionary operations. Deadlines within the same 20 ms tick expire
together.
"""

import asyncio
from collections.abc import Callable
from typing import Final

TICK_S: Final = 0.02
"""Deadlines are noticed up to this much too late, never too early."""


class Deadlines[T]:
    """Calls ``expired(item)`` once for every item that was not removed before its deadline, and removes it."""

    def __init__(self, expired: Callable[[T], object]) -> None:
        self._expired = expired
        self._ticks: dict[T, int] = {}
        self._items: dict[int, dict[T, None]] = {}
        """The items that expire in each tick. Empty ticks are absent."""
        self._timer: asyncio.TimerHandle | None = None
        self._due = 0

    def add(self, item: T, deadline: float) -> None:
        """Adds an item, or changes its deadline. ``deadline`` is a time of the event loop."""
        if item in self._ticks:
            self.discard(item)
        tick = self._ticks[item] = int(deadline / TICK_S) + 1
        items = self._items.get(tick)
        if items is None:
            items = self._items[tick] = {}
            if self._timer is None or tick < self._due:
                self._arm(tick)
        items[item] = None

    def discard(self, item: T) -> None:
        """Removes an item, if it is there."""
        tick = self._ticks.pop(item, None)
        if tick is not None:
            items = self._items[tick]
            del items[item]
            if not items:
                del self._items[tick]

    def clear(self) -> None:
        """Removes all items."""
        self._ticks.clear()
        self._items.clear()
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _arm(self, tick: int) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._due = tick
        self._timer = asyncio.get_running_loop().call_at(tick * TICK_S, self._expire)

    def _expire(self) -> None:
        self._timer = None
        now = asyncio.get_running_loop().time() / TICK_S
        for tick in sorted(tick for tick in self._items if tick <= now):
            for item in tuple(self._items.get(tick, ())):
                if self._ticks.get(item) == tick:  # an earlier callback may have removed it, or changed its deadline
                    self.discard(item)
                    self._expired(item)
        if self._items:  # a callback may have armed the timer for a later tick
            self._arm(min(self._items))
