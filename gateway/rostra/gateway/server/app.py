"""The ASGI application: finds the route in the table, and applies the rules for every request.

The protocol answers catalog reads and most writes without the application. Both use the same ``Table`` and ``Reads``, and send the same
bytes.
"""

from __future__ import annotations

import ipaddress
import logging
from collections.abc import AsyncGenerator, Mapping
from typing import Final
from urllib.parse import quote

from starlette.datastructures import Headers
from starlette.requests import ClientDisconnect
from starlette.requests import Request as StarletteRequest
from starlette.types import Receive, Scope, Send

from rostra.common.rpc.time_slices import begin_request
from rostra.common.views.callers import EVERYBODY
from rostra.errors import RostraError
from rostra.gateway import metrics
from rostra.gateway.api.agent import dns_over_https
from rostra.gateway.api.base.route import Route, Table, allow
from rostra.gateway.console.pages import Console
from rostra.gateway.http.answer import ACL_POLICY, TEXT, VARY, Answer, Header, StreamedAnswer, error_answer, text_answer
from rostra.gateway.http.browsers import WebPages
from rostra.gateway.http.compression import accepts_gzip, compressed
from rostra.gateway.http.request import Parameters, Request, clean_path, decode_path
from rostra.gateway.reads.read import Read
from rostra.gateway.reads.reads import Reads
from rostra.gateway.server.guard import Guard
from rostra.gateway.server.unserved import unserved_answer
from rostra.gateway.settings import GatewaySettings

log = logging.getLogger("rostra.gateway.http")

KEYS: Final = b"/v1/kv/"
READING_METHODS: Final = frozenset({"GET", "HEAD", "OPTIONS"})


class Application:
    """The whole HTTP API as an ASGI application. It applies the rules, then the routes, then answers paths without a route."""

    def __init__(self, table: Table, reads: Reads, rules: Rules, guard: Guard, settings: GatewaySettings) -> None:
        self._guard = guard
        self._table = table
        self._reads = reads
        self._rules = rules
        self._console = Console(settings, rules.pages, self._ask, has_acl=guard.is_on)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            return
        request = StarletteRequest(scope, receive)
        path = decode_path(scope["raw_path"])
        scope["path"] = path
        try:
            client = request.client.host if request.client else ""
            answer: Answer | StreamedAnswer | None = (
                self._rules.refusal(request.method, path, client, request.headers, is_tls=scope.get("scheme") == "https")
                or await self._console.answer(request.method, scope["raw_path"], scope["query_string"], request.headers)
                or redirect(request.method, scope["raw_path"], scope["query_string"])
            )
            if answer is None:
                answer = await self._routed(request, path)
        except ClientDisconnect:
            return
        await self.send(answer, scope, send)

    async def _routed(self, request: StarletteRequest, path: str) -> Answer | StreamedAnswer:
        """The answer of the path's route, or that for a path or method without one."""
        found = self._table.find(path)
        if found is None:
            return unserved_answer(path) or self._with_slash(request, path) or Answer(404)
        prefix, methods = found
        route, allowed = methods.get(request.method), (b"Allow", allow(methods))
        if request.method == "OPTIONS":
            return Answer(200, (allowed, VARY))
        if route is None:
            return text_answer(405, f"method {request.method} not allowed", (allowed,))
        return await self.respond(route, path[len(prefix) :], request)

    def _with_slash(self, request: StarletteRequest, path: str) -> Answer | None:
        """A redirect, if only the slash at the end is missing."""
        if path + "/" not in self._table.by_path:
            return None
        return _moved(request.method, quote(path) + "/", request.scope["query_string"])

    async def respond(self, route: Route, tail: str, request: StarletteRequest) -> Answer | StreamedAnswer:
        """The answer of a route. A ``RostraError`` becomes its answer; the cycle logs any other exception."""
        try:
            parsed = Request(
                method=request.method,
                path=request.scope["path"],
                tail=tail,
                parameters=Parameters(request.scope["query_string"].decode("latin-1")),
                headers=request.headers,
                body=b"" if route.streams_body else await request.body(),
                client=request.client.host if request.client else "",
                raw_path=request.scope["raw_path"],
                stream=request.stream() if route.streams_body else None,
            )
            return await self._admitted(route, parsed)
        except RostraError as error:
            return error_answer(error)

    async def _ask(self, path: str, query: str) -> Answer | StreamedAnswer | None:
        """The answer to a GET without a token. None if the path is not served. Raises ``RostraError``."""
        route = self._table.by_path.get(path, {}).get("GET")
        if route is None or self._rules.is_blocked(path):
            return None
        return await self._admitted(route, Request(path=path, parameters=Parameters(query), raw_path=path.encode()))

    async def _admitted(self, route: Route, request: Request) -> Answer | StreamedAnswer:
        admitted = await self._guard.admit(route, request)
        if route.is_long(request.body):
            await begin_request()
        callers = self._guard.callers_for(route, admitted) if route.method == "GET" and admitted.rights is not EVERYBODY else None
        if callers is not None:
            return await callers.while_current(
                admitted.secret, lambda rights: self._answer(route, admitted.acting(admitted.secret, rights))
            )
        return await self._answer(route, admitted)

    async def _answer(self, route: Route, request: Request) -> Answer | StreamedAnswer:
        read = route.read(request) if route.read is not None else None
        if isinstance(read, Read):
            return await self._reads.answer(read)
        return await route.handle(request)

    async def send(self, answer: Answer | StreamedAnswer, scope: Scope, send: Send) -> None:
        """Sends an answer as ASGI messages. The protocol adds length and date."""
        metrics.FROM_ROUTE.inc()
        if isinstance(answer, StreamedAnswer):
            await self._stream(answer, send)
            return
        if accepts_gzip(Headers(scope=scope).get("accept-encoding", "")):
            answer = await compressed(answer)
        headers = [*answer.headers, *self._rules.headers]
        await send({"type": "http.response.start", "status": answer.status, "headers": headers})
        await send({"type": "http.response.body", "body": answer.body})

    async def _stream(self, answer: StreamedAnswer, send: Send) -> None:
        await send({"type": "http.response.start", "status": 200, "headers": [*answer.headers, *self._rules.headers]})
        await send({"type": "http.response.body", "body": b"", "more_body": True})
        try:
            async for chunk in answer.chunks:
                await send({"type": "http.response.body", "body": chunk, "more_body": True})
        except RostraError as error:
            log.info("stream ended", extra={"error": str(error)})
            if answer.has_end:
                return
        finally:
            if isinstance(answer.chunks, AsyncGenerator):
                await answer.chunks.aclose()  # else what it holds is free only after the next garbage collection
        await send({"type": "http.response.body", "body": b""})


class Rules:
    """Checks that come before the routes, and the headers of each answer."""

    def __init__(self, settings: GatewaySettings, table: Table) -> None:
        self._table = table
        configured = ((name.encode("latin-1"), value.encode("latin-1")) for name, value in settings.response_headers.items())
        self.headers: tuple[Header, ...] = ((ACL_POLICY, settings.acl_default_policy.encode()), *configured)
        self._blocked = tuple(settings.block_endpoints)
        self._writers = tuple(ipaddress.ip_network(network) for network in settings.allow_write_http_from)
        self.pages = WebPages(settings.web_origins, (settings.node_name,), settings.domains, read_only=settings.console.read_only)

    def refusal(self, method: str, path: str, client: str, headers: Mapping[str, str], *, is_tls: bool) -> Answer | None:
        """403 for a blocked endpoint, a write from an address that may not write, or a request that a web page may not make; else None.
        DNS over HTTPS is exempt from the last two, because browsers send these requests themselves."""
        if self.is_blocked(path):
            return text_answer(403, "Endpoint is blocked by agent configuration")
        if path == dns_over_https.PATH:
            return None
        writes = method not in READING_METHODS
        if writes and self._writers and not self._may_write(client):
            return Answer(403, (TEXT, VARY))
        route = self._table.route(method, path) if writes else None
        reason = self.pages.refusal(headers, writes=writes and not (route and route.is_question), is_tls=is_tls)
        return text_answer(403, reason) if reason else None

    def is_blocked(self, path: str) -> bool:
        """Whether a path prefix in ``http_config.block_endpoints`` covers the path."""
        return path.startswith(self._blocked)

    def _may_write(self, client: str) -> bool:
        try:
            address = ipaddress.ip_address(client)
        except ValueError:
            return not client  # a unix socket: its permissions control the access
        return any(address in network for network in self._writers)


def redirect(method: str, raw_path: bytes, query: bytes) -> Answer | None:
    """Redirects a path with empty or dotted segments to the clean one, as Consul's server does; else None. A write of a key is refused
    instead: some clients follow a redirect without the body, and would write an empty value."""
    if not is_redirected(raw_path):
        return None
    clean = clean_path(raw_path)
    if clean.startswith(KEYS) and method not in READING_METHODS:
        return text_answer(400, f"The path must begin with {KEYS.decode()}")
    return _moved(method, quote(clean, safe="/:@!$&'()*+,;=~-._%"), query)


def is_redirected(raw_path: bytes) -> bool:
    """Whether the path is not clean. Behind ``/v1/kv/`` everything is the name of a key, even ``//`` and ``..``."""
    return (b"//" in raw_path or b"/." in raw_path) and not raw_path.startswith(KEYS) and clean_path(raw_path) != raw_path


def _moved(method: str, path: str, query: bytes) -> Answer:
    """A redirect to ``path``, which is escaped. Only the answer to a GET has a text, as in Consul."""
    location = path + (f"?{query.decode('latin-1')}" if query else "")
    where: Header = (b"Location", location.encode("latin-1", "replace"))
    if method != "GET":
        return Answer(301, (where,))
    text = location.replace("&", "&amp;").replace('"', "&#34;").replace("'", "&#39;").replace("<", "&lt;").replace(">", "&gt;")
    body = f'<a href="{text}">Moved Permanently</a>.\n\n'.encode()
    return Answer(301, ((b"Content-Type", b"text/html; charset=utf-8"), where), body)
