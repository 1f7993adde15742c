"""Manages the state machines (catalogs) that are attached to the Raft log, their snapshots, and the size of the log.

At most one state machine is the *primary*, which takes the snapshots. The Raft driver calls ``run_maintenance`` in each *turn* (iteration
of its loop). That method requests a snapshot from the primary when the log has too many entries or bytes, and frees space when the disk is
nearly full.

A server is *stalled* when work that it waits for, such as a log write, has not advanced for several seconds. This module reports the
pending disk work to that detection.
"""

import contextlib
import logging
import math
import uuid
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable
from typing import Final, Protocol

from rostra.consensus.core import retention
from rostra.consensus.core.messages import Message, SnapshotInstalled
from rostra.consensus.core.model import PeerId, SnapshotMeta
from rostra.consensus.core.raft import Core
from rostra.consensus.peers.transport import Transport
from rostra.consensus.service import stalls
from rostra.consensus.service.attachment import Attachment
from rostra.consensus.service.attachments import Attachments
from rostra.consensus.service.limits import Limits
from rostra.consensus.service.metrics import RAFT
from rostra.consensus.storage.snapshot_files import SnapshotFiles
from rostra.consensus.storage.snapshots import SnapshotStore, SnapshotWriter
from rostra.consensus.storage.storage import StorageDamaged, StorageFull, Store
from rostra.errors import RostraError

log = logging.getLogger("rostra.consensus")

RETRY_S: Final = 1.0
RETRY_FACTOR: Final = 10
"""After a failed snapshot, the next attempt waits this many times the duration of the failed one, and at least ``RETRY_S``."""


class Driver(Protocol):
    """The part of the driver that is needed here."""

    core: Core
    last_submitted_write: int
    """The number of the last write that was given to the store."""

    def wake(self) -> None:
        """Schedules another turn."""
        ...

    def deliver(self, batch: Iterable[Message]) -> None:
        """Hands messages to the core in the next turn."""
        ...

    def spawn(self, work: Coroutine[object, object, None], name: str) -> None:
        """Runs ``work`` in a task of the driver."""
        ...


class StateMachines(Attachments):
    """The state machines that are attached to Raft's log."""

    def __init__(
        self, driver: Driver, transport: Transport, store: Store, snapshots: SnapshotStore, limits: Limits, clock: Callable[[], float]
    ) -> None:
        super().__init__(driver.core, limits.primary_grace_s)
        self.core = driver.core
        self._driver = driver
        self._transport = transport
        self._store = store
        self._snapshots = SnapshotFiles(snapshots)
        self._limits = limits
        self._clock = clock
        self._next_check_at = 0.0
        self._snapshot_wanted_at: float | None = None
        """When the outstanding snapshot was requested from the primary, or None if there is no request."""
        self._is_saving = False
        self._paused_until: float | None = None
        """Until this time, no snapshot is requested or removed."""
        self._space_freed_after: SnapshotMeta | None = None
        """The latest snapshot at the time when the log was last compacted for lack of space. That is done once per snapshot."""
        self._discarded_before = store.latest_snapshot, False
        """The latest snapshot at the time when older ones were last removed, and whether disk space was low then."""
        self._snapshot_bytes = 0
        if self.core.snapshot is not None:
            with contextlib.suppress(RostraError):  # reading it reports the corruption
                self._snapshot_bytes, _ = snapshots.measure(self.core.snapshot)

    def close(self) -> None:
        """Detaches every state machine, and stops the snapshot thread."""
        super().close()
        self._snapshots.close()

    def detached(self, attachment: Attachment) -> None:
        """Removes an attachment that has been detached."""
        if self._primary is attachment:
            self._snapshot_wanted_at = None
        super().detached(attachment)

    # -- progress ----------------------------------------------------------------------------------------------------

    def update_stalls(self, now: float) -> None:
        """Updates ``stalls`` from the work that this server is waiting for. A stalled server delays its next election, so that another
        server wins."""
        super().update_stalls(now)
        # a primary may have attached since the last turn, and a sole voter has no timer that would start another
        if self.deadline <= self._clock():
            self._driver.wake()
        core = self.core
        holds_back_s = core.timing.heartbeat_timeout_s if self.stalls.stalled is not None and len(core.configuration.voters) > 1 else 0.0
        if holds_back_s != core.election_delay_s:
            core.election_delay_s = holds_back_s
            self._driver.wake()

    def _awaited(self) -> stalls.Awaited:
        """Returns each kind of pending work, with a value that changes whenever that work advances."""
        found: dict[stalls.StallKind, object] = {}
        if self.core.cannot_write:
            found[stalls.FULL_DISK] = None
        elif self._driver.last_submitted_write > self.core.writes_completed:
            found[stalls.LOG_WRITE] = self.core.writes_completed
        if (operation := self._snapshots.running) is not None:
            found[stalls.SNAPSHOT_FILE] = operation
        return {**found, **super()._awaited()}

    # -- maintenance -------------------------------------------------------------------------------------------------

    @property
    def deadline(self) -> float:
        """The next time at which ``run_maintenance`` has work to do."""
        if self._primary is None:
            return math.inf
        return self._next_check_at if self._paused_until is None else min(self._next_check_at, self._paused_until)

    def check_now(self) -> None:
        """Makes the next ``run_maintenance`` check everything, even if no check is due."""
        self._next_check_at, self._space_freed_after = 0.0, None

    def run_maintenance(self, now: float) -> None:
        """Requests a snapshot if the log has too many entries or bytes, or if the primary recommends one. Also frees disk space."""
        core = self.core
        self._limit_log(now)
        if now >= self._next_check_at and self._primary is not None:
            self._next_check_at = now + (RETRY_S if core.cannot_write else self._limits.snapshot_interval_s)
            taken = 0 if core.snapshot is None else core.snapshot.index
            is_due = self._primary.applied_index - taken >= self._limits.snapshot_threshold or self._primary.advised_snapshot_index > taken
            if is_due and self._may_request_snapshot():
                self._primary.want_snapshot(self._primary.applied_index)
                self._snapshot_wanted_at = now

    # -- the size of the log -----------------------------------------------------------------------------------------

    @property
    def is_snapshot_due(self) -> bool:
        """Whether the size of the log requires a snapshot that has not been requested yet."""
        return self._is_due(self._unsaved_bytes())

    def _is_due(self, unsaved: int) -> bool:
        core = self.core
        if unsaved < retention.MIN_RECLAIM_BYTES or self._snapshot_wanted_at is not None or not self._may_request_snapshot():
            return False
        return core.cannot_write or unsaved >= retention.due_bytes(
            core.options, self._snapshot_bytes, low_on_space=self._is_space_low(unsaved)
        )

    def _may_request_snapshot(self) -> bool:
        """Whether the last snapshot is completely finished. Until the log store records it, the previous one still occupies disk space."""
        return not self._is_saving and self._paused_until is None and self._store.latest_snapshot == self.core.snapshot

    def _unsaved_bytes(self) -> int:
        """The size of the entries that a snapshot would replace now."""
        core = self.core
        saved = core.log.base_index if core.snapshot is None else core.snapshot.index
        return core.log.bytes_after(saved) - core.log.bytes_after(core.deliverable_index)

    def _is_space_low(self, unsaved: int) -> bool:
        return self.core.cannot_write or retention.is_low_on_space(self._store.room_bytes, self._snapshot_bytes, unsaved)

    def _limit_log(self, now: float) -> None:
        core, unsaved = self.core, self._unsaved_bytes()
        space_low = self._is_space_low(unsaved)
        if self._paused_until is not None and now >= self._paused_until:
            self._paused_until = None
        if space_low and self._space_freed_after is not core.snapshot:
            self._space_freed_after = core.snapshot
            core.make_room()
        recorded = self._store.latest_snapshot
        if recorded is not None and (recorded, space_low) != self._discarded_before and self._paused_until is None:
            self._discarded_before = recorded, space_low
            self._driver.spawn(self._discard_but(recorded, keeps_previous=not space_low), "consensus-discard-snapshots")
        if self._primary is not None and self._is_due(unsaved):
            self._primary.want_snapshot(core.deliverable_index)
            self._snapshot_wanted_at = now

    async def _discard_but(self, latest: SnapshotMeta, *, keeps_previous: bool) -> None:
        try:
            await self._snapshots.discard_but(latest, keeps_previous)
        except StorageFull as error:
            log.warning("failed to remove old snapshots: retrying later", extra={"error": str(error)})
            self._discarded_before, self._paused_until = (None, False), self._clock() + RETRY_S
            self._driver.wake()

    # -- snapshots ---------------------------------------------------------------------------------------------------

    def read_snapshot(self, meta: SnapshotMeta) -> AsyncIterator[bytes]:
        """The data of a snapshot, in chunks."""
        return self._snapshots.read(meta)

    async def save_snapshot(self, index: int, chunks: AsyncIterator[bytes]) -> SnapshotMeta:
        """Stores a snapshot of the state after ``index``. The log before it may then be removed. If the disk is full, drains the remaining
        chunks and raises ``StorageFull``; another snapshot is requested later."""
        meta = self.core.describe_snapshot(index, uuid.uuid4().hex)
        started = self._clock()
        wanted_at, self._is_saving = self._snapshot_wanted_at, True
        try:
            size = await self._snapshots.save(meta, chunks)
        except StorageFull as error:
            log.warning("snapshot not saved: trying again later", extra={"error": str(error)})
            async for _ in chunks:  # the stream continues after them
                pass
            self._paused_until = self._clock() + max(RETRY_S, (self._clock() - started) * RETRY_FACTOR)
            raise
        finally:
            self._snapshot_wanted_at, self._is_saving = None, False
            self._driver.wake()
        RAFT.observe("raft.snapshot.persist", self._clock() - started)
        if wanted_at is not None:
            RAFT.observe("raft.snapshot.takeSnapshot", self._clock() - wanted_at)
        self._snapshot_bytes = size
        self.core.snapshot_saved(meta, size)
        log.info("snapshot saved", extra={"index": meta.index, "term": meta.term, "size_bytes": size})
        return meta

    async def start_receiving_snapshot(self, meta: SnapshotMeta, size: int) -> SnapshotWriter:
        """Opens a snapshot of ``size`` bytes that the leader sends. An interrupted one is resumed at the ``offset`` of the writer."""
        return await self._snapshots.open_for_receiving(meta, size)

    async def pause_snapshot(self, writer: SnapshotWriter) -> None:
        """Closes a snapshot that was only partly received, so that it can be resumed."""
        await self._snapshots.release(writer.pause)

    async def write_snapshot(self, writer: SnapshotWriter, chunk: bytes) -> None:
        """Adds a chunk of the leader's snapshot. It will replace the state, so no snapshot is requested from the primary while chunks
        arrive."""
        await self._snapshots.write(writer, chunk)
        self._paused_until = self._clock() + RETRY_S

    async def install_snapshot(
        self, writer: SnapshotWriter, meta: SnapshotMeta, term: int, leader: PeerId, *, size: int, checksum: int
    ) -> None:
        """Completes the leader's snapshot. The log then starts after it, unless the log is already ahead of it.

        Raises ``StorageDamaged`` if the data does not have that size and CRC-32.
        """
        await self._snapshots.finish(writer, size, checksum)
        self._snapshot_bytes = size
        self._driver.deliver([SnapshotInstalled(meta.cluster_id, leader, self.core.id, term, meta=meta)])

    def send_snapshot(self, peer: PeerId, meta: SnapshotMeta) -> None:
        """Starts to send a snapshot to a peer."""
        self._driver.spawn(self._send_snapshot(peer, meta, self.core.term), "consensus-send-snapshot")

    async def _send_snapshot(self, peer: PeerId, meta: SnapshotMeta, term: int) -> None:
        delivered, started = False, self._clock()
        try:
            delivered = await self._transport.send_snapshot(peer, meta, term, self._snapshots.store)
        except RostraError as error:
            log.warning("failed to send snapshot", extra={"peer": peer.node_id, "error": str(error)})
            if isinstance(error, StorageDamaged) and meta == self.core.snapshot:
                self._replace_snapshot(meta)
        if delivered:
            RAFT.observe("raft.replication.installSnapshot", self._clock() - started, peer_id=peer.node_id)
        self.core.snapshot_sent(peer, delivered=delivered)
        self._driver.wake()

    def _replace_snapshot(self, corrupt: SnapshotMeta) -> None:
        """Requests a new snapshot, because no peer can catch up from a corrupt or missing one. The core accepts only a later index."""
        if self._primary is not None and self._snapshot_wanted_at is None and self._may_request_snapshot():
            self._primary.want_snapshot(corrupt.index + 1)
            self._snapshot_wanted_at = self._clock()
