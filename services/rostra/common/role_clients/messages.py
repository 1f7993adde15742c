"""The messages that a hub (the watcher) and a catalog server exchange on the Watch and Write streams, as plain values without protobuf.

They mirror ``proto/rostra/v1/catalog_stream.proto``. ``rostra.common.role_clients.catalog_stream`` converts them from and to protobuf.
"""

from dataclasses import dataclass, field
from typing import Final

from msgspec import Struct

from rostra.common.model.consistency import Consistency, Contact
from rostra.common.model.topics import Entry, Topic
from rostra.common.role_clients.token_messages import TokenStates
from rostra.errors import RostraError

UNSOLICITED: Final = 0
"""The barrier number of a progress message that the server sends unrequested, for the watcher's own writes."""
ALL_MARKS: Final = 0
"""The mark of a notice that applies to all cached responses. A mark is the number by which the watcher identifies a cached response."""
REPORT_S: Final = 1.0
"""The interval of the server's heartbeats, which report how fresh its state is, unless the watcher has permitted a longer one with a
``Pace`` message."""
IDLE_REPORT_S: Final = 4.0
"""The shortest heartbeat interval after a ``Pace``. A server announces a longer one if it has many idle agents."""
BARRIER_CONTACT_S: Final = 0.2
"""The heartbeat interval while a barrier is pending on the stream, even if the server has no leader yet."""


@dataclass(frozen=True, slots=True)
class Subscribe:
    """Starts watching ``topic`` with the permissions of ``token``, or of the anonymous token if that is empty.

    The server resumes after ``resume_index`` of the cluster ``resume_cluster_id`` if it can, and if ``visible_set``, the identifier that
    the last snapshot gave to what the token may read, is still correct. Otherwise, and for index 0, it sends a snapshot.
    """

    subscription: int
    topic: Topic
    resume_index: int = 0
    resume_cluster_id: str = ""
    token: str = field(default="", repr=False)
    visible_set: str = ""
    once: bool = False
    """Whether this is a one-shot read: the server sends the current content and no later changes."""
    may_share: bool = False
    """Whether the server may deduplicate entries with ``SnapshotPart.like`` and ``Delta.also``."""
    max_bytes: int = field(default=0, compare=False)
    """If set, the server may refuse a topic whose view would be larger."""
    consistency: Consistency = Consistency.STALE
    """How fresh the response to a one-shot read should be."""
    mark: int = 0
    """If not 0, the watcher caches the response under this number, and the server sends a notice when it becomes outdated, as after a
    ``Keep`` request."""


class Keep(Struct, frozen=True):
    """Requests that the server confirm the cached response with this index, and send one ``KeptNotice`` when it becomes outdated."""

    mark: int
    topic: Topic
    index: int


class Unsubscribe(Struct, frozen=True):
    """Stops watching a topic. Messages that are already in flight can still arrive."""

    subscription: int


class BarrierRequest(Struct, frozen=True):
    """Requests a response as soon as the server has sent all changes up to now. ``number`` increases within a stream."""

    number: int
    consistency: Consistency
    timeout_s: float


class Pace(Struct, frozen=True):
    """The longest interval between two server heartbeats that the watcher accepts. 0 means one second."""

    longest_ms: int


class Receipt(Struct, frozen=True):
    """Confirms that the watcher has processed the ``SnapshotPart`` whose ``receipt`` is this number."""

    number: int


type WatchRequest = Subscribe | Unsubscribe | BarrierRequest | Pace | Receipt | Keep


class SnapshotPart(Struct, frozen=True):
    """The state of a topic, or a part of it if ``more`` parts follow."""

    subscription: int
    index: int
    entries: tuple[Entry, ...]
    more: bool = False
    visible_set: str = ""
    """A name for what the token may read, or empty if it may read everything."""
    hides: bool = False
    """Whether the topic has entries that the token may not read."""
    once: bool = False
    """Whether this responds to a one-shot read, so that no changes follow."""
    like: int = 0
    """If not 0, the entries are omitted because they equal those of this other subscription."""
    receipt: int = 0
    """If not 0, the number of the ``Receipt`` that the server waits for."""
    packed_bytes: int = 0
    """Size of the entries in the message, if they came packed, that is, in rostra's own encoding instead of protobuf."""
    fresh: bool = False
    """Whether the response is as fresh as the one-shot read requested."""
    stamp: int = 0
    """The stamp (time and term) of the log entry at ``index``, or 0 if it is unknown."""


class Delta(Struct, frozen=True):
    """The changes that one log entry made to a topic.

    ``hides`` is whether the topic has entries that the token may not read. ``also`` lists further subscriptions that get the same entries.
    """

    subscription: int
    index: int
    entries: tuple[Entry, ...]
    hides: bool = False
    also: tuple[int, ...] = ()
    is_merged: bool = False
    """Whether this delta combines several deltas."""
    stamp: int = 0
    """The stamp (time and term) of the log entry at ``index``, or 0 if it is unknown."""


class Resumed(Struct, frozen=True):
    """The server resumes the topic after the watcher's index, without a snapshot.

    ``index`` is the index of the topic's last change. With ``once``, the topic has not changed, and no changes follow.
    """

    subscription: int
    index: int
    once: bool = False
    fresh: bool = False


class Ended(Struct, frozen=True):
    """The server closed a subscription."""

    subscription: int
    error: RostraError


class BarrierResponse(Struct, frozen=True):
    """The response to the barrier ``number``. Unless there is an error, the server has sent all changes up to ``index`` at least.

    With number 0, this is instead a progress message for a write of this process.
    """

    number: int
    index: int
    error: RostraError | None = None


class KeptNotice(Struct, frozen=True):
    """A notice about a cached response (``Keep``): it is confirmed, or its topic changed at ``changed_index``. If neither is set, the
    server no longer tracks the response."""

    mark: int
    changed_index: int = 0
    is_confirmed: bool = False


type WatchEvent = KeptNotice | SnapshotPart | Delta | Resumed | Ended | BarrierResponse | Contact | TokenStates


class WriteResult(Struct, frozen=True):
    """The result of one write: applied at ``index``, unless there is an error. With ``notifies_watch``, the server will send a progress
    message on the process's Watch stream when everything up to ``index`` has been sent there."""

    sequence: int
    index: int
    error: RostraError | None = None
    notifies_watch: bool = False
