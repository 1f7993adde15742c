"""Client of ``SecretsService``, which rotates a secure cluster's secrets: the gossip key, the CA ("authority") and the backup key. Takes
and returns domain values.

The secrets are stored in the replicated log. A rotation has several steps, and each step increments the *epoch*, the generation number of
the secrets. Times with ``_ns`` are nanoseconds since 1970. The classes mirror the messages of secrets.proto.
"""

import enum
from typing import Final

from msgspec import Struct

from rostra.common.model.admission import SecretDates
from rostra.common.model.proto_access import dates_from_proto
from rostra.common.role_clients.calls import RetryPolicy, ServerClient
from rostra.common.role_clients.gossip import KeyAction
from rostra.v1 import gossip_pb2, secrets_pb2
from rostra.v1.secrets_pb2_grpc import SecretsServiceStub

FOLLOW_S: Final = 20.0
"""How long one manual rotation step waits for the members to apply it."""


class SecretKind(enum.Enum):
    """A secret that the leader can rotate. The value is the number in the protobuf contract."""

    GOSSIP_KEY = 1
    AUTHORITY = 2


class Follower(Struct, frozen=True):
    """A member that a rotation waits for (``SecretsFollower`` in secrets.proto)."""

    name: str
    is_server: bool = False
    is_alive: bool = True
    epoch: int = 0
    """The epoch that it has reported, or 0 if it has reported none."""
    has_keys: bool = False
    """Whether it has the current gossip keys."""
    has_authority: bool = False
    """Whether it has completed its part of the CA rotation."""

    @property
    def has_all(self) -> bool:
        """Whether the member has applied the current step of both the gossip key rotation and the CA rotation."""
        return self.has_keys and self.has_authority


class SavingServer(Struct, frozen=True, kw_only=True):
    """A live server, and whether its backups contain the current secrets (``SavingServer`` in secrets.proto)."""

    name: str
    saves: bool
    """Whether it makes scheduled backups."""
    is_current: bool
    """Whether its newest backup has the current members and secrets."""
    is_failing: bool
    """Whether its last attempt to save a backup failed."""
    own_key: str
    """The last 8 characters of its own backup key (``backup.seal_to``), or "off". Empty if it uses the cluster's key."""
    saved_ns: int
    """The time of its newest backup, or 0 if none is known."""
    sealed_to: str
    """The public key that encrypted that backup. Empty if the backup is not encrypted, or if the key is unknown."""


class RecoveryMark(Struct, frozen=True):
    """A digest (``mark``) of the secrets, members, invitations and management tokens that an up-to-date backup must match, and the public
    key that encrypts backups."""

    mark: str = ""
    backup_key: str = ""


class SecretsStatus(Struct, frozen=True):
    """The progress of the rotations. With ``epoch`` 0, the log has no secrets, and gossip keys are changed by gossip instead."""

    epoch: int = 0
    refusal: str = ""
    """The reason why the log has no secrets."""
    gossip_keys: tuple[bytes, ...] = ()
    gossip_step: int = 0
    """1 while all members are made to accept the new gossip key, 2 while they are made to encrypt with it, and 0 when the result is
    committed."""
    authority: str = ""
    """The certificate of the signing CA, in PEM."""
    authority_step: int = 0
    """1 while all members are made to trust both CAs, and 0 when the result is committed."""
    followers: tuple[Follower, ...] = ()
    backup_key: str = ""
    """The public key that encrypts backups, or empty if there is none."""
    saving_servers: tuple[SavingServer, ...] = ()
    dates: SecretDates = SecretDates()
    skipped_clients: tuple[Follower, ...] = ()
    """The clients that did not complete a step in time. Rotations treat them as offline until they report."""

    def __repr__(self) -> str:
        return f"SecretsStatus(epoch={self.epoch})"


class Holder(Struct, frozen=True):
    """A node, token, invitation or auth method that can obtain the rotated secrets (``SecretHolder`` in secrets.proto)."""

    kind: str
    name: str
    details: str
    """The address of a node, the type of an auth method, or the description of a token."""
    index: int = 0
    """The log index at which the node was admitted or the auth method was changed, or else 0."""
    is_alive: bool = False
    changes_left: int = 0
    """For how many more CA rotations an invitation stays valid; -1 if it is outdated."""
    is_edge: bool = False
    """Whether it is a replica (a DNS or gateway process that belongs to no node), or an invitation that admits only replicas."""
    is_link: bool = False
    """Whether it is an inbound link, through which another cluster reads this one."""


class Holders(Struct, frozen=True):
    """Everything that can obtain the rotated secrets (``ListSecretHoldersResponse`` in secrets.proto)."""

    holders: tuple[Holder, ...]
    write_indexes: tuple[int, ...]
    """The log indexes of the last two ACL writes."""
    token_index: int
    """The modify index of the caller's token."""
    fingerprints: tuple[str, ...]
    """The SHA-256 of the current CA and of the former ones, in hex."""
    backup_key: str
    engine: str
    """The storage backend, or empty for Raft."""
    is_open: bool
    """Whether even a token without permissions may read the gossip key."""


class SecretsClient(ServerClient):
    """Inspects and rotates the secrets."""

    stub = SecretsServiceStub

    async def status(self) -> SecretsStatus:
        return _status((await self._call("GetSecrets", secrets_pb2.GetSecretsRequest())).status)

    async def start_rotation(self, kind: SecretKind) -> SecretsStatus:
        """Starts a rotation, and returns once its first step is committed."""
        request = secrets_pb2.BeginSecretChangeRequest(kind=secrets_pb2.SecretKind.ValueType(kind.value))
        return _status((await self._call("BeginSecretChange", request)).status)

    async def holders(self) -> Holders:
        """Returns everything that can obtain the rotated secrets, except the caller's token."""
        found = await self._call("ListSecretHolders", secrets_pb2.ListSecretHoldersRequest())
        holders = tuple(Holder(*(getattr(each, name) for name in Holder.__struct_fields__)) for each in found.holders)
        indexes, fingerprints = tuple(found.write_indexes), tuple(found.fingerprints)
        return Holders(holders, indexes, found.token_index, fingerprints, found.backup_key, found.engine, found.is_open)

    async def replace_token(self, secret: str) -> None:
        """Replaces the secret of the caller's management token."""
        response = await self._call(
            "ReplaceManagementSecret", secrets_pb2.ReplaceManagementSecretRequest(secret_id=secret), RetryPolicy.NEVER
        )
        await self._servers.catch_up(response.index)

    async def export(self) -> str:
        """Returns the text of an up-to-date ``cluster.json``."""
        return str((await self._call("ExportSecrets", secrets_pb2.ExportSecretsRequest(), RetryPolicy.NEVER)).cluster_file)

    async def change_key(self, action: KeyAction, key: bytes) -> SecretsStatus:
        """Performs one step of a gossip key rotation. Members without ``has_keys`` in the result have not applied it within
        ``FOLLOW_S``."""
        request = secrets_pb2.ChangeGossipKeyRequest(action=gossip_pb2.KeyAction.ValueType(action.value), key=key)
        return _status((await self._call("ChangeGossipKey", request, RetryPolicy.FREELY, wait_s=FOLLOW_S)).status)

    async def change_backup_key(self, key: str) -> SecretsStatus:
        """Sets the public key that encrypts backups, and returns once it is committed."""
        return _status((await self._call("ChangeBackupKey", secrets_pb2.ChangeBackupKeyRequest(key=key), RetryPolicy.FREELY)).status)

    async def recovery_mark(self) -> RecoveryMark:
        """Returns the digest that a current backup must match, as of every acknowledged write."""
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
        backup_key=message.backup_key,
        saving_servers=tuple(servers),
        dates=dates_from_proto(message.dates),
        skipped_clients=tuple(map(_follower, message.skipped_clients)),
    )


def _follower(message: secrets_pb2.SecretsFollower) -> Follower:
    return Follower(*(getattr(message, name) for name in Follower.__struct_fields__))
