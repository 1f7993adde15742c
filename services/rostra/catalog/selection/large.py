"""Serves a single read of a list of any length, in pages and without creating a view (docs/design/gateway.md#large-lists).

The list is captured from the store at one moment. All work is split into *time slices*, between which other tasks run, so that a large list
does not block the event loop. A ``Selection`` is a topic with the request's conditions, a *sieve* applies those conditions and the caller's
permissions to each page, and a ``Contact`` says how fresh the state was.
"""

import asyncio
from collections import deque
from collections.abc import AsyncGenerator, Iterator, Sequence
from functools import partial
from typing import Final

from rostra.catalog.selection.last_lists import LastLists, SelectedList
from rostra.catalog.selection.selector import Selector
from rostra.catalog.serving.key_reads import list_keys
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.serving.read_service import FreshReads
from rostra.catalog.store.topic_types import normalized
from rostra.catalog.store.topic_walks import count_entries
from rostra.catalog.store.visibility import sees_key
from rostra.common.access.caller import Caller
from rostra.common.access.hiding import may_hide_keys
from rostra.common.access.levels import Level, Resource
from rostra.common.filters import schemas_of
from rostra.common.loop.time_slices import TimeSlice, in_slices, start_request
from rostra.common.model.consistency import Consistency, Contact
from rostra.common.model.key_responses import KeyPrefix, ListedKeys
from rostra.common.model.keys import KeyValue, rule_name, rule_prefix
from rostra.common.model.selections import ListedTopic, Page, Selection
from rostra.common.model.topics import Topic
from rostra.common.rpc.long_calls import DEFAULT_WAIT_S
from rostra.errors import Busy
from rostra.v1 import common_pb2

LARGE_THRESHOLD: Final = 64
"""A topic with more records than this is read in pages. Below it, a view costs little more.

A view would also keep serving reads while the catalog is unreachable, but that cannot happen to a catalog in the same process.
"""
MIN_WAIT_PER_RECORD_S: Final = 50e-6
"""The minimum time that a blocking query waits, per record. Otherwise one watcher of a busy catalog would use a whole CPU."""
MAX_UNSENT: Final = 2_000_000
"""Maximum number of records in all lists that are being sent, up to 250 MB. Beyond it, further lists are refused."""


class LargeReads:
    """Serves ``ListTopic`` and ``ListKeyValues``, and implements ``InProcessLists`` for the gateway in this process."""

    def __init__(self, parts: CatalogParts) -> None:
        self._access = parts.access
        self._driver = parts.driver
        self._reads = FreshReads(parts)
        self._schemas = schemas_of(parts.identity.datacenter)
        self._capture = asyncio.Lock()
        """Ensures that only one list at a time holds copies of the tables."""
        self._last_lists = LastLists()
        self._unsent = 0
        """The number of records in the lists that are being sent."""

    def is_large(self, topic: Topic) -> bool:
        return count_entries(self._driver.state.store, normalized(topic)) > LARGE_THRESHOLD

    def count_records(self, selection: Selection) -> int:
        """Returns how many records the conditions would be applied to. Raises ``BadRequest``."""
        return Selector(selection, self._schemas).count_records(self._driver.state.store)

    async def list(
        self, selection: Selection, consistency: Consistency, timeout_s: float | None, *, wait_index: int = 0, wait_s: float = 0.0
    ) -> ListedTopic:
        """Returns the selected records in pages. With ``wait_index``, first waits up to ``wait_s`` for a later change."""
        selector = Selector(selection, self._schemas)
        await self._reads.wait(consistency, timeout_s)
        if wait_index:
            await self._block(selector, consistency, timeout_s, wait_index, wait_s)
        async with self._capture:
            if self._unsent > MAX_UNSENT:
                raise Busy("too many large list responses are in progress", retry_after_s=1.0)
            time_slice, caller = await start_request(), await self._access.caller()
            state, contact = self._driver.state, self._contact(consistency)
            is_empty, indexes = not selector.count_records(state.store), selector.indexes(state, caller)
            selected = await self._select(selection, selector, caller, time_slice)
            index = await _highest_index(indexes, time_slice)
        pages = self._yield_pages(deque(selected.pages), time_slice)
        await anext(pages)  # a generator runs its cleanup when dropped only if it has been started
        return ListedTopic(index, contact, selected.hides, is_empty, pages)

    async def _select(self, selection: Selection, selector: Selector, caller: Caller, time_slice: TimeSlice) -> SelectedList:
        """Returns the records as they are at the time of the call."""
        state, key = self._driver.state, (selection, caller.record_set())
        changed = max(map(state.topics.of, selector.topics))
        version = changed, state.stamp_of(changed)  # the stamp tells entries with the same index apart, as after a rollback of the log
        if selector.is_by_instances and (last := self._last_lists.get(key, version)) is not None:
            return last
        sieve, pages = selector.sieve(caller), []
        for page in selector.pages(state.store, sieve):
            if page:
                pages.append(page)
            if time_slice.is_over():
                await time_slice.next()
        selected = SelectedList(pages, sieve.hides)
        if selector.is_by_instances:
            self._last_lists.put(key, version, selected)
        return selected

    async def list_keys(
        self, wanted: KeyPrefix, consistency: Consistency, timeout_s: float | None, *, after: bytes = b"", limit: int = 0
    ) -> ListedKeys:
        """Returns the visible keys with a prefix that sort after ``after``: at most ``limit``, or all if ``limit`` is 0."""
        await self._reads.wait(consistency, timeout_s)
        time_slice, caller = await start_request(), await self._access.caller()
        if self._access.key_list_policy:
            caller.require(Resource.KEY, Level.LIST, rule_name(wanted.prefix))
        sees_all = caller.permissions[Resource.KEY].allows_all(rule_prefix(wanted.prefix), Level.READ)
        found = list_keys(
            self._driver.state,
            wanted.prefix,
            names_only=wanted.names_only,
            separator=wanted.separator,
            after=after,
            limit=limit,
            sees=None if sees_all else partial(sees_key, caller),
        )
        pages = _key_pages(found.parts(), time_slice)
        return ListedKeys(found.index, self._contact(consistency), pages, may_hide_keys(caller, wanted.prefix))

    def _contact(self, consistency: Consistency) -> Contact:
        meta = self._reads.meta(0, consistency)
        return Contact(known_leader=meta.known_leader, last_contact_ms=meta.last_contact_ms)

    async def _yield_pages(self, pages: deque[Page], time_slice: TimeSlice) -> AsyncGenerator[Page]:
        """Yields an empty page, then ``pages``. The time that the consumer spends on a page counts toward the time slice."""
        count = sum(map(len, pages))
        self._unsent += count
        try:
            yield ()
            while pages:
                yield pages.popleft()
                if time_slice.is_over():
                    await time_slice.next()
        finally:
            self._unsent -= count

    async def _block(self, selector: Selector, consistency: Consistency, timeout_s: float | None, index: int, wait_s: float) -> None:
        """Returns when the list may differ from the one that the caller has, or the time is up."""

        def last_change() -> int:
            return max(1, *map(self._driver.state.topics.of, selector.topics))

        clock = asyncio.get_running_loop().time
        not_before = clock() + min(wait_s or DEFAULT_WAIT_S, MIN_WAIT_PER_RECORD_S * selector.count_records(self._driver.state.store))
        async with self._capture:
            time_slice, caller = await start_request(), await self._access.caller()
            seen = last_change()
            # If the list is already newer than the caller's index, wait from that index, so that the wait returns immediately.
            if await _highest_index(selector.indexes(self._driver.state, caller), time_slice) > index:
                seen = index
        level = common_pb2.Consistency.ValueType(consistency.value)
        options = common_pb2.ReadOptions(consistency=level, wait_index=seen, wait_ms=round(wait_s * 1000))
        await self._reads.wait_for_change(options, timeout_s, lambda: selector.topics, last_change)
        await asyncio.sleep(not_before - clock())


async def _highest_index(indexes: Iterator[int], time_slice: TimeSlice) -> int:
    """Returns the highest of the indexes, but at least 1, because an index of 0 means "do not wait"."""
    return max([index async for index in in_slices(indexes, time_slice)]) or 1


async def _key_pages(parts: Iterator[Sequence[KeyValue]], time_slice: TimeSlice) -> AsyncGenerator[Sequence[KeyValue]]:
    """Yields the pages of keys. Skips empty ones, which would reveal how many keys are hidden."""
    for number, part in enumerate(parts):
        if number and time_slice.is_over():
            await time_slice.next()
        if part:
            yield part
