"""Frees removed keys and replaced states incrementally. Freeing a large catalog in one step would block the event loop for 0.2 s or
more."""

import asyncio
import gc
import sys
from collections.abc import Iterable, Iterator
from typing import Any, Final

from rostra.catalog.store.sorted_records import SortedRecords
from rostra.common.loop.time_slices import TimeSlice

OBJECTS_PER_STEP: Final = 64
POLL_INTERVAL_S: Final = 0.2
"""Interval at which an object that a task still uses is checked again. It is held meanwhile, or that task would free it in one step."""
_SOLE_OWNER_REFCOUNT: Final = 2
"""The reference count of an object that only a list holds: one for the list, and one for the argument of ``sys.getrefcount``."""


class Discarded:
    """A queue of objects that are no longer needed, and that are freed in the background."""

    def __init__(self) -> None:
        self._pending: list[Iterator[Any]] = []

    def add(self, records: Iterable[SortedRecords[Any]]) -> None:
        """Frees the records in the next iterations of the event loop. The caller must not use them afterwards."""
        self._start([each.drain() for each in records])

    def release(self, *holders: object) -> None:
        """Frees each object in steps, together with everything that only it refers to, once nothing else uses it.

        Until then, a reader still finds the object intact. It must not be part of a reference cycle.
        """
        for holder in holders:
            if holder is not None:
                asyncio.get_running_loop().call_soon(self._start_if_unused, [holder])

    def _start_if_unused(self, held: list[object]) -> None:
        if sys.getrefcount(held[0]) == _SOLE_OWNER_REFCOUNT:
            self._start([_dismantle(held)])
        else:
            asyncio.get_running_loop().call_later(POLL_INTERVAL_S, self._start_if_unused, held)

    def _start(self, work: list[Iterator[Any]]) -> None:
        is_idle = not self._pending
        self._pending += work
        if is_idle and self._pending:
            asyncio.get_running_loop().call_soon(self._free)

    def _free(self) -> None:
        time_slice = TimeSlice()
        while self._pending:
            if next(self._pending[-1], None) is None:
                self._pending.pop()
            if time_slice.is_over():
                break
        if self._pending:
            asyncio.get_running_loop().call_soon(self._free)


def _dismantle(remaining: list[object]) -> Iterator[int]:
    """Drops the objects in steps. Before it drops the last reference to one, it queues that object's referents, so that they are freed
    later."""
    while remaining:
        for _ in range(min(OBJECTS_PER_STEP, len(remaining))):
            if sys.getrefcount(remaining[-1]) == _SOLE_OWNER_REFCOUNT:
                remaining += gc.get_referents(remaining.pop())
            else:
                remaining.pop()
        yield len(remaining)
