"""``ListTopic``: lists that an agent reads without a view (docs/design/gateway.md#large-lists)."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator
from typing import Any, Final

from rostra.catalog.driver.publisher import MAX_PART_BYTES, MAX_PART_ENTRIES
from rostra.catalog.serving.datacenters import stream_in_any_datacenter
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.serving.read_service import DEFAULT_WAIT_S, timeout_s
from rostra.catalog.serving.servicer import Servicer
from rostra.catalog.store.topic_walks import in_key_order
from rostra.catalog.streams.topic_selection import TopicSelection
from rostra.common.filters import schemas_of
from rostra.common.model.proto import consistency_from_proto
from rostra.common.model.proto_topics import entry_to_proto
from rostra.common.model.topics import Entry
from rostra.common.rpc.time_slices import TimeSlice, begin_request, in_slices
from rostra.errors import Busy
from rostra.v1.catalog_stream_pb2 import ListTopicRequest, ListTopicResponse
from rostra.v1.catalog_stream_pb2_grpc import CatalogStreamServiceStub
from rostra.v1.common_pb2 import ReadOptions

SMALL: Final = 1000
"""A view of so many entries takes a few MB, and serves stale reads in an outage. So even a first read is worth one."""
PAUSE_S: Final = 50e-6
"""The least time that a blocking query waits, for each record. Else one watcher of a busy catalog would take a whole core."""
MAX_UNSENT: Final = 2_000_000
"""Entries of all lists that are being sent: about 250 MB. Above it, a further list is refused."""


class TopicLists(Servicer):
    """Serves one method of CatalogStreamService."""

    def __init__(self, parts: CatalogParts) -> None:
        super().__init__(parts)
        self._schemas = schemas_of(parts.identity.datacenter)
        self._capture = asyncio.Lock()
        """Only one list at a time has copies of the tables."""
        self._unsent = 0

    @stream_in_any_datacenter(CatalogStreamServiceStub)
    async def ListTopic(self, request: ListTopicRequest, context: Any) -> AsyncIterator[ListTopicResponse]:  # noqa: N802
        selection, consistency = TopicSelection(request, self._schemas), consistency_from_proto(request.options.consistency)
        if request.only_if_large and selection.count_records(self._state.store) <= SMALL:
            await self._access.caller()  # refuses an unknown token
            yield ListTopicResponse(is_small=True)
            return
        await self._reads.wait(consistency, timeout_s(request.header))
        if request.options.wait_index:
            await self._block(request, selection)
        async with self._capture:
            if self._unsent > MAX_UNSENT:
                raise Busy("too many large lists are being sent", retry_after_s=1.0)
            time_slice, caller = await begin_request(), await self._access.caller()
            first = ListTopicResponse(meta=self._reads.meta(0, consistency), is_empty=not selection.count_records(self._state.store))
            indexes, steps = selection.indexes(self._state, caller), selection.steps(self._state, caller)
            first.meta.index = await _highest(indexes, time_slice)
            entries = [entry async for entry in in_slices(in_key_order(steps), time_slice) if entry is not None]
            first.hides = selection.hides
        self._unsent += len(entries)
        try:
            yield first
            for part in _parts(entries):
                yield part
                if time_slice.is_over():
                    await time_slice.next()
        finally:
            self._unsent -= len(entries)

    async def _block(self, request: ListTopicRequest, selection: TopicSelection) -> None:
        """Returns when the list may differ from the one that the caller has, or the time is up."""

        def last_change() -> int:
            return max(1, *map(self._state.topics.of, selection.topics))

        clock, asked = asyncio.get_running_loop().time, request.options
        not_before = clock() + min(asked.wait_ms / 1000 or DEFAULT_WAIT_S, PAUSE_S * selection.count_records(self._state.store))
        async with self._capture:
            time_slice, caller = await begin_request(), await self._access.caller()
            seen = last_change()
            if await _highest(selection.indexes(self._state, caller), time_slice) > asked.wait_index:
                seen = asked.wait_index
        options = ReadOptions(consistency=asked.consistency, wait_index=seen, wait_ms=asked.wait_ms)
        await self._reads.wait_for_change(options, timeout_s(request.header), lambda: selection.topics, last_change)
        await asyncio.sleep(not_before - clock())


async def _highest(indexes: Iterator[int], time_slice: TimeSlice) -> int:
    """At least 1, because 0 means "do not wait"."""
    return max([index async for index in in_slices(indexes, time_slice)]) or 1


def _parts(entries: list[Entry]) -> Iterator[ListTopicResponse]:
    part, size = [], 0
    for message in map(entry_to_proto, entries):
        part.append(message)
        size += message.ByteSize()
        if size >= MAX_PART_BYTES or len(part) >= MAX_PART_ENTRIES:
            yield ListTopicResponse(entries=part)
            part, size = [], 0
    if part:
        yield ListTopicResponse(entries=part)
