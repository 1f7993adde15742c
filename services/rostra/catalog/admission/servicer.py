"""SecretsService, which ``rostra rotate`` and ``rostra secrets`` call to inspect, rotate and export the cluster secrets.

It checks the caller's permissions, writes the audit log, and starts the requested change; ``SecretsKeeper`` then completes it step by step.

The *authority* is the CA; ``trusts_former`` is true during its rotation. ``seal_to`` is the key that encrypts backups. The *epoch* is the
version number of the secrets. *Followers* are the nodes that must confirm each step of a rotation. *Holders* are the nodes, invitations,
tokens and auth methods that could obtain a new secret. The *recovery mark* is a digest of the secrets, members and management tokens; a
backup with the same mark is current.
"""

import asyncio
import contextlib
import os
import time
from typing import Any, Final

from msgspec.structs import asdict, replace

from rostra.catalog.admission.admissions import Admissions
from rostra.catalog.admission.backup_key import saving_servers, with_backup_key
from rostra.catalog.admission.holders import access_holders, member_holders
from rostra.catalog.admission.invitations import replacement
from rostra.catalog.admission.secrets import POLL_INTERVAL_S, SecretsKeeper
from rostra.catalog.admission.steps import gossip_step, with_new_key, with_single_step
from rostra.catalog.audit.lines import Change
from rostra.catalog.backup.recovery_mark import recovery_mark
from rostra.catalog.cluster.admitted import is_admitted_server
from rostra.catalog.cluster.member_tracker import MemberTracker
from rostra.catalog.core.restore_trust import is_management
from rostra.catalog.core.results import CommandOutcome
from rostra.catalog.federation.datacenters import in_any_datacenter
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.serving.read_service import timeout_s
from rostra.catalog.serving.servicer import Servicer
from rostra.catalog.store.access_tables import SINGLETON_KEY, member_name
from rostra.common.access.caller import Caller
from rostra.common.access.levels import Level, Resource
from rostra.common.first_use import load
from rostra.common.model.access import ANONYMOUS_TOKEN, RESERVED, Token
from rostra.common.model.access_rules import is_uuid
from rostra.common.model.admission import ClusterSecrets
from rostra.common.model.consistency import Consistency
from rostra.common.model.members import MemberStatus
from rostra.common.model.servers import is_server
from rostra.common.role_clients.calls import response_of
from rostra.common.role_clients.consensus import ConsensusClient
from rostra.common.role_clients.gossip import KeyAction
from rostra.common.role_clients.secrets import FOLLOW_S, SavingServer
from rostra.common.rpc.caller import CLIENT, client_addresses
from rostra.errors import BadRequest, Conflict, NotReady, PermissionDenied
from rostra.v1 import common_pb2, secrets_pb2
from rostra.v1.secrets_pb2_grpc import SecretsServiceServicer, SecretsServiceStub

GOSSIP_KEY_BYTES: Final = 32
NOT_SECURE: Final = "managing cluster secrets requires a secure cluster (rostra init)"


class SecretsServicer(Servicer, SecretsServiceServicer):
    """Serves SecretsService. ``keeper`` is None unless this is a secure cluster.

    Once the log has secrets, a server that is not the leader forwards each change to the leader, without retrying.
    """

    def __init__(
        self,
        parts: CatalogParts,
        keeper: SecretsKeeper | None,
        members: MemberTracker,
        consensus: ConsensusClient,
        admissions: Admissions | None,
    ) -> None:
        super().__init__(parts)
        self._consensus = consensus
        self._admissions = admissions
        self._parts = parts
        self._members = members
        self._keeper = keeper

    @in_any_datacenter(SecretsServiceStub)
    async def GetSecrets(self, request: secrets_pb2.GetSecretsRequest, context: Any) -> Any:
        caller = await self._fresh_caller(request.header)
        if self._must_forward():
            async with self._leader.until_replaced():
                return await self._forward_to_leader("GetSecrets", request, context)
        caller.require(Resource.KEYRING, Level.READ)
        return secrets_pb2.GetSecretsResponse(status=await self._status(caller))

    @in_any_datacenter(SecretsServiceStub)
    async def BeginSecretChange(self, request: secrets_pb2.BeginSecretChangeRequest, context: Any) -> Any:
        is_authority = request.kind == secrets_pb2.SECRET_KIND_AUTHORITY
        if not is_authority and request.kind != secrets_pb2.SECRET_KIND_GOSSIP_KEY:
            raise BadRequest("kind: must be the gossip key or the CA (authority)", field="kind")
        caller = await self._fresh_caller(request.header)
        if self._must_forward():
            return await self._forward_to_leader("BeginSecretChange", request, context)
        with self._audit.record(Change("rotate", "authority" if is_authority else "gossip key"), request.header.request_id) as recording:
            caller.require(Resource.ACL if is_authority else Resource.KEYRING, Level.WRITE)
            while True:
                keeper, old = self._require_secrets()
                if not is_authority:
                    new = with_new_key(old, os.urandom(GOSSIP_KEY_BYTES))
                else:
                    new = old if old.trusts_former else keeper.settings.with_new_authority(old)
                with contextlib.suppress(Conflict):  # the keeper has just written the next step of a rotation: retry
                    recording.outcome = CommandOutcome(await keeper.write(new) if new != old else self._state.applied_index)
                    break
        return secrets_pb2.BeginSecretChangeResponse(status=await self._status(caller))

    @in_any_datacenter(SecretsServiceStub)
    async def ChangeGossipKey(self, request: secrets_pb2.ChangeGossipKeyRequest, context: Any) -> Any:
        if request.action not in {each.value for each in KeyAction}:
            raise BadRequest("action: expected install, use or remove", field="action")
        action, caller = KeyAction(request.action), await self._fresh_caller(request.header)
        if self._must_forward():
            return await self._forward_to_leader("ChangeGossipKey", request, context)
        with self._audit.record(Change(action.name.lower(), "gossip key"), request.header.request_id) as recording:
            caller.require(Resource.KEYRING, Level.WRITE)
            followers = await self._require_secrets()[0].followers()
            keeper, old = self._require_secrets()
            new = with_single_step(old, action, request.key, followers)
            recording.outcome = CommandOutcome(await keeper.write(new) if new != old else self._state.applied_index)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(FOLLOW_S):
                while not all(each.has_keys for each in await keeper.followers()):  # noqa: ASYNC110 (gossip and the log both decide)
                    await asyncio.sleep(POLL_INTERVAL_S)
        return secrets_pb2.ChangeGossipKeyResponse(status=await self._status(caller))

    @in_any_datacenter(SecretsServiceStub)
    async def ChangeBackupKey(self, request: secrets_pb2.ChangeBackupKeyRequest, context: Any) -> Any:
        caller = await self._fresh_caller(request.header)
        if self._must_forward():
            return await self._forward_to_leader("ChangeBackupKey", request, context)
        with self._audit.record(Change("rotate", "backup key"), request.header.request_id) as recording:
            caller.require(Resource.ACL, Level.WRITE)  # the holder of the key can read all secrets
            await load("the encryption of backups", "rostra.common.backup.seal")
            await self._require_secrets()[0].followers()  # without gossip, the settings of the servers are unknown
            while True:
                keeper, old = self._require_secrets()
                new = with_backup_key(old, request.key, self._saving_servers())
                with contextlib.suppress(Conflict):  # the keeper has just written the next step of a rotation: retry
                    recording.outcome = CommandOutcome(await keeper.write(new) if new != old else self._state.applied_index)
                    break
        return secrets_pb2.ChangeBackupKeyResponse(status=await self._status(caller))

    @in_any_datacenter(SecretsServiceStub)
    async def GetRecoveryMark(self, request: secrets_pb2.GetRecoveryMarkRequest, context: Any) -> Any:
        (await self._fresh_caller(request.header)).require(Resource.NODE, Level.READ, self._parts.identity.name)
        secrets = self._parts.cluster_secrets()
        return secrets_pb2.GetRecoveryMarkResponse(mark=recovery_mark(self._parts), backup_key=secrets.seal_to if secrets else "")

    @in_any_datacenter(SecretsServiceStub)
    async def ListSecretHolders(self, request: secrets_pb2.ListSecretHoldersRequest, context: Any) -> Any:
        caller = await self._fresh_caller(request.header)
        caller.require(Resource.ACL, Level.READ)
        self._require_secrets()
        write_indexes = self._state.store.access.write_indexes  # first, so that a write during the search counts as a later one
        configuration = await self._consensus.get_configuration(from_leader=True)
        holders = await access_holders(self._state.store.access, caller.accessor_id)
        if not self._members.is_current:
            raise NotReady("this server has not received the member list from gossip yet")
        store, (_, secrets) = self._state.store, self._require_secrets()
        holders = [*member_holders(store, self._members, configuration.members), *holders]
        own = store.access.tokens.get(caller.accessor_id)
        return secrets_pb2.ListSecretHoldersResponse(
            holders=[secrets_pb2.SecretHolder(**asdict(each)) for each in holders],
            write_indexes=write_indexes,
            token_index=own.modify_index if own else 0,
            fingerprints=[each.hex() for each in secrets.fingerprints],
            backup_key=secrets.seal_to,
            engine=configuration.engine,
            is_open=self._access.is_open,
        )

    @in_any_datacenter(SecretsServiceStub)
    async def ReplaceManagementSecret(self, request: secrets_pb2.ReplaceManagementSecretRequest, context: Any) -> Any:
        caller = await self._fresh_caller(request.header)
        with self._audit.record(Change("rotate", "token", id=caller.accessor_id), request.header.request_id) as recording:
            old = self._management_token(caller)
            if not is_uuid(request.secret_id) or request.secret_id.startswith(RESERVED) or self._access.is_secret(request.secret_id):
                raise BadRequest("SecretID: expected a new, random UUID", field="SecretID")
            new = replace(old, secret_id=request.secret_id, invitation=None, create_time_ns=time.time_ns())
            index = await self._commands.write(replacement(old, new))
            recording.outcome = CommandOutcome(index)
        return secrets_pb2.ReplaceManagementSecretResponse(index=index)

    @in_any_datacenter(SecretsServiceStub)
    async def ExportSecrets(self, request: secrets_pb2.ExportSecretsRequest, context: Any) -> Any:
        caller = await self._fresh_caller(request.header)
        with self._audit.record(Change("export", "secrets of the cluster"), request.header.request_id) as recording:
            token = self._management_token(caller)
            assert self._admissions is not None, "a cluster with secrets admits its nodes"
            file = await self._admissions.cluster_file(token.secret_id)
            recording.outcome = CommandOutcome(self._state.applied_index)
        return secrets_pb2.ExportSecretsResponse(cluster_file=file.text)

    def _management_token(self, caller: Caller) -> Token:
        """Returns the caller's token if it is suitable for ``admin.env``: a permanent management token. Raises ``PermissionDenied`` if
        not."""
        caller.require(Resource.ACL, Level.WRITE)
        self._require_secrets()
        access = self._state.store.access
        token = access.tokens.get(caller.accessor_id)
        if token is None or token.accessor_id == ANONYMOUS_TOKEN or member_name(token) or not is_management(token, access.roles):
            raise PermissionDenied("Permission denied: a management token is required")
        if token.expiration_time_ns or token.auth_method:
            raise PermissionDenied("Permission denied: a management token that does not expire and was not created by a login is required")
        return token

    def _saving_servers(self) -> list[SavingServer]:
        """Returns the backup status that each live, admitted server announces in gossip."""
        alive = (each for each in self._members.members.values() if each.status is MemberStatus.ALIVE)
        servers = (each for each in alive if is_server(each.tags, self._parts.identity.datacenter))
        return saving_servers((each for each in servers if is_admitted_server(self._state.store, each.name)), recovery_mark(self._parts))

    async def _fresh_caller(self, header: common_pb2.RequestHeader) -> Caller:
        await self._reads.wait(Consistency.DEFAULT, timeout_s(header))
        return await self._access.caller()

    def _must_forward(self) -> bool:
        """Whether the request must go to the leader. Until the log has secrets, any server can refuse it."""
        return self._state.store.access.cluster_secrets is not None and not self._leader.is_here

    async def _forward_to_leader(self, method: str, request: Any, context: Any) -> Any:
        stub = SecretsServiceStub(await self._leader.get())
        before = CLIENT.set(client_addresses()[0])  # for the audit log of the leader
        try:
            return await response_of(getattr(stub, method)(request, timeout=context.time_remaining()))
        finally:
            CLIENT.reset(before)

    def _require_secrets(self) -> tuple[SecretsKeeper, ClusterSecrets]:
        """Returns the keeper and the current secrets. Raises ``Conflict`` if the log has none."""
        if self._keeper is None:
            raise Conflict(NOT_SECURE)
        if (secrets := self._keeper.current) is None:
            raise Conflict("the leader has not stored the cluster secrets yet: check that all servers are running")
        return self._keeper, secrets

    async def _status(self, caller: Caller) -> secrets_pb2.SecretsStatus:
        try:
            keeper, _ = self._require_secrets()
        except Conflict as error:
            return secrets_pb2.SecretsStatus(refusal=str(error))
        followers, skipped = keeper.split(await keeper.followers())
        _, secrets = self._require_secrets()
        record = self._state.store.access.secrets.get(SINGLETON_KEY)
        return secrets_pb2.SecretsStatus(
            epoch=secrets.epoch,
            gossip_keys=secrets.gossip_keys if caller.allows(Resource.KEYRING, Level.READ) else (),
            gossip_step=gossip_step(secrets),
            authority=secrets.authority,
            authority_step=int(secrets.trusts_former),
            followers=[secrets_pb2.SecretsFollower(**asdict(each)) for each in followers],
            skipped_clients=[secrets_pb2.SecretsFollower(**asdict(each)) for each in skipped],
            backup_key=secrets.seal_to,
            saving_servers=[secrets_pb2.SavingServer(**asdict(each)) for each in self._saving_servers()],
            dates=secrets_pb2.SecretDates(**asdict(record.dates)) if record else None,
        )
