"""Buffers the changes of a view of keys as encoded ``WatchKeys`` messages, which all watchers of the view share. This buffer is a *feed*.

A watcher requests the next change after its log index. If the feed no longer has that change, it fetches the missed changes from the
catalog, once for all watchers.

A *position* says where a watch can resume: a cluster ID, a log index, and a *stamp* that identifies the log entry. A view's *history* is
the name of the log that its index belongs to; it is empty while the view has no snapshot. In the catalog's messages, ``present`` marks a
snapshot, which means that the watch could not resume. ``progress`` marks a message without changes, which confirms that the watch is
current.
"""

import asyncio
from bisect import bisect_right
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing
from typing import Final

from rostra.common.model.keys import KeyValue, key_bytes
from rostra.common.model.proto_keys import fill_key_value
from rostra.common.model.topics import Entry, TopicKind
from rostra.v1.keys_pb2 import WatchKeysResponse, WatchPosition
from rostra.views.hub import Hub
from rostra.views.subscriptions.subscription import TopicSubscription
from rostra.views.view import View

MAX_FEED_BYTES: Final = 2 * 1024 * 1024
"""Maximum bytes of changes buffered for the slow watchers of one view. A server keeps as much for a topic."""
MAX_BYTES: Final = 64 * 1024 * 1024
"""Maximum bytes of changes buffered for all views."""
MESSAGE_BYTES: Final = 100
"""Estimated memory overhead of one message."""
MAX_FETCHES: Final = 32
"""Maximum concurrent calls for missed changes. They count against the limit of forwarded streams."""
MAX_RESUME_RESULTS: Final = 64

type ResumeAtCatalog = Callable[[WatchPosition], AsyncGenerator[WatchKeysResponse]]
"""Resumes the watch at the catalog, with progress messages."""


class KeyFeeds:
    """The feeds of a process, and the limits that they share."""

    def __init__(self) -> None:
        self.size = 0
        """The bytes buffered by all feeds."""
        self.fetches = asyncio.Semaphore(MAX_FETCHES)
        self._feeds: dict[View, KeyFeed] = {}

    def join(self, hub: Hub, view: View, watcher: object) -> KeyFeed:
        """Returns the feed of a view that was just read."""
        if view not in self._feeds:
            self._feeds[view] = KeyFeed(self, hub, hub.views.subscription(view.topic))
        self._feeds[view].watchers.add(watcher)
        return self._feeds[view]

    def leave(self, feed: KeyFeed, watcher: object) -> None:
        feed.remove(watcher)
        if not feed.watchers:
            del self._feeds[feed.view]
            feed.close()


class _Changes:
    """Every change after the log index ``start``, up to and including ``end``."""

    def __init__(self, feeds: KeyFeeds, start: int) -> None:
        self._feeds = feeds
        self._indexes: list[int] = []
        self._messages: list[bytes] = []
        self.size = 0
        self.start = self.end = start

    def add(self, index: int, message: bytes) -> None:
        self._indexes.append(index)
        self._messages.append(message)
        self.size += MESSAGE_BYTES + len(message)
        self._feeds.size += MESSAGE_BYTES + len(message)
        self.end = index

    def after(self, index: int) -> tuple[int, bytes] | None:
        if not self.start <= index < self.end:
            return None
        offset = bisect_right(self._indexes, index)
        return (self._indexes[offset], self._messages[offset]) if offset < len(self._indexes) else (self.end, b"")

    def drop_oldest(self) -> None:
        self.start = self._indexes.pop(0)
        freed = MESSAGE_BYTES + len(self._messages.pop(0))
        self.size -= freed
        self._feeds.size -= freed

    def restart(self, index: int) -> None:
        self._indexes.clear()
        self._messages.clear()
        self._feeds.size -= self.size
        self.size = 0
        self.start = self.end = index


class KeyFeed:
    """The buffered changes of one view. Positions are comparable only while ``scope`` and ``history`` stay the same. ``scope`` is the
    cluster ID in the positions, and ``history`` identifies the log that the indexes belong to."""

    def __init__(self, feeds: KeyFeeds, hub: Hub, subscription: TopicSubscription) -> None:
        self._feeds = feeds
        self._hub = hub
        self._subscription = subscription
        self.view = subscription.view
        self.watchers: set[object] = set()
        self._up_to_date: set[object] = set()
        """The watchers that have received every change. Once all have, the buffers are freed."""
        self._recent = _Changes(feeds, 0)
        """The latest changes, taken from the view."""
        self._fetched = _Changes(feeds, 0)
        """Older changes, fetched from the catalog."""
        self._fetching = asyncio.Lock()
        self._lost_index = -1
        """The catalog cannot resume after this index, or a lower one."""
        self._resume_results: dict[tuple[str, int, int], bool] = {}
        """The catalog's results for ``can_resume``, by history, index and stamp."""
        self._restart()
        subscription.pins += 1  # keeps the hub from releasing the view, also while all watchers are busy sending
        self._stop_listening = self.view.listen(self._on_change)

    def remove(self, watcher: object) -> None:
        self.watchers.remove(watcher)
        self._up_to_date.discard(watcher)
        self._free_if_delivered()

    def close(self) -> None:
        self._stop_listening()
        self._subscription.pins -= 1

    def after(self, index: int) -> tuple[int, bytes] | None:
        """Returns the index and message of the next change, or None if it is not here. The message is empty if only the index rose."""
        return self._recent.after(index) or self._fetched.after(index)

    def position_at(self, index: int) -> WatchPosition:
        """Returns a position of this feed. Only the newest one has a stamp, which identifies its log entry."""
        last_position = self._subscription.position
        return WatchPosition(
            cluster_id=self.scope,
            index=index,
            stamp=last_position.stamp if last_position is not None and last_position.index == index else 0,
        )

    async def can_resume(self, position: WatchPosition, resume: ResumeAtCatalog) -> bool:
        """Whether a client's position belongs to the current log. Watchers that resume from the same one share a call to the catalog."""
        if position.cluster_id != self.scope:
            return False
        if position.index <= self.view.index and position.stamp in (0, self.position_at(position.index).stamp):
            return True
        cache_key = (self.history, position.index, position.stamp)
        async with self._fetching, self._feeds.fetches:
            if cache_key not in self._resume_results:
                async with aclosing(resume(position)) as messages:
                    first = await anext(messages, None)
                if len(self._resume_results) >= MAX_RESUME_RESULTS:
                    self._resume_results.clear()
                self._resume_results[cache_key] = first is not None and not first.present
            return self._resume_results[cache_key]

    def mark_up_to_date(self, watcher: object) -> None:
        self._up_to_date.add(watcher)
        self._free_if_delivered()

    async def fetch(self, index: int, resume: ResumeAtCatalog) -> bool:
        """Gets the changes after ``index`` from the catalog, once for all watchers that lack them. Returns False if they are not available,
        so that the watcher needs a snapshot. After True, the watcher checks the feed again."""
        origin = self.scope, self.history
        async with self._fetching, self._feeds.fetches:
            if origin != (self.scope, self.history) or self.after(index) is not None:
                return True
            if index <= self._lost_index or self._feeds.size > MAX_BYTES:
                return False
            changes = _Changes(self._feeds, index)
            try:
                await self._receive(changes, resume)
                if origin != (self.scope, self.history):
                    return True
                if changes.end == index:
                    self._lost_index = index
                    return False
                changes, self._fetched = self._fetched, changes
                return True
            finally:
                changes.restart(0)

    async def _receive(self, changes: _Changes, resume: ResumeAtCatalog) -> None:
        goal = self.view.index
        async with aclosing(resume(WatchPosition(cluster_id=self.scope, index=changes.start))) as messages:
            async for message in messages:
                if message.present:
                    return
                if message.progress:
                    changes.end = goal
                    return
                message.may_hide = False  # each watcher adds its own
                changes.add(message.position.index, message.SerializeToString())
                if changes.end >= goal:
                    return

    def _on_change(self) -> None:
        view, recent = self.view, self._recent
        if view.snapshot_number != self._loads or not view.history:
            self._restart()
        elif view.index != recent.end:
            self._up_to_date.clear()
            # A merged delta combines several changes and omits the overwritten values. Watchers must then fetch the single changes
            # from the catalog.
            if view.index == self._subscription.merged_index:
                recent.restart(view.index)
            elif view.delta:
                position = WatchKeysResponse(position=self.position_at(view.index))
                recent.add(view.index, b"".join((*map(encode_entry, view.delta), position.SerializeToString())))
            recent.end = view.index
            while recent.size > MAX_FEED_BYTES or (recent.size and self._feeds.size > MAX_BYTES):
                recent.drop_oldest()

    def _restart(self) -> None:
        # The *visible set* identifies which keys the token may read. A position is valid only for the same set.
        visible_set = self._subscription.visible_set if self.view.topic.kind is TopicKind.KEYS else ""
        cluster_id = self._hub.stream.subscriptions.cluster_id
        self.scope = f"{cluster_id}/{visible_set}" if visible_set else cluster_id
        self.history = self.view.history
        self._loads: int = self.view.snapshot_number
        self._lost_index = -1
        self._up_to_date.clear()
        self._free()

    def _free_if_delivered(self) -> None:
        if len(self._up_to_date) == len(self.watchers):
            self._free()

    def _free(self) -> None:
        self._recent.restart(self.view.index)
        self._fetched.restart(0)


def encode_entry(entry: Entry) -> bytes:
    """Returns a changed or removed key as a fragment of a response."""
    message = WatchKeysResponse()
    if isinstance(entry.value, KeyValue):
        fill_key_value(message.changed.add(), entry.value)
    else:
        message.removed.append(key_bytes(entry.key))
    return message.SerializeToString()
