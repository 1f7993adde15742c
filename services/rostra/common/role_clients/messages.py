"""The messages on a hub's streams as plain values, for the cores (``proto/rostra/v1/catalog_stream.proto``).

``rostra.common.role_clients.catalog_stream`` converts them from and to protobuf.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final, TypeAlias

from msgspec import Struct

from rostra.common.model.consistency import Consistency, Contact
from rostra.common.model.topics import Entry, Topic
from rostra.common.role_clients.token_messages import TokenStates
from rostra.errors import RostraError

UNASKED: Final = 0
"""Barrier number 0: a progress message without a request, for the watcher's own writes."""
ALL_MARKS: Final = 0
"""The mark in a notice about all kept responses."""
REPORT_S: Final = 1.0
"""A server reports its freshness at this interval, unless a ``Pace`` permits a longer one."""
IDLE_REPORT_S: Final = 4.0
"""The shortest interval after a ``Pace``. A server announces a longer one if it has many idle agents."""
ASKED_CONTACT_S: Final = 0.2
"""The interval while a barrier waits on the stream, also if the server is still looking for a leader."""


@dataclass(frozen=True, slots=True)
class Subscribe:
    """Starts watching ``topic`` with the permissions of a token; empty: the anonymous token. The server resumes after ``resume_index`` of
    that cluster if it can, and if the token may still see ``visible_set``. Otherwise, and for index 0, it sends a snapshot.
    ``once``: the present content is enough. ``may_share``: the server may use ``SnapshotPart.like`` and ``Delta.also``.
    ``max_bytes``: the server may refuse a topic whose view would be larger. ``consistency``: how fresh the response to ``once`` should be.
    ``mark``: the server confirms that answer, as after ``Keep``."""

    subscription: int
    topic: Topic
    resume_index: int = 0
    resume_cluster_id: str = ""
    token: str = field(default="", repr=False)
    visible_set: str = ""
    once: bool = False
    may_share: bool = False
    max_bytes: int = field(default=0, compare=False)
    consistency: Consistency = Consistency.STALE
    mark: int = 0


class Keep(Struct, frozen=True):
    """Asks whether the response with this index is still right, and for one ``KeptNotice`` when it no longer is."""

    mark: int
    topic: Topic
    index: int


class Unsubscribe(Struct, frozen=True):
    """Stops watching a topic. Messages that are already on their way can still arrive."""

    subscription: int


class BarrierRequest(Struct, frozen=True):
    """Asks the server to answer as soon as it has sent everything up to now. Numbers increase on a stream."""

    number: int
    consistency: Consistency
    timeout_s: float


class Pace(Struct, frozen=True):
    """The longest time between two reports of the server that the watcher accepts; 0: a second."""

    longest_ms: int


class Receipt(Struct, frozen=True):
    """Confirms that the watcher has processed the part of a snapshot with this ``receipt``."""

    number: int


WatchRequest: TypeAlias = Subscribe | Unsubscribe | BarrierRequest | Pace | Receipt | Keep


class SnapshotPart(Struct, frozen=True):
    """The state of a topic, or a part of it if ``more`` parts follow. ``visible_set`` names what the token may see; empty: everything.
    ``hides``: there are entries that it may not see. ``once``: no changes follow. ``like``: the entries are those of this
    other subscription; 0: they are here. ``receipt``: the number of the ``Receipt`` that the server waits for; 0: none."""

    subscription: int
    index: int
    entries: tuple[Entry, ...]
    more: bool = False
    visible_set: str = ""
    hides: bool = False
    once: bool = False
    like: int = 0
    receipt: int = 0
    packed_bytes: int = 0
    """Size of the entries in the message, if they came packed."""
    fresh: bool = False
    """Whether the response is as fresh as its question demands."""
    stamp: int = 0
    """The stamp of the log entry at ``index``; 0: unknown."""


class Delta(Struct, frozen=True):
    """The changes of one log entry to a topic. ``hides``: there are entries that the token may not see. ``also`` are further
    subscriptions with the same entries."""

    subscription: int
    index: int
    entries: tuple[Entry, ...]
    hides: bool = False
    also: tuple[int, ...] = ()
    is_merged: bool = False
    """Whether it stands for several deltas."""
    stamp: int = 0
    """The stamp of the log entry at ``index``; 0: unknown."""


class Resumed(Struct, frozen=True):
    """The server resumes the topic after the watcher's index. ``index`` is that of the topic's last change. ``once``: the topic has
    not changed, and no changes follow."""

    subscription: int
    index: int
    once: bool = False
    fresh: bool = False


class Ended(Struct, frozen=True):
    """The server ended a subscription."""

    subscription: int
    error: RostraError


class BarrierResponse(Struct, frozen=True):
    """A barrier is reached at ``index`` or later, unless there is an error. Number 0 is a progress message for a write of this process,
    without a barrier."""

    number: int
    index: int
    error: RostraError | None = None


class KeptNotice(Struct, frozen=True):
    """A kept response is confirmed, or its topic changed at ``changed_index``. With neither, the server has forgotten the response."""

    mark: int
    changed_index: int = 0
    is_confirmed: bool = False


WatchEvent: TypeAlias = KeptNotice | SnapshotPart | Delta | Resumed | Ended | BarrierResponse | Contact | TokenStates


class WriteResult(Struct, frozen=True):
    """The result of one write: applied at ``index``, unless there is an error. ``watch_told``: the server will send a progress message on
    the process's Watch stream when everything up to ``index`` has been sent there."""

    sequence: int
    index: int
    error: RostraError | None = None
    watch_told: bool = False
