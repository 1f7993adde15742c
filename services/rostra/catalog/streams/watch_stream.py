"""Decides what a server sends on one Watch stream, and in which order (docs/architecture.md, "A read").

The client of the stream, the *watcher*, subscribes to topics. For each it gets a snapshot in one or more parts, and then deltas from a
*feed* (``topics.publisher``). A topic is *live* once its snapshot is complete. A feed's ``origin`` is the publisher that holds its entries;
feeds of different tokens may share one. A *turn* is one call of ``turn()``, which returns the next messages.

Ordering: the response to a barrier follows the deltas of every live topic up to the barrier's index. To ensure this, each turn first takes
the list of reached barriers, then collects all deltas, and then responds to those barriers. The guarantee does not cover a topic whose
snapshot is in progress. A live topic that is too far behind for deltas gets a new snapshot. Its first part precedes the barrier responses,
so that the watcher knows that the topic is not live. Watchers that did not request ``prompt_barriers`` get the responses after the last
part.

Fairness: each turn sends only a few snapshot parts, and the snapshots are served in rotation. Snapshots of keys and sessions have a
separate queue. Neither a large snapshot nor thousands of small ones can therefore delay deltas, barriers or service discovery.

Flow control: the transport would buffer many MB more than the watcher has processed, and deltas and barriers would wait behind that data.
Each queue therefore has a window: it pauses while ``WINDOW_BYTES`` of its snapshots are not yet acknowledged by *receipts*.

Pure: the sender calls ``turn()`` until it returns nothing, and again after each call of ``wake``.
"""

from collections import OrderedDict
from collections.abc import Callable

from msgspec import Struct
from msgspec.structs import replace

from rostra.catalog.topics.publisher import EncodedDelta, EncodedPart, Feed, Publisher, Snapshot
from rostra.common.model.consistency import Contact
from rostra.common.model.topics import KEYS_AND_SESSIONS, Topic
from rostra.common.role_clients.messages import UNSOLICITED, KeptNotice
from rostra.errors import Busy, RostraError, Unsupported
from rostra.views.view import name_bytes

MAX_SUBSCRIPTIONS = 65_536
"""The maximum number of subscriptions on one stream, counted separately for keys and sessions and for all other topics. A further one is
refused with ``Busy``."""
MAX_LONG_NAME_BYTES = 32 * 1024 * 1024
"""The corresponding limit on the memory of long topic names. It never causes a topic with a short name to be refused."""
MAX_PARTS_PER_TURN = 32
MAX_BYTES_PER_TURN = 8 * 1024
"""A turn takes no further snapshot part from a queue once it reaches this size or ``MAX_PARTS_PER_TURN``."""
WINDOW_BYTES = 1024 * 1024
RECEIPT_BYTES = WINDOW_BYTES // 4
"""A queue requests a receipt each time it has sent this much."""
MIN_PART_BYTES = (256, 32 * 1024)
"""The minimum size that a part counts toward the window: (the last part, any other part). Many small entries cost the watcher more than
their bytes suggest."""
MAX_ENTRY_BYTES = 64 * 1024 * 1024
"""The largest entry that is sent. An entry that exceeds the size of a message is sent in fragments. If many writes make an entry even
larger than this, only the subscription to its topic is closed, not the stream."""


class SendDelta(Struct, frozen=True):
    """A message with changes of a topic. ``also`` lists further subscriptions to which the same delta applies."""

    subscription: int
    delta: EncodedDelta
    also: tuple[int, ...] = ()


class SendPart(Struct, frozen=True):
    """A message with one part of a snapshot."""

    subscription: int
    part: EncodedPart
    visible_set: str = ""
    """Identifies what the subscription's token may see. Empty if it may see everything."""
    like: int = 0
    """If not 0, the entries are omitted, and the watcher copies them from the subscription with this number."""
    once: bool = False
    """Whether this is the response to a one-shot read, so that no deltas follow."""
    receipt: int = 0
    """If not 0, a number that the watcher must send back after it has processed the part."""
    fresh: bool = False
    """For a one-shot read, whether the response is as fresh as the request required."""


class SendResumed(Struct, frozen=True):
    """A message that confirms that the watcher's existing view can be used, without a snapshot."""

    subscription: int
    index: int
    once: bool = False
    fresh: bool = False


class SendEnded(Struct, frozen=True):
    """A message that a subscription was refused or closed."""

    subscription: int
    error: RostraError


class SendReached(Struct, frozen=True):
    """The response to a barrier."""

    barrier: int
    index: int
    error: RostraError | None


class SendContact(Struct, frozen=True):
    """A heartbeat that reports how fresh this server is."""

    contact: Contact


type Send = SendDelta | SendPart | SendResumed | SendEnded | SendReached | SendContact | KeptNotice


class _SnapshotQueue:
    """The snapshot queue, limits and flow control window of one group of topics: either keys and sessions, or all others."""

    __slots__ = ("bytes_without_receipt", "count", "in_flight", "long_name_bytes", "name", "waiting")

    def __init__(self, name: str) -> None:
        self.name = name
        self.count = 0
        """The number of subscriptions in the group."""
        self.long_name_bytes = 0
        self.in_flight = 0
        """The bytes of snapshots that were sent but not yet acknowledged."""
        self.bytes_without_receipt = 0
        """The part of ``in_flight`` for which no receipt has been requested yet."""
        self.waiting: OrderedDict[int, _WatchedTopic] = OrderedDict()
        """The subscriptions that need a snapshot, or more parts of one, by number."""


class _WatchedTopic:
    """One subscription on the stream. It is live unless it waits in its snapshot queue."""

    __slots__ = (
        "ahead_index",
        "copy_source_for",
        "cursor",
        "feed",
        "may_share",
        "queue",
        "resume_index",
        "revision",
        "snapshot",
        "stop_listening",
    )

    def __init__(self, feed: Feed, queue: _SnapshotQueue, stop_listening: Callable[[], None], *, may_share: bool) -> None:
        self.feed = feed
        self.queue = queue
        self.stop_listening = stop_listening
        self.may_share = may_share
        """Whether one message may serve both this subscription and others."""
        self.cursor = 0
        """While the topic is live, the index up to which it has been sent."""
        self.ahead_index = 0
        """The index of a resumed view that came from a server further along the log, until the feed reaches that index. Otherwise 0."""
        self.revision = feed.revision
        """The feed's revision at the last snapshot. It rises when the entries change without a new index."""
        self.resume_index: int | None = None
        """The index from which the watcher offered to resume while the feed was still loading."""
        self.snapshot: Snapshot | None = None
        """The snapshot that is being sent."""
        self.copy_source_for: Publisher | None = None
        """The publisher whose other subscriptions may copy their entries from this one (``SendPart.like``)."""

    def needs_snapshot(self) -> bool:
        """Whether the view needs a snapshot even if the feed still has all deltas."""
        if 0 < self.ahead_index <= self.feed.origin.index:
            index, self.ahead_index = self.ahead_index, 0
            if not self.feed.can_continue(index):
                return True
        return self.revision != self.feed.revision


class WatchState:
    """The subscriptions and the queued responses of one stream.

    ``wake`` is called when there is something to send. With ``prompt_barriers``, barrier responses do not wait for new snapshots to
    complete. ``receipts`` says whether the watcher acknowledges snapshot parts.
    """

    def __init__(self, wake: Callable[[], None], *, prompt_barriers: bool = True, receipts: bool = False) -> None:
        self._has_window = receipts
        self._pending_receipts: dict[int, tuple[_SnapshotQueue, int]] = {}
        """For each outstanding receipt: its queue, and the number of bytes that it acknowledges."""
        self._last_receipt = 0
        self.grown_topics: set[Topic] = set()
        """Topics whose publishers may use more memory now, because they cache the encoded snapshot. The caller empties the set."""
        self._wake = wake
        self._prompt_barriers = prompt_barriers
        self._subscriptions: dict[int, _WatchedTopic] = {}
        self._dirty: dict[int, None] = {}
        """The numbers of the subscriptions that may have deltas to send."""
        self._catalog_queue, self._key_queue = _SnapshotQueue("catalog topics"), _SnapshotQueue("keys, prefixes and sessions")
        self._recovering: dict[int, None] = {}
        """Subscriptions that were live and need a new snapshot. Barrier responses are held back until the watcher has been notified."""
        self._copy_sources: dict[Publisher, int] = {}
        """For each publisher, the subscription from which others may copy their entries."""
        self._responses: list[Send] = []
        """The messages that the next turn sends first."""
        self._reached: list[SendReached] = []
        """The barrier responses that have not been sent yet."""
        self.response_bytes = 0
        """Size of the responses that wait for the next turn."""
        self._progress = 0
        """The index to announce in the next progress message, or 0."""
        self._contact: Contact | None = None
        self.sent = 0
        """Number of messages that ``turn`` has returned so far."""

    @property
    def is_quiet(self) -> bool:
        """Whether nothing is left to send for live topics. A watcher that has received everything from ``turn`` is then up to date."""
        return not (self._dirty or self._responses or self._reached or self._progress or self._recovering or self._catalog_queue.waiting)

    def __len__(self) -> int:
        return len(self._subscriptions)

    def subscribe(self, number: int, feed: Feed, resume_index: int | None = None, *, may_share: bool = False) -> bool:
        """Starts a subscription, and returns False if it is refused.

        It resumes after ``resume_index`` if the feed has all changes since then. Otherwise it starts with a snapshot.
        """
        self.unsubscribe(number)
        queue = self._key_queue if feed.topic.kind in KEYS_AND_SESSIONS else self._catalog_queue
        if queue.count >= MAX_SUBSCRIPTIONS:
            self.refuse(number, Busy(f"this process has reached the server's limit of {MAX_SUBSCRIPTIONS} watched {queue.name}"))
            return False
        if queue.long_name_bytes + name_bytes(feed.topic) > MAX_LONG_NAME_BYTES:
            self.refuse(number, Busy(f"the long names of the {queue.name} that this process watches use too much memory on the server"))
            return False
        queue.count += 1
        queue.long_name_bytes += name_bytes(feed.topic)
        stop_listening = feed.listen(lambda: self._mark_dirty(number))
        subscription = self._subscriptions[number] = _WatchedTopic(feed, queue, stop_listening, may_share=may_share and number != 0)
        if resume_index is not None and resume_index > feed.origin.index:
            subscription.ahead_index = resume_index
        if not self._resume(number, subscription, resume_index):
            subscription.resume_index = resume_index if feed.origin.is_loading else None
            if feed.origin.is_loading and resume_index is None and self._prompt_barriers:
                # lets a read that times out report that the snapshot was still loading
                self._responses.append(_empty_first_part(number, feed))
            queue.waiting[number] = subscription
            self._wake()
        return True

    def _resume(self, number: int, subscription: _WatchedTopic, index: int | None) -> bool:
        """Continues a subscription after ``index`` without a snapshot. Returns False if the feed lacks the deltas for that."""
        if index is None or subscription.feed.catch_up(index) is None:
            return False
        subscription.cursor = index
        self._responses.append(SendResumed(number, subscription.feed.origin.index))
        self._mark_dirty(number)
        return True

    def replace(self, number: int, feed: Feed) -> None:
        """Switches a subscription to another feed, because the watcher's permissions changed. The watcher gets a new snapshot."""
        subscription = self._subscriptions.get(number)
        if subscription is not None and subscription.feed is not feed:
            subscription.stop_listening()
            subscription.feed = feed
            subscription.stop_listening = feed.listen(lambda: self._mark_dirty(number))
            self._start_over(number, subscription)
            self._wake()

    def _start_over(self, number: int, subscription: _WatchedTopic) -> None:
        subscription.revision = subscription.feed.revision
        if subscription.snapshot is not None:  # the watcher must drop its parts, even if the permissions change back before the next turn
            self._responses.append(_empty_first_part(number, subscription.feed))
        self._queue_new_snapshot(number, subscription)

    def end(self, number: int, error: RostraError) -> None:
        """Closes a subscription with an error."""
        self.unsubscribe(number)
        self.refuse(number, error)

    def unsubscribe(self, number: int) -> None:
        """Removes a subscription. Does nothing if it does not exist."""
        subscription = self._subscriptions.pop(number, None)
        if subscription is not None:
            subscription.stop_listening()
            subscription.queue.count -= 1
            subscription.queue.long_name_bytes -= name_bytes(subscription.feed.topic)
            subscription.queue.waiting.pop(number, None)
            self._dirty.pop(number, None)
            self._recovering.pop(number, None)
            self._release_copy_source(number, subscription)

    def enqueue(self, send: Send) -> None:
        """Queues a message that belongs to no active subscription, for the next turn."""
        self._responses.append(send)
        self.response_bytes += 256 + (len(send.part.entries) if isinstance(send, SendPart) else 0)
        self._wake()

    def refuse(self, number: int, error: RostraError) -> None:
        """Notifies the watcher that a subscription is refused."""
        self.enqueue(SendEnded(number, error.with_traceback(None)))  # the traceback would keep the whole batch of requests in memory

    def respond_to_barrier(self, barrier: int, index: int, error: RostraError | None = None) -> None:
        """Responds to a barrier in one of the next turns. Everything up to ``index`` must have been published before this call."""
        self._reached.append(SendReached(barrier, index, error))
        self._wake()

    def handle_receipt(self, receipt: int) -> None:
        """Frees the part of the window that a receipt acknowledges. Ignores an unexpected receipt."""
        if (pending := self._pending_receipts.pop(receipt, None)) is not None:
            pending[0].in_flight -= pending[1]
            self._wake()

    def send_progress(self, index: int) -> None:
        """Sends a progress message (an unrequested barrier response) as soon as everything up to ``index`` has been sent.

        Those changes must have been published before this call. If several progress messages are due, only the newest is sent.
        """
        self._progress = max(self._progress, index)
        self._wake()

    def send_contact(self, contact: Contact) -> None:
        """Sends a heartbeat with the server's freshness in the next turn. Only the newest value is sent."""
        self._contact = contact
        self._wake()

    def close(self) -> None:
        """Removes all subscriptions."""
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
            sends += [_empty_first_part(number, self._subscriptions[number].feed) for number in self._recovering]
            self._recovering.clear()
        if self._recovering:
            self._reached, self._progress = reached + self._reached, progress
        else:
            sends += reached
            if progress:
                sends.append(SendReached(UNSOLICITED, progress, None))
        if self._contact is not None:
            sends.append(SendContact(self._contact))
            self._contact = None
        for queue in (self._catalog_queue, self._key_queue):
            if queue.waiting and queue.in_flight < WINDOW_BYTES:
                self._take_parts(queue, sends)
        self.sent += len(sends)
        return sends

    def _mark_dirty(self, number: int) -> None:
        subscription = self._subscriptions.get(number)
        # A snapshot in progress is finished first, because a watcher discards received parts only if what its token may see changes.
        if subscription is not None and subscription.snapshot is None and subscription.needs_snapshot():
            self._start_over(number, subscription)
        self._dirty[number] = None
        self._wake()

    def _take_deltas(self, sends: list[Send]) -> None:
        dirty, self._dirty = self._dirty, {}
        # Subscriptions with the same publisher and cursor share their delta messages.
        groups: dict[object, list[int]] = {}
        for number in dirty:
            subscription = self._subscriptions[number]
            if number not in subscription.queue.waiting:
                groups.setdefault((subscription.feed.origin, subscription.cursor) if subscription.may_share else number, []).append(number)
        for numbers in groups.values():
            first = self._subscriptions[numbers[0]]
            deltas = first.feed.origin.catch_up(first.cursor)
            if deltas is None:
                for number in numbers:
                    self._queue_new_snapshot(number, self._subscriptions[number])
            elif deltas:
                also = tuple(numbers[1:])
                sends += [SendDelta(numbers[0], delta, also) for delta in deltas]
                for number in numbers:
                    self._subscriptions[number].cursor = deltas[-1].index

    def _queue_new_snapshot(self, number: int, subscription: _WatchedTopic) -> None:
        subscription.snapshot = subscription.resume_index = None
        subscription.queue.waiting[number] = subscription
        self._recovering[number] = None
        self._release_copy_source(number, subscription)

    def _take_parts(self, queue: _SnapshotQueue, sends: list[Send]) -> None:
        """Appends snapshot parts to ``sends``, serving the waiting subscriptions in rotation until the turn's limit is reached."""
        parts = size = 0
        for _ in range(len(queue.waiting)):
            number, subscription = next(iter(queue.waiting.items()))
            queue.waiting.move_to_end(number)
            send = self._next_part(number, subscription)
            if send is None:
                continue
            if len(send.part.entries) > MAX_ENTRY_BYTES:
                self.unsubscribe(number)
                topic = subscription.feed.topic
                what = f"{topic.kind.name.lower()} {topic.name!r} has an entry of {len(send.part.entries)} bytes"
                sends.append(SendEnded(number, Unsupported(f"{what}; the maximum is {MAX_ENTRY_BYTES}")))
                return
            sends.append(self._count_in_flight(queue, send) if self._has_window else send)
            self.grown_topics.add(subscription.feed.topic)
            if self._prompt_barriers or not send.part.more:
                self._recovering.pop(number, None)
            if not send.part.more:
                subscription.cursor, subscription.snapshot = send.part.index, None
                del queue.waiting[number]
                self._mark_dirty(number)
            parts, size = parts + 1, size + len(send.part.entries)
            if send.part.more or parts >= MAX_PARTS_PER_TURN or size >= MAX_BYTES_PER_TURN:
                return

    def _count_in_flight(self, queue: _SnapshotQueue, send: SendPart) -> SendPart:
        """Counts a part as in flight. Returns it, with a receipt if one is due."""
        size = max(len(send.part.entries), MIN_PART_BYTES[send.part.more])
        queue.in_flight += size
        queue.bytes_without_receipt += size
        if queue.bytes_without_receipt < RECEIPT_BYTES:
            return send
        self._last_receipt += 1
        self._pending_receipts[self._last_receipt], queue.bytes_without_receipt = (queue, queue.bytes_without_receipt), 0
        return replace(send, receipt=self._last_receipt)

    def _next_part(self, number: int, subscription: _WatchedTopic) -> SendPart | None:
        """Returns the next part of a subscription's snapshot.

        Returns None if the subscription resumes instead, or if it must wait: for its feed to load, or for the subscription from which it
        will copy its entries.
        """
        origin, visible_set = subscription.feed.origin, subscription.feed.topic.visible_set
        if origin.is_loading and subscription.snapshot is None:
            return None
        resume_index, subscription.resume_index = subscription.resume_index, None
        if self._resume(number, subscription, resume_index):
            del subscription.queue.waiting[number]
            return None
        if subscription.snapshot is None and subscription.may_share and visible_set:
            like = self._copy_sources.get(origin, 0)
            source = self._subscriptions.get(like) if like else None
            if source is not None and source.feed.origin is origin:
                if source.snapshot is not None or source.cursor < origin.index:
                    return None
                if source.cursor == origin.index:
                    return SendPart(number, EncodedPart(origin.index, b"", more=False, hides=origin.hides), visible_set, like)
            self._copy_sources[origin], subscription.copy_source_for = number, origin
        if subscription.snapshot is None:
            subscription.snapshot = origin.snapshot()
        return SendPart(number, subscription.snapshot.next_part(), visible_set)

    def _release_copy_source(self, number: int, subscription: _WatchedTopic) -> None:
        if subscription.copy_source_for is not None and self._copy_sources.get(subscription.copy_source_for) == number:
            del self._copy_sources[subscription.copy_source_for]
        subscription.copy_source_for = None


def _empty_first_part(number: int, feed: Feed) -> SendPart:
    """Returns an empty first part, which notifies the watcher that a snapshot has started."""
    return SendPart(number, EncodedPart(feed.origin.index, b"", more=True), feed.topic.visible_set)
