"""Client of ``SecretsService``. Takes and returns domain values."""

from __future__ import annotations

import enum
from typing import Final

from msgspec import Struct

from rostra.common.model.admission import SecretDates
from rostra.common.model.proto_access import dates_from_proto
from rostra.common.role_clients.calls import Repeat, ServerClient
from rostra.common.role_clients.gossip import KeyAction
from rostra.v1 import gossip_pb2, secrets_pb2
from rostra.v1.secrets_pb2_grpc import SecretsServiceStub

FOLLOW_S: Final = 20.0
"""How long a single step waits for the members."""


class SecretKind(enum.Enum):
    """The value is the number in the protobuf contract."""

    GOSSIP_KEY = 1
    AUTHORITY = 2


class Follower(Struct, frozen=True):
    """A member that a change waits for. The fields are described at ``SecretsFollower`` in secrets.proto."""

    name: str
    is_server: bool = False
    is_alive: bool = True
    is_older: bool = False
    epoch: int = 0
    has_keys: bool = False
    has_authority: bool = False
    renews_ns: int = 0

    @property
    def has_all(self) -> bool:
        """Whether it has taken the present step of both changes."""
        return self.has_keys and self.has_authority


class SavingServer(Struct, frozen=True, kw_only=True):
    """A living server and its backups. The fields are described in secrets.proto."""

    name: str
    saves: bool
    is_current: bool
    is_failing: bool
    is_older: bool
    own_key: str
    saved_ns: int
    sealed_to: str


class RecoveryMark(Struct, frozen=True):
    """What a backup must have. The fields are described at ``GetRecoveryMarkResponse`` in secrets.proto."""

    mark: str = ""
    backup_key: str = ""


class SecretsStatus(Struct, frozen=True):
    """The fields are described in secrets.proto. With ``epoch`` 0, the log has no secrets, and keys are changed by gossip."""

    epoch: int = 0
    refusal: str = ""
    gossip_keys: tuple[bytes, ...] = ()
    gossip_step: int = 0
    authority: str = ""
    authority_step: int = 0
    followers: tuple[Follower, ...] = ()
    backup_key: str | None = None
    saving_servers: tuple[SavingServer, ...] = ()
    dates: SecretDates = SecretDates()
    skipped_clients: tuple[Follower, ...] = ()

    def __repr__(self) -> str:
        return f"SecretsStatus(epoch={self.epoch})"


class Holder(Struct, frozen=True):
    """A node, token, invitation or auth method that can get a new secret. The fields are described at ``SecretHolder`` in secrets.proto."""

    kind: str
    name: str
    details: str
    index: int = 0
    is_alive: bool = False
    changes_left: int = 0
    is_edge: bool = False
    is_link: bool = False


class Holders(Struct, frozen=True):
    """The fields are described at ``ListSecretHoldersResponse`` in secrets.proto."""

    holders: tuple[Holder, ...]
    write_indexes: tuple[int, ...]
    token_index: int
    fingerprints: tuple[str, ...]
    backup_key: str
    engine: str
    is_open: bool


class SecretsClient(ServerClient):
    """A server before version 0.4 answers with ``Unsupported``."""

    stub = SecretsServiceStub

    async def status(self) -> SecretsStatus:
        return _status((await self._call("GetSecrets", secrets_pb2.GetSecretsRequest())).status)

    async def begin(self, kind: SecretKind) -> SecretsStatus:
        """Returns when the log has the first step."""
        request = secrets_pb2.BeginSecretChangeRequest(kind=secrets_pb2.SecretKind.ValueType(kind.value))
        return _status((await self._call("BeginSecretChange", request)).status)

    async def holders(self) -> Holders:
        """All that can get a new secret, without the caller's token."""
        found = await self._call("ListSecretHolders", secrets_pb2.ListSecretHoldersRequest())
        holders = tuple(Holder(*(getattr(each, name) for name in Holder.__struct_fields__)) for each in found.holders)
        indexes, fingerprints = tuple(found.write_indexes), tuple(found.fingerprints)
        return Holders(holders, indexes, found.token_index, fingerprints, found.backup_key, found.engine, found.is_open)

    async def replace_token(self, secret: str) -> None:
        """Gives the caller's management token this secret."""
        response = await self._call("ReplaceManagementSecret", secrets_pb2.ReplaceManagementSecretRequest(secret_id=secret), Repeat.NEVER)
        await self._servers.catch_up(response.index)

    async def export(self) -> str:
        """The text of a present ``cluster.json``."""
        return str((await self._call("ExportSecrets", secrets_pb2.ExportSecretsRequest(), Repeat.NEVER)).cluster_file)

    async def change_key(self, action: KeyAction, key: bytes) -> SecretsStatus:
        """Takes one step. Followers without ``has_keys`` have not followed within ``FOLLOW_S``."""
        request = secrets_pb2.ChangeGossipKeyRequest(action=gossip_pb2.KeyAction.ValueType(action.value), key=key)
        return _status((await self._call("ChangeGossipKey", request, Repeat.FREELY, wait_s=FOLLOW_S)).status)

    async def change_backup_key(self, key: str) -> SecretsStatus:
        """Returns when the log has the public key. A server before version 0.5 answers with ``Unsupported``."""
        return _status((await self._call("ChangeBackupKey", secrets_pb2.ChangeBackupKeyRequest(key=key), Repeat.FREELY)).status)

    async def recovery_mark(self) -> RecoveryMark:
        """Reflects every acknowledged write. A server before version 0.5 answers with ``Unsupported``."""
        response = await self._call("GetRecoveryMark", secrets_pb2.GetRecoveryMarkRequest())
        return RecoveryMark(response.mark, response.backup_key)


def _status(message: secrets_pb2.SecretsStatus) -> SecretsStatus:
    servers = (SavingServer(**{name: getattr(each, name) for name in SavingServer.__struct_fields__}) for each in message.saving_servers)
    return SecretsStatus(
        epoch=message.epoch,
        refusal=message.refusal,
        gossip_keys=tuple(message.gossip_keys),
        gossip_step=message.gossip_step,
        authority=message.authority,
        authority_step=message.authority_step,
        followers=tuple(map(_follower, message.followers)),
        backup_key=message.backup_key if message.HasField("backup_key") else None,
        saving_servers=tuple(servers),
        dates=dates_from_proto(message.dates),
        skipped_clients=tuple(map(_follower, message.skipped_clients)),
    )


def _follower(message: secrets_pb2.SecretsFollower) -> Follower:
    return Follower(*(getattr(message, name) for name in Follower.__struct_fields__))
