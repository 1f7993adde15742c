"""The reads of ``/v1/catalog``, ``/v1/health`` and ``/v1/session``, and blocking reads of keys: each parses a request and chooses its
lookup.

https://developer.hashicorp.com/consul/api-docs/catalog, …/health, …/session and …/kv
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from rostra.errors import BadRequest
from rostra.filters import CHECK, SERVICE, SERVICE_NAME, SUMMARY, Schema, compile_filter, schemas_of
from rostra.gateway import key_lookups, lookups
from rostra.gateway.answer import Answer, Header, HttpError, json_answer
from rostra.gateway.compression import accepts_gzip
from rostra.gateway.encoding import encode_json, indent_json
from rostra.gateway.fragments import Fragments
from rostra.gateway.key_requests import key_of, required_key, with_clean_key
from rostra.gateway.lookups import Lookup, Match
from rostra.gateway.read import Read
from rostra.gateway.reads import Reads, contact_headers
from rostra.gateway.request import ReadOptions, Request, check_namespace, check_partition, is_passing_only, node_meta, read_options
from rostra.gateway.session_requests import required_session_id
from rostra.gateway.settings import GatewaySettings
from rostra.model.catalog import ServiceSummary
from rostra.model.consistency import Contact
from rostra.model.topics import SERVICES
from rostra.views.reader import Reading

MANY_SERVICES: Final = 2048
"""Most services whose instances are watched one by one for a filter. With more services, a filter by name and tags applies to the union of
the tags of each service."""


class CatalogReads:
    """Each public method is an endpoint. Those that return a ``Read`` depend only on the request."""

    def __init__(self, reads: Reads, settings: GatewaySettings) -> None:
        self._reads = reads
        self._settings = settings
        self._fragments = Fragments(settings.datacenter)
        self._schemas = schemas_of(settings.datacenter)

    def nodes(self, request: Request) -> Read:
        options = self._options(request, namespaced=False)
        return self._prepare(request, options, lookups.nodes(self._fragments, node_meta(request.parameters)), self._schemas.node)

    async def services(self, request: Request) -> Answer:
        """With ``node-meta`` or a filter on more than names, this takes two reads: the names of the services, then their instances."""
        options, meta, text = self._options(request), node_meta(request.parameters), request.parameters.get("filter")
        whole = self.services_read(request)
        if whole is not None:
            return await self._reads.answer(whole)
        match = compile_filter(text, self._schemas.catalog_service) if text else None
        listed = request.rights.see((SERVICES,))
        while True:
            names = service_names(await self._reads.reader.read(listed, options.consistency))
            if len(names) > MANY_SERVICES and not meta and understands(text, SUMMARY):
                return await self._reads.answer(self._prepare(request, options, lookups.services(), SUMMARY, cacheable=True))
            read = self._prepare(request, options, lookups.services_on(names, meta, text, match), None, cacheable=True)
            answer = await self._reads.answer(read)
            now = self._reads.reader.peek(listed)
            if not options.index or now is None or service_names(now) == names:
                return answer

    def services_read(self, request: Request) -> Read | None:
        """The same as a single read; None if it takes two."""
        text = request.parameters.get("filter")
        if request.parameters.all("node-meta") or (text and not understands(text, SERVICE_NAME)):
            return None
        return self._prepare(request, self._options(request), lookups.services(), SERVICE_NAME, cacheable=True)

    def service(self, request: Request) -> Read:
        options, name = self._options(request), required(request.tail, "service name")
        tags, meta = tuple(request.parameters.all("tag")), node_meta(request.parameters)
        lookup = lookups.service(self._fragments, name, tags, meta)
        return self._prepare(request, options, lookup, self._schemas.catalog_service, cacheable=True)

    def node(self, request: Request) -> Read:
        options, name = self._options(request), required(request.tail, "node name")
        return self._prepare(request, options, lookups.node_services(self._fragments, name, as_list=False), SERVICE)

    def node_services(self, request: Request) -> Read:
        options, name = self._options(request), required(request.tail, "node name")
        return self._prepare(request, options, lookups.node_services(self._fragments, name, as_list=True), SERVICE)

    def health_node(self, request: Request) -> Read:
        options, name = self._options(request), required(request.tail, "node name")
        return self._prepare(request, options, lookups.node_checks(name), CHECK)

    def health_checks(self, request: Request) -> Read:
        options, name = self._options(request), required(request.tail, "service name")
        return self._prepare(request, options, lookups.service_checks(name, node_meta(request.parameters)), CHECK)

    def health_service(self, request: Request) -> Read:
        options, name = self._options(request), required(request.tail, "service name")
        tags, meta, passing = tuple(request.parameters.all("tag")), node_meta(request.parameters), is_passing_only(request.parameters)
        lookup = lookups.health_service(self._fragments, name, tags, meta, passing=passing)
        return self._prepare(request, options, lookup, self._schemas.instance, cacheable=True)

    def health_state(self, request: Request) -> Read:
        options, state = self._options(request), required(request.tail, "check state")
        return self._prepare(request, options, lookups.state_checks(state, node_meta(request.parameters)), CHECK)

    def sessions(self, request: Request) -> Read:
        return self._prepare(request, self._options(request), key_lookups.sessions(), None)

    def node_sessions(self, request: Request) -> Read:
        options, name = self._options(request), required(request.tail, "node name")
        return self._prepare(request, options, key_lookups.node_sessions(name), None)

    def session(self, request: Request) -> Read:
        options, session_id = self._options(request), required_session_id(request.tail, contact_headers(1, Contact()))
        return self._prepare(request, options, key_lookups.session(session_id), None)

    def keys(self, request: Request) -> Read:
        """A key, all keys with a prefix, or their names, from views. Single reads that do not block use other ways."""
        options, parameters = self._options(request), request.parameters
        if "limit" in parameters or "start-after" in parameters:
            raise HttpError(400, 'Neither "limit" nor "start-after" can be used with "index"')
        lookup = _key_lookup(request)
        if clean := with_clean_key(request):
            lookup = key_lookups.either(lookup, _key_lookup(clean))
        return self._prepare(request, options, lookup, None)

    def _options(self, request: Request, *, namespaced: bool = True) -> ReadOptions:
        settings = self._settings
        check_partition(request)
        if namespaced:
            check_namespace(request)
        return read_options(request.parameters, default_wait_s=settings.default_query_time_s, max_wait_s=settings.max_query_time_s)

    def _prepare(self, request: Request, options: ReadOptions, lookup: Lookup, schema: Schema | None, *, cacheable: bool = False) -> Read:
        """Prepares the read. ``schema`` has the fields for the filter; None if the lookup itself applies the filter."""
        text = request.parameters.get("filter")
        match: tuple[str, Match] | None = (text, compile_filter(text, schema)) if text and schema is not None else None
        near = request.parameters.get("near") if lookup.nearness else ""
        gzip = accepts_gzip(request.headers.get("accept-encoding", ""))
        pretty = is_pretty(request, self._settings)
        return self._reads.prepare(
            lookup, options, match=match, pretty=pretty, cacheable=cacheable, near=near, gzip=gzip, rights=request.rights
        )


def _key_lookup(request: Request) -> Lookup:
    parameters = request.parameters
    if "keys" in parameters:
        return key_lookups.key_names(key_of(request), parameters.get("separator").encode())
    if "recurse" in parameters:
        return key_lookups.key_tree(key_of(request))
    return key_lookups.key(required_key(request), is_raw="raw" in parameters)


def understands(text: str, schema: Schema) -> bool:
    """Whether the filter uses only fields of ``schema``."""
    try:
        compile_filter(text, schema)
    except BadRequest:
        return False
    return True


def service_names(reading: Reading) -> list[str]:
    """The names in a reading of ``SERVICES``."""
    return [value.name for value in reading.views[0].values() if isinstance(value, ServiceSummary)]


def required(name: str, what: str) -> str:
    """Returns a name from the path. Raises 400 with Consul's text if it is empty."""
    if not name:
        raise HttpError(400, f"Missing {what}")
    return name


def is_pretty(request: Request, settings: GatewaySettings) -> bool:
    """Whether to indent the answer: with ``?pretty``, whatever its value, and always in a development agent."""
    return settings.pretty or "pretty" in request.parameters


def render_json(request: Request, value: object, settings: GatewaySettings, *, status: int = 200) -> Answer:
    """An answer with ``value`` as JSON. For endpoints that are not catalog reads."""
    return render_encoded(request, encode_json(value), settings, status=status)


def render_encoded(
    request: Request, body: bytes, settings: GatewaySettings, *, status: int = 200, headers: Sequence[Header] = ()
) -> Answer:
    """An answer with a body that is JSON on one line already."""
    return json_answer(indent_json(body) if is_pretty(request, settings) else body, status=status, headers=headers)
