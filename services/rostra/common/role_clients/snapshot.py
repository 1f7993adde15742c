"""Client of ``SnapshotService``: saves a catalog to a file, and restores it."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator
from functools import partial
from operator import attrgetter
from typing import Any, Final

from grpc import aio
from msgspec import Struct
from msgspec.structs import asdict

from rostra.common.backup.records import Finding, Restored, RestoreProgress, TokenChange
from rostra.common.model.catalog import Revived
from rostra.common.model.consistency import Consistency
from rostra.common.role_clients.calls import RetryPolicy, ServerClient, converted, request_header
from rostra.common.rpc.status import error_from_rpc, require_decoded
from rostra.errors import Unavailable
from rostra.v1 import common_pb2, snapshot_pb2
from rostra.v1.snapshot_pb2_grpc import SnapshotServiceStub

CHUNK_BYTES: Final = 256 * 1024


class SavedSnapshot(Struct, frozen=True):
    """The data of a snapshot file, with the index and the freshness of its content. Read ``chunks`` to the end, or close it."""

    index: int
    known_leader: bool
    last_contact_ms: int
    chunks: AsyncIterator[bytes]
    is_sealed: bool = False
    """Whether the file is encrypted with the backup key."""


class SnapshotClient(ServerClient):
    """Saves and restores snapshots. The data is streamed in both directions."""

    stub = SnapshotServiceStub

    async def save(
        self, consistency: Consistency = Consistency.DEFAULT, *, in_consuls_format: bool = False, may_seal: bool = False
    ) -> SavedSnapshot:
        """Requests a snapshot, and returns when its first data is available.

        With ``may_seal``, a server that has a backup key encrypts the file.
        """
        request = snapshot_pb2.SaveSnapshotRequest(
            consistency=common_pb2.Consistency.ValueType(consistency.value), in_consuls_format=in_consuls_format, may_seal=may_seal
        )
        first, others = await self._stream("SaveSnapshot", request)
        if first.WhichOneof("content") != "description":
            await others.aclose()
            raise Unavailable("the server did not send the snapshot metadata")
        description = first.description
        return SavedSnapshot(
            description.index,
            description.known_leader,
            description.last_contact_ms,
            converted(attrgetter("data"), others),
            description.is_sealed,
        )

    async def restore(
        self, chunks: AsyncIterator[bytes], *, revives_tokens: bool = False, revived: Revived | None = None
    ) -> AsyncGenerator[RestoreProgress | Restored]:
        """Uploads a snapshot file, then yields the progress of the restore and finally its result. Closing the generator earlier cancels
        the restore.

        With ``revives_tokens``, a secure cluster also restores the ordinary tokens that were deleted after the backup. ``revived`` names
        further ACL records to restore to their state in the backup.
        """
        first = snapshot_pb2.RestoreSnapshotRequest(
            wants_progress=True, revives_tokens=revives_tokens, revived=snapshot_pb2.RevivedRecords(**asdict(revived)) if revived else None
        )
        call = await self._servers.call_with_retries(partial(self._start_restore, first), RetryPolicy.NEVER)
        try:
            if await _send_all(call, chunks):
                await call.done_writing()
            while (response := await _next(call)) is not None:
                if response.HasField("restored"):
                    result = response.restored
                    findings = tuple(
                        Finding(each.kind, each.name, each.problem, each.is_kept, each.is_internal) for each in result.findings
                    )
                    tokens = tuple(
                        TokenChange(each.accessor_id, each.description, each.change, each.is_management) for each in result.tokens
                    )
                    yield Restored(
                        result.index,
                        findings,
                        result.unlisted,
                        tuple(result.warnings),
                        tokens,
                        result.unlisted_tokens,
                        tuple(result.revived),
                    )
                    return
                yield RestoreProgress(response.progress.done_bytes, response.progress.total_bytes)
            raise Unavailable("the server closed the restore request without a response")
        finally:
            call.cancel()

    async def _start_restore(self, first: snapshot_pb2.RestoreSnapshotRequest, channel: aio.Channel, hold_s: float) -> Any:
        """Opens the call, and returns it once the server is ready for the file. Only this part can be retried, because the file can be read
        only once."""
        try:
            call = self._method(channel, "RestoreSnapshot")()
        except aio.UsageError as error:
            raise Unavailable(str(error)) from None
        try:
            first.header.CopyFrom(request_header(self._datacenter, hold_s))
            await _write(call, first)
            await _next(call)
        except BaseException:
            call.cancel()
            raise
        return call


async def _next(call: Any) -> Any:
    """Returns the next message, or None at the end of the stream."""
    try:
        message = await call.read()
    except aio.AioRpcError as error:
        raise error_from_rpc(error) from None
    return None if message is aio.EOF else require_decoded(message)


async def _send_all(call: Any, chunks: AsyncIterator[bytes]) -> bool:
    """Uploads the chunks. Returns False if the server stops accepting them."""
    async for chunk in chunks:
        for start in range(0, len(chunk), CHUNK_BYTES):
            if not await _write(call, snapshot_pb2.RestoreSnapshotRequest(data=chunk[start : start + CHUNK_BYTES])):
                return False
    return True


async def _write(call: Any, message: Any) -> bool:
    """Returns False if the server accepts no more messages. The next read gives the reason."""
    try:
        await call.write(message)
    except aio.AioRpcError, aio.UsageError, asyncio.InvalidStateError:
        return False
    return True
