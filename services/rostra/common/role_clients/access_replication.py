"""Client of ``AclReplicationService``. Takes and returns domain values."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from grpc import aio
from msgspec import Struct

from rostra.common.model.access import AccessKind, Copied, Policy, Replication, Role, Token
from rostra.common.model.proto_access import access_kind_from_proto, access_record_from_proto
from rostra.common.role_clients.calls import answer_of, request_header
from rostra.common.rpc.time_slices import in_slices
from rostra.v1 import acl_replication_pb2
from rostra.v1.acl_replication_pb2_grpc import AclReplicationServiceStub

TIMEOUT_S: Final = 10.0


class AccessChanges(Struct, frozen=True):
    """A part of what changed. With ``is_complete``, all records up to ``index`` were sent."""

    records: Sequence[Copied]
    removed: Sequence[tuple[AccessKind, str]]
    is_complete: bool
    index: int


class AccessReplicationClient:
    """Calls one catalog."""

    def __init__(self, channel: aio.Channel) -> None:
        self._stub: Any = AclReplicationServiceStub(channel)

    async def status(self) -> Replication:
        """How the copies of the catalog's datacenter are."""
        request = acl_replication_pb2.GetAclReplicationRequest(header=request_header("", TIMEOUT_S))
        answer = await answer_of(self._stub.GetAclReplication(request, timeout=TIMEOUT_S))
        return Replication(
            primary=answer.primary,
            is_running=answer.running,
            has_tokens=answer.tokens,
            index=answer.index,
            last_success_ns=answer.last_success_ns,
            last_error_ns=answer.last_error_ns,
            error=answer.error,
        )


async def changes_from_proto(message: acl_replication_pb2.WatchAclRecordsResponse) -> AccessChanges:
    """Converts a message of ``WatchAclRecords``. Ignores kinds of a newer version."""
    records = [access_record_from_proto(record) async for record in in_slices(message.records)]
    return AccessChanges(
        records=[record for record in records if isinstance(record, Policy | Role | Token)],
        removed=[(access_kind_from_proto(removed.kind), removed.id) for removed in message.removed],
        is_complete=message.complete,
        index=message.index,
    )
