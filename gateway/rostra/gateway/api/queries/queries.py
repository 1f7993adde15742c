"""``/v1/query``: prepared queries. https://developer.hashicorp.com/consul/api-docs/query"""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import nullcontext
from functools import partial
from typing import Any, Final

from msgspec.structs import replace

from rostra.common.access.levels import Resource
from rostra.common.loop.time_slices import in_slices, start_request
from rostra.common.model.consistency import Consistency, Contact
from rostra.common.role_clients.catalog import ReadOptions, Result
from rostra.common.role_clients.queries import QueryClient
from rostra.common.rpc.caller import TOKEN
from rostra.common.rpc.status import http_status
from rostra.errors import BadRequest, Conflict, NoPath, NotFound, RostraError
from rostra.gateway.api.base.endpoint_group import EndpointContext, EndpointGroup
from rostra.gateway.api.base.last_results import LastResults, RenderedResult
from rostra.gateway.api.base.permissions import READ, SEE_NODES, SEE_SERVICES, WRITE, On, Requirement
from rostra.gateway.api.base.route import JSON_ONLY, OLD_SERVERS, TENANCY_CHECKS, UNKNOWN_NAME, Route
from rostra.gateway.api.queries.records import encode_result, explained_json, found_json, query_record
from rostra.gateway.api.queries.requests import QueryBody, limit_of, origin_of, query_from_body
from rostra.gateway.http.encoding import encode_json, join_list
from rostra.gateway.http.request import Request, is_set
from rostra.gateway.http.response import DONE, Header, HttpError, HttpResponse, filtered_if
from rostra.gateway.reads.reads import CONSISTENCY_HEADERS, contact_headers
from rostra.views.query_results import QueryKey, QueryResults

NO_INDEX: Final = 1
"""The index of responses that do not block."""


class QueryEndpoints(EndpointGroup):
    """The endpoints for prepared queries. The catalog authorizes each request by its token."""

    def __init__(self, context: EndpointContext) -> None:
        super().__init__(context)
        self._last_results = LastResults(context.backends)
        self._results = QueryResults(context.backends.queries, encode_result, context.backends.catalog_version)

    def routes(self) -> Sequence[Route]:
        route = partial(Route, checks=TENANCY_CHECKS, errors=OLD_SERVERS)
        named = partial(route, errors=OLD_SERVERS | UNKNOWN_NAME)
        # A query with an empty name needs no permission. Executing one needs the permissions of its own token, if it has one.
        read, write = (Requirement(Resource.QUERY, READ, On.BODY_OR_RECORD),), (Requirement(Resource.QUERY, WRITE, On.BODY_OR_RECORD),)
        fresh, blocking = ("dc", "stale", "consistent"), ("dc", "stale", "consistent", "index", "wait")
        listed, version = (Requirement(Resource.QUERY, READ, hides=True),), self._versions.catalog
        return [
            route("POST", "/v1/query", "Creates a prepared query.", self.create, write, ("dc",), body=QueryBody, responses=JSON_ONLY),
            route("GET", "/v1/query", "Lists the prepared queries.", self.list, listed, blocking, version=version),
            named("GET", "/v1/query/{query}", "Shows a prepared query, by ID.", self.get, read, blocking, version=version),
            named("PUT", "/v1/query/{query}", "Replaces a prepared query.", self.update, write, ("dc",), body=QueryBody),
            named("DELETE", "/v1/query/{query}", "Deletes a prepared query.", self.delete, write, ("dc",)),
            named("GET", "/v1/query/{query}/execute", "Executes a prepared query, by ID or name, and returns the healthy instances.",
                  self.execute, (replace(SEE_SERVICES, on=On.BODY_OR_RECORD), SEE_NODES), (*fresh, "cached", "near", "limit"),
                  descriptions={"limit": "Maximum number of instances."}),
            named("GET", "/v1/query/{query}/explain", "Shows the query that a name resolves to, with its template rendered.", self.explain,
                  read, fresh, version=version),
        ]  # fmt: skip

    async def create(self, request: Request) -> HttpResponse:
        query = query_from_body(request.body)
        query_id, _ = await self._write(request, lambda client: client.create(query))
        return self._json(request, {"ID": query_id})

    async def update(self, request: Request) -> HttpResponse:
        query = query_from_body(request.body or b"{}", request.tail)
        await self._write(request, lambda client: client.update(query))
        return DONE

    async def delete(self, request: Request) -> HttpResponse:
        await self._write(request, lambda client: client.delete(request.tail))
        return DONE

    async def list(self, request: Request) -> HttpResponse:
        options = self._read_options(request)
        result = await self._read(lambda: self._client(request).list(options), options)
        return await self._list_response(request, result, options)

    async def get(self, request: Request) -> HttpResponse:
        """Returns one query, as a list of one. It is selected only by ID, not by name."""
        options, query_id = self._read_options(request), request.tail
        if not query_id:
            raise _read_error(BadRequest("failed prepared query lookup: index error: UUID must be 36 characters"))
        result = await self._read(lambda: self._client(request).list(options, query_id=query_id), options)
        if not result.value:
            raise _not_found()
        return await self._list_response(request, result, options)

    async def execute(self, request: Request) -> HttpResponse:
        """Executes a query. With ``?cached``, any server may respond, because servers keep their copy of the catalog up to date; if none
        does, the last result is returned. ``?connect`` requests service mesh instances, of which there are none."""
        options, parameters = self._read_options(request, blocks=False), request.parameters
        limit, near, origin = limit_of(parameters), parameters.get("near"), origin_of(request, self._settings.node_name)
        name, is_cached = _name(request, "/execute"), "cached" in parameters
        effective_options = ReadOptions(Consistency.STALE) if is_cached else options

        async def run() -> RenderedResult:
            key = QueryKey(self._remote_datacenter(request), name, TOKEN.get())
            result = await self._results.execute(key, effective_options.consistency, limit=limit, near=near, source=origin)
            found = replace(result.value, nodes=()) if is_set(parameters, "connect") else result.value
            return _rendered(found_json(found, options.consistency), result)

        async def run_or_use_last() -> RenderedResult:
            if not self._knows_datacenter(request):  # the results of a removed datacenter or linked cluster must not stay available
                return await run()
            return await self._last_results.read(request, (name, parameters.encoded(), origin.address), run)

        rendered = await self._read(run_or_use_last if is_cached else run, effective_options)
        return self._response(request, rendered, options, NO_INDEX, rendered.cache_headers if is_cached else ())

    async def explain(self, request: Request) -> HttpResponse:
        options, name = self._read_options(request, blocks=False), _name(request, "/explain")
        result = await self._read(lambda: self._client(request).explain(name, options), options)
        return self._response(request, _rendered(explained_json(result.value, options.consistency), result), options, NO_INDEX)

    async def _list_response(self, request: Request, result: Result[Any], options: ReadOptions) -> HttpResponse:
        body = join_list([encode_json(query_record(query)) async for query in in_slices(result.value, await start_request())])
        return self._response(request, _rendered(body, result), options, result.index)

    def _response(
        self, request: Request, result: RenderedResult, options: ReadOptions, index: int, cache: tuple[Header, ...] = ()
    ) -> HttpResponse:
        headers = (*filtered_if(result.may_hide), *cache, CONSISTENCY_HEADERS[options.consistency], *contact_headers(index, result.contact))
        return self._encoded(request, result.body, headers)

    def _knows_datacenter(self, request: Request) -> bool:
        try:
            if other := self._remote_datacenter(request):
                self._backends.datacenters.reach(other)
        except NoPath:
            return False
        return True

    def _client(self, request: Request) -> QueryClient:
        return self._backends.queries.of(self._remote_datacenter(request))

    async def _write[T](self, request: Request, call: Callable[[QueryClient], Awaitable[T]]) -> T:
        """Performs a write and returns its result. If the catalog rejects it, the status is 500, as in Consul."""
        try:
            return await call(self._client(request))
        except (BadRequest, Conflict, NotFound) as error:
            raise HttpError(500, str(error)) from error

    async def _read[T](self, call: Callable[[], Awaitable[T]], options: ReadOptions) -> T:
        """Performs a read and returns its result. A blocking query occupies one of the shared query slots."""
        with self._query_slots if options.wait_index else nullcontext():
            try:
                return await call()
            except NotFound:
                raise _not_found() from None
            except RostraError as error:
                raise _read_error(error) from error

    def _read_options(self, request: Request, *, blocks: bool = True) -> ReadOptions:
        options = self._options(request)
        return ReadOptions(options.consistency, options.index, options.wait_s) if blocks else ReadOptions(options.consistency)


def _rendered(body: bytes, result: Result[Any]) -> RenderedResult:
    return RenderedResult(body, Contact(known_leader=result.known_leader, last_contact_ms=result.last_contact_ms), result.may_hide)


def _name(request: Request, suffix: str) -> str:
    """Returns the ID or name in the path."""
    name = request.tail.removesuffix(suffix)
    if not name:
        raise _not_found()
    return name


def _not_found() -> HttpError:
    return HttpError(404, "Query not found")


def _read_error(error: RostraError) -> HttpError:
    """Returns the HTTP error for a failed read. Its index 1 makes the client start over. An invalid ID gets a 500, as in Consul."""
    status = 500 if isinstance(error, BadRequest) else http_status(error)
    return HttpError(status, str(error), contact_headers(NO_INDEX, Contact()))
