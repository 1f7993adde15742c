"""The state machines that are attached to Raft's log: their snapshots, and what a leader owes them.

The driver calls ``do_duties`` in each turn. It asks the primary state machine for a snapshot when the log has grown long, and looks for
another leader when this one has no state machine or no room on its disk.
"""

from __future__ import annotations

import logging
import math
import uuid
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable
from typing import Protocol

from rostra.consensus.attachment import Attachment
from rostra.consensus.attachments import Attachments
from rostra.consensus.core import Core, Role
from rostra.consensus.limits import Limits
from rostra.consensus.messages import Message, SnapshotInstalled
from rostra.consensus.metrics import RAFT
from rostra.consensus.model import PeerId, SnapshotMeta
from rostra.consensus.snapshot_files import SnapshotFiles
from rostra.consensus.snapshots import SnapshotStore, SnapshotWriter
from rostra.consensus.transport import Transport
from rostra.errors import RostraError

log = logging.getLogger("rostra.consensus")


class Driver(Protocol):
    """The part of the driver that is needed here."""

    core: Core

    def wake(self) -> None:
        """Starts another turn."""
        ...

    def deliver(self, batch: Iterable[Message]) -> None:
        """Hands messages to the core in the next turn."""
        ...

    def spawn(self, work: Coroutine[object, object, None], name: str) -> None:
        """Runs ``work`` in a task of the driver."""
        ...


class StateMachines(Attachments):
    """The state machines that are attached to Raft's log."""

    def __init__(self, driver: Driver, transport: Transport, snapshots: SnapshotStore, limits: Limits, clock: Callable[[], float]) -> None:
        super().__init__(driver.core)
        self.core = driver.core
        self._driver = driver
        self._transport = transport
        self._snapshots = SnapshotFiles(snapshots)
        self._limits = limits
        self._clock = clock
        self._primary_missing_since = -math.inf
        self._next_check_at = 0.0
        self._snapshot_wanted_at: float | None = None
        self._named_snapshot: tuple[int, SnapshotMeta] | None = None

    def close(self) -> None:
        """Ends every attachment."""
        super().close()
        self._snapshots.close()

    def detached(self, attachment: Attachment) -> None:
        """An attachment has ended. Without a primary, a leader hands over after ``primary_grace_s``."""
        was_primary = self._primary is attachment
        super().detached(attachment)
        if was_primary:
            self._primary_missing_since = self._clock()
            self._driver.wake()

    # -- duties of a leader ------------------------------------------------------------------------------------------

    @property
    def deadline(self) -> float:
        """When ``do_duties`` has something to do next."""
        if self.core.role is not Role.LEADER or self._primary is not None or len(self.core.configuration.voters) < 2:
            return math.inf if self._primary is None else self._next_check_at
        return max(self._primary_missing_since + self._limits.primary_grace_s, self._next_check_at)

    def check_now(self) -> None:
        """Has the next ``do_duties`` check everything, whenever the next check was due."""
        self._next_check_at = 0.0

    def do_duties(self, now: float) -> None:
        """Asks for a snapshot if the log has grown long. Hands over leadership if the disk is full, or if no primary is attached."""
        core = self.core
        if core.role is not Role.LEADER:
            self._primary_missing_since = now
        if now < self._next_check_at:
            return
        if core.cannot_write and self._hand_over("disk full: handing over leadership", now):
            return
        if self._primary is not None:
            self._next_check_at = now + self._limits.snapshot_interval_s
            taken = 0 if core.snapshot is None else core.snapshot.index
            if self._primary.applied_index - taken >= self._limits.snapshot_threshold:
                self._primary.want_snapshot(self._primary.applied_index)
                self._snapshot_wanted_at = now
        elif core.role is Role.LEADER and now - self._primary_missing_since >= self._limits.primary_grace_s:
            self._hand_over("no state machine attached: handing over leadership", now)

    def _hand_over(self, reason: str, now: float) -> bool:
        """Starts a leadership transfer, and again every ``primary_grace_s`` until it succeeds. False if there is no other voter."""
        core = self.core
        if core.role is not Role.LEADER or len(core.configuration.voters) < 2:
            return False
        self._next_check_at = now + self._limits.primary_grace_s
        if core.transfer_target is None:
            log.warning("%s", reason)
            core.transfer(None, now)
        return True

    # -- snapshots ---------------------------------------------------------------------------------------------------

    def read_snapshot(self, meta: SnapshotMeta) -> AsyncIterator[bytes]:
        """The data of a snapshot, in chunks."""
        return self._snapshots.read(meta)

    async def save_snapshot(self, index: int, chunks: AsyncIterator[bytes]) -> SnapshotMeta:
        """Stores a snapshot of the state after ``index``. The log before it may then be removed."""
        meta = self.core.describe_snapshot(index, uuid.uuid4().hex)
        began = self._clock()
        size = await self._snapshots.save(meta, chunks)
        RAFT.observe("raft.snapshot.persist", self._clock() - began)
        if self._snapshot_wanted_at is not None:
            RAFT.observe("raft.snapshot.takeSnapshot", self._clock() - self._snapshot_wanted_at)
            self._snapshot_wanted_at = None
        self.core.snapshot_saved(meta)
        self._driver.wake()
        log.info("snapshot saved", extra={"index": meta.index, "term": meta.term, "size_bytes": size})
        return meta

    async def begin_snapshot(self, meta: SnapshotMeta, size: int) -> SnapshotWriter:
        """Opens a snapshot of ``size`` bytes that the leader sends. An interrupted one is resumed at the ``offset`` of the writer."""
        return await self._snapshots.begin(meta, size)

    async def write_snapshot(self, writer: SnapshotWriter, chunk: bytes) -> None:
        """Adds a chunk of the leader's snapshot."""
        await self._snapshots.write(writer, chunk)

    async def install_snapshot(
        self, writer: SnapshotWriter, meta: SnapshotMeta, term: int, leader: PeerId, *, size: int, checksum: int
    ) -> None:
        """Completes the leader's snapshot. The log then begins after it, unless the log has got further already.

        Raises ``StorageDamaged`` if the data does not have that size and CRC-32.
        """
        await self._snapshots.finish(writer, size, checksum)
        self._driver.deliver([SnapshotInstalled(meta.cluster_id, leader, self.core.id, term, meta=meta)])

    def send_snapshot(self, peer: PeerId, meta: SnapshotMeta) -> None:
        """Starts to send a snapshot to a peer."""
        self._driver.spawn(self._send_snapshot(peer, meta, self.core.term), "consensus-send-snapshot")

    async def _send_snapshot(self, peer: PeerId, meta: SnapshotMeta, term: int) -> None:
        delivered, began = False, self._clock()
        try:
            delivered = await self._transport.send_snapshot(peer, meta, term, self._snapshots.store)
        except RostraError as error:
            log.warning("sending a snapshot failed", extra={"peer": peer.node_id, "error": str(error)})
        if delivered:
            RAFT.observe("raft.replication.installSnapshot", self._clock() - began, peer_id=peer.node_id)
        self.core.snapshot_sent(peer, delivered=delivered)
        self._driver.wake()

    def snapshot_named(self, write: int, meta: SnapshotMeta) -> None:
        """The log store will name this snapshot as the latest one when the write with that number is on disk."""
        self._named_snapshot = write, meta

    def discard_old_snapshots(self) -> None:
        """Removes older snapshots once the log store names the new one on disk."""
        if self._named_snapshot is None or self._named_snapshot[0] > self.core.writes_completed:
            return
        _, latest = self._named_snapshot
        self._named_snapshot = None
        self._driver.spawn(self._snapshots.discard_but(latest), "consensus-discard-snapshots")
