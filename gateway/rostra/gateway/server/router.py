"""Finds the route of a request and runs it. Also handles the paths without a route: the console, redirects and errors.

The router caches two things for later requests: the *prepared read* for each URL, and the read *template* for each route and query, which
applies to any name in the path. A prepared read (``Read``) is served from views. A template serves a key, a service or a node directly from
the catalog. The ``Guard`` checks a request's token, and ``Rules`` refuses blocked endpoints.
"""

from collections.abc import Awaitable, Mapping
from functools import partial
from typing import Final
from urllib.parse import quote

from msgspec import Struct
from msgspec.structs import replace

from rostra.common.first_use import lazy_proxy, load
from rostra.common.listener.write_queue import WriteQueue
from rostra.common.loop.time_slices import start_request, take_turn
from rostra.errors import Unavailable
from rostra.gateway.api.base.remote_datacenters import other_datacenter
from rostra.gateway.api.base.route import Route, Table, allow_header
from rostra.gateway.http.heads import RequestRefused, split_target
from rostra.gateway.http.request import NO_PARAMETERS, Parameters, Request, clean_path, decode_path
from rostra.gateway.http.response import VARY, Header, HttpError, HttpResponse, StreamedResponse, text_response
from rostra.gateway.reads.read import Read
from rostra.gateway.reads.reads import Reads
from rostra.gateway.reads.resultsets import MAX_RESULT_SETS
from rostra.gateway.reads.templates import KeyReadTemplate, ReadTemplate, template_of
from rostra.gateway.server.guard import Guard
from rostra.gateway.server.rules import READING_METHODS, Rules
from rostra.gateway.server.unserved import unserved_response
from rostra.gateway.settings import GatewaySettings
from rostra.views.access.callers import TokenPermissions
lazy from rostra.gateway.console.pages import Console

KV_PATH: Final = b"/v1/kv/"
_KEY_PATH_PREFIXES: Final = (KV_PATH, b"/v1/kv-history/", b"/v1/operator/kv-history/")
QUEUED_PATHS: Final = ("/v1/kv/", "/v1/txn", "/v1/catalog/register", "/v1/catalog/deregister", "/v1/session/create", "/v1/session/destroy/")
"""Writes to these paths use the write queue, which limits concurrent writes, like their gRPC counterparts
(``rostra.common.listener.rate_limited_methods``)."""
MAX_PREPARED: Final = MAX_RESULT_SETS
"""Maximum number of prepared reads. A full table is cleared."""
MAX_PREPARED_BYTES: Final = 2048
"""The read of a request is not cached if its URL and its ``READ_HEADERS`` are longer."""
READ_HEADERS: Final = frozenset({"accept-encoding", "x-consul-namespace", "x-consul-partition"})
"""All headers that ``Route.read`` may use. The handler of a route with a version may use ``Accept`` too."""
UNSHARED_PARAMETERS: Final = frozenset({"index", "hash", "consistent"})
"""A request with one of these never gets a last response: it must wait for a change, or for a quorum."""


class Head(Struct, frozen=True):
    """A parsed head, and the route that it names. It depends only on the bytes of the head, so requests can share it. ``url`` is the target
    as the client wrote it; the other fields are those of ``Request``."""

    method: str = ""
    url: bytes = b""
    headers: Mapping[str, str] = {}
    raw_path: bytes = b""
    path: str = ""
    query: bytes = b""
    parameters: Parameters | None = None
    """None if the query is invalid. That is an error only for a request that has a route."""
    route: Route | None = None
    tail: str = ""

    def request(self, body: bytes, client: str) -> Request:
        """Returns the request with this head. Raises 400 if the query is invalid."""
        parameters = Parameters(self.query.decode("latin-1")) if self.parameters is None else self.parameters
        return Request(self.method, self.path, self.tail, parameters, self.headers, body, client, self.raw_path)


class Router:
    """The routes of one listener."""

    def __init__(self, table: Table, reads: Reads, rules: Rules, guard: Guard, settings: GatewaySettings, writes: WriteQueue) -> None:
        self.prepared: dict[tuple[object, ...], Read] = {}
        self.templates: dict[tuple[object, ...], ReadTemplate] = {}
        self._key_reads: dict[tuple[object, ...], Read | None] = {}
        """The prepared reads of keys that are requested repeatedly, and so are served from views."""
        self._targets: dict[bytes, Head] = {}
        """Cached heads for request targets that have no name and no query. There is at most one for each route."""
        self._table = table
        self._reads = reads
        self._writes = writes
        self._rules = rules
        self._guard = guard
        self._datacenter = settings.datacenter
        self._console_path = settings.console.content_path.encode()
        self._console = lazy_proxy("the web console", lambda: Console(settings, rules.pages, self._get_anonymously, has_acl=guard.is_on))

    def head(self, method: str, url: bytes, headers: Mapping[str, str]) -> Head:
        """Parses the request target, and finds its route. Raises ``RequestRefused`` for an invalid target, or if the route cannot be
        loaded."""
        if (known := self._targets.get(url)) is not None and known.method == method:
            return replace(known, headers=headers)
        raw_path, query = split_target(url)
        path = decode_path(raw_path)
        try:
            prefix, methods = self._table.find(path) or ("", {})
        except Unavailable as error:
            raise RequestRefused("not_loaded", 503, str(error)).with_headers(headers) from None
        route = None if is_redirected(raw_path) else methods.get(method)
        try:
            parameters = Parameters(query.decode("latin-1")) if query else NO_PARAMETERS
        except HttpError:
            parameters = None
        head = Head(method, url, headers, raw_path, path, query, parameters, route, path[len(prefix) :])
        if route is not None and not head.tail and url == path.encode():
            self._targets[url] = replace(head, headers={})
        return head

    def without_blocking(self, head: Head) -> Head | None:
        """Returns the head of the same request without its blocking parameters, or None if it is not a blocking query."""
        if not is_blocking(head):
            return None
        remaining = [part for part in head.query.split(b"&") if not _is_blocking_parameter(part)]
        return self.head("GET", head.raw_path + b"?" + b"&".join(remaining), head.headers)

    def template(self, head: Head) -> ReadTemplate | None:
        """Returns the template of an earlier request with this route and query, or None."""
        if head.route is None:
            return None
        return self.templates.get((head.route.path, head.query, _read_header_values(head.headers)))

    def known_read(self, head: Head, permissions: TokenPermissions) -> Read | None:
        """Returns the read that an earlier request for this URL has prepared, or None."""
        return self.prepared.get(_cache_key(head, permissions))

    def key_read(self, head: Head, secret: str, permissions: TokenPermissions) -> Read | None:
        """Returns the prepared read of one key from its view. Raises ``PermissionDenied``."""
        cache_key = _cache_key(head, permissions)
        if cache_key not in self._key_reads and head.route is not None and head.route.read_view is not None:
            if len(self._key_reads) >= MAX_PREPARED:
                self._key_reads.clear()
            self._key_reads[cache_key] = head.route.read_view(head.request(b"", "").with_token(secret, permissions))
        return self._key_reads.get(cache_key)

    def prepare(self, head: Head, request: Request) -> Read | KeyReadTemplate | None:
        """Returns the prepared read for an authorized request, or None if it needs its route's handler.

        Equal requests share the read if they have the same permissions, or if their tokens see the same records and the route permits
        sharing. Also caches the read's template, for requests with other names.
        """
        if head.route is None or head.route.read is None:
            return None
        cache_key = _cache_key(head, request.permissions)
        varying = cache_key[2]
        read: Read | KeyReadTemplate | None = self.prepared.get(cache_key)
        if read is None and (read := head.route.read(request)) is not None:
            if len(head.url) + sum(map(len, filter(None, varying))) > MAX_PREPARED_BYTES:
                return read
            if max(len(self.prepared), len(self.templates)) >= MAX_PREPARED:
                self.clear_caches()
            if isinstance(read, Read):
                self.prepared[cache_key] = read
            if (template := read if isinstance(read, KeyReadTemplate) else template_of(read)) is not None:
                self.templates[head.route.path, head.query, varying] = template
        return read

    def response_key(self, head: Head, request: Request) -> object:
        """Returns the key under which requests share the last response of a route with a version. Returns None if this request is too long,
        has one of the ``UNSHARED_PARAMETERS``, or names another datacenter."""
        parameters = head.parameters
        if parameters is None or not UNSHARED_PARAMETERS.isdisjoint(parameters):
            return None
        if "dc" in parameters and other_datacenter(parameters.get("dc"), self._datacenter):
            return None
        varying = (head.headers.get("accept"), *_read_header_values(head.headers))
        size = len(head.url) + len(request.secret) + len(request.body) + sum(map(len, filter(None, varying)))
        return None if size > MAX_PREPARED_BYTES else (head.method, head.url, request.secret, varying, request.body)

    def clear_caches(self) -> None:
        """Drops what earlier requests have prepared."""
        self.prepared.clear()
        self.templates.clear()
        self._key_reads.clear()

    def serve(self, head: Head, request: Request, *, may_block: bool = True) -> Awaitable[HttpResponse | StreamedResponse]:
        """Runs the route of an authorized request, and returns its response. Raises ``RostraError``."""
        assert head.route is not None
        # A trivial handler costs less than waiting for a time slice of the event loop.
        if head.route.is_trivial and not head.query:  # with ?dc, it calls a server
            return head.route.handle(request)
        is_queued = head.method not in READING_METHODS and (head.path.startswith(QUEUED_PATHS) or head.route.is_queued)
        run = self._run_queued if is_queued and self._writes.covers(request.parameters.get("dc")) else self._run
        return run(head, request, may_block=may_block)

    async def _run_queued(self, head: Head, request: Request, *, may_block: bool) -> HttpResponse | StreamedResponse:
        size = len(request.body)
        if not self._writes.try_start(size):
            await self._writes.wait(size)
        try:
            return await self._run(head, request, may_block=may_block)
        finally:
            self._writes.finish(size)

    async def _run(self, head: Head, request: Request, *, may_block: bool) -> HttpResponse | StreamedResponse:
        assert head.route is not None
        if request.body and head.route.is_long(request.body):
            await start_request()
        read = head.route.read and self.prepare(head, request)
        if read is None and head.method == "GET":
            await take_turn(head.route.path)
        return await (self._reads.serve(read, may_block=may_block) if isinstance(read, Read) else head.route.handle(request))

    async def serve_without_route(self, head: Head) -> HttpResponse | StreamedResponse | None:
        """Returns a response that needs neither a token nor a route. Returns None if the head's route must serve the request."""
        page: HttpResponse | StreamedResponse | None = None
        if head.raw_path == b"/" or (head.raw_path + b"/").startswith(self._console_path):
            await load("the web console", "rostra.gateway.console.pages")
            page = await self._console.handle(head.method, head.raw_path, head.query, head.headers)
        if page is not None or head.route is not None:
            return page
        if is_redirected(head.raw_path):
            return _to_clean_path(head)
        found = self._table.find(head.path)
        if found is None:
            lacks_slash = head.path + "/" in self._table.by_path
            unserved = unserved_response(head.path, has_access_control=self._guard.is_configured)
            return unserved or (_redirect(head, quote(head.path) + "/") if lacks_slash else HttpResponse(404))
        allowed = (b"Allow", allow_header(found[1]))
        if head.method == "OPTIONS":
            return HttpResponse(200, (allowed, VARY))
        return text_response(405, f"method {head.method} not allowed", (allowed,))

    async def _get_anonymously(self, path: str, query: str) -> HttpResponse | StreamedResponse | None:
        """Serves a GET without a token, for the console's initial data. Returns None if the path is not served. Raises ``RostraError``."""
        await self._table.load()
        head = self.head("GET", f"{path}?{query}".encode("latin-1"), {})
        if head.route is None or self._rules.is_blocked(path):
            return None
        return await self._guard.act_for(head.route, head.request(b"", ""), partial(self.serve, head))


def _read_header_values(headers: Mapping[str, str]) -> tuple[str | None, ...]:
    return () if READ_HEADERS.isdisjoint(headers) else tuple(map(headers.get, READ_HEADERS))


def _cache_key(head: Head, permissions: TokenPermissions) -> tuple[bytes, object, tuple[str | None, ...]]:
    # If the route permits sharing, the key has the token's *visible set*, which is equal for tokens that may read the same records of this
    # topic kind. Otherwise it has the permissions object.
    kind = head.route and head.route.read_shared_by
    return head.url, (kind and permissions.visible.get(kind)) or permissions, _read_header_values(head.headers)


def is_redirected(raw_path: bytes) -> bool:
    """Whether the path has empty or dot segments. After ``/v1/kv/`` and similar prefixes, everything is part of a key, even ``//`` and
    ``..``."""
    return not raw_path.startswith(_KEY_PATH_PREFIXES) and clean_path(raw_path) != raw_path


def _to_clean_path(head: Head) -> HttpResponse:
    """Redirects a path with empty or dotted segments to the clean one, as Consul's server does. A write of a key is refused instead: some
    clients follow a redirect without the body, and would write an empty value."""
    clean = clean_path(head.raw_path)
    if clean.startswith(KV_PATH) and head.method not in READING_METHODS:
        return text_response(400, f"The path must start with {KV_PATH.decode()}")
    return _redirect(head, quote(clean, safe="/:@!$&'()*+,;=~-._%"))


def _redirect(head: Head, path: str) -> HttpResponse:
    """Returns a redirect to the escaped ``path``. Only the response to a GET has a text, as in Consul."""
    location = path + (f"?{head.query.decode('latin-1')}" if head.query else "")
    where: Header = (b"Location", location.encode("latin-1", "replace"))
    if head.method != "GET":
        return HttpResponse(301, (where,))
    text = location.replace("&", "&amp;").replace('"', "&#34;").replace("'", "&#39;").replace("<", "&lt;").replace(">", "&gt;")
    body = f'<a href="{text}">Moved Permanently</a>.\n\n'.encode()
    return HttpResponse(301, ((b"Content-Type", b"text/html; charset=utf-8"), where), body)


def is_blocking(head: Head) -> bool:
    """Returns whether the request is a blocking query."""
    return head.method == "GET" and any(map(_is_blocking_parameter, head.query.split(b"&")))


def _is_blocking_parameter(parameter: bytes) -> bool:
    return parameter.partition(b"=")[0] in (b"index", b"hash")
