"""Client of ``SnapshotService``: saves a catalog to a file, and restores it."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from typing import Any, Final

from grpc import aio
from msgspec import Struct

from rostra.common.model.consistency import Consistency
from rostra.common.role_clients.streams import milliseconds
from rostra.common.rpc.hold_time import HOLD_S
from rostra.common.rpc.status import error_from_rpc, readable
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


class SnapshotClient:
    """``datacenter`` is the target of the requests; empty means the server's datacenter. Methods raise ``rostra.errors``."""

    def __init__(self, channel: aio.Channel, datacenter: str = "") -> None:
        self._stub = SnapshotServiceStub(channel)
        self._datacenter = datacenter

    async def save(self, consistency: Consistency = Consistency.DEFAULT, *, hold_s: float = HOLD_S) -> SavedSnapshot:
        """Returns when the first data is available. ``hold_s`` is the maximum wait for a leader."""
        request = snapshot_pb2.SaveSnapshotRequest(
            header=self._header(hold_s), consistency=common_pb2.Consistency.ValueType(consistency.value)
        )
        call = _opened(self._stub.SaveSnapshot, request)
        first = await _next(call)
        if first is None or first.WhichOneof("content") != "description":
            call.cancel()
            raise Unavailable("the server did not send the description of the snapshot")
        what = first.description
        return SavedSnapshot(what.index, what.known_leader, what.last_contact_ms, _data(call))

    async def restore(self, chunks: AsyncIterator[bytes], *, hold_s: float = HOLD_S) -> int:
        """Sends a whole file. Returns the log index at which its content replaced the catalog."""
        call = _opened(self._stub.RestoreSnapshot)
        try:
            await _write(call, snapshot_pb2.RestoreSnapshotRequest(header=self._header(hold_s)))
            await _next(call)
            if await _send_all(call, chunks):
                await call.done_writing()
            answer = await _next(call)
            if answer is None:
                raise Unavailable("the server ended the restore without an answer")
            return int(answer.restored.index)
        finally:
            call.cancel()

    def _header(self, hold_s: float) -> common_pb2.RequestHeader:
        return common_pb2.RequestHeader(datacenter=self._datacenter, timeout_ms=milliseconds(hold_s))


def _opened(method: Any, *request: Any) -> Any:
    try:
        return method(*request)
    except aio.UsageError as error:
        raise Unavailable(str(error)) from None


async def _next(call: Any) -> Any:
    """The next message; None at the end."""
    try:
        message = await call.read()
    except aio.AioRpcError as error:
        raise error_from_rpc(error) from None
    return None if message is aio.EOF else readable(message)


async def _send_all(call: Any, chunks: AsyncIterator[bytes]) -> bool:
    async for chunk in chunks:
        for start in range(0, len(chunk), CHUNK_BYTES):
            if not await _write(call, snapshot_pb2.RestoreSnapshotRequest(data=chunk[start : start + CHUNK_BYTES])):
                return False
    return True


async def _write(call: Any, message: Any) -> bool:
    """Returns False if the server accepts no more messages. The next read gives the reason."""
    try:
        await call.write(message)
    except (aio.AioRpcError, aio.UsageError, asyncio.InvalidStateError):
        return False
    return True


async def _data(call: Any) -> AsyncIterator[bytes]:
    try:
        while (message := await _next(call)) is not None:
            yield message.data
    finally:
        call.cancel()
