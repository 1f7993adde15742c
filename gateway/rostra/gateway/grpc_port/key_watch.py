"""One call of ``WatchKeys``, served from a view. It sends the same messages as the catalog, so a watch can resume at either.

The watch sends a snapshot of the keys, and then their changes. It takes these from a *feed*, the buffer of encoded changes that all
watchers of the view share. A *position* says where a watch can resume: a cluster ID (the feed's ``scope``) and a log index. A *history* is
the name of the log that the indexes belong to; it is empty while the view has no snapshot. A *progress message* has no changes, and
confirms that the watch is current.
"""

from collections.abc import AsyncGenerator, Iterator
from contextlib import aclosing
from typing import Final

from rostra.common.access.caller import Caller, ReportingCaller
from rostra.common.access.hiding import may_hide_keys
from rostra.common.access.levels import Level, Resource
from rostra.common.loop.time_slices import TimeSlice
from rostra.common.model.consistency import Consistency
from rostra.common.model.keys import rule_name
from rostra.common.model.topics import key_topic, keys_topic
from rostra.common.rpc.handlers import Encoded
from rostra.common.rpc.long_calls import MAX_WAIT_S
from rostra.gateway.grpc_port.call_reader import CallReader, WaitingCalls
from rostra.gateway.grpc_port.key_feed import KeyFeed, KeyFeeds, ResumeAtCatalog, encode_entry
from rostra.v1.keys_pb2 import WatchKeysRequest, WatchKeysResponse, WatchPosition
from rostra.views.key_progress import ProgressTimer
from rostra.views.reader import Reading
from rostra.views.view import View

MAX_PART_BYTES: Final = 256 * 1024
MAX_PART_KEYS: Final = 128
"""The limits of one message of a snapshot, as in the catalog."""


class KeyWatch(CallReader):
    """One watch of a key or prefix. ``position`` is what the client has received, or None if it needs a snapshot. Raises ``BadRequest`` for
    an invalid request."""

    def __init__(self, waiting: WaitingCalls, feeds: KeyFeeds, request: WatchKeysRequest, resume: ResumeAtCatalog) -> None:
        topic = keys_topic(request.key) if request.with_prefix else key_topic(request.key)
        super().__init__(waiting, topic, Consistency.DEFAULT, request.header.timeout_ms)
        self._feeds = feeds
        self._request = request
        self._resume = resume
        self._progress = ProgressTimer(request.progress_interval_ms)
        self.position: WatchPosition | None = request.after if request.HasField("after") else None
        self._history = ""
        """The history that ``position`` belongs to. Empty until the client's position has been checked."""
        self._may_hide = b""
        """The encoded field ``may_hide`` (ACLs may have filtered the keys), which is appended to each message."""

    def _authorize(self, caller: Caller) -> None:
        """Checks the permissions for the key. The server enforces the permission to list keys when the topic is subscribed."""
        if self._request.with_prefix:
            self._may_hide = WatchKeysResponse(may_hide=may_hide_keys(caller, self._request.key)).SerializeToString()
        else:
            caller.require(Resource.KEY, Level.READ, rule_name(self._request.key))

    async def responses(self) -> AsyncGenerator[Encoded]:
        """Yields the messages of the watch."""
        feed: KeyFeed | None = None
        reading: Reading | None = None
        try:
            while True:
                # A progress message needs a new default read, which confirms that the view is current.
                is_confirmed = self._progress.is_due
                if reading is None or is_confirmed or feed is None or reading.views[0] is not feed.view:
                    reading = await self._read(subscribes=True)
                if feed is None or reading.views[0] is not feed.view:
                    previous, feed = feed, self._feeds.join(self._hub, reading.views[0], self)
                    if previous is not None:
                        self._feeds.leave(previous, self)
                async with aclosing(self._catch_up(feed, is_confirmed=is_confirmed)) as responses:
                    async for response in responses:
                        self._report_missing_permissions(response)
                        yield response
                        self._progress.restart()
                reading = await self._wait_for_change(feed.view) if feed.history else None
        finally:
            if feed is not None:
                self._feeds.leave(feed, self)

    def _report_missing_permissions(self, response: Encoded) -> None:
        """Logs missing permissions in report-only mode. In that mode, all tokens share one view, so the server checks none of them."""
        if isinstance(caller := self._permissions.caller, ReportingCaller):
            message = WatchKeysResponse.FromString(bytes(response))
            for key in (*(record.key for record in message.changed), *message.removed):
                caller.allows(Resource.KEY, Level.READ, rule_name(key))

    async def _catch_up(self, feed: KeyFeed, *, is_confirmed: bool) -> AsyncGenerator[Encoded]:
        """Yields what the client lacks. Stops early if the permissions change, or the view is dropped."""
        while self._has_same_permissions() and feed.history:
            if not self._history and self.position is not None:
                self._history = feed.history
                if not await feed.can_resume(self.position, self._resume):
                    self.position = None
                continue
            if self._history != feed.history:
                self.position = None
            self._history = feed.history
            if self.position is None or self.position.cluster_id != feed.scope:
                async with aclosing(self._snapshot(feed)) as parts:
                    async for part in parts:
                        yield part
            elif (change := feed.after(self.position.index)) is not None:
                index, message = change
                self.position = feed.position_at(index)
                if message:
                    yield Encoded((message,), self._may_hide)
            elif self.position.index < feed.view.index:
                if not await feed.fetch(self.position.index, self._resume):
                    self.position = None
            elif is_confirmed and self._progress.is_due:
                is_confirmed = False
                yield Encoded((WatchKeysResponse(progress=True, position=self.position).SerializeToString(),), self._may_hide)
            else:
                feed.mark_up_to_date(self)
                return

    async def _snapshot(self, feed: KeyFeed) -> AsyncGenerator[Encoded]:
        position, time_slice = feed.position_at(feed.view.index), TimeSlice()
        for fragments, more in _in_parts(feed.view.frozen()):
            await self.check_token()  # a slow client may take minutes
            end = WatchKeysResponse(present=True, more=more, position=None if more else position)
            yield Encoded(fragments, end.SerializeToString() + self._may_hide)
            if more and time_slice.is_over():
                await time_slice.next()
        self.position = position

    async def _wait_for_change(self, view: View) -> Reading | None:
        version = view.snapshot_number, view.index
        return await self._wait(
            lambda new: (new.views[0].snapshot_number, new.views[0].index) != version, min(MAX_WAIT_S, self._progress.left_s)
        )


def _in_parts(view: View) -> Iterator[tuple[list[bytes], bool]]:
    """Yields the encoded keys of each message, and whether more messages follow."""
    part: list[bytes] = []
    size = 0
    for _, fragment in view.rendered(encode_entry):
        if part and (len(part) == MAX_PART_KEYS or size + len(fragment) > MAX_PART_BYTES):
            yield part, True
            part, size = [], 0
        part.append(fragment)
        size += len(fragment)
    yield part, False
