"""Decides what a server sends on one Watch stream, and in which order (docs/architecture.md, "A read").

Watchers rely on the order: a barrier is answered after the deltas of every live topic up to its index. For this, each turn first notes the
barriers that are reached, then takes all deltas, then answers the noted barriers. This does not cover a topic whose first snapshot is in
progress. It does cover a live topic that fell behind the ring: barriers wait until that topic has caught up. Each turn has at most one part
of a snapshot, so that a large snapshot delays neither deltas nor barriers.

Pure: the sender calls ``turn()`` until it returns nothing, and again after each call of ``wake``.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeAlias

from msgspec import Struct

from rostra.common.model.consistency import Contact
from rostra.common.views.publisher import EncodedDelta, EncodedPart, Publisher, Snapshot
from rostra.errors import Busy, RostraError, Unsupported

UNASKED = 0
"""Barrier number 0: a progress message without a request, for the watcher's own writes."""

MAX_SUBSCRIPTIONS = 16_384
"""Maximum number of topics on one stream. A further one is refused with ``Busy``."""
MAX_ENTRY_BYTES = 64 * 1024 * 1024
"""Largest entry that is sent. It is larger than a message, so such an entry is sent in fragments. Many writes can make an entry even
larger; then only the subscription of its topic ends, not the stream."""


class SendDelta(Struct, frozen=True):
    subscription: int
    delta: EncodedDelta


class SendPart(Struct, frozen=True):
    subscription: int
    part: EncodedPart
    visible_set: str = ""


class SendResumed(Struct, frozen=True):
    subscription: int
    index: int


class SendEnded(Struct, frozen=True):
    subscription: int
    error: RostraError


class SendReached(Struct, frozen=True):
    barrier: int
    index: int
    error: RostraError | None


class SendContact(Struct, frozen=True):
    contact: Contact


Send: TypeAlias = SendDelta | SendPart | SendResumed | SendEnded | SendReached | SendContact


class _WatchedTopic:
    """One topic on the stream. ``snapshot`` is the snapshot in progress. Without one, the topic is live, and ``cursor`` is the index up to
    which it has been sent."""

    __slots__ = ("cursor", "forget", "publisher", "snapshot")

    def __init__(self, publisher: Publisher) -> None:
        self.publisher = publisher
        self.cursor = 0
        self.snapshot: Snapshot | None = None
        self.forget: Callable[[], None] = lambda: None


class WatchSession:
    """The topics and answers of one stream. ``wake`` is called when there is something to send."""

    def __init__(self, wake: Callable[[], None]) -> None:
        self._wake = wake
        self._subscriptions: dict[int, _WatchedTopic] = {}
        self._dirty: dict[int, None] = {}
        self._snapshots: dict[int, None] = {}
        self._recovering: dict[int, None] = {}
        self._answers: list[Send] = []
        self._reached: list[SendReached] = []
        self._progress = 0
        self._contact: Contact | None = None
        self.sent = 0
        """Number of messages that ``turn`` has returned so far."""

    @property
    def is_quiet(self) -> bool:
        """Whether nothing is left to send. A watcher that has received everything from ``turn`` is then up to date."""
        return not (self._dirty or self._answers or self._reached or self._progress or self._snapshots or self._recovering)

    def __len__(self) -> int:
        return len(self._subscriptions)

    def subscribe(self, number: int, publisher: Publisher, resume_index: int | None = None) -> None:
        """Starts a subscription. It resumes after ``resume_index`` if the ring reaches back that far, otherwise it begins with a
        snapshot."""
        if number in self._subscriptions:
            self.unsubscribe(number)
        elif len(self._subscriptions) >= MAX_SUBSCRIPTIONS:
            self.refuse(number, Busy(f"a stream watches at most {MAX_SUBSCRIPTIONS} topics"))
            return
        subscription = self._subscriptions[number] = _WatchedTopic(publisher)
        subscription.forget = publisher.listen(lambda: self._mark(number))
        if resume_index is not None and publisher.after(resume_index) is not None:
            subscription.cursor = resume_index
            self._answers.append(SendResumed(number, publisher.index))
            self._mark(number)
        else:
            self._begin_snapshot(number, subscription)
            self._wake()

    def replace(self, number: int, publisher: Publisher) -> None:
        """Continues a subscription with another publisher, because the watcher may see something else now. Barriers wait until the watcher
        has the new snapshot."""
        subscription = self._subscriptions.get(number)
        if subscription is not None and subscription.publisher is not publisher:
            subscription.forget()
            subscription.publisher = publisher
            subscription.forget = publisher.listen(lambda: self._mark(number))
            self._begin_snapshot(number, subscription)
            self._recovering[number] = None
            self._wake()

    def end(self, number: int, error: RostraError) -> None:
        """Ends a subscription with an error."""
        self.unsubscribe(number)
        self.refuse(number, error)

    def unsubscribe(self, number: int) -> None:
        """Ends a subscription. Does nothing if it does not exist."""
        subscription = self._subscriptions.pop(number, None)
        if subscription is not None:
            subscription.forget()
            self._dirty.pop(number, None)
            self._snapshots.pop(number, None)
            self._recovering.pop(number, None)

    def refuse(self, number: int, error: RostraError) -> None:
        """Tells the watcher that a subscription is refused."""
        self._answers.append(SendEnded(number, error))
        self._wake()

    def answer_barrier(self, barrier: int, index: int, error: RostraError | None = None) -> None:
        """Answers a barrier in one of the next turns. Everything up to ``index`` must have been published before this call."""
        self._reached.append(SendReached(barrier, index, error))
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
        answers, self._answers = self._answers, []
        reached, self._reached = self._reached, []
        progress, self._progress = self._progress, 0
        sends = answers
        dirty, self._dirty = self._dirty, {}
        for number in dirty:
            self._take_deltas(number, sends)
        if self._recovering:
            self._reached, self._progress = reached + self._reached, progress
        else:
            sends += reached
            if progress:
                sends.append(SendReached(UNASKED, progress, None))
        if self._contact is not None:
            sends.append(SendContact(self._contact))
            self._contact = None
        if self._snapshots:
            self._take_part(next(iter(self._recovering or self._snapshots)), sends)
        self.sent += len(sends)
        return sends

    def _mark(self, number: int) -> None:
        self._dirty[number] = None
        self._wake()

    def _take_deltas(self, number: int, sends: list[Send]) -> None:
        subscription = self._subscriptions.get(number)
        if subscription is None or subscription.snapshot is not None:
            return
        deltas = subscription.publisher.after(subscription.cursor)
        if deltas is None:
            self._begin_snapshot(number, subscription)
            self._recovering[number] = None
            return
        for delta in deltas:
            sends.append(SendDelta(number, delta))
            subscription.cursor = delta.index

    def _begin_snapshot(self, number: int, subscription: _WatchedTopic) -> None:
        subscription.snapshot = subscription.publisher.snapshot()
        self._snapshots[number] = None

    def _take_part(self, number: int, sends: list[Send]) -> None:
        subscription = self._subscriptions[number]
        assert subscription.snapshot is not None, "a subscription in line has its snapshot"
        part = subscription.snapshot.next_part()
        if len(part.entries) > MAX_ENTRY_BYTES:
            self.unsubscribe(number)
            topic = subscription.publisher.topic
            what = f"{topic.kind.name.lower()} {topic.name!r} has an entry of {len(part.entries)} bytes"
            sends.append(SendEnded(number, Unsupported(f"{what}; the maximum is {MAX_ENTRY_BYTES}")))
            return
        sends.append(SendPart(number, part, subscription.publisher.topic.visible_set))
        if not part.more:
            subscription.cursor = part.index
            subscription.snapshot = None
            del self._snapshots[number]
            self._recovering.pop(number, None)
            self._mark(number)
