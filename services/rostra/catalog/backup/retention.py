"""Chooses which of a server's scheduled backups to delete. Pure.

The policy counts backups and days, and never measures age. Neither a long pause nor a clock that jumps ahead can therefore remove all
backups.
"""

from collections.abc import Iterable, Sequence
from typing import Final

from rostra.common.backup.destinations import StoredFile

DAY_S: Final = 86400


def newest_first(files: Iterable[StoredFile], now_s: float) -> list[StoredFile]:
    """Returns the files sorted from newest to oldest. A time in the future comes from a wrong clock, so such files come last."""
    return sorted(files, key=lambda each: (each.time_s <= now_s, each.time_s), reverse=True)


def files_to_delete(files: Sequence[StoredFile], keep: int, keep_daily: int, interval_s: int) -> list[StoredFile]:
    """Returns the files to delete, oldest first. ``files`` must be sorted by ``newest_first``.

    These files are kept:

    - the newest ``keep`` files, so that the backup that follows a restore does not replace the file that was restored;
    - the first file of each of the last ``keep`` intervals, so that extra backups triggered by changes replace only each other;
    - the last file of each of the ``keep_daily`` UTC days before the day of the newest file.

    A day or an interval without a backup does not count.
    """
    last_of_day: dict[int, StoredFile] = {}
    for each in files:
        last_of_day.setdefault(each.time_s // DAY_S, each)
    kept = {*files[:keep], *first_per_interval(files, interval_s)[:keep], *[*last_of_day.values()][1 : 1 + keep_daily]}
    return [each for each in reversed(files) if each not in kept]


def first_per_interval(files: Sequence[StoredFile], interval_s: int) -> list[StoredFile]:
    """Returns the first file of each interval, newest first. Intervals are counted from 1970."""
    return [*{each.time_s // max(interval_s, 1): each for each in files}.values()]


def oldest_to_free(files: Sequence[StoredFile], missing_bytes: int) -> list[StoredFile]:
    """Returns the oldest files that together free ``missing_bytes``, never including the newest. Empty if they would not be enough."""
    chosen = []
    for each in reversed(files[1:]):
        chosen.append(each)
        missing_bytes -= each.size
        if missing_bytes <= 0:
            return chosen
    return []
