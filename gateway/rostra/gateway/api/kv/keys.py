"""``/v1/kv``: https://developer.hashicorp.com/consul/api-docs/kv

Reads that do not block query the catalog: ``server/small_reads`` for single keys and short lists, ``key_lists`` for other lists. Blocking
queries use the views, which hold only the watched keys. A ``KeyReadTemplate`` holds the options of a non-blocking read, and renders its
response. A ``Read`` is a prepared read from views.
"""

from collections.abc import Sequence
from contextlib import suppress
from functools import partial

from rostra.common.access.levels import Resource
from rostra.common.loop.time_slices import start_request
from rostra.common.model.keys import SMALL_VALUE_BYTES, KeyOperation
from rostra.errors import BadRequest, Conflict, PermissionDenied
from rostra.gateway.api.base.endpoint_group import EndpointContext, EndpointGroup
from rostra.gateway.api.base.permissions import READ, WRITE, On, Requirement
from rostra.gateway.api.base.route import JSON_ONLY, JSON_TYPE, PAYLOAD_TYPE, TENANCY_CHECKS, TEXT_TYPE, UNKNOWN_NAME, Route
from rostra.gateway.api.discovery.catalog import CatalogRoutes
from rostra.gateway.api.kv import watched
from rostra.gateway.api.kv.key_lists import list_keys
from rostra.gateway.api.kv.key_requests import delete_operation, is_list, put_operation, required_key, separator_of, with_clean_key
from rostra.gateway.http.body_limits import BodyLimit
from rostra.gateway.http.render import is_pretty
from rostra.gateway.http.request import READ_PARAMETERS, ReadOptions, Request, check_read_parameters
from rostra.gateway.http.response import Header, HttpError, HttpResponse, StreamedResponse, header_text
from rostra.gateway.reads.read import Read
from rostra.gateway.reads.templates import KeyReadTemplate
from rostra.views.reader import Outcome


class KeyEndpoints(EndpointGroup):
    """The endpoints of ``/v1/kv``. ``catalog``, which has the routes of ``/v1/catalog``, serves their blocking queries from views."""

    def __init__(self, context: EndpointContext, catalog: CatalogRoutes) -> None:
        super().__init__(context)
        self._catalog = catalog

    def routes(self) -> Sequence[Route]:
        route = partial(Route, checks=TENANCY_CHECKS, errors=UNKNOWN_NAME)
        write = partial(route, checks=(*TENANCY_CHECKS, check_read_parameters), responses=JSON_ONLY)
        put = self._command(lambda request: (put_operation(request), request.parameters.get("dc")), self._write_response)
        delete = self._command(lambda request: (delete_operation(request), request.parameters.get("dc")), self._write_response)
        write_key = (Requirement(Resource.KEY, WRITE, On.PATH),)
        return [
            route("GET", "/v1/kv/{key}", "Shows a key, or all keys with a prefix.", self.get, (Requirement(Resource.KEY, READ, On.PATH),),
                  (*READ_PARAMETERS, "raw", "recurse", "keys", "separator", "start-after", "limit"), self.read,
                  permissions_if=(lambda request: is_list(request.parameters),
                                  (Requirement(Resource.KEY, READ, On.PATH_PREFIX, hides=True),)),
                  responses=(JSON_TYPE, TEXT_TYPE), read_view=partial(self._catalog.read, watched.keys), version=self._versions.catalog),
            write("PUT", "/v1/kv/{key}", "Writes a key. The body is the value.", put.handle, write_key,
                  ("dc", "flags", "cas", "acquire", "release"), body_type=PAYLOAD_TYPE,
                  body_limit=lambda limits: BodyLimit(limits.value_bytes, "kv_max_value_size")),
            write("DELETE", "/v1/kv/{key}", "Deletes a key, or all keys with a prefix.", delete.handle, write_key, ("dc", "recurse", "cas"),
                  permissions_if=(lambda request: "recurse" in request.parameters, (Requirement(Resource.KEY, WRITE, On.PATH_PREFIX),))),
        ]  # fmt: skip

    def read(self, request: Request) -> KeyReadTemplate | Read | None:
        """Prepares a read in this datacenter: of one key, of a whole list, or a blocking query. Returns None for other reads, which ``get``
        handles."""
        options, parameters = self._options(request), request.parameters
        if options.index:
            return self._catalog.read(watched.keys, request)
        if self._remote_datacenter(request) or (("limit" in parameters or "start-after" in parameters) and is_list(parameters)):
            return None
        return self._template(request, options)

    async def get(self, request: Request) -> HttpResponse | StreamedResponse:
        """Serves any read. If nothing is found under a key with empty, ``.`` or ``..`` segments, tries the key without them."""
        options = self._options(request)
        if options.index:
            return await self._catalog.handle(watched.keys, request)
        clean = with_clean_key(request)
        if clean is None:
            return await self._read_from_catalog(request, options)
        try:
            response = await self._read_from_catalog(request, options)
        except PermissionDenied:  # the token may be allowed to read the key without those segments, but not the key as written
            return await self._read_from_catalog(clean, options)
        if isinstance(response, HttpResponse) and response.status == 404:
            with suppress(PermissionDenied):
                return await self._read_from_catalog(clean, options)
        return response

    async def _read_from_catalog(self, request: Request, options: ReadOptions) -> HttpResponse | StreamedResponse:
        """Serves a non-blocking read of exactly the name in the request."""
        datacenter = self._remote_datacenter(request)
        if is_list(request.parameters):
            return await list_keys(
                self._backends.keys.of(datacenter), request, options.consistency, pretty=is_pretty(request, self._settings)
            )
        key = required_key(request)
        found = await self._backends.keys.of(datacenter).find((key,), options.consistency)
        result = found.keys[0]
        assert result is not None, "only a request with tokens omits keys"
        if result.record is not None and len(result.record.value) > SMALL_VALUE_BYTES:
            await start_request()  # it takes up to 50 ms to encode
        return self._template(request, options).render(key, result, found.contact)

    def _template(self, request: Request, options: ReadOptions) -> KeyReadTemplate:
        parameters = request.parameters
        return KeyReadTemplate(
            consistency=options.consistency,
            pretty=is_pretty(request, self._settings),
            is_raw="raw" in parameters,
            is_list=is_list(parameters),
            names_only="keys" in parameters,
            separator=separator_of(parameters) if "keys" in parameters else b"",
        )

    def _write_response(self, request: Request, _: KeyOperation, outcome: Outcome) -> HttpResponse:
        """Returns ``true`` with the index of the write, or ``false`` with the reason in a header."""
        headers: list[Header]
        match outcome:
            case int():
                headers, body = [(b"X-Consul-Index", b"%d" % outcome)], b"true"
            case Conflict():
                headers, body = [(b"X-Rostra-Reason", header_text(str(outcome)))], b"false"
                if outcome.retry_after_s:
                    headers.append((b"X-Rostra-Lock-Delay", b"%.1f" % outcome.retry_after_s))
            case BadRequest(field="value"):  # too large for the server
                raise HttpError(413, str(outcome)) from outcome
            case BadRequest(field="key"):
                raise HttpError(400, str(outcome)) from outcome
            case BadRequest():  # such as an unknown session; Consul's status
                raise HttpError(500, str(outcome)) from outcome
            case _:
                raise outcome
        return self._encoded(request, body, headers)
