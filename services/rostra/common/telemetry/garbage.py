"""Schedules garbage collections, so that cycles do not accumulate for months and a collection does not block the event loop.

Python frees most objects immediately. Only reference cycles wait for the garbage collector, for example an error and its stack frames. By
default, the interpreter starts full collections at any time. Measured: 40 ms of CPU time for a catalog of 10,000 nodes, 200 ms for
50,000. So this module runs full collections while the process is idle. If one takes long, the surviving objects are excluded from later
collections (``gc.freeze``), which then only check newer objects. Once an hour all objects are included again, because frozen ones may have
become garbage. A process that is never idle also gets full collections, but less often; otherwise it would run out of memory.
"""

import gc
import time
from typing import Final

YOUNG_INTERVAL_S: Final = 10.0
FULL_INTERVAL_S: Final = 60.0
UNFREEZE_INTERVAL_S: Final = 3600.0
BUSY_FACTOR: Final = 10
"""The factor by which the intervals of full collections are longer in a busy process."""
IDLE: Final = 0.25
"""A process that uses less than this fraction of one CPU is idle."""
GROWTH: Final = 2
"""A full collection is due after the interpreter has collected the middle generation this many times, which it does once for every 40,000
new objects. A single collection for all objects of 20,000 new watches would take most of a second."""
LONG_S: Final = 0.01
"""After a longer collection, the surviving objects are frozen."""


class CollectionScheduler:
    """Runs the collections. Call ``collect_due`` about every 0.5 s while the process is busy.
    The interpreter itself collects only the young generations."""

    def __init__(self, now: float) -> None:
        self._young_at = self._old_at = self._all_at = now
        self._scheduled_collections = gc.get_count()[2]
        """The number of middle generation collections since the last full one that were not caused by new objects."""

    def collect_due(self, now: float, busy: float) -> None:
        """Runs the collection that is due, if any. ``busy`` is the fraction of one CPU that this process used recently."""
        factor = 1 if busy < IDLE else BUSY_FACTOR
        if now - self._all_at >= UNFREEZE_INTERVAL_S * factor:
            gc.unfreeze()
            self._collect_old()
            self._all_at = self._old_at = now
        elif now - self._old_at >= FULL_INTERVAL_S * factor or gc.get_count()[2] - self._scheduled_collections >= GROWTH:
            self._collect_old()
            self._old_at = now
        elif now - self._young_at >= YOUNG_INTERVAL_S:
            gc.collect(1)
            self._young_at, self._scheduled_collections = now, self._scheduled_collections + 1

    def _collect_old(self) -> None:
        started = time.perf_counter()
        gc.collect()
        self._scheduled_collections = 0
        if time.perf_counter() - started > LONG_S:
            gc.freeze()


def disable_full_collections() -> None:
    """Freezes all current objects and limits the interpreter's own collections to the young generations. Call this after startup, which
    leaves almost no garbage."""
    gc.freeze()
    gc.set_threshold(10_000, 2, 1_000_000)
