"""Keeps fencing tokens rising after the recoveries that restore no backup (docs/design/consensus.md#indexes-after-a-recovery).

There are two. After ``peers.json``, the log has a gap in its terms. After the loss of the log, the data directory has the lock history of
another cluster. In both cases this server proposes no lock until the indexes have been raised.
"""

import asyncio
import logging
import os
import time
import zlib
from collections.abc import Callable
from pathlib import Path
from typing import Final

from msgspec import Struct

from rostra.catalog.driver.command_writer import CommandWriter
from rostra.catalog.driver.driver import CatalogDriver
from rostra.catalog.driver.leadership import LeadershipWatch
from rostra.catalog.driver.lock_history import LockHistory, load_history, store_history
from rostra.catalog.driver.read_rounds import ReadRounds
from rostra.common.files.disk_threads import on_disk
from rostra.common.model.catalog import RestorePart
from rostra.common.model.changes import Command, RaiseIndexes
from rostra.common.model.consistency import Consistency
from rostra.common.model.first_index import SKIPPED_TERMS, BackupPoint, recovery_index, recovery_warnings
from rostra.common.model.keys import KeyVerb, Transaction
from rostra.common.model.servers import cluster_tag
from rostra.errors import RostraError, Unsupported

log = logging.getLogger("rostra.catalog")

NEW_LOG_ENTRIES: Final = 10_000
"""A longer log has not replaced the one that this server has lost. The server has joined an established cluster."""
RETRY_DELAY_S: Final = 0.2
STORE_WAIT_S: Final = 2.0
"""How long a stalled disk can delay the first lock."""
LEVEL_WAIT_S: Final = 3.0
"""How long the other servers have to confirm the command level of ``RaiseIndexes``."""


class FencingSettings(Struct, frozen=True):
    """``directory`` holds the lock history. ``first_index`` is the configured first index of a new log, or 0."""

    directory: Path | None = None
    first_index: int = 0
    remembered_cluster: Callable[[], str] = str
    """Returns the ID of the cluster that the directory shows, if it has no lock history. It may block on the disk."""


class FencingGuard:
    """Raises the indexes when that is due, and keeps the lock history current."""

    def __init__(
        self, driver: CatalogDriver, leadership: LeadershipWatch, reads: ReadRounds, writes: CommandWriter, settings: FencingSettings
    ) -> None:
        self._driver = driver
        self._leadership = leadership
        self._reads = reads
        self._writes = writes
        self._settings = settings
        self._history = _first_history(settings)
        self._is_lock_wanted = False
        """Whether a lock has been requested here. The history records that before the first lock is granted."""
        self._has_work = asyncio.Event()

    def holds_back(self, command: Command) -> bool:
        """Whether the command acquires a lock, and must not be proposed yet."""
        if not _acquires_lock(command):
            return False
        self._is_lock_wanted = True
        self.check()
        # Consensus has the new term before the log does.
        may_await_raise = (
            self._leadership.commit_index is None or self._leadership.current.term - self._driver.state.applied_term >= SKIPPED_TERMS
        )
        return may_await_raise or self._is_due()

    def check(self) -> None:
        """Starts the work that is due. Call it periodically."""
        if self._is_due() and self._driver.cluster_id and self._driver.is_caught_up(self._leadership.commit_index):
            self._has_work.set()

    async def run(self) -> None:
        """Runs until cancelled."""
        await self._store(self._history)  # gossip is about to forget the cluster that it remembers
        while True:
            await self._has_work.wait()
            try:
                await self._settle()
            except RostraError:  # there is no leader, for example
                await asyncio.sleep(RETRY_DELAY_S)
            self._has_work.clear()

    def _is_due(self) -> bool:
        return self._driver.state.awaits_raise or self._current_history() != self._history

    def _current_history(self) -> LockHistory | None:
        if self._settings.directory is None:
            return None
        return LockHistory(cluster_tag(self._driver.cluster_id), self._is_lock_wanted or self._driver.state.has_locks)

    def _has_lost_locks(self) -> bool:
        """Whether the log has replaced that of a cluster with locks."""
        known, is_new = self._history, self._driver.state.log_index < self._settings.first_index + NEW_LOG_ENTRIES
        return known is not None and known.has_locks and known.cluster != cluster_tag(self._driver.cluster_id) and is_new

    async def _settle(self) -> None:
        await self._reads.catch_up(Consistency.DEFAULT)  # the rest of the log may grant a lock, or raise the indexes
        if self._driver.state.awaits_raise or self._has_lost_locks():
            await self._raise_indexes()
        if self._driver.cluster_id and (history := self._current_history()) != self._history:
            await self._store(history)
            self._history = history

    async def _raise_indexes(self) -> None:
        state, wall_s = self._driver.state, time.time()
        survivor = BackupPoint(state.applied_index, int(wall_s), state.has_locks or self._has_lost_locks())
        target, warnings = recovery_index(survivor, wall_s), []
        deadline = asyncio.get_running_loop().time() + LEVEL_WAIT_S
        command: Command = RaiseIndexes(target)
        while True:
            try:
                index = await self._writes.write(command)
                break
            except Unsupported as error:
                if not isinstance(command, RaiseIndexes):
                    raise
                if asyncio.get_running_loop().time() >= deadline:
                    # Every supported server knows the first part of a restore, which raises only the log index.
                    command = RestorePart(os.urandom(16), 0, zlib.compress(b""), last=False, lowest_index=target)
                    warnings.append(f"LockIndex may repeat, because it could not be raised: {error}")
                await asyncio.sleep(RETRY_DELAY_S)
        log.info("indexes raised for a recovery", extra={"from_index": survivor.last_index, "index": index})
        for warning in (*warnings, *recovery_warnings(survivor, wall_s, index)):
            log.warning("check the indexes after the recovery", extra={"problem": warning})

    async def _store(self, history: LockHistory | None) -> None:
        if self._settings.directory is not None and history is not None:
            await asyncio.wait([on_disk(store_history, self._settings.directory, history)], timeout=STORE_WAIT_S)


def _first_history(settings: FencingSettings) -> LockHistory | None:
    """Returns the history at startup. If the directory only shows a cluster, that may have granted locks."""
    if settings.directory is None:
        return None
    if (stored := load_history(settings.directory)) is not None:
        return stored
    return LockHistory(cluster_tag(cluster), has_locks=True) if (cluster := settings.remembered_cluster()) else None


def _acquires_lock(command: Command) -> bool:
    operations = command.operations if type(command) is Transaction else (command,)
    return any(getattr(each, "verb", None) is KeyVerb.LOCK for each in operations)
