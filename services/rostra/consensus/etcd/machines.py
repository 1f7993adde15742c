"""Manages the state machines (catalogs) that are attached to the log in etcd, and decides when they must take a snapshot.

At most one state machine on a server is the *primary*, which takes the snapshots and does the leader's work.
"""

import asyncio
import logging
import math
import time
from collections.abc import AsyncIterator
from typing import Final

from rostra.consensus.core.model import SnapshotMeta
from rostra.consensus.etcd.keys import Snapshot
from rostra.consensus.etcd.snapshots import Snapshots, allowance
from rostra.consensus.etcd.state import State
from rostra.consensus.service.attachments import Attachments
from rostra.consensus.service.limits import Limits
from rostra.consensus.service.metrics import RAFT
from rostra.consensus.storage.storage import StorageFull
from rostra.errors import Unavailable

log = logging.getLogger("rostra.consensus")

SNAPSHOT_RETRY_S: Final = 5.0
"""Delay before a snapshot is requested again, unless a new one has been stored by then."""


class StateMachines(Attachments):
    """The attached state machines of one server. Only the leader's primary takes snapshots, and all servers share them."""

    def __init__(self, state: State, snapshots: Snapshots, limits: Limits) -> None:
        super().__init__(state, limits.primary_grace_s)
        self._state = state
        self._snapshots = snapshots
        self._limits = limits
        self._next_check_at = -math.inf
        self._seen_snapshot: Snapshot | None = None
        self._retry_at = -math.inf
        self._is_saving = False

    def detach_all(self) -> None:
        """Detaches all state machines. They may attach again."""
        for attachment in list(self._attachments):
            attachment.detach()

    def check(self, now: float, *, leads: bool) -> None:
        """On the leader, requests a snapshot if one is due.

        A snapshot is due immediately if the entries since the last one exceed ``allowance``: four times the size of that snapshot, within 4
        to 64 MiB, but never less than the snapshot itself. At each snapshot interval, it is also due if the primary advises one, or if
        those entries reach the threshold count and are larger than the last snapshot. So small changes do not cause a large snapshot to be
        rewritten repeatedly.
        """
        local_log, newest, primary = self._state.log, self._state.newest, self._primary
        if not leads or primary is None or self._is_saving:
            return
        if newest != self._seen_snapshot:
            self._seen_snapshot, self._retry_at = newest, -math.inf
        if now < self._retry_at:
            return
        index, size = (local_log.base_index, 0) if newest is None else (newest.index, newest.size)
        unsaved = local_log.bytes_between(index, primary.applied_index)
        is_due = unsaved >= allowance(size)
        if now >= self._next_check_at:
            self._next_check_at = now + self._limits.snapshot_interval_s
            is_due |= primary.advised_snapshot_index > index
            is_due |= primary.applied_index - index >= self._limits.snapshot_threshold and unsaved >= size
        if is_due:
            self._retry_at = now + SNAPSHOT_RETRY_S
            primary.want_snapshot(primary.applied_index)

    def read_snapshot(self, meta: SnapshotMeta) -> AsyncIterator[bytes]:
        """Returns the data of a snapshot, in chunks. Raises ``Unavailable`` if newer ones have replaced it: the state machine must attach
        again."""
        for snapshot in (self._state.newest, self._state.previous):
            if snapshot is not None and snapshot.id == meta.snapshot_id:
                return self._snapshots.read(snapshot)
        raise Unavailable(f"the snapshot at index {meta.index} was replaced by a newer one")

    async def save_snapshot(self, index: int, chunks: AsyncIterator[bytes]) -> SnapshotMeta:
        """Stores a snapshot of the state after ``index`` in etcd. If etcd is full, drains the remaining chunks and raises ``StorageFull``;
        another snapshot is requested later."""
        started, self._is_saving = time.perf_counter(), True
        try:
            snapshot = await self._snapshots.save(index, chunks)
        except StorageFull as error:
            log.warning("snapshot not saved: trying again later", extra={"error": str(error)})
            async for _ in chunks:  # the stream continues after them
                pass
            raise
        finally:
            self._is_saving, self._retry_at = False, asyncio.get_running_loop().time() + SNAPSHOT_RETRY_S
        RAFT.observe("raft.snapshot.persist", time.perf_counter() - started)
        log.info("snapshot saved", extra={"index": index, "term": snapshot.term, "size_bytes": snapshot.size})
        return self._state.describe(snapshot)
