"""AclReplicationService: streams ACL records to secondary datacenters, and reports this datacenter's own replication status. Each *round*
sends the changes, and then a message with ``complete``, which says that the receiver has all records."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from typing import Any, Final

from grpc import aio

from rostra.catalog.acl.copies import REPLICATED_KINDS
from rostra.catalog.acl.replica import AccessReplica
from rostra.catalog.federation.datacenters import in_any_datacenter, stream_in_any_datacenter
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.serving.read_service import timeout_s
from rostra.catalog.serving.servicer import Servicer
from rostra.common.access.levels import Level, Resource
from rostra.common.loop.time_slices import in_slices
from rostra.common.model.access import AccessKind, Replication, Token
from rostra.common.model.consistency import Consistency
from rostra.common.model.proto_access import access_record_to_proto
from rostra.common.model.topics import ACCESS_TOPIC
from rostra.common.role_clients.calls import response_of
from rostra.common.rpc.hold_time import HOLD_S
from rostra.common.rpc.pages import PAGE_BYTES
from rostra.v1 import acl_pb2, acl_replication_pb2, acl_replication_pb2_grpc

HEARTBEAT_INTERVAL_S: Final = 5.0
LEADER_TIMEOUT_S: Final = 3.0
"""How long an open stream waits for the leader. It then closes, so that the other datacenter can try a better server."""
MIN_PAUSE_S: Final = 0.02
PAUSE_FACTOR: Final = 5
"""The pause after a round of changes, as a multiple of the round's duration, because each round scans all tokens."""
MAX_PAUSE_S: Final = 1.0
"""The upper limit of that pause. A slow receiver or network also lengthens a round, and must not delay the next deletion."""

type SentIndexes = dict[AccessKind, dict[str, int]]
"""The modify index of each record that a stream has sent, by kind and key. After a restore, each changed record has a different index."""


class AclReplicationServicer(Servicer, acl_replication_pb2_grpc.AclReplicationServiceServicer):
    """Serves AclReplicationService. Without ``replica``, this datacenter copies nothing."""

    def __init__(self, parts: CatalogParts, replica: AccessReplica | None) -> None:
        super().__init__(parts)
        self._replica = replica

    @stream_in_any_datacenter(acl_replication_pb2_grpc.AclReplicationServiceStub)
    async def WatchAclRecords(
        self, request: acl_replication_pb2.WatchAclRecordsRequest, context: Any
    ) -> AsyncIterator[acl_replication_pb2.WatchAclRecordsResponse]:
        # a server that lags would send old records, and so undo changes
        await self._reads.wait(Consistency.DEFAULT, timeout_s(request.header))
        sent: SentIndexes = {kind: {} for kind in REPLICATED_KINDS if request.tokens or kind is not AccessKind.TOKEN}
        index, clock = -1, asyncio.get_running_loop().time
        changed = asyncio.Event()
        async with self._reads.notify_on_change(changed):
            await changed.wait()  # from now on, no change is missed
            while True:
                changed.clear()
                started_at = clock()
                caller = await self._access.caller()
                caller.require(Resource.ACL, Level.WRITE if request.tokens else Level.READ)
                if index != self._index:
                    index = self._index
                    async for message in self._changes(sent):
                        yield message
                yield acl_replication_pb2.WatchAclRecordsResponse(complete=True, index=index)
                await asyncio.sleep(min(max(MIN_PAUSE_S, PAUSE_FACTOR * (clock() - started_at)), MAX_PAUSE_S))
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(HEARTBEAT_INTERVAL_S):
                        await changed.wait()
                await self._reads.wait(Consistency.DEFAULT, LEADER_TIMEOUT_S)  # "complete" claims that this server misses no change

    @in_any_datacenter(acl_replication_pb2_grpc.AclReplicationServiceStub)
    async def GetAclReplication(
        self, request: acl_replication_pb2.GetAclReplicationRequest, context: Any
    ) -> acl_replication_pb2.GetAclReplicationResponse:
        replica = self._replica
        if replica is None:
            return acl_replication_pb2.GetAclReplicationResponse()

        async def serve_locally() -> acl_replication_pb2.GetAclReplicationResponse:
            return _status_to_proto(replica.status)

        async def call_leader(channel: aio.Channel) -> acl_replication_pb2.GetAclReplicationResponse:
            stub = acl_replication_pb2_grpc.AclReplicationServiceStub(channel)
            response: acl_replication_pb2.GetAclReplicationResponse = await response_of(stub.GetAclReplication(request, timeout=HOLD_S))
            return response

        return await self._leader.run_on_leader(serve_locally, call_leader, timeout_s(request.header))

    @property
    def _index(self) -> int:
        return self._state.topics.of(ACCESS_TOPIC)

    async def _changes(self, sent: SentIndexes) -> AsyncIterator[acl_replication_pb2.WatchAclRecordsResponse]:
        """Yields the changes since ``sent``, in messages of about one page each, and updates ``sent``."""
        tables = self._state.store.access
        captured = [(kind, tables.by_kind[kind].capture()) for kind in sent]  # before the first await, so that the tables are consistent
        message, size = acl_replication_pb2.WatchAclRecordsResponse(), 0
        for kind, records in captured:
            before, sent[kind] = sent[kind], {}
            async for key, record in in_slices(records):
                if isinstance(record, Token) and record.is_local:
                    continue
                sent[kind][key] = record.modify_index
                if before.get(key) != record.modify_index:
                    message.records.append(access_record_to_proto(record))
                    size += message.records[-1].ByteSize()
                if size >= PAGE_BYTES:
                    yield message
                    message, size = acl_replication_pb2.WatchAclRecordsResponse(), 0
            async for key in in_slices(before):
                if key not in sent[kind]:
                    message.removed.add(kind=acl_pb2.AclKind.ValueType(kind.value), id=key)
                    size += len(key)
                if size >= PAGE_BYTES:
                    yield message
                    message, size = acl_replication_pb2.WatchAclRecordsResponse(), 0
        if message.records or message.removed:
            yield message


def _status_to_proto(status: Replication) -> acl_replication_pb2.GetAclReplicationResponse:
    return acl_replication_pb2.GetAclReplicationResponse(
        primary=status.primary,
        running=status.is_running,
        tokens=status.has_tokens,
        index=status.index,
        last_success_ns=status.last_success_ns,
        last_error_ns=status.last_error_ns,
        error=status.error,
        success_age_ms=status.success_age_ms,
    )
