"""The state machines that are attached to the log in etcd, and their snapshots."""

from __future__ import annotations

import logging
import math
import time
from collections.abc import AsyncIterator

from rostra.consensus.core.model import SnapshotMeta
from rostra.consensus.etcd.keys import Snapshot
from rostra.consensus.etcd.snapshots import Snapshots
from rostra.consensus.etcd.state import State
from rostra.consensus.service.attachments import Attachments
from rostra.consensus.service.limits import Limits
from rostra.consensus.service.metrics import RAFT
from rostra.errors import Unavailable

log = logging.getLogger("rostra.consensus")


class StateMachines(Attachments):
    """The leader's primary makes the snapshots for all servers."""

    def __init__(self, state: State, snapshots: Snapshots, limits: Limits) -> None:
        super().__init__(state)
        self._state = state
        self._snapshots = snapshots
        self._limits = limits
        self._next_check_at = -math.inf
        self._covered: Snapshot | None = None
        self._covered_bytes = 0

    @property
    def has_primary(self) -> bool:
        """Whether a state machine is attached that can do a leader's work."""
        return self._primary is not None

    def detach_all(self) -> None:
        """Ends the attachments. Other ones may follow."""
        for attachment in list(self._attachments):
            attachment.detach()

    def check(self, now: float, *, leads: bool) -> None:
        """On the leader, asks for a snapshot if there are many entries since the last one, and they are larger than it. So small changes do
        not rewrite a large snapshot again and again."""
        held, newest = self._state.log, self._state.newest
        if newest is not self._covered:
            self._covered, self._covered_bytes = newest, held.bytes_taken
        if not leads or self._primary is None or now < self._next_check_at:
            return
        self._next_check_at = now + self._limits.snapshot_interval_s
        index, size = (held.base_index, 0) if newest is None else (newest.index, newest.size)
        if self._primary.applied_index - index >= self._limits.snapshot_threshold and held.bytes_taken - self._covered_bytes >= size:
            self._primary.want_snapshot(self._primary.applied_index)

    def read_snapshot(self, meta: SnapshotMeta) -> AsyncIterator[bytes]:
        """As ``Attachments.read_snapshot``. Raises ``Unavailable`` if newer ones have replaced it: the state machine must attach again."""
        for snapshot in (self._state.newest, self._state.previous):
            if snapshot is not None and snapshot.id == meta.snapshot_id:
                return self._snapshots.read(snapshot)
        raise Unavailable(f"newer snapshots have replaced that of entry {meta.index}")

    async def save_snapshot(self, index: int, chunks: AsyncIterator[bytes]) -> SnapshotMeta:
        """As ``Attachments.save_snapshot``."""
        began = time.perf_counter()
        snapshot = await self._snapshots.save(index, chunks)
        RAFT.observe("raft.snapshot.persist", time.perf_counter() - began)
        log.info("snapshot saved", extra={"index": index, "term": snapshot.term, "size_bytes": snapshot.size})
        return self._state.describe(snapshot)
