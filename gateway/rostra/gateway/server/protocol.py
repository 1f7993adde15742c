"""One HTTP connection: uvicorn's httptools protocol with our limits, which answers most requests itself (docs/design/gateway.md).

A request takes one of four ways, the cheapest that can answer it. All four send the same bytes:

1. **Memo** (``_answer_from_memo``): a request whose head is known byte for byte is a known read, and needs no parser.
2. **Catalog read** (``ReadCycle``): parsed in full, answered from the views without a task. A single key (``KeyCycle``) is answered the
   same way by the catalog.
3. **Write** (``WriteCycle``): its handler runs without ASGI.
4. **Application** (``ApplicationCycle``): everything else, through ASGI and Starlette.

Only the full parser fills the memo. It adds heads of reads without a body and without an index, on connections that stay open. The memo is
used only if a chunk is exactly one known head, and no other request of the connection is in progress.

Answers are sent in the order of the requests. While a client does not read what it was sent, none of its further requests is read or
started.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final, cast

import httptools
from uvicorn.protocols.http.flow_control import FlowControl
from uvicorn.protocols.http.httptools_impl import HttpToolsProtocol
from uvicorn.protocols.utils import get_local_addr, get_remote_addr, is_ssl

from rostra.common.model.consistency import Consistency
from rostra.common.views.callers import Rights
from rostra.errors import RostraError
from rostra.gateway import metrics
from rostra.gateway.http.answer import CLOSES, KEEPS, KEEPS_OLD, Answer, error_answer, text_answer
from rostra.gateway.http.body_limits import BodyLimit
from rostra.gateway.http.heads import CONTINUE, Refused, awaits_continue, bad_request, check_head, has_body, split_target
from rostra.gateway.http.request import Parameters, Request, decode_path
from rostra.gateway.reads.key_get import KeyGet
from rostra.gateway.reads.read import Read
from rostra.gateway.server.app import is_redirected
from rostra.gateway.server.cycles import ApplicationCycle, ReadCycle, ReadyCycle
from rostra.gateway.server.handling import WriteCycle, prepare_write
from rostra.gateway.server.key_gets import KeyCycle, Known, check_key
from rostra.gateway.server.known_writes import METHODS, KnownWrite
from rostra.gateway.server.request_log import StartedRequest, started

if TYPE_CHECKING:
    from rostra.gateway.server.door import Door

Cycle = ApplicationCycle | WriteCycle | ReadyCycle
TASKS: Final = (ApplicationCycle, WriteCycle)
"""Cycles whose answer may take long, and that may finish when the connection ends."""

MEMO_HEAD_BYTES: Final = 2048
"""Longer heads are not kept in the memo."""
MESSAGE_SLACK_BYTES: Final = 64 * 1024
"""Bytes that the framing of a chunked body may add."""
STREAM_BUFFER_BYTES: Final = 256 * 1024
"""Buffered bytes of a streamed body at which reading from the client pauses."""
STILL_SENDING: Final = frozenset({"header_bytes", "body_bytes"})
"""Reasons for a refusal after which most clients go on sending."""
LINGER_S: Final = 1.0
"""How long the socket stays open after such a refusal; what arrives is dropped. If a packet met a closed socket, the client would lose the
answer before it reads it (RFC 9112 section 9.6)."""
NAMESPACE: Final = b"x-consul-namespace"
PARTITION: Final = b"x-consul-partition"
LANGUAGE: Final = b"accept-language"
ORIGIN: Final = b"origin"
NO_BODY: Final = BodyLimit(0)
HALF_OPEN_S: Final = 10.0
"""How long a client that has closed its sending side is still answered."""
BEGINNING: Final = b"HTTP/1.1 "
PROBE_S: Final = 0.005
"""Time between the first two bytes of a probe. It doubles with each further one."""
NO_QUEUE: Final[deque[Any]] = deque(maxlen=0)
"""Shared by all connections without a queued request, because a deque takes most of a KiB."""
NOTHING: Final[dict[Any, Any]] = {}


class Flow(FlowControl):
    """Flow control of one connection. Creates the event for ``drain`` only when a task has to wait."""

    def __init__(self, transport: asyncio.Transport) -> None:
        self._transport = transport
        self.read_paused = False
        self.write_paused = False
        self._writable: asyncio.Event | None = None

    async def drain(self) -> None:
        while self.write_paused:
            if self._writable is None:
                self._writable = asyncio.Event()
            await self._writable.wait()

    def pause_writing(self) -> None:
        self.write_paused = True
        self._writable = None

    def resume_writing(self) -> None:
        self.write_paused = False
        if self._writable is not None:
            self._writable.set()


class HttpProtocol(HttpToolsProtocol):
    """One connection; see the module. ``door`` is shared by all connections.

    A parked blocking query consists of this object and little else. So parts that most connections never need are created on demand.
    """

    __slots__ = (
        "_begun",
        "_body_bytes",
        "_body_limit",
        "_current",
        "_in_body",
        "_in_message",
        "_lingers",
        "_logged",
        "_memo_candidates",
        "_message_bytes",
        "_queue",
        "_starting",
        "_wants_upgrade",
        "_write_headers",
        "active",
        "door",
        "peer",
        "quiet_since",
        "refused",
        "sent_ahead",
    )

    def __init__(self, door: Door) -> None:
        super().__init__(config=door.config, server_state=door.state, app_state=NOTHING)
        self.door = door
        self.access_log = False
        self.pipeline = NO_QUEUE  # uvicorn's queue is not used: ``_queue`` keeps the order
        self.peer = ""
        self.refused = False
        self.sent_ahead = 0
        self.quiet_since = 0.0
        self.active = True
        self._queue: deque[Cycle] = NO_QUEUE
        self._logged: dict[Cycle, StartedRequest] = NOTHING
        self._current: Cycle | None = None
        self._in_message = False
        self._in_body = False
        self._lingers = False
        self._message_bytes = 0
        self._body_bytes = 0
        self._begun = 0
        self._memo_candidates: list[Known] = []
        self._write_headers: Mapping[str, str] | None = None
        self._starting = False
        self._body_limit: BodyLimit | None = NO_BODY
        """None while the handler reads the body as a stream."""
        self._wants_upgrade = False

    # The connection

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        self.transport = transport
        self.connections.add(self)
        self.flow = Flow(transport)
        self.server, self.client = get_local_addr(transport), get_remote_addr(transport)
        self.scheme = "https" if is_ssl(transport) else "http"
        transport.set_write_buffer_limits(high=self.door.limits.write_buffer_bytes)
        self.peer = self.client[0] if self.client else ""
        if not self.door.enter(self):
            self._refuse("connections", 429, "Too many connections of this address")

    def connection_lost(self, exc: Exception | None) -> None:
        self.door.leave(self)
        for cycle in (self._current, *self._queue):
            if cycle is not None:
                cycle.cancel()
        self._current, self.cycle = None, None  # type: ignore[assignment]
        self._queue = NO_QUEUE
        self._logged = NOTHING
        super().connection_lost(exc)

    def finish(self) -> asyncio.Future[None] | None:
        """Ends the connection. If an answer is being made, the connection ends after it; the returned future is then done."""
        current = self._current
        if isinstance(current, TASKS) and not current.is_stream and (end := current.end()) is not None:
            current.connection = CLOSES
            self._queue = NO_QUEUE
            return end
        self.transport.close()
        return None

    # Bytes in

    def data_received(self, data: bytes) -> None:
        if self.refused:
            return
        self.active = True
        if self._current is None and not self._in_message and not self._queue:
            known = self.door.memo.get(data)
            if known is not None and known.rights.is_current and not self.flow.write_paused:
                self._answer_from_memo(known, data)
                return
            if data.startswith(METHODS) and (write := self.door.known_writes.find(data)) is not None and self._start_known_write(write):
                return
        idle, begun = not self._in_message and self._current is None, self._begun
        self._memo_candidates = []
        self._message_bytes += len(data)
        if self._parse(data):
            self._check_size()
            if idle and self._begun == begun + 1 and not self._in_message and len(data) <= MEMO_HEAD_BYTES:
                for known in self._memo_candidates:
                    self.door.remember(bytes(data), known)
                if self._write_headers is not None:
                    self.door.remember_write(bytes(data), self._write_headers)
            self._write_headers = None

    def _start_known_write(self, write: KnownWrite) -> bool:
        """Starts a write whose headers are known. Returns False if it must be parsed. Nothing else is in progress on the connection."""
        path, _, query = write.url.partition(b"?")
        cycle = None if self.flow.write_paused else prepare_write(self, write.method, path.decode(), path, query, write.headers, KEEPS)
        if cycle is None:
            return False
        if self.door.request_log.is_enabled():
            self._log_begin(cycle, started(write.method, write.url))
        cycle.body, cycle.is_whole = write.body, True
        self._current = cycle
        cycle.start()
        return True

    def _answer_from_memo(self, known: Known, head: bytes) -> None:
        """Answers a head from the memo. The connection stays open, and nothing else is in progress on it."""
        door, (read, secret, rights) = self.door, known
        door.from_memo += 1
        request = started(b"GET", head.split(b" ", 2)[1]) if door.request_log.is_enabled() else None
        if isinstance(read, Read) and read.consistency is Consistency.STALE and not read.near and (encoded := door.cached_response(read)):
            self.transport.write(encoded)
            door.busy_poll.answered()
            if request is not None:
                door.request_log.add(request, encoded, self.client)
            return
        cycle = KeyCycle(self, read, KEEPS, secret, rights) if isinstance(read, KeyGet) else ReadCycle(self, read, KEEPS, secret, rights)
        if request is not None:
            self._log_begin(cycle, request)
        self._current = cycle
        cycle.start()

    def eof_received(self) -> bool:  # type: ignore[override]
        """The client sends no more, but may still read. Requests in progress are answered, unless the current one is parked or has a
        streamed answer: such a client is mostly gone for good."""
        current = self._current
        if current is None or self._in_message or self._has_no_end(current):
            return False
        self._close_after_answers()
        asyncio.get_running_loop().call_later(HALF_OPEN_S, self.transport.close)
        if isinstance(current, ReadyCycle) or (isinstance(current, ApplicationCycle) and current.scope["method"] == "GET"):
            self._probe(current)
        return True

    def _probe(self, cycle: Cycle) -> None:
        """Finds out whether anybody waits for the answer to a read, by sending the bytes that every answer begins with one by one. A client
        that is gone resets the connection after the first, so the next fails and the read is cancelled."""
        if cycle is self._current and not cycle.response_started and self.sent_ahead < len(BEGINNING) and not self.transport.is_closing():
            self.transport.write(BEGINNING[self.sent_ahead : self.sent_ahead + 1])
            asyncio.get_running_loop().call_later(PROBE_S * 2**self.sent_ahead, self._probe, cycle)
            self.sent_ahead += 1

    def _parse(self, data: bytes) -> bool:
        try:
            while data:
                try:
                    self.parser.feed_data(data)
                    break
                except httptools.HttpParserUpgrade as other:
                    if not self._wants_upgrade:
                        self._close_after_answers()  # CONNECT
                        break
                    data = self._head_without_upgrade() + data[other.args[0] :]
                    self.parser = httptools.HttpRequestParser(self)
                    self.parser.set_dangerous_leniencies(lenient_data_after_close=True)
                    self._wants_upgrade = False
        except httptools.HttpParserError as error:
            refusal = error.__context__
            if not isinstance(refusal, Refused):
                refusal = bad_request(str(error))
            self._refuse(refusal.why, refusal.status, refusal.text)
            return False
        return True

    def _head_without_upgrade(self) -> bytes:
        """Rebuilds the head without its ``Upgrade`` header. No other protocol is supported, so the header is ignored (RFC 9110
        section 7.8). The parser would not accept a body after a head with it."""
        start = b"%b %b HTTP/%b" % (self.parser.get_method(), self.url, self.parser.get_http_version().encode())
        headers = [b"%b: %b" % header for header in self.headers if header[0] != b"upgrade"]
        return b"\r\n".join([start, *headers, b"", b""])

    def _check_size(self) -> None:
        limits = self.door.limits
        if not self._in_message:
            self._message_bytes = 0
        elif not self._in_body and self._message_bytes > limits.header_bytes:
            self._refuse("header_bytes", 431, f"Request head too large, max size: {limits.header_bytes} bytes")
        elif self._body_limit is None:
            self._message_bytes = 0
        elif self._message_bytes > limits.header_bytes + 2 * self._body_limit.max_bytes + MESSAGE_SLACK_BYTES:
            refusal = self._body_limit.refusal(self._message_bytes)
            self._refuse(refusal.why, refusal.status, refusal.text)

    def _refuse(self, why: str, status: int, text: str) -> None:
        """Refuses the request that is being received, and ends the connection. Earlier requests are answered first. The connection closes
        without the refusal if the current request is parked or has a streamed answer, or if the answer to this one has begun."""
        if self.refused:
            return
        self.refused = True
        metrics.REFUSED.labels(why).inc()
        if not self._drop_unfinished() or self._has_no_end(self._current):
            self.transport.close()
            return
        self._lingers = why in STILL_SENDING
        self._begin(ReadyCycle(self, text_answer(status, text), CLOSES))

    def _drop_unfinished(self) -> bool:
        """Drops the request that is still being received. Returns False if its answer has begun."""
        unfinished = cast("Cycle | None", self.cycle) if self._in_message else None
        if unfinished is None:
            return True
        if unfinished.response_started:
            return False
        if unfinished is self._current:
            unfinished.cancel()
            self._current = None
        else:
            self._queue.pop()
        return True

    def _has_no_end(self, cycle: Cycle | None) -> bool:
        return cycle is not None and (cycle.is_parked or (isinstance(cycle, TASKS) and cycle.is_stream))

    # Callbacks of the parser

    def on_message_begin(self) -> None:
        super().on_message_begin()
        self.cycle = None  # type: ignore[assignment]
        self._in_message, self._in_body, self._body_bytes = True, False, 0
        self._begun += 1
        self.quiet_since = 0.0

    def on_headers_complete(self) -> None:
        self._in_body = True
        self.quiet_since = 0.0
        version, method = self.parser.get_http_version(), self.parser.get_method()
        self._wants_upgrade = self.parser.should_upgrade() and method != b"CONNECT"
        if self._wants_upgrade:
            return
        headers = dict(self.headers)
        check_head(version, self.headers, headers)
        waits = awaits_continue(version, self.headers, headers)
        connection = self._connection_after(version)
        cycle: Cycle | None
        if self.url == b"*" and method == b"OPTIONS":  # asks about the server as a whole (RFC 9110 section 9.3.7)
            self._body_limit = BodyLimit(self.door.limits.body_bytes)
            cycle = ReadyCycle(self, Answer(200, ()), connection)
        else:
            path, query = split_target(self.url)
            name = decode_path(path)
            self._body_limit = self.door.body_limit(method, name)
            self._check_length(headers)
            if self.door.rates.is_on and (refusal := self._above_rate(method, name, query)) is not None:
                self._lingers = waits or self._body_limit is None  # the body will not come, or may have any length
                cycle = ReadyCycle(self, refusal, CLOSES if self._lingers else connection)
            elif method == b"GET":
                cycle = None if waits else self._read_cycle(path, query, headers, connection)
            else:
                cycle = self._write_cycle(method, name, path, query, connection)
            cycle = cycle or self._application_cycle(method, path, query, version, connection)
        if self.door.request_log.is_enabled():
            self._log_begin(cycle, started(method, self.url))
        if not isinstance(cycle, ApplicationCycle):
            self.scope, self.headers, self.url = None, [], b""  # type: ignore[assignment]
        if not isinstance(cycle, ReadyCycle):
            cycle.awaits_continue = waits
        self._begin(cycle)

    def _above_rate(self, method: bytes, path: str, query: bytes) -> Answer | None:
        """Counts a request for the rate limits. Returns the refusal if it is above one, or if its query is invalid."""
        route = self.door.table.route(method.decode(), path)
        try:
            if route is not None and (operation := route.operation(query)) is not None:
                self.door.rates.admit(operation, of_own_client=True)
        except RostraError as error:
            return error_answer(error)
        return None

    def _log_begin(self, cycle: Cycle, request: StartedRequest) -> None:
        if self._logged is NOTHING:
            self._logged = {}
        self._logged[cycle] = request

    def _connection_after(self, version: str) -> bytes:
        """The ``Connection`` header of the answer, which says whether the connection stays open."""
        if self.refused or self.door.is_closing or not self.parser.should_keep_alive():
            return CLOSES
        return KEEPS_OLD if version == "1.0" else KEEPS

    def on_body(self, body: bytes) -> None:
        self._body_bytes += len(body)
        if self._body_limit is None:
            self.quiet_since = 0.0
        elif self._body_bytes > self._body_limit.max_bytes:
            raise self._body_limit.refusal(self._body_bytes)
        cycle: object = self.cycle
        if isinstance(cycle, WriteCycle):
            cycle.body += body
        elif isinstance(cycle, ApplicationCycle) and not cycle.response_complete:
            cycle.body += body
            cycle.message_event.set()
            if self._body_limit is None and len(cycle.body) > STREAM_BUFFER_BYTES:
                self.flow.pause_reading()  # until the cycle has taken the buffered bytes

    def on_message_complete(self) -> None:
        if self._wants_upgrade:
            return
        self._in_message = self._in_body = False
        self._message_bytes = 0
        cycle: object = self.cycle
        if isinstance(cycle, WriteCycle):
            cycle.is_whole = True
            if cycle is self._current:
                cycle.start()
        elif isinstance(cycle, ApplicationCycle) and not cycle.response_complete:
            cycle.more_body = False
            cycle.message_event.set()

    def _check_length(self, headers: dict[bytes, bytes]) -> None:
        length, limit = headers.get(b"content-length", b"0"), self._body_limit
        if limit is not None and length.isdigit() and int(length) > limit.max_bytes:
            raise limit.refusal(int(length))

    # Requests in order

    def _read_cycle(self, path: bytes, query: bytes, headers: dict[bytes, bytes], connection: bytes) -> ReadyCycle | None:
        """The cycle of a catalog read or of a key. None if the application must answer, for example because it checks what web pages may
        read."""
        if LANGUAGE in headers or ORIGIN in headers or NAMESPACE in headers or PARTITION in headers:
            return None
        accepted, secret = headers.get(b"accept-encoding", b""), self.door.guard.secret_in(query, headers)
        rights = self.door.guard.rights_now(secret)
        if rights is None:
            return None
        read = self.door.prepared.get((self.url, accepted, rights.scope))
        if read is None:
            made = self._prepare(path, query, accepted, connection, rights)
            if made is None or isinstance(made, ReadyCycle):
                return made
            read = made
            self.door.keep(self.url, accepted, rights, read)
        if connection is KEEPS and not has_body(headers) and (isinstance(read, KeyGet) or not read.options.index):
            self._memo_candidates.append(Known(read, secret, rights))
        if isinstance(read, KeyGet):
            return KeyCycle(self, read, connection, secret, rights)
        return ReadCycle(self, read, connection, secret, rights)

    def _write_cycle(self, method: bytes, name: str, path: bytes, query: bytes, connection: bytes) -> WriteCycle | None:
        """The cycle of a write. None if the application must answer."""
        if method not in (b"PUT", b"DELETE"):
            return None
        headers = {key.decode("latin-1"): value.decode("latin-1") for key, value in reversed(self.headers)}  # the first of a name counts
        if connection is KEEPS:
            self._write_headers = headers
        return prepare_write(self, method, name, path, query, headers, connection)

    def _prepare(self, path: bytes, query: bytes, accepted: bytes, connection: bytes, rights: Rights) -> Read | KeyGet | ReadyCycle | None:
        """The read that a URL stands for, or a cycle that refuses it, or None if the application must answer."""
        name = decode_path(path)
        found = self.door.table.find(name)
        route = found[1].get("GET") if found is not None else None
        if found is None or route is None or route.read is None or is_redirected(path) or self.door.rules.is_blocked(name):
            return None
        wanted = {"accept-encoding": accepted.decode("latin-1")}
        try:
            parameters, tail = Parameters(query.decode("latin-1")), name[len(found[0]) :]
            read = route.read(Request(path=name, tail=tail, parameters=parameters, headers=wanted, raw_path=path, rights=rights))
            if isinstance(read, KeyGet):
                check_key(rights, read.key)
            return read
        except RostraError as error:
            return ReadyCycle(self, error_answer(error), connection)

    def _application_cycle(self, method: bytes, path: bytes, query: bytes, version: str, connection: bytes) -> ApplicationCycle:
        self.scope["method"] = method.decode("ascii")
        self.scope["http_version"] = version
        self.scope["raw_path"], self.scope["query_string"] = path, query
        self.scope["path"] = decode_path(path)
        return ApplicationCycle(
            self,
            connection,
            scope=self.scope,
            transport=self.transport,
            flow=self.flow,
            logger=self.logger,
            access_logger=self.access_logger,
            access_log=False,
            default_headers=[],
            message_event=asyncio.Event(),
            on_response=ignore_response,
        )

    def _begin(self, cycle: Cycle) -> None:
        self.cycle = cycle  # type: ignore[assignment]
        if self._queue is NO_QUEUE:
            self._queue = deque()
        self._queue.append(cycle)
        self._advance()

    def on_answered(self, head: bytes) -> None:
        """The current cycle calls this after its last byte. ``head`` is the beginning of its answer."""
        done, self._current, self.sent_ahead = self._current, None, 0
        self.active = True
        self.door.busy_poll.answered()
        if self._logged and done is not None and (request := self._logged.pop(done, None)) is not None:
            self.door.request_log.add(request, head, self.client)
        if done is not None and done.connection is CLOSES:
            self.refused = True
            self._close()
            return
        if self._queue or self.flow.read_paused or self.flow.write_paused:
            self._advance()

    def _close(self) -> None:
        """Closes the connection. A client that was refused while it was sending first gets ``LINGER_S`` to read the refusal."""
        if self._lingers and self.transport.can_write_eof():
            self.transport.write_eof()
            asyncio.get_running_loop().call_later(LINGER_S, self.transport.close)
        else:
            self.transport.close()

    def _advance(self) -> None:
        """Starts the next requests. This is a loop, not a recursion, because one chunk may hold thousands of requests."""
        if self._starting:
            return
        self._starting = True
        try:
            while self._queue and self._current is None and not self.flow.write_paused and not self.transport.is_closing():
                self._current = cycle = self._queue.popleft()
                if cycle.awaits_continue:
                    self.transport.write(CONTINUE)
                if isinstance(cycle, KeyCycle):
                    self.door.from_catalog += 1
                    cycle.start()
                elif isinstance(cycle, ReadyCycle):
                    self.door.from_view += 1
                    cycle.start()
                elif isinstance(cycle, WriteCycle):
                    cycle.start()
                else:
                    cycle.task = self.door.spawn(cycle.run_asgi(self.app))
        finally:
            self._starting = False
        if self._queue or self.flow.write_paused:
            self.flow.pause_reading()
        else:
            self._queue = NO_QUEUE
            self.flow.resume_reading()

    def _close_after_answers(self) -> None:
        self.refused = True
        last = self._queue[-1] if self._queue else self._current
        if last is not None:
            last.connection = CLOSES

    # Slow clients

    def pause_writing(self) -> None:
        self.flow.pause_writing()
        self.flow.pause_reading()
        self.quiet_since = 0.0

    def resume_writing(self) -> None:
        self.flow.resume_writing()
        self.quiet_since = 0.0
        self._advance()

    def sweep(self, now: float) -> None:
        """Ends the connection if it has been in one state for longer than the limit of that state. Called about once a second."""
        limits = self.door.limits
        if self.flow.write_paused:
            limit_s, ended = limits.write_timeout_s, ("write_timeout", 0, "")
        elif self._in_message and not self._in_body:
            limit_s, ended = limits.header_timeout_s, ("header_timeout", 408, "The head of the request took too long")
        elif self._in_message and self._body_limit is None and self.flow.read_paused:
            return  # the server is slow, not the client
        elif self._in_message:
            limit_s, ended = limits.body_timeout_s, ("body_timeout", 408, "The body of the request took too long")
        elif self._current is None:
            limit_s, ended = limits.idle_timeout_s, ("idle_timeout", 0, "")
            if self.active:
                self.quiet_since, self.active = now, False
        else:
            return
        if not self.quiet_since:
            self.quiet_since = now
        elif now - self.quiet_since >= limit_s:
            why, status, text = ended
            if status:
                self._refuse(why, status, text)
            elif why == "write_timeout":
                metrics.REFUSED.labels(why).inc()
                self.transport.abort()
            else:
                self.transport.close()


def ignore_response() -> None:
    """Uvicorn requires this callback; cycles call ``on_answered`` instead."""
