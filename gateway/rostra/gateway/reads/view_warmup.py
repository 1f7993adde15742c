"""Builds the views of very large lists in the background, while the catalog serves their reads (docs/design/gateway.md#large-lists)."""

import asyncio
from collections import OrderedDict
from collections.abc import Hashable
from contextlib import suppress
from typing import Final

from msgspec import Struct

from rostra.errors import RostraError
from rostra.gateway.reads.read import Read
from rostra.gateway.reads.slices import SlicedRenderer
from rostra.views import read_rules
from rostra.views.reader import BarrierReader

MAX_LISTS: Final = 4096


class _ListState(Struct):
    queries: list[int] = []
    """The hash of the query of each read that a catalog has served since the last build started."""
    is_building: bool = False
    is_built: bool = False


class ViewWarmup:
    """Counts the reads of very large lists, and builds their views when ``read_rules`` says so."""

    def __init__(self, reader: BarrierReader, slices: SlicedRenderer, *, is_remote: bool) -> None:
        self._reader = reader
        self._slices = slices
        self._is_remote = is_remote
        self._lists: OrderedDict[Hashable, _ListState] = OrderedDict()
        self._builds: set[asyncio.Task[None]] = set()

    def is_ready(self, read: Read) -> bool:
        """Whether the views of the read are loaded, with their records encoded for its route."""
        found = self._lists.get(_key(read))
        if found is None or not found.is_built:
            return False
        found.is_built = False
        with suppress(RostraError):
            found.is_built = self._reader.peek(read.topics) is not None  # the hub releases idle views
        return found.is_built

    def count(self, read: Read, query: Hashable) -> None:
        """Counts a complete response from a catalog. If a build is due, starts it with the caller's token."""
        found = self._lists.setdefault(_key(read), _ListState())
        if len(self._lists) > MAX_LISTS:
            self._lists.popitem(last=False)
        if found.is_building or found.is_built:
            return
        is_repeated = hash(query) in found.queries
        found.queries.append(hash(query))
        if read_rules.background_view_is_due(len(found.queries), is_repeated=is_repeated, is_remote=self._is_remote):
            found.queries.clear()
            self._start(read, found)

    def _start(self, read: Read, found: _ListState) -> None:
        try:
            self._reader.subscribe(read.topics)
            self._reader.peek(read.topics)  # subscribes to lists
        except RostraError:
            return  # there is no room for the views
        found.is_building = True
        task = asyncio.create_task(self._build(read, found), name="gateway: view warmup")
        self._builds.add(task)
        task.add_done_callback(self._builds.discard)

    async def _build(self, read: Read, found: _ListState) -> None:
        """Encodes the records, but stores no result: its index could be below one that a catalog has returned meanwhile."""
        try:
            with suppress(RostraError):  # later reads start another build
                reading = await self._reader.read(read.topics, read.consistency)
                await self._slices.rows(read, [view.frozen() for view in reading.views])
                found.is_built = True
        finally:
            found.is_building = False


def _key(read: Read) -> Hashable:
    """Returns a key that is equal for reads that share views and encoded records."""
    assert read.lookup.listing is not None, "a very large list has a listing"
    return read.topics, read.lookup.listing().selection.fields
