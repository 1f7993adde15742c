"""Implements QueryService, which stores and executes prepared queries. Converts between proto and domain types."""

import random
import uuid
from typing import Any

from msgspec.structs import replace

from rostra.catalog import metrics
from rostra.catalog.authorization.access_reads import HIDDEN
from rostra.catalog.discovery.reads import Entries
from rostra.catalog.federation.datacenters import in_any_datacenter
from rostra.catalog.queries.execution import QueryExecution
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.serving.read_service import timeout_s
from rostra.catalog.serving.servicer import Servicer
from rostra.catalog.store.store import fold
from rostra.common.access.caller import Caller
from rostra.common.access.levels import Level, Resource
from rostra.common.loop.time_slices import start_request
from rostra.common.model.packed_instances import LAYOUT, pack_page
from rostra.common.model.proto import consistency_from_proto
from rostra.common.model.proto_queries import query_from_proto, query_to_proto
from rostra.common.model.queries import PreparedQuery, QueryFailover, RemoveQuery, SetQuery
from rostra.common.model.query_rules import check_query_id
from rostra.common.model.query_templates import fill_template
from rostra.common.model.topics import QUERIES_TOPIC
from rostra.common.rpc.caller import LINK
from rostra.common.rpc.pages import RAISED_BYTES, NamedPage
from rostra.errors import BadRequest, NotFound
from rostra.v1 import queries_pb2, queries_pb2_grpc
from rostra.v1.queries_pb2_grpc import QueryServiceStub

RESPONSE_INDEX = 1
"""The index in the response of an executed query, as in Consul. It never grows, so a blocking query cannot wait for a change."""


class QueryServicer(Servicer, queries_pb2_grpc.QueryServiceServicer):
    """Serves QueryService."""

    def __init__(self, parts: CatalogParts, rng: random.Random) -> None:
        super().__init__(parts)
        self._execution = QueryExecution(parts, rng)

    @in_any_datacenter(QueryServiceStub)
    async def CreateQuery(self, request: queries_pb2.CreateQueryRequest, context: Any) -> queries_pb2.CreateQueryResponse:
        if request.query.id:
            raise BadRequest("ID must be empty when creating a new prepared query", field="ID")
        request_id = request.header.request_id  # a repeated request gets the same ID
        new_id = uuid.uuid5(uuid.NAMESPACE_OID, f"query {request_id.hex()}") if request_id else uuid.uuid4()
        query = replace(_query_from_client(request.query), id=str(new_id))
        index = await self._writes.write(SetQuery(query, create=True), request.header)
        return queries_pb2.CreateQueryResponse(id=query.id, index=index)

    @in_any_datacenter(QueryServiceStub)
    async def UpdateQuery(self, request: queries_pb2.UpdateQueryRequest, context: Any) -> queries_pb2.UpdateQueryResponse:
        check_query_id(request.query.id, "Prepared Query lookup failed: failed prepared query lookup")
        return queries_pb2.UpdateQueryResponse(index=await self._writes.write(SetQuery(_query_from_client(request.query)), request.header))

    @in_any_datacenter(QueryServiceStub)
    async def DeleteQuery(self, request: queries_pb2.DeleteQueryRequest, context: Any) -> queries_pb2.DeleteQueryResponse:
        return queries_pb2.DeleteQueryResponse(index=await self._writes.write(RemoveQuery(request.id), request.header))

    @in_any_datacenter(QueryServiceStub)
    async def ListQueries(self, request: queries_pb2.ListQueriesRequest, context: Any) -> queries_pb2.ListQueriesResponse:
        if request.id:
            check_query_id(request.id)

        def index() -> int:
            return max(1, self._state.topics.of(QUERIES_TOPIC))

        meta = await self._reads.wait_for_change(request.options, timeout_s(request.header), lambda: (QUERIES_TOPIC,), index)
        caller, response = await self._access.caller(), queries_pb2.ListQueriesResponse(meta=meta)
        if request.id:
            if (query := self._state.store.queries.get(fold(request.id))) is not None:
                _require_read(query, caller)
                response.queries.append(query_to_proto(_with_hidden_token(query, caller)))
            return response

        response.meta.may_hide = caller.hides_any(Resource.QUERY) and not _can_manage_tokens(caller)
        page = NamedPage(request, "queries", max_bytes=RAISED_BYTES)
        found = Entries(lambda: self._state.store, page).of_table(lambda store: store.queries)
        listed = ((key, _with_hidden_token(query, caller) if query and _is_listed(query, caller) else None) for key, query in found)
        if request.packed_layout == LAYOUT:
            await page.fill(response.packed_queries, listed, lambda query: pack_page((query,)), await start_request())
        else:
            await page.fill(response.queries, listed, query_to_proto, await start_request())
        response.next = page.next
        return response

    @in_any_datacenter(QueryServiceStub)
    async def ExecuteQuery(self, request: queries_pb2.ExecuteQueryRequest, context: Any) -> queries_pb2.ExecuteQueryResponse:
        consistency = consistency_from_proto(request.options.consistency)
        await self._reads.wait(consistency, timeout_s(request.header))
        # A datacenter that fails over to this one sends the whole query instead of its name.
        is_forwarded = request.HasField("forwarded")
        if request.allow_parent and not is_forwarded and self._state.store.queries.is_only_parent(request.query):
            return queries_pb2.ExecuteQueryResponse(is_parent=True, meta=self._reads.meta(RESPONSE_INDEX, consistency))
        query = query_from_proto(request.forwarded) if is_forwarded else self._select(request.query)
        # another cluster that reads this one (a link) has only the link's policies, and must not reach a third cluster
        if LINK.get() is not None:
            query = replace(query, token="", service=replace(query.service, failover=QueryFailover()))
        response = await self._execution.run(query, request)
        if not is_forwarded and not request.after:
            has_instances = response.instances or response.unchanged
            metrics.QUERIES_EXECUTED.labels(("elsewhere" if response.failovers else "here") if has_instances else "nowhere").inc()
        response.meta.CopyFrom(self._reads.meta(RESPONSE_INDEX, consistency, may_hide=response.meta.may_hide))
        return response

    @in_any_datacenter(QueryServiceStub)
    async def ExplainQuery(self, request: queries_pb2.ExplainQueryRequest, context: Any) -> queries_pb2.ExplainQueryResponse:
        consistency = consistency_from_proto(request.options.consistency)
        await self._reads.wait(consistency, timeout_s(request.header))
        caller, query = await self._access.caller(), self._select(request.query)
        _require_read(query, caller)
        return queries_pb2.ExplainQueryResponse(
            query=query_to_proto(_with_hidden_token(query, caller)), meta=self._reads.meta(RESPONSE_INDEX, consistency)
        )

    def _select(self, name_or_id: str) -> PreparedQuery:
        """Returns the query with this ID, or the one that matches this name, with its template filled in. Raises ``NotFound``."""
        queries = self._state.store.queries
        query = queries.get(fold(name_or_id))
        if query is not None:
            if query.is_template:
                raise BadRequest("prepared query templates can only be resolved up by name, not by ID", field="query")
            return query
        query = queries.select(name_or_id) if name_or_id else None
        if query is None:
            raise NotFound("Query not found")
        return fill_template(query, name_or_id) if query.is_template else query


def _query_from_client(message: queries_pb2.PreparedQuery) -> PreparedQuery:
    """Converts a query that a client wants to store."""
    if message.token == HIDDEN:  # Consul stores it, and the query then finds nothing
        raise BadRequest(f'Token is the placeholder "{HIDDEN}" from a response: supply the actual token, or omit it', field="Token")
    return replace(query_from_proto(message), create_index=0, modify_index=0)


def _require_read(query: PreparedQuery, caller: Caller) -> None:
    """Raises ``PermissionDenied`` unless the caller may read the query.

    An unnamed query needs no permission, because only callers that know its ID can request it. A caller with ``acl:write`` may read all
    queries.
    """
    if _can_manage_tokens(caller):
        return
    if query.name:
        caller.require(Resource.QUERY, Level.READ, query.name)
    elif query.is_template:
        caller.require_all(Resource.QUERY, Level.READ, "")


def _is_listed(query: PreparedQuery, caller: Caller) -> bool:
    """Whether the list of all queries includes this one for the caller. Unnamed queries are listed only with ``acl:write``."""
    if _can_manage_tokens(caller):
        return True
    if query.name:
        return caller.allows(Resource.QUERY, Level.READ, query.name)
    return query.is_template and caller.allows_all(Resource.QUERY, Level.READ, "")


def _with_hidden_token(query: PreparedQuery, caller: Caller) -> PreparedQuery:
    return query if not query.token or _can_manage_tokens(caller) else replace(query, token=HIDDEN)


def _can_manage_tokens(caller: Caller) -> bool:
    return caller.allows(Resource.ACL, Level.WRITE)
