"""Where a new log begins: above every index that an earlier log can have given out (docs/design/consensus.md#the-first-index).

A lost log cannot say how far it has got. But no log grows as fast as ``INDEXES_PER_S``, so one that began at the index of the clock stays
below the index of the clock.
"""

from __future__ import annotations

from typing import Final

EPOCH_S: Final = 1_735_689_600
"""The year 2025 begins. Indexes then have at most 14 digits until 2056, and Lua prints no more of a number."""
INDEXES_PER_S: Final = 100_000
LEAP: Final = 10**9
"""The room for writes after a backup, if the clock is of no use. A log that began at 1 is taken to be shorter than this."""
MAX_BY_CLOCK: Final = 2**52
"""No clock leads to an index that a double, and so JSON, cannot hold exactly."""


def index_of_clock(wall_s: float) -> int:
    """The index of a time in seconds since 1970."""
    return min(max(int((wall_s - EPOCH_S) * INDEXES_PER_S), 1), MAX_BY_CLOCK)


def first_index(wall_s: float, *, configured: int = 0, backup_index: int = 0) -> int:
    """The first index of a log that begins at ``wall_s``. ``configured`` is a lower bound, except that 1 turns the clock off.
    ``backup_index`` is that of the backup from which the cluster begins.

    The leap is only for an index that would not be above the backup. It puts the log ahead of the clock, so that the clock cannot protect
    the next recovery."""
    index = 1 if configured == 1 else max(configured, index_of_clock(wall_s))
    return backup_index + LEAP if index <= backup_index else index
