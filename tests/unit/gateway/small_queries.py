"""Prepared queries of a small hub, behind the interface of the real client."""

from __future__ import annotations

import uuid
from collections.abc import Sequence
from typing import Any, TypeVar

from msgspec.structs import replace

from rostra.common.model.consistency import Consistency
from rostra.common.model.queries import PreparedQuery
from rostra.common.model.topics import Topic, TopicKind
from rostra.common.role_clients.catalog import ReadOptions, Result
from rostra.common.role_clients.queries import Asker, Found
from rostra.errors import BadRequest, NoLeader, NoPath, NotFound, RostraError

T = TypeVar("T")


class SmallQueries:
    """Stores what it is given, and finds all instances of a service. ``asked`` are the arguments of each execution."""

    def __init__(self, hub: Any) -> None:
        self.hub = hub
        self.stored: dict[str, PreparedQuery] = {}
        self.asked: list[dict[str, Any]] = []
        self.datacenters = {""}
        self.failure: RostraError | None = None
        self.failovers = 0

    def of(self, datacenter: str) -> SmallQueries:
        if datacenter not in self.datacenters:
            raise NoPath
        if self.failure is not None:
            raise self.failure
        return self

    async def create(self, query: PreparedQuery) -> tuple[str, int]:
        if not query.name:
            raise BadRequest("Invalid prepared query: Must be bound to a session")
        stored = replace(query, id=str(uuid.uuid4()), create_index=7, modify_index=7)
        self.stored[stored.id] = stored
        return stored.id, 7

    async def update(self, query: PreparedQuery) -> int:
        if query.id not in self.stored:
            raise NotFound(f"Cannot modify non-existent prepared query: '{query.id}'")
        self.stored[query.id] = query
        return 8

    async def delete(self, query_id: str) -> int:
        if self.stored.pop(query_id, None) is None:
            raise NotFound(f"Cannot modify non-existent prepared query: '{query_id}'")
        return 9

    async def list(self, options: ReadOptions, *, query_id: str = "") -> Result[Sequence[PreparedQuery]]:
        if query_id and len(query_id) != 36:
            raise BadRequest("failed prepared query lookup: index error: UUID must be 36 characters")
        return self._result([each for each in self.stored.values() if query_id in ("", each.id)], options)

    async def execute(self, query: str, options: ReadOptions, *, limit: int, near: str, asker: Asker) -> Result[Found]:
        stored = self._find(query)
        self.asked.append({"options": options, "limit": limit, "near": near, "asker": asker})
        reading = await self.hub.read((Topic(TopicKind.SERVICE, stored.service.service),), options.consistency)
        instances = [entry.value for entry in reading.views[0].entries()]
        found = Found(
            stored.service.service, instances[: limit or None], stored.dns_ttl, "dc2" if self.failovers else "dc1", self.failovers
        )
        return self._result(found, options)

    async def explain(self, query: str, options: ReadOptions) -> Result[PreparedQuery]:
        return self._result(self._find(query), options)

    def _find(self, query: str) -> PreparedQuery:
        found = next((each for each in self.stored.values() if query in (each.id, each.name)), None)
        if found is None:
            raise NotFound("Query not found")
        return found

    def _result(self, value: T, options: ReadOptions) -> Result[T]:
        if not self.hub.leader and options.consistency is not Consistency.STALE:
            raise NoLeader
        return Result(value, 7, self.hub.leader, 0, options.consistency)
