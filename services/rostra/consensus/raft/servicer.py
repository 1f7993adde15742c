"""Implements the gRPC RaftService, which receives Raft messages, snapshots and bootstrap proposals from the other servers.

A Raft member is a *store*: a node ID together with the ID of that node's log on disk. Each stream and each bootstrap request starts with a
Hello message, which names the sender's node, datacenter, cluster and protocol versions. In a bootstrap, every server first *promises* to
use one initial configuration and no other; then all write it.
"""

import logging
import time
import zlib
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from typing import Any, Protocol

from rostra.common.files.disk_threads import on_disk
from rostra.common.model.identity import Identity
from rostra.common.rpc.hello import check_hello, describe, make_hello
from rostra.common.rpc.status import detail_from_error
from rostra.consensus.core.configuration import Configuration
from rostra.consensus.core.messages import AppendRequest
from rostra.consensus.core.model import Entry, EntryKind, PeerId
from rostra.consensus.peers.wire import check_count, message_from_proto
from rostra.consensus.raft.driver import Consensus
from rostra.consensus.service.convert import (
    configuration_from_proto,
    configuration_to_proto,
    peer_from_proto,
    peer_to_proto,
    snapshot_meta_from_proto,
)
from rostra.consensus.service.metrics import RAFT
from rostra.consensus.service.proposals import CheckCommand, accept_any
from rostra.errors import BadRequest, Conflict, RostraError, TooOld
from rostra.v1 import common_pb2, raft_pb2, raft_pb2_grpc

log = logging.getLogger("rostra.consensus")


class BootstrapPromises(Protocol):
    """The bootstrap promise of a server that belongs to no cluster yet. ``bootstrap.Promises`` implements it."""

    first_index: int
    """The first log index of the promised configuration."""

    def promise(self, configuration: Configuration | None, expect: int, first_index: int) -> tuple[Configuration | None, str]:
        """Promises ``configuration``. Returns any conflicting earlier promise, and the reason for a refusal. An empty reason means that the
        promise is given. If ``configuration`` is None, only returns the earlier promise."""
        ...

    def commit(self, configuration: Configuration, common_level: int) -> None:
        """Writes the configuration that all servers have promised. Raises ``Conflict`` if this server promised another one."""
        ...


class RaftServicer(raft_pb2_grpc.RaftServiceServicer):
    """Refuses other clusters, other datacenters, old releases and messages for another store. The error names what did not match."""

    def __init__(
        self,
        consensus: Consensus,
        identity: Identity,
        bootstrap: BootstrapPromises,
        check_version: Callable[[common_pb2.Hello], Awaitable[None]],
        check_command: CheckCommand = accept_any,
    ) -> None:
        self._check_version = check_version
        self._consensus = consensus
        self._identity = identity
        self._bootstrap = bootstrap
        self._check_command = check_command

    async def Exchange(self, request_iterator: Any, context: Any) -> AsyncIterator[raft_pb2.ExchangeResponse]:
        hello = await self._read_hello(request_iterator)
        yield raft_pb2.ExchangeResponse(hello=self._hello())
        own, peer = self._consensus.core.id, describe(hello)
        try:
            await self._check_version(hello)
        except TooOld as error:
            log.warning("refusing Raft messages", extra={"reason": error})
            yield raft_pb2.ExchangeResponse(refusal=detail_from_error(error))  # the peer logs this, but not the end of a stream
            async for _ in request_iterator:
                pass
            return
        async for request in request_iterator:
            delivered = []
            for each in request.batch.messages:
                if (to := peer_from_proto(each.receiver)) != own:
                    yield raft_pb2.ExchangeResponse(refusal=detail_from_error(_wrong_receiver_error(to, own, peer)))
                    continue
                message = message_from_proto(each)
                if isinstance(message, AppendRequest):
                    self._check_commands(message.entries)
                delivered.append(message)
            self._consensus.deliver(delivered)

    async def InstallSnapshot(self, request_iterator: Any, context: Any) -> AsyncIterator[raft_pb2.InstallSnapshotResponse]:
        hello = await self._read_hello(request_iterator)
        await self._check_version(hello)
        peer = describe(hello)
        yield raft_pb2.InstallSnapshotResponse(hello=self._hello())
        offer = (await anext(request_iterator, raft_pb2.InstallSnapshotRequest())).offer
        check_count(offer.term)
        if peer_from_proto(offer.receiver) != self._consensus.core.id:
            raise _wrong_receiver_error(peer_from_proto(offer.receiver), self._consensus.core.id, peer)
        meta = snapshot_meta_from_proto(offer.header)
        started = time.monotonic()
        writer = await self._consensus.state_machines.start_receiving_snapshot(meta, offer.size_bytes)
        finished = False
        try:
            yield raft_pb2.InstallSnapshotResponse(received_bytes=writer.offset)
            async for request in request_iterator:
                chunk = request.chunk
                if chunk.offset != writer.offset or (chunk.data and zlib.crc32(chunk.data) != chunk.crc32):
                    raise BadRequest(f"the snapshot chunk at offset {chunk.offset} is out of order or corrupt", field="chunk")
                if chunk.data:
                    await self._consensus.state_machines.write_snapshot(writer, chunk.data)
                if chunk.last:
                    finished = True
                    sender = peer_from_proto(offer.sender)
                    await self._consensus.state_machines.install_snapshot(
                        writer, meta, offer.term, sender, size=offer.size_bytes, checksum=offer.data_crc32
                    )
                    RAFT.observe("raft.rpc.installSnapshot", time.monotonic() - started)
                    log.info("snapshot received", extra={"index": meta.index, "size_bytes": writer.offset, "from": peer})
                    yield raft_pb2.InstallSnapshotResponse(installed_index=meta.index)
                    return
        finally:
            if not finished:
                await self._consensus.state_machines.pause_snapshot(writer)

    async def PromiseBootstrap(self, request: raft_pb2.PromiseBootstrapRequest, context: Any) -> raft_pb2.PromiseBootstrapResponse:
        self._check_datacenter(request.hello)
        await self._check_version(request.hello)
        configuration = configuration_from_proto(request.configuration) if request.HasField("configuration") else None
        earlier, reason = await on_disk(self._bootstrap.promise, configuration, request.expect, request.first_index or 1)
        return raft_pb2.PromiseBootstrapResponse(
            promised=configuration is not None and not reason,
            earlier=configuration_to_proto(earlier) if earlier is not None else None,
            earlier_first_index=self._bootstrap.first_index if earlier is not None else 0,
            reason=reason,
            store=peer_to_proto(self._consensus.core.id),
        )

    async def CommitBootstrap(self, request: raft_pb2.CommitBootstrapRequest, context: Any) -> raft_pb2.CommitBootstrapResponse:
        self._check_datacenter(request.hello)
        try:
            self._bootstrap.commit(configuration_from_proto(request.configuration), request.common_level)
        except RostraError as error:
            return raft_pb2.CommitBootstrapResponse(written=False, reason=str(error))
        return raft_pb2.CommitBootstrapResponse(written=True)

    def _check_commands(self, entries: Sequence[Entry]) -> None:
        """Raises ``BadRequest`` for a command that the state machine could not apply.

        The check stops at the first configuration entry, which may raise the format version of the commands after it. If this server is too
        old for them, the core refuses that configuration.
        """
        for entry in entries:
            if entry.kind == EntryKind.CONFIGURATION:
                return
            if entry.kind == EntryKind.COMMAND:
                self._check_command(entry.data)

    def _hello(self) -> common_pb2.Hello:
        return make_hello(self._identity, "consensus", self._consensus.core.cluster_id)

    async def _read_hello(self, requests: AsyncIterator[Any]) -> common_pb2.Hello:
        try:
            first = await anext(requests)
        except StopAsyncIteration:
            raise BadRequest("the stream ended without a message", field="hello") from None
        if first.WhichOneof("content") != "hello":
            raise BadRequest("the first message of a stream must be Hello", field="hello")
        check_hello(first.hello, self._consensus.core.cluster_id)
        self._check_datacenter(first.hello)
        hello: common_pb2.Hello = first.hello
        return hello

    def _check_datacenter(self, hello: common_pb2.Hello) -> None:
        check_hello(hello)
        if hello.node.datacenter != self._identity.datacenter:
            raise Conflict(f"{describe(hello)} is in datacenter {hello.node.datacenter}, but this server is in {self._identity.datacenter}")


def _wrong_receiver_error(to: PeerId, own: PeerId, peer: str) -> Conflict:
    return Conflict(
        f"a message from {peer} for store {to.store_id} of node {to.node_id} reached store {own.store_id} of node {own.node_id}"
    )
