"""Access to snapshots from the event loop. All file operations run in one named thread."""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterator
from concurrent.futures import Future

from rostra.common.files.disk_threads import DiskThreads
from rostra.consensus.core.model import SnapshotMeta
from rostra.consensus.storage.snapshots import SnapshotStore, SnapshotWriter
from rostra.consensus.storage.storage import StorageDamaged, StorageFull


class SnapshotFiles:
    """An asynchronous ``SnapshotStore``. Raises ``StorageFull`` if a write fails, whether for lack of disk space or of file descriptors."""

    def __init__(self, store: SnapshotStore) -> None:
        self.store = store
        self._thread = DiskThreads(1, "consensus-snapshots")
        self.running: object | None = None
        """A marker object that is new for each operation in the thread, or None while it is idle. Stall detection uses it."""

    async def read(self, meta: SnapshotMeta) -> AsyncIterator[bytes]:
        """Yields the data in chunks."""
        chunks = self.store.read(meta)
        while (chunk := await self._in_thread(_next_chunk, chunks)) is not None:
            yield chunk

    async def save(self, meta: SnapshotMeta, chunks: AsyncIterator[bytes]) -> int:
        """Writes a whole snapshot, and returns its size when it is durable. If this fails, the partial file is removed."""
        writer = await self._open(self.store.create, meta)
        try:
            async for chunk in chunks:
                await self._write(writer.write, chunk)
            await self._write(writer.finish)
        except BaseException:
            await self.release(writer.discard)
            raise
        return writer.offset

    async def open_for_receiving(self, meta: SnapshotMeta, size: int) -> SnapshotWriter:
        """Opens a snapshot. Resumes an interrupted one with the same description, unless its partial file is longer than ``size``."""
        return await self._open(self._resume_or_create, meta, size)

    def _resume_or_create(self, meta: SnapshotMeta, size: int) -> SnapshotWriter:
        writer = self.store.create(meta, resume=True)
        if writer.offset <= size:
            return writer
        writer.discard()  # the partial file already has its trailer, or invalid data after a crash
        return self.store.create(meta)

    async def write(self, writer: SnapshotWriter, chunk: bytes) -> None:
        """Adds a chunk."""
        await self._write(writer.write, chunk)

    async def finish(self, writer: SnapshotWriter, size: int, checksum: int) -> None:
        """Makes the snapshot durable. If its size or checksum is wrong, discards it and raises ``StorageDamaged``."""
        if (writer.offset, writer.checksum) != (size, checksum):
            await self._in_thread(writer.discard)
            raise StorageDamaged("the received snapshot has the wrong size or checksum: it must be sent again from the start")
        await self._write(writer.finish)

    async def discard_but(self, latest: SnapshotMeta, keeps_previous: bool) -> None:
        """Removes the snapshots and partial files that are older than ``latest``, except the snapshot before it if ``keeps_previous``."""
        await self._write(self.store.discard_but, latest, keeps_previous)

    async def release(self, close: Callable[[], None]) -> None:
        """Closes a writer after its last operation, also if the caller is cancelled."""
        await asyncio.shield(asyncio.get_running_loop().run_in_executor(self._thread, close))

    def close(self) -> None:
        """Stops the thread after its last operation. Does not wait for it."""
        self._thread.shutdown(wait=False)

    async def _open[*Values](self, call: Callable[[*Values], SnapshotWriter], *values: *Values) -> SnapshotWriter:
        """Opens a writer in the thread. If the caller is cancelled meanwhile, the file is closed again."""
        opening = self._thread.submit(lambda: self._run(call, *values))
        try:
            return await asyncio.wrap_future(opening)
        except asyncio.CancelledError:
            opening.add_done_callback(_close)
            raise
        except OSError as error:
            raise _full(error) from error

    async def _write[*Values, Result](self, call: Callable[[*Values], Result], *values: *Values) -> Result:
        try:
            return await self._in_thread(call, *values)
        except OSError as error:
            raise _full(error) from error

    async def _in_thread[*Values, Result](self, call: Callable[[*Values], Result], *values: *Values) -> Result:
        return await asyncio.get_running_loop().run_in_executor(self._thread, lambda: self._run(call, *values))

    def _run[*Values, Result](self, call: Callable[[*Values], Result], *values: *Values) -> Result:
        self.running = object()
        try:
            return call(*values)
        finally:
            self.running = None


def _close(opened: Future[SnapshotWriter]) -> None:
    if not opened.cancelled() and opened.exception() is None:
        opened.result().pause()


def _full(error: OSError) -> StorageFull:
    return StorageFull(f"failed to write the snapshot: {error.strerror or error}")


def _next_chunk(chunks: Iterator[bytes]) -> bytes | None:
    return next(chunks, None)
