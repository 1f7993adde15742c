"""Frees removed keys and replaced states little by little. To free a large catalog at once would hold the event loop for 0.2 s or more."""

from __future__ import annotations

import asyncio
import gc
import sys
from collections.abc import Iterable, Iterator
from typing import Any, Final

from rostra.catalog.store.sorted_records import SortedRecords
from rostra.common.loop.time_slices import TimeSlice

OBJECTS_PER_STEP: Final = 64
LOOK_S: Final = 0.2
"""Time between two looks at an object that a task still uses. Otherwise that task would free it at once."""
_UNSHARED: Final = 2
"""The references to an object that only a list holds: that of the list, and the argument of ``sys.getrefcount``."""


class Discarded:
    """Records that nobody needs any more."""

    def __init__(self) -> None:
        self._left: list[Iterator[Any]] = []

    def add(self, records: Iterable[SortedRecords[Any]]) -> None:
        """Frees the records in the next turns of the event loop. The caller must not use them afterwards."""
        self._begin([each.drain() for each in records])

    def release(self, *holders: object) -> None:
        """Frees each object in steps, with all that only it refers to, when nothing else uses it. A reader finds it whole until then.
        It must not be part of a reference cycle."""
        for holder in holders:
            if holder is not None:
                asyncio.get_running_loop().call_soon(self._begin_if_unused, [holder])

    def _begin_if_unused(self, held: list[object]) -> None:
        if sys.getrefcount(held[0]) == _UNSHARED:
            self._begin([_dismantle(held)])
        else:
            asyncio.get_running_loop().call_later(LOOK_S, self._begin_if_unused, held)

    def _begin(self, work: list[Iterator[Any]]) -> None:
        is_idle = not self._left
        self._left += work
        if is_idle and self._left:
            asyncio.get_running_loop().call_soon(self._free)

    def _free(self) -> None:
        time_slice = TimeSlice()
        while self._left:
            if next(self._left[-1], None) is None:
                self._left.pop()
            if time_slice.is_over():
                break
        if self._left:
            asyncio.get_running_loop().call_soon(self._free)


def _dismantle(left: list[object]) -> Iterator[int]:
    """Drops the objects in steps. Before it drops the last reference to one, it takes over those to its parts, which are freed later."""
    while left:
        for _ in range(min(OBJECTS_PER_STEP, len(left))):
            if sys.getrefcount(left[-1]) == _UNSHARED:
                left += gc.get_referents(left.pop())
            else:
                left.pop()
        yield len(left)
