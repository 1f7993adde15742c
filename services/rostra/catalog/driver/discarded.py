"""Frees removed keys little by little. To free a million records at once would hold the event loop for a tenth of a second."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Iterator
from typing import Any

from rostra.catalog.store.sorted_records import SortedRecords
from rostra.common.rpc.time_slices import TimeSlice


class Discarded:
    """Records that nobody needs any more."""

    def __init__(self) -> None:
        self._left: list[Iterator[Any]] = []

    def add(self, records: Iterable[SortedRecords[Any]]) -> None:
        """Frees the records in the next turns of the event loop. The caller must not use them afterwards."""
        is_idle = not self._left
        self._left += [each.drain() for each in records]
        if is_idle and self._left:
            asyncio.get_running_loop().call_soon(self._free)

    def _free(self) -> None:
        time_slice = TimeSlice()
        while self._left and not time_slice.is_over():
            if next(self._left[-1], None) is None:
                self._left.pop()
        if self._left:
            asyncio.get_running_loop().call_soon(self._free)
