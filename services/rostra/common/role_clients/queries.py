"""Client of ``QueryService``: stores and executes prepared queries. Takes and returns domain values."""

from collections.abc import Sequence
from typing import Any

from msgspec import Struct

from rostra.common.loop.time_slices import in_slices
from rostra.common.model.catalog import ServiceInstance
from rostra.common.model.packed_instances import LAYOUT, unpack_page
from rostra.common.model.proto import instance_from_proto
from rostra.common.model.proto_queries import query_from_proto, query_to_proto
from rostra.common.model.queries import PreparedQuery
from rostra.common.role_clients.calls import RetryPolicy, ServerClient
from rostra.common.role_clients.catalog import DEFAULT, ReadOptions, Result, blocking_s, options_to_proto, result_from
from rostra.common.rpc.hold_time import call_limit_s
from rostra.v1 import queries_pb2
from rostra.v1.queries_pb2_grpc import QueryServiceStub


class QuerySource(Struct, frozen=True):
    """The origin of a query, used to sort by distance. ``agent`` is the node that received the request, for ``near=_agent``. ``address`` is
    the client's address, for ``near=_ip``."""

    agent: str = ""
    address: str = ""


class QueryResult(Struct, frozen=True):
    """The instances that a prepared query found.

    ``datacenter`` is the last one that responded, and ``failovers`` is the number of other datacenters that were tried. If ``sorted``, the
    nearest instances come first; otherwise their order is random. ``is_parent`` is explained in ``QueryClient.execute``.
    """

    service: str
    instances: Sequence[ServiceInstance]
    dns_ttl: str
    datacenter: str
    failovers: int
    sorted: bool = False
    is_parent: bool = False
    version: bytes = b""
    """Identifies the instances, apart from their order. Empty if the result must not be reused."""
    is_unchanged: bool = False
    """Whether the result has the caller's ``known_version``. ``instances`` is then empty."""
    message_bytes: int = 0
    """The size of the response, if it has a version."""


class QueryClient(ServerClient):
    """Stores and executes prepared queries."""

    stub = QueryServiceStub

    async def create(self, query: PreparedQuery, *, request_id: bytes = b"") -> tuple[str, int]:
        """Stores a new query, which has no ID yet. Returns its ID, and the log index."""
        request = queries_pb2.CreateQueryRequest(query=query_to_proto(query))
        response = await self._call("CreateQuery", request, RetryPolicy.WITH_ID, request_id=request_id)
        return response.id, response.index

    async def update(self, query: PreparedQuery) -> int:
        """Replaces the whole definition of the query with that ID. Returns the log index. Raises ``NotFound``."""
        request = queries_pb2.UpdateQueryRequest(query=query_to_proto(query))
        return int((await self._call("UpdateQuery", request, RetryPolicy.WITH_ID)).index)

    async def delete(self, query_id: str) -> int:
        """Removes a query. Returns the log index. Raises ``NotFound``."""
        request = queries_pb2.DeleteQueryRequest(id=query_id)
        return int((await self._call("DeleteQuery", request, RetryPolicy.WITH_ID)).index)

    async def list(self, options: ReadOptions = DEFAULT, *, query_id: str = "") -> Result[Sequence[PreparedQuery]]:
        """Returns the query with this ID, or else all queries sorted by ID. The list is empty if there is none."""
        request = queries_pb2.ListQueriesRequest(options=options_to_proto(options), id=query_id, packed_layout=LAYOUT)
        meta: Any = None
        found: dict[str, PreparedQuery] = {}
        async for page in self._pages("ListQueries", request, wait_s=blocking_s(options)):
            meta = meta or page.meta
            found |= {query.id: query_from_proto(query) for query in page.queries}
            found |= {query.id: query for packed in page.packed_queries for query in unpack_page(PreparedQuery, packed)}
        return result_from(list(found.values()), meta)

    async def execute(
        self,
        query: str,
        options: ReadOptions = DEFAULT,
        *,
        limit: int = 0,
        near: str = "",
        source: QuerySource = QuerySource(),  # noqa: B008 (frozen)
        without_outputs: bool = False,
        allow_parent: bool = False,
        known_version: bytes = b"",
        timeout_s: float = 0.0,
    ) -> Result[QueryResult]:
        """Executes the query with this ID or name, and returns at most ``limit`` instances, or all if it is 0. ``near`` overrides the
        query's own setting. Raises ``NotFound`` for an unknown query. With ``allow_parent``, the name ``b`` instead gives an empty
        result with ``is_parent`` if there is a query ``a.b``."""
        request = queries_pb2.ExecuteQueryRequest(
            options=options_to_proto(options),
            query=query,
            limit=limit,
            near=near,
            agent=source.agent,
            client=source.address,
            without_check_outputs=without_outputs,
            allow_parent=allow_parent,
            known_version=known_version,
        )
        # The timeout in the header also bounds failover to other datacenters, so it must not shrink with a short hold time.
        response = await self._call("ExecuteQuery", request, timeout_s=timeout_s or call_limit_s(self._servers.hold_s))
        instances = [instance_from_proto(instance) async for instance in in_slices(response.instances)]
        found = QueryResult(
            response.service,
            instances,
            response.dns_ttl,
            response.datacenter,
            response.failovers,
            response.sorted,
            response.is_parent,
            response.version,
            response.unchanged,
            response.ByteSize() if response.version else 0,
        )
        return result_from(found, response.meta)

    async def explain(self, query: str, options: ReadOptions = DEFAULT) -> Result[PreparedQuery]:
        """Returns the query that this ID or name selects, with its template filled in. Raises ``NotFound``."""
        request = queries_pb2.ExplainQueryRequest(options=options_to_proto(options), query=query)
        response = await self._call("ExplainQuery", request)
        return result_from(query_from_proto(response.query), response.meta)
