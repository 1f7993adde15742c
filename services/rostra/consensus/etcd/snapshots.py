"""Stores snapshots in etcd, so that servers need no disk, and trims the log entries that they cover.

A snapshot is compressed and split into parts. When all parts are written, it is *published*: the ``snapshot`` key is set to describe it.
The previous snapshot is kept, so that a server which is reading it can finish. The number and the checksum of the parts show whether a
reader has all of them.

No step assumes that an error means that etcd did nothing. The transaction that publishes a snapshot requires that its parts exist, and the
one that deletes the parts of a failed snapshot requires that no snapshot was published. So the two may arrive in any order.

The last batch of the log is always retained, because appends depend on it.
"""

import contextlib
import logging
import secrets
import zlib
from collections.abc import AsyncIterator
from typing import Final

from msgspec import Struct

from rostra.consensus.etcd.access import Access
from rostra.consensus.etcd.failures import Compacted, OutOfSpace, TooLarge
from rostra.consensus.etcd.keys import PART_BYTES, Snapshot, decode_record, encode_record
from rostra.consensus.etcd.log import has_last
from rostra.consensus.etcd.methods import delete, exists, get, is_created_by, is_unchanged, put, transaction
from rostra.consensus.etcd.state import State
from rostra.consensus.storage.storage import StorageFull
from rostra.errors import Conflict, RostraError, Unavailable
from rostra.etcd import wire_pb2

log = logging.getLogger("rostra.consensus")

CHUNK_BYTES: Final = 256 * 1024
"""Maximum size of one decompressed chunk for a state machine."""
MIN_PART_BYTES: Final = 16 * 1024
MIN_LOG_BYTES: Final = 4 << 20
AMPLE_LOG_BYTES: Final = 64 << 20


def allowance(snapshot_bytes: int) -> int:
    """Returns how many bytes of log entries make the next snapshot due, given the compressed size of the last one. The result does not
    depend on etcd's quota, which etcd may not report. A small catalog is cheap to save, so its log is kept small."""
    return max(MIN_LOG_BYTES, min(4 * snapshot_bytes, AMPLE_LOG_BYTES), snapshot_bytes)


class _Parts(Struct):
    """The parts of a snapshot that are stored so far. ``revision`` is etcd's revision after the first part was written."""

    snapshot_id: str
    count: int = 0
    size: int = 0
    crc32: int = 0
    revision: int = 0


class Snapshots:
    """Writes and reads snapshots, and deletes the part of the log that they cover.

    Up to about ``trailing`` entries before a snapshot are kept. With ``compact``, etcd's own revision history is compacted after each
    snapshot.
    """

    def __init__(self, state: State, access: Access, *, trailing: int, compact: bool) -> None:
        self._state = state
        self._access = access
        self._trailing = trailing
        self._compact = compact
        self._part_bytes = PART_BYTES
        self._compaction_error = ""

    async def save(self, index: int, chunks: AsyncIterator[bytes]) -> Snapshot:
        """Stores a snapshot of the state after ``index``, which must still be in the log.

        Raises ``Conflict`` if there is a newer snapshot already, and ``StorageFull`` if etcd is full. After any error but ``Conflict``, the
        snapshot may have been stored anyway.
        """
        state, local_log, parts = self._state, self._state.log, _Parts(f"{index:016x}-{secrets.token_hex(4)}")
        if index <= local_log.base_index:
            raise Conflict(f"a snapshot has replaced the log up to entry {local_log.base_index}")
        (last,) = local_log.slice(index, index + 1)
        previous, previous_revision = state.newest, state.newest_revision
        if previous is not None and previous.index >= index:
            raise Conflict(f"a snapshot at index {previous.index} already exists")
        try:
            await self._write(parts, chunks)
            trailing_bytes = max(MIN_LOG_BYTES, allowance(parts.size) // 2)
            log_from = max(local_log.batch_start(max(1, index - self._trailing + 1)), local_log.start_within(trailing_bytes, index))
            snapshot = Snapshot(parts.snapshot_id, index, last.term, last.time_ns, parts.count, parts.size, parts.crc32, log_from)
            await self._publish(snapshot, parts.revision, previous, previous_revision)
        except OutOfSpace as error:
            await self._discard(parts, previous_revision, covered=previous)
            raise StorageFull(str(error)) from None
        except RostraError:
            await self._discard(parts, previous_revision)
            raise
        if self._compact and previous_revision:
            await self._compact_up_to(previous_revision)
        return snapshot

    async def _write(self, parts: _Parts, chunks: AsyncIterator[bytes]) -> None:
        compressor, buffer = zlib.compressobj(1), bytearray()
        async for chunk in chunks:
            buffer += compressor.compress(chunk)
            while len(buffer) > self._part_bytes:
                await self._write_part(parts, buffer)
        buffer += compressor.flush()
        while buffer:
            await self._write_part(parts, buffer)

    async def _write_part(self, parts: _Parts, buffer: bytearray) -> None:
        """Writes the next part from ``buffer``. If etcd rejects the part as too large, only halves the part size, and the caller
        retries."""
        part = bytes(buffer[: self._part_bytes])
        try:
            response = await self._access.put(wire_pb2.PutRequest(key=self._state.keys.part(parts.snapshot_id, parts.count), value=part))
        except TooLarge:
            if len(part) <= MIN_PART_BYTES:
                raise
            self._part_bytes = len(part) // 2
            return
        del buffer[: len(part)]
        parts.count, parts.size, parts.crc32 = parts.count + 1, parts.size + len(part), zlib.crc32(part, parts.crc32)
        parts.revision = parts.revision or response.header.revision

    async def _publish(self, snapshot: Snapshot, parts_revision: int, previous: Snapshot | None, previous_revision: int) -> None:
        """Makes the snapshot the newest one, and deletes what it replaces: older entries, and the snapshots before the previous one."""
        keys, local_log = self._state.keys, self._state.log
        if not local_log.has_entry(snapshot.index, snapshot.term, snapshot.time_ns):
            raise Conflict("the log in etcd has been replaced")
        first = keys.part(snapshot.id, 0)  # a delayed write may create it again after all parts were deleted
        # ``has_last`` requires that etcd still has this server's last batch of entries, so that the snapshot belongs to the log in etcd.
        conditions = [is_unchanged(keys.snapshot, previous_revision), *has_last(keys, local_log), exists(first)]
        conditions.append(is_created_by(first, parts_revision))
        writes = [put(keys.snapshot, encode_record(snapshot)), delete(keys.log_start, keys.log(snapshot.log_from))]
        if previous is not None:
            writes.append(delete(keys.parts_start, keys.part(previous.id, 0)))
        response = await self._access.txn(transaction(conditions, writes, [get(keys.snapshot)]))
        if not response.succeeded:
            found = response.responses[0].response_range.kvs
            if not found or decode_record(found[0], Snapshot) != snapshot:  # else an earlier attempt has succeeded
                raise Conflict("another server has stored a snapshot, or etcd was restored")

    async def _discard(self, parts: _Parts, previous_revision: int, *, covered: Snapshot | None = None) -> None:
        """Deletes the parts of a failed snapshot, unless a snapshot was published since the first part was written.

        If ``covered`` is given, also frees space by deleting the entries and the snapshots that are older than it. Later snapshots delete
        anything that remains.
        """
        keys, local_log = self._state.keys, self._state.log
        deletions = [delete(keys.part(parts.snapshot_id, 0), keys.part(parts.snapshot_id, 999_999))]
        conditions = [is_unchanged(keys.snapshot, previous_revision)]
        if covered is not None and previous_revision and local_log.has_entry(covered.index, covered.term, covered.time_ns):
            conditions += has_last(keys, local_log)
            deletions.append(delete(keys.log_start, keys.log(local_log.batch_start(covered.index))))
            deletions.append(delete(keys.parts_start, keys.part(covered.id, 0)))
        with contextlib.suppress(RostraError):
            await self._access.txn(transaction(conditions, deletions))

    async def _compact_up_to(self, revision: int) -> None:
        problem = ""
        try:
            await self._access.compact(revision)
        except Compacted:
            pass  # another client has already compacted
        except RostraError as error:
            problem = str(error)
        if problem and problem != self._compaction_error:
            advice = "newer versions of etcd allow only the root role to do this: start etcd with --auto-compaction-retention"
            log.warning("etcd was not compacted, so its database grows", extra={"reason": problem, "advice": advice})
        self._compaction_error = problem

    async def read(self, snapshot: Snapshot) -> AsyncIterator[bytes]:
        """Yields the decompressed data in chunks. Raises ``Unavailable`` if a part is missing, because newer snapshots have replaced this
        one."""
        decompressor, crc32 = zlib.decompressobj(), 0
        corrupt = f"the snapshot at index {snapshot.index} in etcd is corrupt"
        for number in range(snapshot.parts):
            response = await self._access.range(wire_pb2.RangeRequest(key=self._state.keys.part(snapshot.id, number)))
            if not response.kvs:
                raise Unavailable(f"the snapshot at index {snapshot.index} was replaced by a newer one while it was being read")
            part = response.kvs[0].value
            crc32 = zlib.crc32(part, crc32)
            while part:
                try:
                    chunk = decompressor.decompress(part, CHUNK_BYTES)
                except zlib.error:
                    raise Unavailable(corrupt) from None
                if chunk:
                    yield chunk
                part = decompressor.unconsumed_tail
        if crc32 != snapshot.crc32 or (snapshot.parts and not decompressor.eof):
            raise Unavailable(corrupt)
