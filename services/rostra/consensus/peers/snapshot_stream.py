"""The stream that sends a snapshot to a peer, in chunks, from the offset that the peer already has."""

import asyncio
import contextlib
import zlib
from collections.abc import AsyncGenerator
from typing import Final

from rostra.common.role_clients.streams import BidiStream
from rostra.common.rpc.status import error_from_detail
from rostra.errors import Timeout
from rostra.v1 import raft_pb2

SNAPSHOT_TIMEOUT_S: Final = 60.0
"""Sending fails if the peer neither accepts a chunk nor responds for this long."""


class SnapshotStream(BidiStream[raft_pb2.InstallSnapshotRequest, raft_pb2.InstallSnapshotResponse]):
    """Sends a snapshot in chunks. Each method raises ``Timeout`` if the peer does not react within ``SNAPSHOT_TIMEOUT_S``."""

    async def resume_at(self) -> int:
        """Returns the next offset that the peer needs. Raises the peer's error if it refuses the snapshot."""
        async with _time_limit():
            return (await self._read_response()).received_bytes

    async def send(self, offset: int, data: bytes) -> None:
        """Sends one chunk."""
        chunk = raft_pb2.SnapshotChunk(offset=offset, data=data, crc32=zlib.crc32(data))
        async with _time_limit():
            await self.write(raft_pb2.InstallSnapshotRequest(chunk=chunk))

    async def finish(self, offset: int) -> int:
        """Sends the end marker, and waits until the peer has installed the snapshot. Returns the last index that the installed snapshot
        covers."""
        async with _time_limit():
            await self.write(raft_pb2.InstallSnapshotRequest(chunk=raft_pb2.SnapshotChunk(offset=offset, last=True)))
            while (response := await self._read_response()).WhichOneof("content") != "installed_index":
                pass
        return response.installed_index

    async def _read_response(self) -> raft_pb2.InstallSnapshotResponse:
        response = await self.read()
        if response.HasField("refusal"):
            raise error_from_detail(response.refusal)
        return response


@contextlib.asynccontextmanager
async def _time_limit() -> AsyncGenerator[None]:
    try:
        async with asyncio.timeout(SNAPSHOT_TIMEOUT_S):
            yield
    except TimeoutError:
        raise Timeout(f"the peer did not respond within {SNAPSHOT_TIMEOUT_S:g} s") from None
