"""Implements SnapshotService, which streams a backup to the client or restores one from it. Converts between proto and domain types."""

import asyncio
import time
from collections.abc import AsyncIterator
from contextlib import aclosing, closing
from functools import partial
from typing import Any, Final

from grpc import aio
from msgspec.structs import asdict

from rostra.catalog.audit.lines import Change
from rostra.catalog.backup.index_jump import IndexJump
from rostra.catalog.backup.sealing import choose_sealing
from rostra.catalog.core.results import CommandOutcome
from rostra.catalog.federation.datacenters import CallKind, stream_in_any_datacenter
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.serving.read_service import timeout_s
from rostra.catalog.serving.servicer import Servicer
from rostra.common.access.levels import Level, Resource
from rostra.common.backup.records import Restored
from rostra.common.first_use import load
from rostra.common.model.authors import client_author
from rostra.common.model.commands import revived_in
from rostra.common.model.consistency import Consistency
from rostra.common.model.proto import consistency_from_proto
from rostra.errors import BadRequest, Busy
from rostra.v1 import snapshot_pb2, snapshot_pb2_grpc
from rostra.v1.snapshot_pb2_grpc import SnapshotServiceStub
lazy from rostra.catalog.backup.backup import Backup
lazy from rostra.catalog.backup.restore_upload import admission_context, restore
lazy from rostra.common.backup.seal import seal

CHUNK_BYTES: Final = 128 * 1024


class SnapshotServicer(Servicer, snapshot_pb2_grpc.SnapshotServiceServicer):
    """Serves SnapshotService. If the client cancels a stream, the backup or restore is aborted."""

    def __init__(self, parts: CatalogParts, *, restores_jump: bool) -> None:
        super().__init__(parts)
        self._jump = IndexJump.BY_AGE if restores_jump else IndexJump.NEVER
        """Whether a restore first raises this cluster's index above those that the backup's cluster may have issued."""
        self._sealing = partial(choose_sealing, parts)
        """Returns the key to which a backup is encrypted ("sealed"), if any, and the cluster secrets to include in it."""
        self._parts = parts
        self._identity = parts.identity
        self._propose = parts.writes.write
        self._cluster_secrets = parts.cluster_secrets
        self._is_restoring = False

    @stream_in_any_datacenter(SnapshotServiceStub)
    async def SaveSnapshot(
        self, request: snapshot_pb2.SaveSnapshotRequest, context: Any
    ) -> AsyncIterator[snapshot_pb2.SaveSnapshotResponse]:
        consistency = consistency_from_proto(request.consistency)
        await load("backups", "rostra.catalog.backup.backup")
        await self._reads.wait(consistency, timeout_s(request.header))
        (await self._reads.caller(request.header, consistency)).require(Resource.ACL, Level.WRITE)  # a backup has all secrets
        recipient, cluster_secrets = self._sealing(may_seal=request.may_seal)
        backup = Backup(
            self._state,
            self._driver.cluster_id,
            self._identity.datacenter,
            in_consuls_format=request.in_consuls_format,
            cluster_secrets=cluster_secrets,
            saved_at=0 if consistency is Consistency.STALE else int(time.time()),
        )
        if recipient:
            await load("the encryption of backups", "rostra.common.backup.seal")
        contact = self._leadership.contact(backup.index)
        yield snapshot_pb2.SaveSnapshotResponse(
            description=snapshot_pb2.SnapshotDescription(
                index=backup.index, known_leader=contact.known_leader, last_contact_ms=contact.last_contact_ms, is_sealed=bool(recipient)
            )
        )
        buffer = bytearray()
        with closing(seal(backup.file(), recipient) if recipient else backup.file()) as pieces:
            for piece in pieces:
                buffer += piece
                while len(buffer) >= CHUNK_BYTES:
                    yield snapshot_pb2.SaveSnapshotResponse(data=bytes(buffer[:CHUNK_BYTES]))
                    del buffer[:CHUNK_BYTES]
                await asyncio.sleep(0)
        if buffer:
            yield snapshot_pb2.SaveSnapshotResponse(data=bytes(buffer))

    async def RestoreSnapshot(self, request_iterator: Any, context: Any) -> AsyncIterator[snapshot_pb2.RestoreSnapshotResponse]:
        first = await anext(aiter(request_iterator), None)
        if first is None or first.WhichOneof("content") != "header":
            raise BadRequest("the first message of a restore must be the header", field="header")
        datacenter = first.header.datacenter
        if self.datacenters.is_remote(datacenter):
            responses = self.datacenters.forward_stream(_restore_snapshot, datacenter, first, request_iterator, CallKind.BACKUP)
            async with aclosing(responses):
                async for response in responses:
                    yield response
            return
        await load("the restore of backups", "rostra.catalog.backup.restore_upload")
        with self._audit.record(Change("restore", "backup"), first.header.request_id) as recording:
            caller = await self._reads.caller(first.header)
            caller.require(Resource.ACL, Level.WRITE)
            self._require_no_restore()
            yield snapshot_pb2.RestoreSnapshotResponse(accepted=snapshot_pb2.RestoreAccepted(knows_revived=True))
            self._require_no_restore()
            admission = admission_context(self._parts, caller.accessor_id, revives_tokens=first.revives_tokens)
            propose = partial(self._propose, author=client_author(caller.accessor_id))
            cluster, names = self._driver.cluster_id, revived_in(first)
            steps = restore(
                _data(request_iterator), lambda: self._state, propose, admission, own_cluster=cluster, names=names, jump=self._jump
            )
            self._is_restoring = True
            try:
                async with aclosing(steps):
                    async for step in steps:
                        if isinstance(step, Restored):
                            recording.outcome, restored = CommandOutcome(step.index), step
                        elif first.wants_progress:
                            yield snapshot_pb2.RestoreSnapshotResponse(progress=snapshot_pb2.RestoreProgress(**asdict(step)))
            finally:
                self._is_restoring = False
        findings = [snapshot_pb2.RestoreFinding(**asdict(each)) for each in restored.findings]
        tokens = [snapshot_pb2.RestoreTokenChange(**asdict(each)) for each in restored.tokens]
        response = snapshot_pb2.SnapshotRestored(**{**asdict(restored), "findings": findings, "tokens": tokens})
        yield snapshot_pb2.RestoreSnapshotResponse(restored=response)

    def _require_no_restore(self) -> None:
        if self._is_restoring:
            raise Busy("another restore is in progress", retry_after_s=1.0)


def _restore_snapshot(channel: aio.Channel) -> Any:
    return SnapshotServiceStub(channel).RestoreSnapshot


async def _data(requests: Any) -> AsyncIterator[bytes]:
    async for request in requests:
        if request.WhichOneof("content") != "data":
            raise BadRequest("every message after the header of a restore must contain data", field="content")
        yield request.data
