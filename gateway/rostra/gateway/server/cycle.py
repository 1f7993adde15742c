"""The steps of every request after its head is parsed: rules, token, route, response. The *rules* refuse blocked endpoints, writes from
forbidden addresses, and requests from foreign web pages. The *guard* resolves the token and checks its permissions.

Any request can be served in a task (``_serve``). But a task costs more than the most frequent requests themselves. So if the token's
permissions are already known, two kinds of reads run without one:

- A *view read* is served from the views of this process.
- A *small read* gets a few records directly from the catalog. Its *template* holds everything that the route and the query determine, and
  is reused for any name in the path.

Every write runs in a task, because avoiding that would save at most a tenth.

docs/design/gateway.md#read-paths lists all paths.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Container
from functools import partial
from typing import Final

from msgspec import field
from msgspec.structs import replace

from rostra.common.tracing.steps import NO_STEP, SPANS, STEP, Step, is_recording
from rostra.common.tracing.traces import ID_KEY, PARENT_KEY, STATE_KEY, accept
from rostra.gateway.api.base.route import Route
from rostra.gateway.http.response import HttpResponse, StreamedResponse
from rostra.gateway.reads.read import Read
from rostra.gateway.reads.templates import KeyReadTemplate, ReadTemplate, template_of
from rostra.gateway.server.last_responses import CacheMiss
from rostra.gateway.server.refused_writes import log_refused_write
from rostra.gateway.server.reply import ClientGone, ResponseWriter
from rostra.gateway.server.request_log import StartedRequest
from rostra.gateway.server.view_reads import KeyViewRead, ViewRead
from rostra.views.access.callers import TokenPermissions

STREAM_BUFFER_BYTES: Final = 256 * 1024
"""Buffered bytes of a streamed body at which reading from the client pauses."""
SPAN_METHODS: Final = frozenset({"CONNECT", "DELETE", "GET", "HEAD", "OPTIONS", "PATCH", "POST", "PUT", "QUERY", "TRACE"})
"""The methods that a span may name, by the conventions of OpenTelemetry."""


class RequestCycle(ResponseWriter):
    """One request and its response. If ``preset_response`` is set, that response is sent, and all steps are skipped."""

    preset_response: HttpResponse | None = None
    streams_body: bool = False
    awaits_continue: bool = False
    excess_bytes: int = 0
    """The memory that a blocking query with a long head takes beyond the usual. ``long_queries`` limits the total."""
    is_from_memo: bool = False
    """Whether the head was recognized without parsing, by the *memo*, a cache of known requests."""
    is_started: bool = False
    logged: StartedRequest | None = None
    """The request's entry for the request log, if that is enabled."""
    step: Step | None = None
    """The tracing step of a traced request, if it has a span or calls other services."""
    read_path: str = "route"
    """What serves the request: ``view``, ``catalog`` or ``route``."""
    _body: bytearray = field(default_factory=bytearray)
    _is_body_complete: bool = False
    _body_arrived: asyncio.Event | None = None
    _view_read: ViewRead | None = None

    # The body

    def receive_body(self, part: bytes, *, is_last: bool = False) -> None:
        """Buffers a part of the body. Drops it if the response has already started, or if the request is a GET, which may block for
        minutes."""
        if part and not self.response_started and self.head.method != "GET":
            self._body += part
        self._is_body_complete = is_last
        if self._body_arrived is not None:
            self._body_arrived.set()

    @property
    def is_full(self) -> bool:
        """Whether the handler must read the body before more of it is received."""
        return self.streams_body and len(self._body) > STREAM_BUFFER_BYTES

    async def _body_parts(self) -> AsyncIterator[bytes]:
        arrived = self._body_arrived = asyncio.Event()
        while not self.is_gone:
            if self._body:
                part, self._body = bytes(self._body), bytearray()
                self._protocol.adjust_reading()
                yield part
            elif self._is_body_complete:
                return
            else:
                arrived.clear()
                await arrived.wait()
        raise ClientGone

    # The steps

    def start(self) -> None:
        """Runs the request's steps once they can start. Called when this request is next on its connection, and again when its body is
        complete. A GET does not wait for its body."""
        head, route, protocol = self.head, self.head.route, self._protocol
        if self.is_started or not (self._is_body_complete or self.streams_body or head.method == "GET" or self.preset_response is not None):
            return
        self.is_started = True
        try:
            headers = head.headers
            if ID_KEY in headers or PARENT_KEY in headers:
                self.trace = accept(headers.get(ID_KEY, ""), headers.get(PARENT_KEY, ""), headers.get(STATE_KEY, ""))
            if SPANS.start is not None:
                method = head.method if head.method in SPAN_METHODS else "HTTP"
                span = SPANS.start("gateway", f"{method} {route.path}" if route else method, self.trace)
                self.trace, self.step = span.trace, Step(span.trace, span)
            is_read_only = route is not None and route.is_read_only
            preset_response = self.preset_response or self.listener.rules.refusal(
                head.method, head.path, protocol.peer, headers, is_tls=protocol.is_tls, is_read_only=is_read_only
            )
            if preset_response is not None:
                self.send(preset_response)
            elif route is None or not ((route.read and self._start_without_task(route)) or self.resend_last_response()):
                self.serve_in_task()
        except Exception as error:
            self.fail(error)

    def resend_last_response(self, statuses: Container[int] | None = None) -> bool:
        """Resends the route's last response if neither its version nor the token's permissions have changed. Otherwise returns False, and
        the response is cached when it is sent. ``statuses`` are those to cache; by default, all that report a result."""
        route = self.head.route
        if route is None or route.version is None or (self._body and route.is_long(self._body)):
            return False
        if self.trace and is_recording():  # a recorded trace must show the call to the service
            return False
        listener, unchecked = self.listener, self.head.request(bytes(self._body), self._protocol.peer)
        if (version := route.version(unchecked)) is None or (request := listener.guard.admit_now(route, unchecked)) is None:
            return False
        if (key := listener.router.response_key(self.head, request)) is None:
            return False
        if (response := listener.last_responses.find(key, (version, request.permissions))) is None:
            self._miss = CacheMiss(key, version, partial(route.version, unchecked), request, statuses or (200, *route.result_statuses))
            return False
        listener.defer(partial(self.send, response))
        return True

    def _start_without_task(self, route: Route) -> bool:
        """Starts the request as a view read or a small read. Returns False if it needs a task."""
        listener = self.listener
        is_shared = route.read_shared_by is not None
        known_template = None if is_shared else listener.router.template(self.head)
        if (known_template or is_shared) and self._start_known_read(known_template):
            return True
        request = listener.guard.admit_now(route, self.head.request(bytes(self._body), self._protocol.peer))
        if request is None:
            return False
        read = listener.router.prepare(self.head, request)
        if read is None:
            return False
        if isinstance(read, KeyReadTemplate):
            return self._start_small_read(read, request.secret, request.permissions)
        # A nonzero ``results.index`` means that views have served this read before, so they serve it again. Otherwise a small read is tried
        # first.
        if (
            read.results.index
            or (template := template_of(read)) is None
            or not self._start_small_read(template, request.secret, request.permissions)
        ):
            self._read_views(read, request.permissions)
        return True

    def _start_known_read(self, template: ReadTemplate | None) -> bool:
        """Serves a read with the prepared read or the template of an earlier request, and skips the steps that produced it. Returns False
        if that is not possible. No permission check is needed here: the permissions of these reads only hide records, or are checked by the
        catalog. ``template`` is None for a route with shared reads, which needs one only if views have not served the read."""
        guard, router, head = self.listener.guard, self.listener.router, self.head
        if head.parameters is None:
            return False
        secret = guard.secret_in(head.parameters, head.headers)
        if (permissions := guard.permissions_now(secret)) is None:
            return False
        if template is None and (read := router.known_read(head, permissions)) is not None and read.results.index:
            self._read_views(read, permissions)
            return True
        if (template := template or router.template(head)) is None:
            return False
        # A key that is read repeatedly is served from a view. The reads of one loop iteration share a barrier.
        is_repeated = (
            isinstance(template, KeyReadTemplate)
            and self.listener.small_reads.is_repeated(head, template)
            and not (self.trace and is_recording())
        )
        if is_repeated and (read := router.key_read(head, secret, permissions)) is not None:
            self.read_path = "view"
            fallback = partial(self._read_key_from_catalog, template, secret, permissions)
            self.listener.batches[template.consistency].join(KeyViewRead(self, read, permissions, fallback, _may_block=False))
            return True
        return self._start_small_read(template, secret, permissions)

    def _read_key_from_catalog(
        self, template: ReadTemplate, secret: str, permissions: TokenPermissions, *, may_block: bool = False
    ) -> None:
        if not (permissions.is_current and self._start_small_read(template, secret, permissions)):
            self.serve_in_task(may_block=may_block)

    def _read_views(self, read: Read, permissions: TokenPermissions) -> None:
        self.read_path = "view"
        self._view_read = ViewRead(self, read, permissions, self._continue_in_task, _may_block=read.options.index > 0)
        self._view_read.start()

    def _continue_in_task(self, *, may_block: bool) -> None:
        """Continues a view read that must wait, or is slow to render."""
        if self._view_read is not None:
            self.send_later(partial(self._serve_prepared, *self._view_read.prepared, may_block=may_block))

    async def _serve_prepared(self, read: Read, admitted: TokenPermissions, *, may_block: bool) -> HttpResponse | StreamedResponse:
        """Serves a read without repeating the steps that prepared it, unless the token's permissions have changed since."""
        listener, head = self.listener, self.head
        assert head.parameters is not None
        secret = listener.guard.secret_in(head.parameters, head.headers)

        def serve(permissions: TokenPermissions | None) -> Awaitable[HttpResponse | StreamedResponse]:
            return listener.reads.serve(read, may_block=may_block) if permissions is admitted else self._serve(may_block=may_block)

        if (permissions := listener.guard.permissions_now(secret)) is not admitted:
            return await serve(permissions)
        STEP.set(self._own_step() if self.trace else NO_STEP)
        return await listener.guard.continue_read(secret, serve)

    def _start_small_read(self, template: ReadTemplate, secret: str, permissions: TokenPermissions) -> bool:
        self.read_path = "catalog"
        if self.listener.small_reads.start(self, template, secret, permissions):
            return True
        self.read_path = "route"
        return False

    def _own_step(self) -> Step:
        if self.step is None:
            self.step = Step(self.trace)
        return self.step

    def serve_in_task(self, *, may_block: bool = True) -> None:
        """Runs the steps after the rules in a task. This is also the fallback for a read that could not be served without one."""
        self.send_later(partial(self._serve, may_block=may_block))

    async def _serve(self, *, may_block: bool) -> HttpResponse | StreamedResponse:
        listener, head = self.listener, self.head
        STEP.set(self._own_step() if self.trace else NO_STEP)
        if (response := await listener.router.serve_without_route(head)) is not None:
            return response
        assert head.route is not None
        request = head.request(b"" if self.streams_body else bytes(self._body), self._protocol.peer)
        if self.streams_body:
            request = replace(request, stream=self._body_parts())
        if self._miss is not None and listener.guard.secret_of(request) != self._miss.request.secret:
            self._miss = None  # the agent's default token was replaced before the task started
        return await listener.guard.act_for(head.route, request, partial(listener.router.serve, head, may_block=may_block))

    # Completion

    def _on_error(self, response: HttpResponse) -> None:
        log_refused_write(self.listener.refusal_log, self.head, self._body, self._protocol.peer, response)

    @property
    def may_run_indefinitely(self) -> bool:
        """Whether the request is a waiting blocking query or has a streamed response."""
        return self.is_stream or (self._view_read is not None and self._view_read.is_parked)

    def finish_trace(self, start: bytes) -> None:
        """Finishes the tracing step. ``start`` is the start of the response, or empty if the client left before it was complete."""
        assert self.step is not None
        head = self.head
        if self.step.span is None:
            self.step.trace = ""
            return
        attributes: dict[str, str | int] = {
            "http.request.method": head.method if head.method in SPAN_METHODS else "_OTHER",
            "url.scheme": "https" if self._protocol.is_tls else "http",
            "url.path": head.route.path if head.route else "/REDACTED",  # the true path may have a key or a token
        }
        if head.method and head.method not in SPAN_METHODS:
            attributes["http.request.method_original"] = head.method
        if head.route:
            attributes["http.route"] = head.route.path
        if start:
            attributes["http.response.status_code"] = int(start[9:12])
        self.step.end(start[9:12].decode() if start[9:10] == b"5" else "", **attributes)

    def cancel(self) -> None:
        super().cancel()
        if self.step is not None:
            self.finish_trace(b"")
        if self._view_read is not None:
            self._view_read.cancel()
        if self._body_arrived is not None:
            self._body_arrived.set()
        self.release()

    def release(self) -> None:
        """Called when the request is finished. Drops the rest of the body, and breaks a reference cycle, so that nothing waits for the
        garbage collector."""
        self._body.clear()
        self._view_read = None
