"""The interfaces through which the roles use the hub: read catalog data, wait for a change, and write.

A *topic* is a part of the catalog that can be watched, and a *view* is this process's copy of one. The *hub* keeps all views of the process
up to date. A *barrier* is the leader's confirmation that the views miss no acknowledged write. The *hold time* is how long a request waits
for a leader. A *one-shot read* fetches one service or node without subscribing to it.
"""

import asyncio
from collections.abc import Callable, Iterable, Sequence
from typing import Protocol

from msgspec import Struct

from rostra.common.model.changes import Command
from rostra.common.model.consistency import Consistency, Contact
from rostra.common.model.log_position import LogPosition
from rostra.common.model.topics import Topic
from rostra.common.role_clients.messages import SnapshotPart
from rostra.errors import RostraError
from rostra.views.barriers import Barrier
from rostra.views.outages import OutageRule
from rostra.views.view import View


class Reading(Struct, frozen=True):
    """The result of a read: one view for each topic, in the order of the request. When the reading was made, the views were at least as
    fresh as requested.

    Views change in place: read them before the next await. The view of a name that does not exist is empty.
    """

    views: tuple[View, ...]
    contact: Contact
    consistency: Consistency


type ReadCallback = Callable[[Reading | RostraError | None], None]
"""Receives what ``Reader.read`` would return or raise. None means that the token's permissions have changed: call ``read`` instead."""


class Reader(Protocol):
    """The read side of a hub."""

    @property
    def contact(self) -> Contact:
        """The server's last heartbeat, which says how fresh its state is."""
        ...

    @property
    def changes(self) -> int:
        """A number that changes whenever a view is changed, added or released. While it stays the same, everything derived from views stays
        valid."""
        ...

    def mark_used(self) -> None:
        """Records a request that was served from a cache, so that the hub does not become idle. The other methods do so themselves; reading
        a property does not."""
        ...

    def peek(self, topics: Sequence[Topic]) -> Reading | None:
        """Returns the current views immediately, without a check of their freshness; None if this process does not have one of them."""
        ...

    def peek_node(self, topic: Topic) -> View | None:
        """Like ``peek``, for a node whose services and checks are not needed. The name must be in lower case. Returns the view of the node
        list if that can serve the lookup, otherwise the view of ``topic``."""
        ...

    def read_once(self, topic: Topic, on_done: ReadCallback) -> bool:
        """Starts a stale read of one service or node without a task, after ``peek`` has returned None. Calls ``on_done`` once, in a later
        callback of the event loop. Returns False, and does nothing, if the caller has to use ``read``."""
        ...

    async def read(self, topics: Sequence[Topic], consistency: Consistency, *, timeout_s: float | None = None) -> Reading:
        """Returns the views, as fresh as ``consistency`` demands. Default and consistent reads wait up to ``timeout_s`` (None: the hold
        time) for a leader, then raise ``NoLeader``. A stale read returns the current views, or raises ``NotReady`` if there never was a
        snapshot. If no server responds to a stale read of one service or node, it returns the cached response unless that is known to be
        outdated, with its age in ``contact``."""
        ...

    async def wait(
        self, topics: Sequence[Topic], consistency: Consistency, changed: Callable[[Reading], bool], *, timeout_s: float
    ) -> Reading:
        """Returns the views as soon as ``changed`` returns True for them, or after ``timeout_s``. Unless ``consistency`` is stale, an
        outage raises the error of ``read``."""
        ...


class BarrierReader(Reader, Protocol):
    """A ``Reader`` that also splits default and consistent reads into two halves, so that one callback can serve all reads of a batch."""

    outages: OutageRule

    def barrier(self, consistency: Consistency) -> asyncio.Future[Barrier]:
        """Returns the barrier for a default or consistent read that arrives now. All reads of a batch share the future: await it through
        ``asyncio.shield`` or add a callback, and never cancel it. The future fails with ``NoLeader`` after the hold time. While it is known
        that there is no leader, this method raises ``NoLeader`` immediately."""
        ...

    def immediate_barrier(self, consistency: Consistency, requests: int, topics: Iterable[Topic] | None = None) -> Barrier | None:
        """Returns a barrier for reads that have already arrived, if that needs neither another server nor a turn of the event loop.
        Otherwise returns None; call ``barrier`` then. ``requests`` is the number of these reads, for the metrics. If
        ``topics`` are given, the barrier is valid only for these."""
        ...

    def peek(self, topics: Sequence[Topic], barrier: Barrier | None = None) -> Reading | None:
        """Returns the views if ``barrier``, which was reached, covers them all. Otherwise returns None; call ``read`` then."""
        ...

    def read_once(self, topic: Topic, on_done: ReadCallback, consistency: Consistency = Consistency.STALE) -> bool:
        """Starts a read of one service or node that is as fresh as ``consistency`` demands; the caller needs no barrier and no ``peek``.
        Returns False if the name is subscribed, or if no server is available now. A session is read in this way too, unless the read is
        stale."""
        ...

    def has_view(self, topic: Topic) -> bool:
        """Whether the topic is subscribed or being read. Unlike ``peek``, this subscribes to nothing."""
        ...

    def subscribe(self, topics: Sequence[Topic]) -> None:
        """Subscribes to one service or node, so that its next read is not a one-shot read. Does nothing if the catalog is in this
        process."""
        ...


class InProcessTopics(Protocol):
    """The catalog of this process, for reads of one service or node. Their names are in lower case."""

    @property
    def applied_index(self) -> int: ...

    @property
    def position(self) -> LogPosition: ...

    def version(self, topic: Topic) -> tuple[int, int]:
        """Returns a value that changes whenever ``read`` may return something else."""
        ...

    def read(self, topic: Topic, secret: str, seen: LogPosition) -> SnapshotPart | None:
        """Returns what the token may see of a topic, sharing the catalog's own records. Returns None if the topic is large, the token is
        not known yet, or the log may lack the entry ``seen``, the newest one that the hub has seen. The topic must then be fetched over the
        Watch stream."""
        ...


type Outcome = int | RostraError
"""The log index of a command, or why it was refused."""


class CatalogWriter(Protocol):
    """The catalog of this process, for writes."""

    async def write(self, command: Command, *, request_id: bytes = b"", timeout_s: float | None = None) -> int:
        """Proposes ``command``. Returns its log index when this catalog has applied it. Raises the same errors as ``Writer.write``."""
        ...


class Writer(Protocol):
    """The write side of a hub."""

    async def write(self, command: Command, *, request_id: bytes = b"", timeout_s: float | None = None) -> int:
        """Proposes ``command``. Returns its log index when it is applied and the views of this process have reached it, at most a second
        after it was applied. Raises the error of the catalog if it refuses the command (``BadRequest``, …), or ``NoLeader``, ``Busy`` or
        ``UnknownOutcome``. An empty ``request_id`` is replaced by a random one."""
        ...

    async def caught_up(self, index: int, *, timeout_s: float) -> bool:
        """Waits until the views have reached ``index``. Returns whether they did within ``timeout_s``."""
        ...
