"""``/v1/operator/secrets``: changes of the gossip key and of the authority (docs/design/admission.md). Consul has no such endpoints."""

from __future__ import annotations

from collections.abc import Awaitable, Sequence
from functools import partial

from msgspec import UNSET, Struct, UnsetType

from rostra.common.access.levels import Resource
from rostra.common.model.admission import fingerprint_of, is_before_reports
from rostra.common.model.members import MemberStatus
from rostra.common.model.servers import is_server
from rostra.common.role_clients.secrets import Follower, SecretKind, SecretsStatus
from rostra.errors import Conflict, Unsupported
from rostra.gateway.api.acl.records import format_time
from rostra.gateway.api.base.rights import ACL_WRITE, READ, WRITE, Right
from rostra.gateway.api.base.route import Rated, Route
from rostra.gateway.api.base.subject import Subject
from rostra.gateway.http.answer import Answer
from rostra.gateway.http.request import Request
from rostra.views.callers import present_caller


class WaitingRecord(Struct, rename="pascal"):
    """A node that has not taken the present step. A client of version 0.3 takes an authority when it renews, by ``renews_by``."""

    node: str
    server: bool
    alive: bool
    renews_by: str | UnsetType = UNSET


class ChangeRecord(Struct, rename="pascal"):
    """``step`` counts from 1 to ``steps``. The change is over when the last step waits for nobody."""

    step: int
    steps: int
    waiting: Sequence[WaitingRecord]


class SecretsRecord(Struct, rename="pascal"):
    """``fingerprint`` is the SHA-256 of the present authority. ``older_clients`` are the living ones of version 0.3."""

    epoch: int
    fingerprint: str
    nodes: int
    older_clients: Sequence[str]
    gossip_key: ChangeRecord
    authority: ChangeRecord


class SecretsEndpoints(Subject):
    """The leader decides what the token of a request may do. No answer has a secret."""

    def routes(self) -> Sequence[Route]:
        route, path = partial(Route, rated=Rated.OPERATOR), "/v1/operator/secrets"
        return [
            route("GET", path, "Shows the progress of changes of secrets.", self.status, (Right(Resource.KEYRING, READ),)),
            route("PUT", f"{path}/gossip-key", "Begins to change the gossip key.", partial(self.begin, SecretKind.GOSSIP_KEY),
                  (Right(Resource.KEYRING, WRITE),)),
            route("PUT", f"{path}/authority", "Begins to change the authority.", partial(self.begin, SecretKind.AUTHORITY), ACL_WRITE),
        ]  # fmt: skip

    async def status(self, request: Request) -> Answer:
        return await self._answer(request, self._backends.secrets.status())

    async def begin(self, kind: SecretKind, request: Request) -> Answer:
        return await self._answer(request, self._backends.secrets.begin(kind))

    async def _answer(self, request: Request, call: Awaitable[SecretsStatus]) -> Answer:
        try:
            status = await call
        except Unsupported:
            raise Conflict(await self._too_old()) from None
        if not status.epoch:
            raise Conflict(status.refusal)
        followers = status.followers
        keys = ChangeRecord(status.gossip_step or 3, 3, [_waiting(each) for each in followers if not each.has_keys])
        authority = ChangeRecord(status.authority_step or 2, 2, [_waiting(each) for each in followers if not each.has_authority])
        older = [each.name for each in followers if each.is_older]
        fingerprint = fingerprint_of(status.authority).hex()
        return self._json(request, SecretsRecord(status.epoch, fingerprint, len(followers), older, keys, authority))

    async def _too_old(self) -> str:
        """The server has not judged the token, so only this agent's rules decide which names it may see."""
        members, _ = await self._backends.gossip.list_members(status=MemberStatus.ALIVE)
        caller = await present_caller(self._backends.callers)
        older = (each.name for each in members if is_server(each.tags, self._settings.datacenter) and is_before_reports(each.tags))
        names = ", ".join(name for name in older if caller is None or caller.allows(Resource.NODE, READ, name))
        return f"the secrets can be changed when all servers have version 0.4: upgrade {names or 'the older ones'}"


def _waiting(follower: Follower) -> WaitingRecord:
    return WaitingRecord(
        follower.name, follower.is_server, follower.is_alive, format_time(follower.renews_ns) if follower.is_older else UNSET
    )
