"""``/v1/operator/secrets``: rotation of a secure cluster's secrets (docs/design/admission.md). Consul has no such endpoints.

The secrets are the gossip key, the CA (``authority`` in field names) and the backup key. A rotation proceeds in steps, and each step waits
for the nodes to adopt it. In field names, "seal" means to encrypt a backup. A *follower* here is a node that a rotation waits for, not a
Raft follower. An *invitation* is a secret with which a new machine joins. A *replica* is a DNS or gateway process without a node. An
inbound *link* is another cluster that may read this one.
"""

from collections.abc import Sequence
from functools import partial

from msgspec import Struct, field
from msgspec.structs import astuple

from rostra.common.access.levels import Resource
from rostra.common.model.admission import fingerprint_of
from rostra.common.role_clients.secrets import Follower, SavingServer, SecretKind, SecretsStatus
from rostra.errors import BadRequest, Conflict
from rostra.gateway.api.acl.records import format_time
from rostra.gateway.api.base.endpoint_group import EndpointGroup
from rostra.gateway.api.base.permissions import ACL_READ, ACL_WRITE, READ, WRITE, Requirement
from rostra.gateway.api.base.route import RateLimiting, Route
from rostra.gateway.http.bodies import Body, decode_body
from rostra.gateway.http.request import Request
from rostra.gateway.http.response import HttpResponse


class WaitingRecord(Struct, rename="pascal"):
    """A node that has not adopted the current step of a rotation."""

    node: str
    server: bool
    alive: bool


class ChangeRecord(Struct, rename="pascal"):
    """The progress of a rotation. ``step`` counts from 1 to ``steps``. The rotation is complete when the last step has no ``waiting``
    nodes."""

    step: int
    steps: int
    waiting: Sequence[WaitingRecord]


class SavingRecord(Struct, rename="pascal"):
    """The backup state of a live server. ``saves`` is whether it saves backups. ``save_time`` is the time of its newest backup, and
    ``sealed_to`` the key that this backup is encrypted to."""

    node: str
    saves: bool
    current: bool
    """Whether its newest backup has the current members and secrets."""
    failing: bool
    own_key: str
    """The last characters of its ``backup.seal_to`` setting, if that is set."""
    save_time: str | None
    sealed_to: str
    older: bool = False
    """Always false. The commands and the console of version 0.12 require the field."""


class BackupsRecord(Struct, rename="pascal"):
    """The state of backups. ``key`` is the public key that servers without an ``own_key`` encrypt backups to, or empty if there is none."""

    key: str
    servers: Sequence[SavingRecord]


class BackupKeyBody(Body):
    """``PUT /v1/operator/secrets/backup-key``. ``key`` is the public key, which starts with ``age1``."""

    key: str = ""


class DatesRecord(Struct, rename="pascal"):
    """When each secret was last rotated. Null means not since ``first``, the time when the log got its first secrets. ``first`` is null if
    unknown."""

    first: str | None
    gossip_key: str | None
    authority: str | None
    backup_key: str | None


class SecretsRecord(Struct, rename="pascal"):
    """The status of the cluster's secrets.

    ``epoch`` is their generation number, and ``fingerprint`` the SHA-256 of the current CA. ``skipped_clients`` did not adopt a step in
    time, and count as offline.
    """

    epoch: int
    fingerprint: str
    nodes: int
    gossip_key: ChangeRecord
    authority: ChangeRecord
    dates: DatesRecord
    skipped_clients: Sequence[str]
    backups: BackupsRecord
    older_clients: Sequence[str] = ()
    """Always empty. The commands and the console of version 0.12 require the field."""


class HolderRecord(Struct, rename="pascal"):
    """Something that can obtain a new secret."""

    kind: str
    """One of server, client, invitation, token or auth method. For the anonymous token and a node's token, it is "rights", which stands for
    their permissions."""
    name: str
    details: str
    index: int
    """The log index of its admission or last change."""
    alive: bool
    changes_left: int
    """The number of CA rotations that an invitation survives."""
    edge: bool
    """Whether the client is a replica or a link, or the invitation admits only replicas."""
    link: bool
    """Whether the client is an inbound link."""


class HoldersRecord(Struct, rename="pascal"):
    """Everything that can obtain a new secret. ``write_indexes`` are the log indexes of the last two writes that may have granted a
    permission, and ``token_index`` is that of the caller's token. ``open`` is true if a token without permissions may read the gossip
    key."""

    holders: Sequence[HolderRecord]
    write_indexes: Sequence[int]
    token_index: int
    fingerprints: Sequence[str]
    backup_key: str
    engine: str
    open: bool


class ManagementSecretBody(Body):
    """``PUT /v1/operator/secrets/token``. The secret is a random UUID."""

    secret_id: str = field(default="", name="SecretID")


class ExportRecord(Struct, rename="pascal"):
    """``cluster_file`` is the text of cluster.json."""

    cluster_file: str


class SecretsEndpoints(EndpointGroup):
    """The endpoints for secrets. The leader authorizes each request. Only the export returns secrets."""

    def routes(self) -> Sequence[Route]:
        route, path = partial(Route, rated=RateLimiting.OPERATOR), "/v1/operator/secrets"
        write = partial(route, checks=(self._check_datacenter,))
        return [
            route("GET", path, "Shows the progress of secret rotations.", self.status, (Requirement(Resource.KEYRING, READ),)),
            write("PUT", f"{path}/gossip-key", "Starts a gossip key rotation.", partial(self.start_rotation, SecretKind.GOSSIP_KEY),
                  (Requirement(Resource.KEYRING, WRITE),)),
            write("PUT", f"{path}/authority", "Starts a CA rotation.", partial(self.start_rotation, SecretKind.AUTHORITY), ACL_WRITE),
            write("PUT", f"{path}/backup-key", "Changes the backup encryption key.", self.change_backup_key, ACL_WRITE,
                  body=BackupKeyBody),
            route("GET", f"{path}/holders", "Lists everything that can obtain a new secret.", self.holders, ACL_READ),
            write("PUT", f"{path}/token", "Rotates the secret of the request's management token.", self.replace_token, ACL_WRITE,
                  body=ManagementSecretBody),
            write("PUT", f"{path}/export", "Returns an up-to-date cluster.json. Requires a management token.", self.export, ACL_WRITE),
        ]  # fmt: skip

    def _check_datacenter(self, request: Request) -> None:
        if self._remote_datacenter(request):
            own = self._settings.datacenter
            raise BadRequest(f"dc: this agent manages only the secrets of {own}; use an agent of the other datacenter", field="dc")

    async def holders(self, request: Request) -> HttpResponse:
        found = await self._backends.secrets.holders()
        return self._json(request, HoldersRecord([HolderRecord(*astuple(each)) for each in found.holders], *astuple(found)[1:]))

    async def replace_token(self, request: Request) -> HttpResponse:
        await self._backends.secrets.replace_token(decode_body(request.body or b"{}", ManagementSecretBody).secret_id)
        return self._json(request, True)

    async def export(self, request: Request) -> HttpResponse:
        return self._json(request, ExportRecord(await self._backends.secrets.export()))

    async def status(self, request: Request) -> HttpResponse:
        return self._render(request, await self._backends.secrets.status())

    async def start_rotation(self, kind: SecretKind, request: Request) -> HttpResponse:
        return self._render(request, await self._backends.secrets.start_rotation(kind))

    async def change_backup_key(self, request: Request) -> HttpResponse:
        return self._render(request, await self._backends.secrets.change_backup_key(decode_body(request.body, BackupKeyBody).key))

    def _render(self, request: Request, status: SecretsStatus) -> HttpResponse:
        # the log has no secrets, so there is nothing to rotate
        if not status.epoch:
            raise Conflict(status.refusal)
        followers = status.followers
        keys = ChangeRecord(status.gossip_step or 3, 3, [_waiting_record(each) for each in followers if not each.has_keys])
        authority = ChangeRecord(status.authority_step or 2, 2, [_waiting_record(each) for each in followers if not each.has_authority])
        fingerprint = fingerprint_of(status.authority).hex()
        backups = BackupsRecord(status.backup_key, [*map(_saving_record, status.saving_servers)])
        dates = DatesRecord(*map(_date, astuple(status.dates)))
        skipped = [each.name for each in status.skipped_clients]
        record = SecretsRecord(status.epoch, fingerprint, len(followers), keys, authority, dates, skipped, backups)
        return self._json(request, record)


def _saving_record(server: SavingServer) -> SavingRecord:
    newest = _date(server.saved_ns), server.sealed_to
    return SavingRecord(server.name, server.saves, server.is_current, server.is_failing, server.own_key, *newest)


def _date(date_ns: int) -> str | None:
    return format_time(date_ns) if date_ns else None


def _waiting_record(follower: Follower) -> WaitingRecord:
    return WaitingRecord(follower.name, follower.is_server, follower.is_alive)
