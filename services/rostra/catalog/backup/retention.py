"""Which scheduled backups of a server stay. Pure.

Backups and days are counted, and no age is measured. So neither a long pause nor a clock that jumps ahead removes them all.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from rostra.common.backup.places import Stored

DAY_S: Final = 86400


def newest_first(files: Iterable[Stored], now_s: float) -> list[Stored]:
    """A time in the future is from a wrong clock: it comes last."""
    return sorted(files, key=lambda each: (each.time_s <= now_s, each.time_s), reverse=True)


def surplus(files: Sequence[Stored], keep: int, keep_daily: int, interval_s: int) -> list[Stored]:
    """The files to delete, the oldest first. ``files`` has the order of ``newest_first``. These stay: the newest file, the first one of
    each of the last ``keep`` intervals, and the last one of each of the ``keep_daily`` days before that of the newest. So backups that
    follow changes replace only each other. Days are those of UTC. A day or an interval without a backup does not count."""
    last_of_day: dict[int, Stored] = {}
    for each in files:
        last_of_day.setdefault(each.time_s // DAY_S, each)
    kept = {*files[:1], *regular(files, interval_s)[:keep], *[*last_of_day.values()][1 : 1 + keep_daily]}
    return [each for each in reversed(files) if each not in kept]


def regular(files: Sequence[Stored], interval_s: int) -> list[Stored]:
    """The first file of each interval, the newest first. Intervals are counted from 1970."""
    return [*{each.time_s // max(interval_s, 1): each for each in files}.values()]


def for_room(files: Sequence[Stored], missing_bytes: int) -> list[Stored]:
    """The oldest files that together free this much. The newest always stays. Empty if all others would not be enough."""
    chosen = []
    for each in reversed(files[1:]):
        chosen.append(each)
        missing_bytes -= each.size
        if missing_bytes <= 0:
            return chosen
    return []
