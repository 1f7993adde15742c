"""Delivers the log to one state machine (a catalog): a snapshot if it needs one, then every committed entry, in order.

There is no queue. An attachment is only a position in the log. When the state machine requests the next delivery, the entries after that
position are read, as many as fit into the window of delivered but unapplied entries. So a slow state machine costs no memory, and a fast
one reads large slices.

Of the state machines on one server, at most one is the *primary*, which takes the snapshots.
"""

import asyncio
import time
from collections import deque
from collections.abc import AsyncIterator, Sequence
from typing import Protocol

from msgspec import Struct

from rostra.common.model.consensus import ApplyEntries
from rostra.consensus.core.log import size_of
from rostra.consensus.core.model import Entry, SnapshotMeta
from rostra.consensus.service import stalls
from rostra.consensus.service.convert import committed
from rostra.consensus.service.metrics import RAFT
from rostra.consensus.service.view import View
from rostra.errors import BadRequest, NotReady

SLICE_BYTES = 256 * 1024
"""Maximum size of a delivery, unless a single entry is larger. A delivery becomes one message on a stream."""
SLICE_ENTRIES = 1024
DEFAULT_WINDOW_BYTES = 4 * 1024 * 1024
MAX_DIRECT_ENTRIES = 32
MAX_DIRECT_BYTES = 8 * 1024
"""Limits of a direct delivery, which is a function call to an in-process state machine. They are small because the call blocks the event
loop."""


class Restore(Struct, frozen=True):
    """The state machine must drop its state and load this snapshot, or start empty if there is none."""

    meta: SnapshotMeta | None


class Entries(Struct, frozen=True):
    """Committed entries of every kind, in order. They follow the previous delivery without a gap."""

    entries: Sequence[Entry]
    commit_index: int


class SnapshotWanted(Struct, frozen=True):
    """A request for a snapshot that covers at least ``minimum_index``. Only the primary gets it."""

    minimum_index: int


type Delivery = Restore | Entries | SnapshotWanted


class Host(Protocol):
    """The part of ``Attachments`` that an attachment needs."""

    view: View
    """What this server knows of the cluster and its log (not a view of the catalog). Its ``deliverable_index`` is the last committed entry
    that this server has."""

    def read_snapshot(self, meta: SnapshotMeta) -> AsyncIterator[bytes]:
        """The data of a snapshot, in chunks."""
        ...

    async def save_snapshot(self, index: int, chunks: AsyncIterator[bytes]) -> SnapshotMeta:
        """Stores a snapshot of the state after ``index``."""
        ...

    def detached(self, attachment: Attachment) -> None:
        """Called when an attachment has been detached."""
        ...


class Attachment:
    """The connection of one state machine to the log. Only ``Attachments.attach`` creates attachments, and the caller must ``detach`` it
    when done."""

    def __init__(self, host: Host, *, applied_index: int, restore: bool, primary: bool, window_bytes: int) -> None:
        self._host = host
        self.primary = primary
        self.applied_index = 0 if restore else applied_index
        self._sent_index = self.applied_index
        self._restore_due = restore
        self._snapshot_wanted = 0
        """The minimum index of a snapshot request that has yet to be delivered, or 0."""
        self._window_bytes = window_bytes
        self._unapplied: deque[tuple[int, int]] = deque()
        """The last index and the size of each delivery that has not been applied yet."""
        self._unapplied_bytes = 0
        self._changed = asyncio.Event()
        self._detached = False
        self._is_loading = False
        """Whether the state machine is loading a snapshot."""
        self._pulses = 0
        """The number of heartbeats received from the state machine."""
        self._lacks_gossip = False
        """Whether the last heartbeat said that the gossip role does not respond to the state machine."""
        self.unreached_servers: Sequence[str] = ()
        """The node IDs of the servers that the state machine cannot reach, according to its last heartbeat."""
        self.advised_snapshot_index = 0
        """The state machine recommends a snapshot, unless one already covers this index."""
        self._catch_up_target = 0
        """The index that the state machine is catching up to. When it is reached, it moves to the current end of the log."""
        self.deliver_directly: ApplyEntries | None = None
        """The callback for direct deliveries, if the state machine is in this process."""

    def __aiter__(self) -> AsyncIterator[Delivery]:
        return self

    async def __anext__(self) -> Delivery:
        """Returns the next delivery. Waits while there is none, or while the window of unapplied entries is full."""
        while True:
            if self._detached:
                raise StopAsyncIteration
            delivery = self._next_delivery()
            if delivery is not None:
                return delivery
            self._changed.clear()
            await self._changed.wait()

    @property
    def _needs_restore(self) -> bool:
        """Whether only a snapshot can continue the state: the log no longer has the next entry."""
        return self._restore_due or self._sent_index < self._host.view.log.base_index

    def _next_delivery(self) -> Delivery | None:
        log = self._host.view.log
        if self._needs_restore:
            return self._start_restore()
        if self._snapshot_wanted:
            wanted, self._snapshot_wanted = self._snapshot_wanted, 0
            return SnapshotWanted(wanted)
        high = self._host.view.deliverable_index
        room = self._window_bytes - self._unapplied_bytes
        if self._sent_index >= high or room <= 0:
            return None
        started = time.perf_counter()
        entries = log.slice(self._sent_index + 1, high + 1, max_bytes=min(room, SLICE_BYTES), max_count=SLICE_ENTRIES)
        RAFT.observe("raft.fsm.enqueue", time.perf_counter() - started)
        size = size_of(entries)
        self._sent_index = entries[-1].index
        self._unapplied.append((self._sent_index, size))
        self._unapplied_bytes += size
        return Entries(entries, self._host.view.commit_index)

    def _start_restore(self) -> Restore:
        meta = self._host.view.snapshot
        self._restore_due, self._is_loading = False, meta is not None
        self._sent_index = self.applied_index = 0 if meta is None else meta.index
        self._unapplied.clear()
        self._unapplied_bytes = 0
        return Restore(meta)

    def applied(self, index: int) -> None:
        """Records that the state machine has applied everything up to ``index``, which frees space in the window."""
        if index > self._sent_index or index < self.applied_index:
            return  # an old report from before a restore: it does not refer to the entries sent since then
        self.applied_index, self._is_loading = index, False
        had_room = self._unapplied_bytes < self._window_bytes
        while self._unapplied and self._unapplied[0][0] <= index:
            self._unapplied_bytes -= self._unapplied.popleft()[1]
        if not had_room:
            self._changed.set()

    def pulse(self, *, lacks_gossip: bool, advised_snapshot_index: int = 0, unreached_servers: Sequence[str] = ()) -> None:
        """Records a heartbeat of the state machine. After the first one, missing heartbeats count as a stall."""
        self._pulses += 1
        self._lacks_gossip = lacks_gossip
        self.unreached_servers = unreached_servers
        self.advised_snapshot_index = min(advised_snapshot_index, self.applied_index)

    def awaited(self) -> dict[stalls.StallKind, object]:
        """Returns the work that the server is waiting for from this state machine, each kind with a value that changes when it advances. A
        value that stays the same for too long counts as a stall."""
        end, found = self._host.view.deliverable_index, dict[stalls.StallKind, object]()
        if self._pulses:
            found[stalls.SILENT_CATALOG] = self._pulses, self.applied_index
        if self._is_loading:
            found[stalls.LOADING] = None
        elif self.applied_index < end:
            if self.applied_index >= self._catch_up_target:
                self._catch_up_target = end
            found[stalls.UNAPPLIED], found[stalls.BACKLOG] = self.applied_index, self._catch_up_target
        if self._lacks_gossip:
            found[stalls.NO_GOSSIP] = None
        return found

    def read_snapshot(self, meta: SnapshotMeta) -> AsyncIterator[bytes]:
        """The data of a snapshot that a ``Restore`` named, in chunks."""
        return self._host.read_snapshot(meta)

    async def offer_snapshot(self, index: int, chunks: AsyncIterator[bytes]) -> SnapshotMeta:
        """Stores a snapshot of the state after ``index``. Raises ``Conflict`` if there is a newer one already."""
        if self._detached:
            raise NotReady("this state machine is no longer attached")
        if index > self.applied_index:
            raise BadRequest(
                f"cannot accept a snapshot at index {index}: the state machine has applied only index {self.applied_index}",
                field="last_index",
            )
        return await self._host.save_snapshot(index, chunks)

    def want_snapshot(self, minimum_index: int) -> None:
        """Requests a snapshot from the state machine. Called by the driver."""
        self._snapshot_wanted = minimum_index
        self._changed.set()

    def wake(self) -> None:
        """Delivers new entries, if there are any. Called by the driver."""
        end = self._host.view.deliverable_index
        if end != self._sent_index and not self._try_direct_delivery(end):
            self._changed.set()

    def _try_direct_delivery(self, end: int) -> bool:
        """Delivers the entries up to ``end`` by a direct call. Returns False if the stream must deliver them."""
        if self.deliver_directly is None or self._needs_restore or not 0 < end - self._sent_index <= MAX_DIRECT_ENTRIES:
            return False
        entries = self._host.view.log.slice(self._sent_index + 1, end + 1, max_bytes=MAX_DIRECT_BYTES)
        if entries[-1].index != end or not self.deliver_directly(committed(entries)):
            return False
        self._sent_index = end
        self.applied(end)
        return True

    def detach(self) -> None:
        """Stops the iteration immediately. After a primary is detached, another one may attach."""
        if not self._detached:
            self._detached = True
            self._changed.set()
            self._host.detached(self)
