"""Keeps this server's copy of the log up to date: reads the log in etcd up to its end, then watches for new batches of entries.

Batches also arrive in the responses to writes and reads, often before the watch reports them. ``add_batches`` adds each batch exactly once,
whichever way it arrives.

A *batch* is a run of entries under one etcd key. ``state.is_current`` is whether the local copy has been read to the end. ``Behind`` means
that it must be read again, ``Unproven`` that a stored batch does not name its predecessor, and ``Restored`` that etcd has
lost entries that this server has. A *command level* is a version of the command set.
"""

import asyncio
import logging
import random
import secrets
import time
import uuid
from collections.abc import Callable, Iterable
from typing import Final

from rostra.common.loop.back_off import BackOff
from rostra.common.model.cluster_ids import as_renamed
from rostra.common.rpc.hold_time import HOLD_S
from rostra.consensus.etcd.access import Access, Changes
from rostra.consensus.etcd.bootstrap import assign_cluster_id_request, create_request
from rostra.consensus.etcd.failures import Compacted
from rostra.consensus.etcd.keys import NONCE_BYTES, Batch, Cluster, decode_batch
from rostra.consensus.etcd.log import PAGE, Behind, Unproven, read_request
from rostra.consensus.etcd.state import PageResult, Restored, State
from rostra.errors import RostraError, Unavailable, Unsupported
from rostra.etcd import wire_pb2

log = logging.getLogger("rostra.consensus")

RESTORED_POLL_INTERVAL_S: Final = 1.0
"""Polling interval after etcd was found to be restored from an older backup."""


class Follower:
    """Keeps ``state`` up to date while ``run`` is running. ``on_change`` is called after each change of it."""

    def __init__(self, state: State, access: Access, *, level: int, first_index: int, rng: random.Random) -> None:
        self.state = state
        self.on_change: Callable[[], None] = lambda: None
        self._access = access
        self._level = level
        self._first_index = first_index
        self._back_off = BackOff(rng)
        self._caught_up = asyncio.Event()
        self._changes: Changes | None = None
        self._problem = ""
        self._page_size = PAGE

    @property
    def is_following(self) -> bool:
        """Whether this server has read the whole log, and a watch delivers new batches."""
        return self.state.is_current and self._changes is not None

    async def wait_until_caught_up(self) -> None:
        """Waits until this server has read the log to its end, which it must do before it can append."""
        while not self.state.is_current:
            self._caught_up.clear()
            await self._caught_up.wait()

    async def add_batches(self, kvs: Iterable[wire_pb2.KeyValue], *, is_proven: bool = False) -> None:
        """Adds the new batches from a response of etcd. ``is_proven`` means that the same response proves that they continue the local log.
        If they cannot be added, this server catches up again."""
        try:
            try:
                self.state.add_batches(kvs, is_proven=is_proven)
            except Unproven:
                await self.read_to_end(HOLD_S)
        except Behind, RostraError:  # ``run`` then hits the same error, and reports it
            self.catch_up_again()
        self.on_change()

    async def read_to_end(self, within_s: float) -> bool:
        """Reads and adds all batches that etcd has now. Returns False if this server must catch up first. Raises the errors of
        ``Access``."""
        state = self.state
        while state.is_current:  # else the log may have a hole
            response = await self._access.txn(read_request(state.keys, state.log), within_s=within_s)
            if not response.succeeded:
                self.catch_up_again()
                break
            found = response.responses[0].response_range
            if found.kvs:
                await self.add_batches(found.kvs, is_proven=True)
            if not found.more:
                break
        return state.is_current

    def add_own_batch(self, first: int, batch: Batch, value: bytes) -> None:
        """Adds a batch that this server has just appended, unless the watch was faster."""
        try:
            self.state.add_batch(first, batch, value)
        except Behind, Unsupported:  # ``run`` then hits the same error, and raises it
            self.catch_up_again()
        self.on_change()

    def catch_up_again(self) -> None:
        """Cancels the watch. Before ``run`` starts the next one, it compares the end of the local log with etcd."""
        self.state.is_current = False
        if self._changes is not None:
            self._changes.give_up()

    async def run(self) -> None:
        """Follows the log until cancelled. Raises ``Unsupported`` if the log may hold commands that this version does not know."""
        while True:
            try:
                await self._catch_up()
                await self._watch()
            except Behind, Compacted:
                pass  # not a fault: the next iteration reads the log again, from a snapshot if it was trimmed
            except Restored as error:
                self._report_restored(error)
                self.on_change()
                await asyncio.sleep(RESTORED_POLL_INTERVAL_S)
            except Unsupported:
                raise
            except RostraError as error:
                self._report(str(error))
            await asyncio.sleep(self._back_off.next_delay_s())

    async def _catch_up(self) -> None:
        """Reads the log to its end. Creates the cluster if etcd has none, and gives the log a new cluster ID if an administrator has
        deleted the old one."""
        state = self.state
        while (found := state.apply_page(await self._read_page())) is not PageResult.ALL:
            if found is PageResult.MORE:
                self.on_change()
                continue
            cluster = Cluster(str(uuid.uuid4()), 1, denies_by_default=True)
            if found is PageResult.NO_CLUSTER_ID:
                cluster = Cluster(as_renamed(cluster.id), await self._last_level())
                request = assign_cluster_id_request(state.keys, cluster)
            else:
                nonce = secrets.token_bytes(NONCE_BYTES)
                request = create_request(state.keys, cluster, nonce, time.time_ns(), first_index=self._first_index)
            if (await self._access.txn(request)).succeeded:
                log.info("cluster created in etcd", extra={"cluster": cluster.id, "prefix": state.keys.prefix})
        self._caught_up.set()
        self.on_change()

    async def _last_level(self) -> int:
        """Returns the command level of the last batch in etcd. This server's own level would exclude older servers."""
        keys = self.state.keys
        listed = await self._access.range(wire_pb2.RangeRequest(key=keys.log_start, range_end=keys.log_end, keys_only=True))
        last = listed.kvs[-1].key if listed.kvs else keys.log_start
        found = await self._access.range(wire_pb2.RangeRequest(key=last, range_end=keys.log_end, limit=PAGE))
        return max((decode_batch(kv).level for kv in found.kvs), default=self._level)

    async def _read_page(self) -> wire_pb2.TxnResponse:
        """Reads the next page of batches. After a failure the page shrinks, because a busy etcd may be too slow for many large batches. It
        has room for at least two: the last known batch and the next one."""
        try:
            response = await self._access.txn(self.state.page_request(self._page_size))
        except RostraError:
            self._page_size = max(2, self._page_size // 4)
            raise
        self._page_size = min(PAGE, self._page_size * 2)
        return response

    async def _watch(self) -> None:
        state, keys = self.state, self.state.keys
        request = wire_pb2.WatchCreateRequest(key=keys.cluster, range_end=keys.watched_end, start_revision=state.revision + 1)
        async with self._access.watch(request) as self._changes:
            try:
                while state.is_current:
                    try:
                        response = await self._changes.read()
                    except Unavailable:
                        if not self.state.is_current:  # this server cancelled the watch itself
                            return
                        raise
                    self._back_off.reset()
                    self._problem = ""
                    if response.events:
                        await self._take_events(response)
            finally:
                self._changes = None

    async def _take_events(self, response: wire_pb2.WatchResponse) -> None:
        try:
            self.state.apply_events(response)
        except Unproven:
            if await self.read_to_end(HOLD_S):
                self.state.apply_events(response)
        finally:
            self.on_change()

    def _report(self, problem: str) -> None:
        if problem != self._problem:
            self._problem = problem
            log.warning("failed to follow the log in etcd", extra={"reason": problem})

    def _report_restored(self, error: Restored) -> None:
        local_log, cluster = self.state.log, self.state.keys.cluster.decode()
        if error.is_empty:
            reason = "was emptied"
            remedy = "restore a backup of etcd, or restart a server to start with an empty catalog"
        else:
            reason = "was restored from an older backup"
            remedy = f"to continue with the data in etcd, delete the key {cluster}; every catalog then restarts from there"
        problem = (
            f"etcd no longer has entry {local_log.last_index} of term {local_log.last_term}: it {reason}. Nothing is written or read "
            f"until an administrator intervenes: {remedy}. First save this server's newer copy with rostra snapshot save -stale FILE"
        )
        if problem != self._problem:
            self._problem = problem
            log.error("%s", problem)
