"""Decides which lists of nodes, instances and checks are cached, and loads their caches.

A list that is read twice within ``IDLE_TIMEOUT_S`` gets a ``Listing``: its encoded records, which the publisher of its topic keeps up to
date. All tokens share the publisher of the unfiltered topic, so additional tokens add no work to writes.
"""

import asyncio
from collections import OrderedDict
from collections.abc import Callable
from typing import Final

from rostra.catalog.store.store import Store
from rostra.catalog.store.topic_types import exists
from rostra.catalog.store.topic_walks import count_entries, is_large
from rostra.catalog.topics.listing import ListForm, Listing
from rostra.catalog.topics.publications import IDLE_TIMEOUT_S, Publications
from rostra.common.loop.time_slices import TimeSlice
from rostra.common.model.topics import Topic

MAX_REMEMBERED: Final = 16_384
"""Maximum number of lists whose last read is remembered."""


class RepeatedLists:
    """Tracks when each list was last read. ``store`` returns the current store. Topic names must be lowercase."""

    def __init__(self, store: Callable[[], Store], publications: Publications) -> None:
        self._store = store
        self._publications = publications
        self._read_at: OrderedDict[tuple[Topic, ListForm], float] = OrderedDict()
        self._loading: dict[tuple[Topic, ListForm], None] = {}

    def find(self, topic: Topic, form: ListForm) -> Listing | None:
        """Returns the list's fully loaded listing, or None. For a small topic, a repeated read creates the listing synchronously."""
        publisher = self._publications.whole(topic)
        listing = None if publisher is None else publisher.listings.get(form)
        if listing is not None and not listing.pending:
            self._publications.refresh(topic)
            return listing
        if is_large(self._store(), topic) or not self._should_open(topic, form):
            return None
        publisher = self._publications.open_for_list(topic)
        if publisher.is_loading:  # the topic was large when it was opened
            return None
        while not publisher.load_listing(form):
            pass
        return publisher.listings[form]

    def note_read(self, topic: Topic, form: ListForm) -> None:
        """Records that a list without a listing was read to its end. If this is a repeated read, loads the listing in the background."""
        if not exists(self._store(), topic):
            return
        loop = asyncio.get_running_loop()
        if self._should_open(topic, form):
            self._publications.open_for_list(topic)
            if not self._loading:
                loop.call_soon(self._load_slice)
            self._loading[topic, form] = None
        self._read_at[topic, form] = loop.time()
        self._read_at.move_to_end((topic, form))
        if len(self._read_at) > MAX_REMEMBERED:
            self._read_at.popitem(last=False)

    def _should_open(self, topic: Topic, form: ListForm) -> bool:
        read_at = self._read_at.get((topic, form))
        if read_at is None or asyncio.get_running_loop().time() - read_at > IDLE_TIMEOUT_S:
            return False
        return self._publications.has_room_for_listing(count_entries(self._store(), topic))

    def _load_slice(self) -> None:
        topic, form = next(iter(self._loading))
        publisher, time_slice = self._publications.whole(topic), TimeSlice()
        is_done = publisher is None
        if publisher is not None and not publisher.is_loading:
            while not (is_done := publisher.load_listing(form)) and not time_slice.is_over():
                pass
            self._publications.update_size(topic)
        if is_done:
            del self._loading[topic, form]
        if self._loading:
            asyncio.get_running_loop().call_soon(self._load_slice)
