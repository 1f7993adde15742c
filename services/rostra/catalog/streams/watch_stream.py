"""Decides what a server sends on one Watch stream, and in which order (docs/architecture.md, "A read").

Watchers rely on the order: a barrier is answered after the deltas of every live topic up to its index. For this, each turn first notes the
barriers that are reached, then takes all deltas, then answers the noted barriers. This does not cover a topic whose snapshot is in
progress. A live topic that is too far behind for deltas gets a new snapshot. Its first part comes before the responses, so that the watcher
knows that the topic is not live. Watchers that do not ask for ``prompt_barriers`` get the responses after the last part.

Each turn has only a few parts of snapshots, and the snapshots take turns. Those of keys and sessions have a line of their own. So neither a
large snapshot nor thousands of small ones delay deltas, barriers or discovery.

The transport would take many MB more than the watcher has processed, and deltas and barriers would wait behind them. So each line has a
window: it pauses while that much of its snapshots is not confirmed by receipts.

Pure: the sender calls ``turn()`` until it returns nothing, and again after each call of ``wake``.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable
from typing import TypeAlias

from msgspec import Struct
from msgspec.structs import replace

from rostra.catalog.topics.publisher import EncodedDelta, EncodedPart, Feed, Publisher, Snapshot
from rostra.common.model.consistency import Contact
from rostra.common.model.topics import KEYS_AND_SESSIONS, Topic
from rostra.common.role_clients.messages import UNASKED, KeptNotice
from rostra.errors import Busy, RostraError, Unsupported
from rostra.views.view import name_bytes

MAX_SUBSCRIPTIONS = 65_536
"""Maximum number of topics of keys and sessions on one stream, and of other topics. A further one is refused with ``Busy``."""
MAX_LONG_NAME_BYTES = 32 * 1024 * 1024
"""The same for the memory of their long names. A topic with a short name is never refused because of these."""
TURN_PARTS = 32
TURN_BYTES = 8 * 1024
"""A turn takes no further part from a line of snapshots after the first of both limits."""
WINDOW_BYTES = 1024 * 1024
RECEIPT_BYTES = WINDOW_BYTES // 4
"""A line asks for a receipt each time it has sent this much."""
PART_BYTES = (256, 32 * 1024)
"""A last part and any other part count at least this much, because many small entries cost the watcher more than their bytes."""
MAX_ENTRY_BYTES = 64 * 1024 * 1024
"""Largest entry that is sent. It is larger than a message, so such an entry is sent in fragments. Many writes can make an entry even
larger; then only the subscription of its topic ends, not the stream."""


class SendDelta(Struct, frozen=True):
    subscription: int
    delta: EncodedDelta
    also: tuple[int, ...] = ()


class SendPart(Struct, frozen=True):
    subscription: int
    part: EncodedPart
    visible_set: str = ""
    like: int = 0
    once: bool = False
    receipt: int = 0
    fresh: bool = False


class SendResumed(Struct, frozen=True):
    subscription: int
    index: int
    once: bool = False
    fresh: bool = False


class SendEnded(Struct, frozen=True):
    subscription: int
    error: RostraError


class SendReached(Struct, frozen=True):
    barrier: int
    index: int
    error: RostraError | None


class SendContact(Struct, frozen=True):
    contact: Contact


Send: TypeAlias = SendDelta | SendPart | SendResumed | SendEnded | SendReached | SendContact | KeptNotice


class _Line:
    """The topics of one limit. ``waiting`` are those that need a snapshot, or more parts of it. ``in_flight`` are the bytes of
    snapshots that are not confirmed, and ``unasked`` those of them for which no receipt was asked yet."""

    __slots__ = ("count", "in_flight", "long_name_bytes", "name", "unasked", "waiting")

    def __init__(self, name: str) -> None:
        self.name = name
        self.count = self.long_name_bytes = self.in_flight = self.unasked = 0
        self.waiting: OrderedDict[int, _WatchedTopic] = OrderedDict()


class _WatchedTopic:
    """One topic on the stream. It is live unless it waits in its line; ``cursor`` is then the index up to which it has been sent.
    ``snapshot`` is the snapshot in progress. ``may_share``: messages may be for other subscriptions too. ``example_of`` is the publisher
    whose entries other subscriptions may take from this one. ``resume_index`` is the one that was offered while the feed was loading.
    ``ahead_index`` is the index of a view that came from a server further along the log, until the feed has reached it; else 0."""

    __slots__ = ("ahead_index", "cursor", "example_of", "feed", "forget", "line", "may_share", "resume_index", "revision", "snapshot")

    def __init__(self, feed: Feed, line: _Line, forget: Callable[[], None], *, may_share: bool) -> None:
        self.feed = feed
        self.line = line
        self.forget = forget
        self.may_share = may_share
        self.cursor = 0
        self.ahead_index = 0
        self.revision = feed.revision
        self.resume_index: int | None = None
        self.snapshot: Snapshot | None = None
        self.example_of: Publisher | None = None

    def needs_snapshot(self) -> bool:
        """Whether deltas cannot bring the view up to date, however many the feed has."""
        if 0 < self.ahead_index <= self.feed.origin.index:
            index, self.ahead_index = self.ahead_index, 0
            if not self.feed.can_continue(index):
                return True
        return self.revision != self.feed.revision


class WatchState:
    """The topics and answers of one stream. ``wake`` is called when there is something to send. ``receipts``: the watcher sends them."""

    def __init__(self, wake: Callable[[], None], *, prompt_barriers: bool = True, receipts: bool = False) -> None:
        self._has_window = receipts
        self._asked: dict[int, tuple[_Line, int]] = {}
        """For each receipt that is due: its line, and the bytes that it confirms."""
        self._last_receipt = 0
        self.encoded: set[Topic] = set()
        """Topics whose publishers may have grown, because they keep the bytes of a snapshot. The caller empties it."""
        self._wake = wake
        self._prompt_barriers = prompt_barriers
        self._subscriptions: dict[int, _WatchedTopic] = {}
        self._dirty: dict[int, None] = {}
        self._catalog, self._keys = _Line("topics of the catalog"), _Line("keys, prefixes and sessions")
        self._recovering: dict[int, None] = {}
        """Topics that need a snapshot, and that barriers cannot pass yet."""
        self._examples: dict[Publisher, int] = {}
        self._responses: list[Send] = []
        self._reached: list[SendReached] = []
        self.response_bytes = 0
        """Size of the responses that wait for the next turn."""
        self._progress = 0
        self._contact: Contact | None = None
        self.sent = 0
        """Number of messages that ``turn`` has returned so far."""

    @property
    def is_quiet(self) -> bool:
        """Whether nothing is left to send for live topics. A watcher that has received everything from ``turn`` is then up to date."""
        return not (self._dirty or self._responses or self._reached or self._progress or self._recovering or self._catalog.waiting)

    def __len__(self) -> int:
        return len(self._subscriptions)

    def subscribe(self, number: int, feed: Feed, resume_index: int | None = None, *, may_share: bool = False) -> bool:
        """Starts a subscription. It resumes after ``resume_index`` if the feed knows all changes since, otherwise it begins with a
        snapshot. Returns False if it is refused."""
        self.unsubscribe(number)
        line = self._keys if feed.topic.kind in KEYS_AND_SESSIONS else self._catalog
        if line.count >= MAX_SUBSCRIPTIONS:
            self.refuse(number, Busy(f"a server watches at most {MAX_SUBSCRIPTIONS} {line.name} for one process"))
            return False
        if line.long_name_bytes + name_bytes(feed.topic) > MAX_LONG_NAME_BYTES:
            self.refuse(number, Busy(f"the long names of the {line.name} that one process watches take too much memory at the server"))
            return False
        line.count += 1
        line.long_name_bytes += name_bytes(feed.topic)
        forget = feed.listen(lambda: self._mark(number))
        subscription = self._subscriptions[number] = _WatchedTopic(feed, line, forget, may_share=may_share and number != 0)
        if resume_index is not None and resume_index > feed.origin.index:
            subscription.ahead_index = resume_index
        if not self._resume(number, subscription, resume_index):
            subscription.resume_index = resume_index if feed.origin.is_loading else None
            if feed.origin.is_loading and resume_index is None and self._prompt_barriers:
                self._responses.append(_beginning(number, feed))  # a read that gives up can then name the cause
            line.waiting[number] = subscription
            self._wake()
        return True

    def _resume(self, number: int, subscription: _WatchedTopic, index: int | None) -> bool:
        if index is None or subscription.feed.catch_up(index) is None:
            return False
        subscription.cursor = index
        self._responses.append(SendResumed(number, subscription.feed.origin.index))
        self._mark(number)
        return True

    def replace(self, number: int, feed: Feed) -> None:
        """Continues a subscription with another feed, because the watcher may see something else now. It gets a new snapshot."""
        subscription = self._subscriptions.get(number)
        if subscription is not None and subscription.feed is not feed:
            subscription.forget()
            subscription.feed = feed
            subscription.forget = feed.listen(lambda: self._mark(number))
            self._start_over(number, subscription)
            self._wake()

    def _start_over(self, number: int, subscription: _WatchedTopic) -> None:
        subscription.revision = subscription.feed.revision
        if subscription.snapshot is not None:  # the watcher must drop its parts, even if the permissions change back before the next turn
            self._responses.append(_beginning(number, subscription.feed))
        self._recover(number, subscription)

    def end(self, number: int, error: RostraError) -> None:
        """Ends a subscription with an error."""
        self.unsubscribe(number)
        self.refuse(number, error)

    def unsubscribe(self, number: int) -> None:
        """Ends a subscription. Does nothing if it does not exist."""
        subscription = self._subscriptions.pop(number, None)
        if subscription is not None:
            subscription.forget()
            subscription.line.count -= 1
            subscription.line.long_name_bytes -= name_bytes(subscription.feed.topic)
            subscription.line.waiting.pop(number, None)
            self._dirty.pop(number, None)
            self._recovering.pop(number, None)
            self._end_example(number, subscription)

    def answer(self, send: Send) -> None:
        """Sends a message that belongs to no subscription of this session, in the next turn."""
        self._responses.append(send)
        self.response_bytes += 256 + (len(send.part.entries) if isinstance(send, SendPart) else 0)
        self._wake()

    def refuse(self, number: int, error: RostraError) -> None:
        """Tells the watcher that a subscription is refused."""
        self.answer(SendEnded(number, error.with_traceback(None)))  # its frames have the whole batch of requests

    def answer_barrier(self, barrier: int, index: int, error: RostraError | None = None) -> None:
        """Answers a barrier in one of the next turns. Everything up to ``index`` must have been published before this call."""
        self._reached.append(SendReached(barrier, index, error))
        self._wake()

    def confirm(self, receipt: int) -> None:
        """Takes a receipt. Ignores one that is not due."""
        if (asked := self._asked.pop(receipt, None)) is not None:
            asked[0].in_flight -= asked[1]
            self._wake()

    def tell_progress(self, index: int) -> None:
        """Sends a progress message as soon as everything up to ``index`` has been sent. It must have been published before this call. If
        several messages are due, only the newest is sent."""
        self._progress = max(self._progress, index)
        self._wake()

    def tell_contact(self, contact: Contact) -> None:
        """Sends the server's freshness in the next turn. Only the newest value is sent."""
        self._contact = contact
        self._wake()

    def close(self) -> None:
        """Ends all subscriptions."""
        for number in tuple(self._subscriptions):
            self.unsubscribe(number)

    def turn(self) -> list[Send]:
        """Returns the messages to send now, in order. An empty result means that there is nothing until the next call of ``wake``."""
        responses, self._responses, self.response_bytes = self._responses, [], 0
        reached, self._reached = self._reached, []
        progress, self._progress = self._progress, 0
        sends = responses
        if self._dirty:
            self._take_deltas(sends)
        if self._recovering and self._prompt_barriers and (reached or progress):
            sends += [_beginning(number, self._subscriptions[number].feed) for number in self._recovering]
            self._recovering.clear()
        if self._recovering:
            self._reached, self._progress = reached + self._reached, progress
        else:
            sends += reached
            if progress:
                sends.append(SendReached(UNASKED, progress, None))
        if self._contact is not None:
            sends.append(SendContact(self._contact))
            self._contact = None
        for line in (self._catalog, self._keys):
            if line.waiting and line.in_flight < WINDOW_BYTES:
                self._take_parts(line, sends)
        self.sent += len(sends)
        return sends

    def _mark(self, number: int) -> None:
        subscription = self._subscriptions.get(number)
        # A snapshot in progress is finished first, because a watcher drops its parts only for another visible set.
        if subscription is not None and subscription.snapshot is None and subscription.needs_snapshot():
            self._start_over(number, subscription)
        self._dirty[number] = None
        self._wake()

    def _take_deltas(self, sends: list[Send]) -> None:
        dirty, self._dirty = self._dirty, {}
        alike: dict[object, list[int]] = {}
        for number in dirty:
            subscription = self._subscriptions[number]
            if number not in subscription.line.waiting:
                alike.setdefault((subscription.feed.origin, subscription.cursor) if subscription.may_share else number, []).append(number)
        for numbers in alike.values():
            first = self._subscriptions[numbers[0]]
            deltas = first.feed.origin.catch_up(first.cursor)
            if deltas is None:
                for number in numbers:
                    self._recover(number, self._subscriptions[number])
            elif deltas:
                also = tuple(numbers[1:])
                sends += [SendDelta(numbers[0], delta, also) for delta in deltas]
                for number in numbers:
                    self._subscriptions[number].cursor = deltas[-1].index

    def _recover(self, number: int, subscription: _WatchedTopic) -> None:
        subscription.snapshot = subscription.resume_index = None
        subscription.line.waiting[number] = subscription
        self._recovering[number] = None
        self._end_example(number, subscription)

    def _take_parts(self, line: _Line, sends: list[Send]) -> None:
        parts = size = 0
        for _ in range(len(line.waiting)):
            number, subscription = next(iter(line.waiting.items()))
            line.waiting.move_to_end(number)
            send = self._next_part(number, subscription)
            if send is None:
                continue
            if len(send.part.entries) > MAX_ENTRY_BYTES:
                self.unsubscribe(number)
                topic = subscription.feed.topic
                what = f"{topic.kind.name.lower()} {topic.name!r} has an entry of {len(send.part.entries)} bytes"
                sends.append(SendEnded(number, Unsupported(f"{what}; the maximum is {MAX_ENTRY_BYTES}")))
                return
            sends.append(self._count(line, send) if self._has_window else send)
            self.encoded.add(subscription.feed.topic)
            if self._prompt_barriers or not send.part.more:
                self._recovering.pop(number, None)
            if not send.part.more:
                subscription.cursor, subscription.snapshot = send.part.index, None
                del line.waiting[number]
                self._mark(number)
            parts, size = parts + 1, size + len(send.part.entries)
            if send.part.more or parts >= TURN_PARTS or size >= TURN_BYTES:
                return

    def _count(self, line: _Line, send: SendPart) -> SendPart:
        """Counts a part as in flight. Returns it, with a receipt if one is due."""
        size = max(len(send.part.entries), PART_BYTES[send.part.more])
        line.in_flight += size
        line.unasked += size
        if line.unasked < RECEIPT_BYTES:
            return send
        self._last_receipt += 1
        self._asked[self._last_receipt], line.unasked = (line, line.unasked), 0
        return replace(send, receipt=self._last_receipt)

    def _next_part(self, number: int, subscription: _WatchedTopic) -> SendPart | None:
        """Returns None if the subscription resumes, and while it waits: for its feed, or for another one that gets the same entries."""
        origin, visible_set = subscription.feed.origin, subscription.feed.topic.visible_set
        if origin.is_loading and subscription.snapshot is None:
            return None
        resume_index, subscription.resume_index = subscription.resume_index, None
        if self._resume(number, subscription, resume_index):
            del subscription.line.waiting[number]
            return None
        if subscription.snapshot is None and subscription.may_share and visible_set:
            like = self._examples.get(origin, 0)
            example = self._subscriptions.get(like) if like else None
            if example is not None and example.feed.origin is origin:
                if example.snapshot is not None or example.cursor < origin.index:
                    return None
                if example.cursor == origin.index:
                    return SendPart(number, EncodedPart(origin.index, b"", more=False, hides=origin.hides), visible_set, like)
            self._examples[origin], subscription.example_of = number, origin
        if subscription.snapshot is None:
            subscription.snapshot = origin.snapshot()
        return SendPart(number, subscription.snapshot.next_part(), visible_set)

    def _end_example(self, number: int, subscription: _WatchedTopic) -> None:
        if subscription.example_of is not None and self._examples.get(subscription.example_of) == number:
            del self._examples[subscription.example_of]
        subscription.example_of = None


def _beginning(number: int, feed: Feed) -> SendPart:
    """An empty first part of a snapshot."""
    return SendPart(number, EncodedPart(feed.origin.index, b"", more=True), feed.topic.visible_set)
