"""The records of access control for the gateway."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from grpc import aio

from rostra.agent.upstream.current_catalog import CurrentCatalog
from rostra.common.access.questions import Question, Verdict
from rostra.common.model.access import AccessKind, AccessRecord, Policy, Replication, Role, Token
from rostra.common.role_clients.access import AccessClient
from rostra.common.role_clients.catalog import DEFAULT, ReadOptions, Result
from rostra.common.views.reader import Writer

CATCH_UP_S: Final = 1.0
"""How long a change waits until this process knows it."""


class CatalogAcl:
    """Implements the gateway's interface for access control, for the own datacenter or the named one. A change in the own datacenter has
    taken effect in this process when its method returns."""

    def __init__(self, current: CurrentCatalog, views: Writer, datacenter: str = "") -> None:
        self._current = current
        self._views = views
        self._datacenter = datacenter

    def of(self, datacenter: str) -> CatalogAcl:
        return CatalogAcl(self._current, self._views, datacenter) if datacenter else self

    async def bootstrap(self, secret: str = "") -> Token:
        return await (await self._client()).bootstrap(secret)

    async def resolve(self, secret: str) -> tuple[Token, Sequence[Policy], Sequence[Role]]:
        return await self._current.ask(lambda channel: self._to(channel).resolve(secret))

    async def set(self, record: AccessRecord, *, create: bool, ttl_ns: int = 0) -> tuple[AccessRecord, Sequence[str]]:
        stored, warnings = await (await self._client()).set(record, create=create, ttl_ns=ttl_ns)
        await self._catch_up(stored.modify_index)
        return stored, warnings

    async def clone(self, accessor_id: str, description: str = "") -> Token:
        return await (await self._client()).clone(accessor_id, description)

    async def delete(self, kind: AccessKind, record_id: str) -> int:
        index = await self._current.ask(lambda channel: self._to(channel).delete(kind, record_id))
        await self._catch_up(index)
        return index

    async def get(self, kind: AccessKind, record_id: str = "", options: ReadOptions = DEFAULT, *, name: str = "") -> Result[AccessRecord]:
        return await self._current.ask(lambda channel: self._to(channel).get(kind, record_id, options, name=name))

    async def list(
        self,
        kind: AccessKind,
        options: ReadOptions = DEFAULT,
        *,
        policy: str = "",
        role: str = "",
        auth_method: str = "",
        service: str = "",
    ) -> Result[Sequence[AccessRecord]]:
        filters = {"policy": policy, "role": role, "auth_method": auth_method, "service": service}
        return await self._current.ask(lambda channel: self._to(channel).list(kind, options, **filters))

    async def replication(self) -> Replication:
        return await self._current.ask(lambda channel: self._to(channel).replication())

    async def login(self, auth_method: str, bearer_token: str, meta: Mapping[str, str] | None = None) -> Token:
        return await (await self._client()).login(auth_method, bearer_token, meta)

    async def logout(self) -> int:
        index = await (await self._client()).logout()
        await self._catch_up(index)
        return index

    async def explain(self, questions: Sequence[Question], token: str = "") -> tuple[str, Sequence[Verdict]]:
        return await self._current.ask(lambda channel: self._to(channel).explain(questions, token))

    def _to(self, channel: aio.Channel) -> AccessClient:
        return AccessClient(channel, self._datacenter)

    async def _client(self) -> AccessClient:
        return self._to(await self._current.channel())

    async def _catch_up(self, index: int) -> None:
        if not self._datacenter:
            await self._views.caught_up(index, timeout_s=CATCH_UP_S)
