"""Client of ``AclReplicationService``, which copies ACL records from the primary datacenter. Takes and returns domain values."""

from collections.abc import Sequence

from msgspec import Struct

from rostra.common.loop.time_slices import in_slices
from rostra.common.model.access import AccessKind, Copied, Policy, Replication, Role, Token
from rostra.common.model.proto_access import access_kind_from_proto, access_record_from_proto
from rostra.common.role_clients.calls import ServerClient
from rostra.v1 import acl_replication_pb2
from rostra.v1.acl_replication_pb2_grpc import AclReplicationServiceStub


class AccessChanges(Struct, frozen=True):
    """One batch of changed and removed ACL records. ``is_complete`` is True once all records up to ``index`` have been sent."""

    records: Sequence[Copied]
    removed: Sequence[tuple[AccessKind, str]]
    is_complete: bool
    index: int


class AccessReplicationClient(ServerClient):
    """Queries the progress of ACL replication from the primary datacenter."""

    stub = AclReplicationServiceStub

    async def status(self, timeout_s: float = 0.0) -> Replication:
        """Returns the replication status. Raises ``Unsupported`` if the catalog has no access control."""
        response = await self._call("GetAclReplication", acl_replication_pb2.GetAclReplicationRequest(), timeout_s=timeout_s)
        return Replication(
            primary=response.primary,
            is_running=response.running,
            has_tokens=response.tokens,
            index=response.index,
            last_success_ns=response.last_success_ns,
            last_error_ns=response.last_error_ns,
            error=response.error,
            success_age_ms=response.success_age_ms,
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
