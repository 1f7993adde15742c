"""Renders slow responses in time slices of a millisecond, because nothing may block the event loop for more than 10 ms.

Slow responses are filters over thousands of records, and long lists that have not been rendered before. Such a response is rendered from
the views as they were when rendering started. It serves only requests that arrived before then; later ones wait for the next rendering.
Shorter responses are rendered in one step, but if there are many, each waits for its *turn*: an iteration of the event loop that has time
left (``rostra.common.loop.time_slices``). A ``Read`` is a prepared request, and its ``results`` are the cached response. A *frozen* view is
a copy that does not change.
"""

import asyncio
from collections.abc import Sequence
from typing import Final

from rostra.common.loop.time_slices import in_slices, start_request, try_start_request
from rostra.gateway.reads.lookup import Row
from rostra.gateway.reads.read import Read
from rostra.gateway.reads.resultsets import versions_of
from rostra.views.view import View

MAX_UNSLICED_ENTRIES: Final = 500
"""Maximum number of entries that are filtered or rendered without yielding to the event loop. This takes a few milliseconds at most."""
MAX_UNSLICED_JOIN: Final = 10_000
"""Maximum number of already rendered entries that are selected and joined without yielding. This takes some tens of milliseconds."""
SMALL_VIEW_ENTRIES: Final = 32
"""Maximum number of entries that are rendered without waiting for a turn."""


def is_quick(read: Read, views: Sequence[View]) -> bool:
    """Whether the response for these views is already cached, or can be rendered without yielding to the event loop."""
    if read.results.is_current(views) or (size := sum(map(len, views))) <= MAX_UNSLICED_ENTRIES:
        return True
    return size <= MAX_UNSLICED_JOIN and _is_light(read) and read.results.has_same_snapshots(views)


def has_turn(read: Read, views: Sequence[View]) -> bool:
    """Whether a response that ``is_quick`` may be rendered in this iteration of the event loop."""
    return read.results.is_current(views) or sum(map(len, views)) <= SMALL_VIEW_ENTRIES or try_start_request()


def can_park(read: Read, views: Sequence[View]) -> bool:
    """Whether the response can be rendered without yielding after each change, so that a blocking query can wait without a task (be
    *parked*)."""
    return _is_light(read) or sum(map(len, views)) <= MAX_UNSLICED_ENTRIES


def _is_light(read: Read) -> bool:
    """Whether the response only joins JSON fragments that the view caches, so that only its first rendering is slow."""
    return read.match is None and not read.lookup.is_heavy


class SlicedRenderer:
    """Renders the slow responses of one gateway."""

    async def refreshed(self, read: Read, views: Sequence[View]) -> None:
        """Returns once the response is at least as new as the views are at the time of the call."""
        results = read.results
        if is_quick(read, views) and not has_turn(read, views):
            await start_request()
        if is_quick(read, views):
            results.refresh(views)
            return
        wanted = versions_of(views)
        while not results.is_as_new_as(wanted):
            if results.in_progress is None:
                await self._render(read, views)
                return
            await asyncio.shield(results.in_progress)

    async def rows(self, read: Read, views: Sequence[View]) -> list[Row]:
        """Returns the rows that the read selects from these frozen views."""
        return [row async for row in in_slices(read.lookup.filtered_rows(views, read.match), await start_request()) if row is not None]

    async def index_of(self, read: Read, views: Sequence[View]) -> int:
        """Returns the index that identifies the response of these frozen views. The shared result set may be older or newer than they
        are."""
        results = read.results
        if results.is_current(views):
            return results.index
        body = read.lookup.assemble(views, await self.rows(read, views))
        results.update(versions_of(views), lambda: body, views)
        return results.index if results.body == body else max(1, *(view.index for view in views))

    async def _render(self, read: Read, views: Sequence[View]) -> None:
        results = read.results
        in_progress = results.in_progress = asyncio.get_running_loop().create_future()
        try:
            frozen, versions = [view.frozen() for view in views], versions_of(views)
            rows = await self.rows(read, frozen)
            results.update(versions, lambda: read.lookup.assemble(frozen, rows), frozen)
        finally:
            results.in_progress = None
            in_progress.set_result(None)  # also after a cancellation: one of the waiting requests then renders the response
