"""Client of ``QueryService``: stores and executes prepared queries. Takes and returns domain values."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from grpc import aio
from msgspec import Struct

from rostra.common.model.catalog import ServiceInstance
from rostra.common.model.proto import instance_from_proto
from rostra.common.model.proto_queries import query_from_proto, query_to_proto
from rostra.common.model.queries import PreparedQuery
from rostra.common.role_clients.calls import TIMEOUT_S, answer_of, request_header
from rostra.common.role_clients.catalog import DEFAULT, ReadOptions, Result, longest_s, options_to_proto, result_from
from rostra.v1 import queries_pb2
from rostra.v1.queries_pb2_grpc import QueryServiceStub


class Asker(Struct, frozen=True):
    """Who executes a query: ``agent`` is the node asked, for ``near`` "_agent", and ``address`` that of the client, for "_ip"."""

    agent: str = ""
    address: str = ""


class Found(Struct, frozen=True):
    """What a query found. ``datacenter`` answered last, and ``failovers`` is the number of other datacenters that were asked.
    ``sorted``: the nearest instances come first. Otherwise their order is random."""

    service: str
    instances: Sequence[ServiceInstance]
    dns_ttl: str
    datacenter: str
    failovers: int
    sorted: bool = False


class QueryClient:
    """Calls one catalog, for its own datacenter or the named one. Methods raise ``rostra.errors``."""

    def __init__(self, channel: aio.Channel, datacenter: str = "") -> None:
        self._stub: Any = QueryServiceStub(channel)
        self._datacenter = datacenter

    async def create(self, query: PreparedQuery, *, request_id: bytes = b"", timeout_s: float = TIMEOUT_S) -> tuple[str, int]:
        """Stores a new query, which has no ID yet. Returns its ID, and the log index."""
        header = request_header(self._datacenter, timeout_s, request_id)
        request = queries_pb2.CreateQueryRequest(header=header, query=query_to_proto(query))
        answer = await answer_of(self._stub.CreateQuery(request, timeout=timeout_s))
        return answer.id, answer.index

    async def update(self, query: PreparedQuery, *, request_id: bytes = b"", timeout_s: float = TIMEOUT_S) -> int:
        """Replaces the whole definition of the query with that ID. Returns the log index. Raises ``NotFound``."""
        header = request_header(self._datacenter, timeout_s, request_id)
        request = queries_pb2.UpdateQueryRequest(header=header, query=query_to_proto(query))
        return int((await answer_of(self._stub.UpdateQuery(request, timeout=timeout_s))).index)

    async def delete(self, query_id: str, *, request_id: bytes = b"", timeout_s: float = TIMEOUT_S) -> int:
        """Removes a query. Returns the log index. Raises ``NotFound``."""
        request = queries_pb2.DeleteQueryRequest(header=request_header(self._datacenter, timeout_s, request_id), id=query_id)
        return int((await answer_of(self._stub.DeleteQuery(request, timeout=timeout_s))).index)

    async def list(
        self, options: ReadOptions = DEFAULT, *, query_id: str = "", timeout_s: float = TIMEOUT_S
    ) -> Result[Sequence[PreparedQuery]]:
        """The query with that ID, or all, in order of ID. Empty if there is none."""
        header = request_header(self._datacenter, timeout_s)
        request = queries_pb2.ListQueriesRequest(header=header, options=options_to_proto(options), id=query_id)
        answer = await answer_of(self._stub.ListQueries(request, timeout=longest_s(options, timeout_s)))
        return result_from([query_from_proto(query) for query in answer.queries], answer.meta)

    async def execute(
        self,
        query: str,
        options: ReadOptions = DEFAULT,
        *,
        limit: int = 0,
        near: str = "",
        asker: Asker = Asker(),  # noqa: B008 (frozen)
        timeout_s: float = TIMEOUT_S,
    ) -> Result[Found]:
        """Executes the query with that ID or name. ``limit``: most instances; 0: all. ``near`` replaces that of the query.
        Raises ``NotFound`` for an unknown query."""
        request = queries_pb2.ExecuteQueryRequest(
            header=request_header(self._datacenter, timeout_s),
            options=options_to_proto(options),
            query=query,
            limit=limit,
            near=near,
            agent=asker.agent,
            client=asker.address,
        )
        answer = await answer_of(self._stub.ExecuteQuery(request, timeout=timeout_s))
        instances = [instance_from_proto(instance) for instance in answer.instances]
        found = Found(answer.service, instances, answer.dns_ttl, answer.datacenter, answer.failovers, answer.sorted)
        return result_from(found, answer.meta)

    async def explain(self, query: str, options: ReadOptions = DEFAULT, *, timeout_s: float = TIMEOUT_S) -> Result[PreparedQuery]:
        """The query that this ID or name selects, with its template filled in. Raises ``NotFound``."""
        header = request_header(self._datacenter, timeout_s)
        request = queries_pb2.ExplainQueryRequest(header=header, options=options_to_proto(options), query=query)
        answer = await answer_of(self._stub.ExplainQuery(request, timeout=timeout_s))
        return result_from(query_from_proto(answer.query), answer.meta)
