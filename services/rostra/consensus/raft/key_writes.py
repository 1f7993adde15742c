"""Finds the run of key writes at the end of the committed log, for the hint (docs/design/processes.md#hints).

A write of a key changes no node, service, check, session or permission. So a read of these at the index before the run has the same result
as one at its end, and needs no new barrier.
"""

from collections.abc import Callable
from typing import Final

from rostra.consensus.core.log import Log
from rostra.consensus.core.model import EntryKind

UNREAD_S: Final = 10.0
"""Entries are inspected only for this long after a read of the hint, so that writes alone pay nothing."""


class KeyWrites:
    """``is_key_write`` says whether a command changes nothing but keys."""

    def __init__(self, is_key_write: Callable[[bytes], bool]) -> None:
        self._is_key_write = is_key_write
        self._start = 0
        self._end = 0
        """All entries after ``_start`` and up to this index are key writes."""
        self._inspect_until = 0.0

    def start_of_run(self, log: Log, index: int, now: float, *, has_readers: bool) -> int:
        """Returns an index after which all entries up to the committed ``index`` are key writes. That is ``index`` itself if in doubt."""
        if has_readers:
            self._inspect_until = now + UNREAD_S
        if index and index != self._end:  # it is lower only in a new log
            entries = log.cached(self._end + 1, index + 1) if now < self._inspect_until and index > self._end else None
            if entries is None or not all(each.kind == EntryKind.COMMAND and self._is_key_write(each.data) for each in entries):
                self._start = index
            self._end = index
        return self._start
