"""Restores the backup given with ``-init-from`` before the catalog serves requests or saves backups.

The server's copy of the file is the only sign that the restore is still pending, so it is deleted last. The restore records the cluster
that saved the file as an ancestor of this one, in the log. A server that restarts and finds the copy can therefore determine whether only
the deletion remains.
"""

import asyncio
import logging
import os
from collections.abc import AsyncIterator
from contextlib import aclosing
from pathlib import Path
from typing import Final, NamedTuple

from rostra.catalog.backup.index_jump import IndexJump
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.store.access_tables import SINGLETON_KEY
from rostra.common.backup.records import RestoreProgress
from rostra.common.files.disk_threads import on_disk
from rostra.common.files.durable import changing_directory
from rostra.common.first_use import load
from rostra.common.model.consistency import Consistency
from rostra.common.model.topics import ACCESS_TOPIC
from rostra.errors import BadRequest, RostraError
lazy from rostra.catalog.backup.restore_upload import admission_context, restore

log = logging.getLogger("rostra.catalog")

CHUNK_BYTES: Final = 1 << 20
RETRY_INTERVAL_S: Final = 1.0
PROGRESS_EVERY_S: Final = 5.0


class FirstBackup(NamedTuple):
    """The server's copy of the backup file, and the ID of the cluster that saved it."""

    file: Path
    cluster: str


class FirstRestore:
    """The initial restore. The catalog is not ready from the constructor call until ``run`` returns."""

    def __init__(self, parts: CatalogParts, backup: FirstBackup) -> None:
        self._parts = parts
        self._file, self._cluster = backup
        self._logged_at = 0.0
        parts.driver.awaits_restore = parts.access.awaits_restore = True

    async def run(self) -> None:
        """Restores the backup, retrying temporary failures. Raises ``RostraError`` if another attempt cannot help."""
        log.info("catalog will not serve requests until the backup is restored", extra={"file": self._file})
        logged = ""
        while True:
            try:
                await self._restore()
                await on_disk(self._delete_copy)
                break
            except (BadRequest, OSError) as error:
                raise RostraError(f"-init-from: cannot restore {self._file}: {error}") from None
            except RostraError as error:
                if str(error) != logged:
                    log.warning("failed to restore the backup, retrying", extra={"reason": (logged := str(error))})
                await asyncio.sleep(RETRY_INTERVAL_S)
        self._parts.driver.awaits_restore = self._parts.access.awaits_restore = False
        log.info("initial restore complete")

    async def _restore(self) -> None:
        await load("the restore of backups", "rostra.catalog.backup.restore_upload")
        parts, driver = self._parts, self._parts.driver
        await parts.reads.wait_until_fresh(Consistency.DEFAULT)
        # The token in admin.env must be created first, because restoring the file disables the ACL bootstrap.
        while (
            cluster_secrets := driver.state.store.access.cluster_secrets
        ) is None or SINGLETON_KEY not in driver.state.store.access.bootstraps:
            await driver.publications.changed((ACCESS_TOPIC,))
        if self._cluster in cluster_secrets.ancestors:
            return
        steps = restore(self._chunks(), lambda: driver.state, parts.writes.write, admission_context(parts), jump=IndexJump.UNLESS_CLEAR)
        async with aclosing(steps):
            async for step in steps:
                if isinstance(step, RestoreProgress):
                    self._log_progress("restoring", step.done_bytes, step.total_bytes)

    async def _chunks(self) -> AsyncIterator[bytes]:
        with await on_disk(self._file.open, "rb") as file:
            done, size = 0, os.fstat(file.fileno()).st_size
            while data := await on_disk(file.read, CHUNK_BYTES):
                self._log_progress("checking", done, size)
                done += len(data)
                yield data

    def _log_progress(self, step: str, done: int, total: int) -> None:
        if not done or asyncio.get_running_loop().time() >= self._logged_at + PROGRESS_EVERY_S:
            self._logged_at = asyncio.get_running_loop().time()
            log.info("initial restore in progress", extra={"step": step, "percent": 100 * done // max(total, 1)})

    def _delete_copy(self) -> None:
        with changing_directory(self._file.parent):
            self._file.unlink()
