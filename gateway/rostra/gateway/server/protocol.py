"""One HTTP connection. It parses requests, applies the limits, and runs the ``RequestCycle`` of each request, one after another.

Responses are sent in the order of the requests. While a client does not read what it was sent, none of its further requests is read or
started. The listener's *memo* recognizes repeated requests without the parser, and its *sweep* checks the timeouts once a second. A *cycle*
is one request with its response, and a *head* is a request line with its headers.

Timeouts run only while the gateway is waiting for the client, because a busy agent would otherwise time out its own clients.
"""

import asyncio
from collections import deque
from collections.abc import Mapping
from contextlib import suppress
from time import perf_counter
from typing import Final, cast

import httptools

from rostra.common.net.accepting import has_unread_bytes
from rostra.common.net.sending import SendProgress
from rostra.common.tracing.traces import STATE_KEY
from rostra.errors import RostraError
from rostra.gateway import metrics
from rostra.gateway.http.body_limits import BodyLimit
from rostra.gateway.http.heads import CONTINUE, RequestRefused, awaits_continue, bad_request, check_head, escape_line
from rostra.gateway.http.response import CLOSE, KEEP_ALIVE, KEEP_ALIVE_HTTP10, HttpResponse, error_response, text_response
from rostra.gateway.server import long_queries
from rostra.gateway.server.clients import BLOCKING_PARAMETERS, TOO_MANY, ConnectionUse
from rostra.gateway.server.cycle import RequestCycle
from rostra.gateway.server.listener import HttpListener
from rostra.gateway.server.memo import MAX_MISSES, TRY_EVERY
from rostra.gateway.server.refused_writes import log_refused_write
from rostra.gateway.server.request_log import started
from rostra.gateway.server.router import Head, is_blocking

MAX_HELD_BYTES: Final = 4096
"""During a burst, blocking queries are *held*: they are parsed in a later iteration of the event loop. Longer ones than this are not."""
MESSAGE_SLACK_BYTES: Final = 64 * 1024
"""Bytes that the framing of a chunked body may add."""
STILL_SENDING: Final = frozenset({"header_bytes", "body_bytes"})
"""The reasons for a refusal after which most clients keep sending."""
LINGER_S: Final = 1.0
"""How long the socket stays open after such a refusal; what arrives is dropped. If a packet hit a closed socket, the client would lose the
response before it reads it (RFC 9112 section 9.6)."""
HALF_OPEN_S: Final = 10.0
"""How long a client that has closed its sending side is still served. A download that is in progress may take longer."""
CLOSE_S: Final = 30.0
"""How long a closing connection with nothing left to send waits for the client's TLS ``close_notify``."""
RESPONSE_START: Final = b"HTTP/1.1 "
PROBE_S: Final = 0.005
"""Time between the first two bytes that ``_probe`` sends to find out whether a client still waits. It doubles with each further one."""
STOPPING: Final = text_response(500, "The agent is stopping, so no catalog answers")
"""The response during shutdown. Consul's Go library and Patroni retry after a 500, but not after a 503, with which Vault would give up its
lock. ``rostra.client``, including its released versions, recognizes by the last three words that the request had no effect and can be
retried."""
STOPPING_DURING_WRITE: Final = text_response(500, "The agent is stopping; the write may or may not have been applied")
NO_QUEUE: Final[deque[RequestCycle]] = deque(maxlen=0)
"""Shared by all connections without a queued request, because a deque takes most of a KiB."""


class HttpProtocol(asyncio.Protocol):
    """One connection. ``listener`` is shared by all connections.

    A waiting blocking query consists of this object and little else. So parts that most connections never need are created on demand.
    """

    transport: asyncio.Transport

    def __init__(self, listener: HttpListener) -> None:
        self.listener = listener
        self.peer = ""
        self.use = ConnectionUse.NEW
        """Which of the client's connection limits applies: a connection that has sent a blocking query is a ``WATCH``, and has its own."""
        self.is_tls = False
        self._client: tuple[str, int] | None = None
        self._discards_input = False
        """Whether all further bytes of the client are dropped."""
        self._is_finished = False
        """Whether the last response is sent."""
        self._lingers = False
        """Whether the socket stays open for ``LINGER_S`` after the last response."""
        self._is_active = True
        """Whether there was traffic since the idle timeout last started."""
        self._timeout_start = 0.0
        """When a sweep first saw the connection in its current state, or 0 if none has yet."""
        self._is_read_paused = False
        self._writable: asyncio.Event | None = None
        """Exists while the write buffer is full, and is set when it has drained."""
        self._is_sending = False
        """True from a write until a sweep finds that everything was sent."""
        self._progress: SendProgress | None = None
        self._advanced_at = 0.0
        """When a sweep last saw outgoing bytes move."""
        # The requests
        self._current: RequestCycle | None = None
        self._queue = NO_QUEUE
        self._excess_bytes = 0
        """The extra memory that this connection's blocking queries take for unusually long heads. The listener limits the total."""
        self._is_starting = False
        """Whether ``_advance`` is running."""
        self._probed_bytes = 0
        """Bytes of the current response that ``_probe`` has sent before the response was known."""
        self._deferred_response = b""
        """A response that is written at the end of this event loop iteration."""
        # The request that is being received
        self._held_query = b""
        """The bytes of a blocking query that is held during a burst, or of a request that awaits its route. Not yet parsed."""
        self._awaits_routes = False
        self._parser: httptools.HttpRequestParser | None = None
        self._in_message = False
        """Whether a request has started to arrive, and is not complete."""
        self._in_request_line = False
        self._receiving: RequestCycle | None = None
        """Exists from the end of the head to the end of the body."""
        self._url = b""
        self._headers: list[tuple[str, str]] = []
        self._wants_upgrade = False
        self._message_bytes = 0
        self._body_bytes = 0
        self._body_limit: BodyLimit | None = None
        """None if the handler reads the body as a stream."""
        self._misses = 0
        """Requests in a row that the memo has not recognized."""
        self._timed_since = 0.0
        """When the current request arrived, if it is in the sample of latencies."""
        self._parsed: list[Head | None] = []
        """The heads parsed from the current chunk. An entry is None for a head that the memo must not store."""

    # The connection

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast("asyncio.Transport", transport)
        self.transport.set_write_buffer_limits(high=self.listener.limits.write_buffer_bytes)
        self.is_tls = transport.get_extra_info("sslcontext") is not None
        if isinstance(address := transport.get_extra_info("peername"), tuple):  # a unix socket has a path
            self.peer, self._client = address[0], address[:2]
        if not self.listener.add_connection(self):
            self._refuse("connections", 429, TOO_MANY)

    def connection_lost(self, exc: Exception | None) -> None:
        self.listener.remove_connection(self)
        self._count_excess(-self._excess_bytes)
        if self._held_query:
            self.listener.burst_limit.forget(self._process_held)
        if self._current is not None:
            self._current.cancel()
        self._queue = NO_QUEUE
        self._current = self._receiving = self._parser = None  # breaks reference cycles

    def has_blocking_query(self) -> bool:
        """Returns whether the request in progress is a blocking query."""
        return self._current is not None and is_blocking(self._current.head)

    def finish(self) -> bool:
        """Closes the connection. Returns True if it stays open until a running handler has responded."""
        self._process_held()
        current = self._current
        if current is None or not current.is_started or current.is_stream or current.read_path != "route":
            self.abort()
            return False
        current.connection = CLOSE
        return True

    def abort(self) -> None:
        """Closes the connection now, because the listener is stopping. The current request gets an error, unless its response has
        started."""
        current = self._current
        if current is not None and not self.transport.is_closing():
            metrics.REFUSED.labels("stopping").inc()
            if not current.response_started:
                current.cancel()
                may_have_written = current.is_started and current.head.method != "GET"
                self._current = RequestCycle(
                    self, self.listener, current.head, CLOSE, preset_response=STOPPING_DURING_WRITE if may_have_written else STOPPING
                )
                self._current.start()
        self.close()

    def hand_over(self) -> bool:
        """Like ``finish``, but every request gets its response. A blocking query gets it now, as if it had timed out."""
        self._process_held()
        current = self._current
        if current is None or current.is_stream:
            return (current is None and self._in_message) or self.finish()
        current.connection = CLOSE
        if (head := self.listener.router.without_blocking(current.head)) is not None and not current.response_started:
            current.cancel()
            self._current = RequestCycle(self, self.listener, head, CLOSE)
            self._current.start()
        return True

    def close(self) -> None:
        """Closes the connection after what was written."""
        self._write_deferred()
        if not self.transport.is_closing():  # a second call would detach asyncio's TLS transport from its connection
            self.transport.close()

    # Bytes in

    def data_received(self, data: bytes) -> None:
        """Processes received bytes. Data is held if it resembles a request for a route that is not loaded yet, or a blocking query
        during a burst. A wrong guess changes only the order among connections."""
        if self._held_query:
            self._process_held()
        if (late := self.listener.table.late_request) is not None and not self._in_message and late.match(data):
            self._held_query, self._awaits_routes = data, True
            self.adjust_reading()
            self.listener.spawn(self._load_routes())
        elif b"index=" in data and data.startswith(b"GET ") and len(data) <= MAX_HELD_BYTES and not self._in_message:
            self._held_query = data
            self.listener.burst_limit.run(self._process_held)
        else:
            self._process(data)

    async def _load_routes(self) -> None:
        with suppress(RostraError):  # the lookup of the route fails in the same way, and refuses the request
            await self.listener.table.load()
        self._awaits_routes = False
        self.adjust_reading()
        self._process_held()

    def _process_held(self) -> None:
        data, self._held_query = self._held_query, b""
        if data and not self.transport.is_closing():
            self._process(data)

    def _process(self, data: bytes) -> None:
        if self._deferred_response:
            self._write_deferred()
        if self._discards_input:
            return
        self._is_active = True
        # The tally has the listener's traffic counters. The latency of one in ``stride`` requests is measured.
        tally = self.listener.tally
        if self._current is None and not self._in_message:
            tally.until_timed -= 1
            if tally.until_timed <= 0:
                tally.until_timed, self._timed_since = tally.stride, perf_counter()
        try:
            uses_memo = not self._in_message and (self._misses < MAX_MISSES or not self._misses % TRY_EVERY)
            is_idle = self._current is None and self._writable is None and self._queue is NO_QUEUE and self.use is ConnectionUse.ORDINARY
            if not uses_memo or (known := self.listener.memo.find(data, may_respond=is_idle and not self.listener.is_closing)) is None:
                self._parse(data, may_memoize=uses_memo)
            elif isinstance(known, bytes):
                # the memo has returned the whole response
                self._misses = 0
                self.listener.served["memo"] += 1
                if self._timed_since:
                    tally.latencies_s.append(perf_counter() - self._timed_since)
                    self._timed_since = 0.0
                self._deferred_response = known
                self.listener.defer(self._write_deferred)
            else:
                head, body = known
                self._misses = 0
                cycle = self._create_cycle(head, CLOSE if self.listener.is_closing else KEEP_ALIVE)
                cycle.is_from_memo = True
                cycle.receive_body(body, is_last=True)
                self._enqueue(cycle)
        except RequestRefused as refusal:
            self._refuse(refusal.why, refusal.status, refusal.text, refusal.headers)

    def _parse(self, data: bytes, *, may_memoize: bool) -> None:
        """Feeds ``data`` to the parser. Raises ``RequestRefused``. With ``may_memoize``, ``data`` starts a request, and the memo may store
        its headers."""
        starts_message = not self._in_message
        self._misses += starts_message
        self._message_bytes += len(data)
        escaped = data
        if starts_message or self._in_request_line:
            escaped, self._in_request_line = escape_line(data)
        self._feed(escaped)
        parsed, self._parsed = self._parsed, []
        if self._in_message:
            self._check_size()
            return
        self._message_bytes = 0
        if may_memoize and len(parsed) == 1 and parsed[0] is not None:
            self.listener.memo.remember(data, parsed[0].headers)

    def _feed(self, data: bytes) -> None:
        while data:
            if self._parser is None:
                self._parser = httptools.HttpRequestParser(self)
                # otherwise a request with ``Connection: close`` gets no response if more data follows it
                self._parser.set_dangerous_leniencies(lenient_data_after_close=True)
            try:
                self._parser.feed_data(data)
                return
            except httptools.HttpParserUpgrade as other:
                self._parsed.append(None)
                if not self._wants_upgrade:
                    self._close_after_responses()  # CONNECT
                    return
                data = self._head_without_upgrade(self._parser) + data[other.args[0] :]
                self._parser, self._wants_upgrade = None, False
            except httptools.HttpParserError as error:
                raise error.__context__ if isinstance(error.__context__, RequestRefused) else bad_request(str(error)) from None

    def eof_received(self) -> bool:
        """Handles a client that sends no more, but may still read. Requests in progress are served, unless the current one is a waiting
        blocking query or a streamed response other than a download: such a client has usually gone away."""
        self._process_held()
        self._write_deferred()
        current = self._current
        if current is None or self._in_message or (current.may_run_indefinitely and (self.is_tls or not current.is_download)):
            return False
        self._close_after_responses()
        asyncio.get_running_loop().call_later(HALF_OPEN_S, self._close_half_open)
        if current.head.method == "GET":
            self._probe(current)
        return True

    def _close_half_open(self) -> None:
        if self._is_sending and self._current is not None and self._current.is_download:
            asyncio.get_running_loop().call_later(HALF_OPEN_S, self._close_half_open)
        else:
            self.close()

    def _probe(self, cycle: RequestCycle) -> None:
        """Detects whether the client still waits for the response to a read, by sending the bytes that every response starts with, one at a
        time. A client that is gone resets the connection after the first byte, so the next write fails, and the read is cancelled."""
        if (
            cycle is self._current
            and not cycle.response_started
            and self._probed_bytes < len(RESPONSE_START)
            and not self.transport.is_closing()
        ):
            self.transport.write(RESPONSE_START[self._probed_bytes : self._probed_bytes + 1])
            asyncio.get_running_loop().call_later(PROBE_S * 2**self._probed_bytes, self._probe, cycle)
            self._probed_bytes += 1

    def _head_without_upgrade(self, parser: httptools.HttpRequestParser) -> bytes:
        """Rebuilds the head without its ``Upgrade`` header. No other protocol is supported, so the header is ignored (RFC 9110
        section 7.8). The parser would not accept a body after a head with it."""
        start = b"%b %b HTTP/%b" % (parser.get_method(), self._url, parser.get_http_version().encode())
        headers = [f"{name}: {value}".encode("latin-1") for name, value in self._headers if name != "upgrade"]
        self._url, self._headers = b"", []
        return b"\r\n".join([start, *headers, b"", b""])

    def _check_size(self) -> None:
        """Raises ``RequestRefused`` if the unfinished request is too long. Of a streamed body, only what follows its last data counts."""
        header_bytes = self.listener.limits.header_bytes
        if self._receiving is None or self._body_limit is None:
            if self._message_bytes > header_bytes:
                raise RequestRefused("header_bytes", 431, f"Request headers too large, max size: {header_bytes} bytes")
        elif self._message_bytes > header_bytes + 2 * self._body_limit.max_bytes + MESSAGE_SLACK_BYTES:
            raise self._body_limit.refusal(self._message_bytes)

    def _refuse(self, why: str, status: int, text: str, headers: Mapping[str, str] | None = None) -> None:
        """Refuses the request that is being received, and closes the connection. Earlier requests get their responses first. The connection
        closes without sending the refusal if the current request may run indefinitely, or if the response to this one has started.
        ``headers`` are those of a request that has no cycle yet."""
        if self._discards_input:
            return
        self._discards_input = True
        metrics.REFUSED.labels(why).inc()
        head = Head(headers=headers or {}) if self._receiving is None else Head(headers=self._receiving.head.headers)
        if not self._drop_unfinished() or (self._current is not None and self._current.may_run_indefinitely):
            self.close()
            return
        self._lingers = why in STILL_SENDING
        self._enqueue(RequestCycle(self, self.listener, head, CLOSE, preset_response=text_response(status, text)))

    def _drop_unfinished(self) -> bool:
        """Drops the request that is still being received. Returns False if its response has started."""
        unfinished = self._receiving
        if unfinished is None:
            return True
        if unfinished.response_started:
            return False
        self._receiving = None
        if unfinished is self._current:
            unfinished.cancel()
            self._current = None
        else:
            self._queue.pop()
        return True

    # Callbacks of the parser

    def on_message_begin(self) -> None:
        self._in_message, self._body_bytes = True, 0
        self._timeout_start = 0.0

    def on_url(self, part: bytes) -> None:
        self._url += part

    def on_header(self, name: bytes, value: bytes) -> None:
        if self._receiving is None:  # else it is a trailer, which is ignored
            self._headers.append((name.decode("latin-1").lower(), value.rstrip(b" \t").decode("latin-1")))  # RFC 9110 section 5.5

    def on_headers_complete(self) -> None:
        parser = self._parser
        assert parser is not None
        self._timeout_start = 0.0
        version, method = parser.get_http_version(), parser.get_method().decode()
        self._wants_upgrade = parser.should_upgrade() and method != "CONNECT"
        if self._wants_upgrade:
            return
        url, lines, self._url, self._headers = self._url, self._headers, b"", []
        headers = dict(reversed(lines))  # the first of a name counts
        if STATE_KEY in headers:  # a list that may take several lines
            headers[STATE_KEY] = ",".join(value for name, value in lines if name == STATE_KEY)
        if (forwarded := self.listener.client_address_header) in headers:
            headers[forwarded] = dict(lines)[forwarded]
        check_head(version, lines, headers)
        expects_continue, is_http10 = "expect" in headers and awaits_continue(version, lines, headers), version == "1.0"
        connection = CLOSE if self.listener.is_closing or not parser.should_keep_alive() else KEEP_ALIVE_HTTP10 if is_http10 else KEEP_ALIVE
        if url == b"*" and method == "OPTIONS":  # concerns the server as a whole (RFC 9110 section 9.3.7)
            self._body_limit = BodyLimit(self.listener.limits.body_bytes)
            cycle = RequestCycle(self, self.listener, Head(method, url, headers), connection, preset_response=HttpResponse(200, ()))
        else:
            cycle = self._create_cycle(
                self.listener.router.head(method, url, headers), connection, is_http10=is_http10, expects_continue=expects_continue
            )
        if self._body_limit is None:
            self._message_bytes = 0
        self._parsed.append(cycle.head if connection is KEEP_ALIVE else None)
        self._receiving = cycle
        self._enqueue(cycle)

    def on_body(self, part: bytes) -> None:
        assert self._receiving is not None
        self._body_bytes += len(part)
        if self._body_limit is None:
            self._timeout_start, self._message_bytes = 0.0, 0
        elif self._body_bytes > self._body_limit.max_bytes:
            raise self._too_large(self._receiving.head, self._body_limit, self._body_bytes)
        self._receiving.receive_body(part)
        if self._receiving.is_full:
            self.adjust_reading()

    def on_message_complete(self) -> None:
        if (cycle := self._receiving) is None:  # it requests an upgrade, and is parsed again
            return
        self._in_message, self._receiving, self._message_bytes = False, None, 0
        cycle.receive_body(b"", is_last=True)
        if cycle is self._current and not cycle.is_started:
            cycle.start()

    def _too_large(self, head: Head, limit: BodyLimit, size: int) -> RequestRefused:
        """Logs the refusal here, because the cycle that sends it does not have the route."""
        refusal = limit.refusal(size).with_headers(head.headers)
        log_refused_write(self.listener.refusal_log, head, b"", self.peer, text_response(refusal.status, refusal.text))
        return refusal

    # Requests in order

    def _create_cycle(self, head: Head, connection: bytes, *, is_http10: bool = False, expects_continue: bool = False) -> RequestCycle:
        """Creates the cycle for a head, after the checks that need no body. Raises ``RequestRefused`` if the body will be too long, or if
        the client has too many connections. With ``expects_continue``, the client sends the body only after ``100 Continue``."""
        listener, route = self.listener, head.route
        may_wait = head.parameters and not head.parameters.isdisjoint(BLOCKING_PARAMETERS)
        # Reclassify the connection for the client's limits, if this request can change its use.
        if (may_wait or self.use is not ConnectionUse.ORDINARY) and self.use is not ConnectionUse.WATCH:
            use = listener.clients.use_after(head, self.peer, self.use, listener.limits)
            if isinstance(use, str):
                raise RequestRefused("connections", 429, use).with_headers(head.headers)
            self.use = use
        cycle = RequestCycle(self, listener, head, connection, is_http10)
        if may_wait and (excess := long_queries.excess_bytes(head)):
            if listener.excess_bytes + excess > long_queries.MAX_BYTES:
                raise RequestRefused("blocked_bytes", 429, long_queries.TOO_LONG).with_headers(head.headers)
            cycle.excess_bytes = excess
            self._count_excess(excess)
        limit = (
            BodyLimit(listener.limits.body_bytes) if route is None else None if route.streams_body else route.body_limit(listener.limits)
        )
        self._body_limit, cycle.streams_body = limit, limit is None
        if limit is not None and "content-length" in head.headers and (length := int(head.headers["content-length"])) > limit.max_bytes:
            raise self._too_large(head, limit, length)
        try:
            if listener.rates.is_on and route is not None and (operation := route.operation(head.query)) is not None:
                listener.rates.admit(operation, is_direct_client=True)
            cycle.awaits_continue = expects_continue
        except RostraError as error:  # above a rate limit, or the query is invalid
            cycle.preset_response = error_response(error)
            if expects_continue or limit is None:  # the body will not come, or may have any length
                self._lingers, cycle.connection = True, CLOSE
        return cycle

    def _count_excess(self, size: int) -> None:
        self._excess_bytes += size
        self.listener.excess_bytes += size

    def _enqueue(self, cycle: RequestCycle) -> None:
        if cycle.head.url and self.listener.request_log.is_enabled():
            cycle.logged = started(cycle.head.method, cycle.head.url)
        if self._queue is NO_QUEUE:
            if self._current is None and self._writable is None and not (self._is_finished or self.transport.is_closing()):
                self._start(cycle)
                return
            self._queue = deque()
        self._queue.append(cycle)
        self._advance()

    def _start(self, cycle: RequestCycle) -> None:
        self._current = cycle
        if cycle.awaits_continue:
            self.transport.write(CONTINUE)
        cycle.start()

    def _advance(self) -> None:
        """Starts the next requests. This is a loop, not a recursion, because one chunk may hold thousands of requests."""
        if self._is_starting:
            return
        self._is_starting = True
        try:
            while (
                self._queue
                and self._current is None
                and self._writable is None
                and not self._is_finished
                and not self.transport.is_closing()
            ):
                self._start(self._queue.popleft())
        finally:
            self._is_starting = False
        if not self._queue:
            self._queue = NO_QUEUE
        self.adjust_reading()

    def adjust_reading(self) -> None:
        """Pauses reading from the client while a request is queued or awaits its route, the write buffer is full, or a handler lags behind
        a streamed body. Otherwise resumes it."""
        is_full = self._writable is not None or (self._receiving is not None and self._receiving.is_full)
        pauses = is_full or bool(self._queue) or self._awaits_routes
        if pauses != self._is_read_paused and not self.transport.is_closing():
            self._is_read_paused = pauses
            (self.transport.pause_reading if pauses else self.transport.resume_reading)()

    # Bytes out

    def write(self, data: bytes | memoryview) -> None:
        """Sends the next bytes of the current response."""
        if self._probed_bytes:
            data, self._probed_bytes = data[self._probed_bytes :], 0
        if not self.transport.is_closing():
            self._is_sending = True
            self.transport.write(data)

    def _write_deferred(self) -> None:
        """Writes the deferred response. The responses of one event loop iteration are sent back to back; sent one by one, each would have
        to wake its client."""
        deferred, self._deferred_response = self._deferred_response, b""
        if deferred and not self.transport.is_closing():
            self._is_sending = True
            self.transport.write(deferred)

    async def drain(self) -> None:
        """Waits while the write buffer is full."""
        if self._writable is not None:
            await self._writable.wait()
        elif self.transport.is_closing():
            await asyncio.sleep(0)  # lets the loop report the disconnect, which cancels the stream

    def on_response_sent(self, start: bytes) -> None:
        """The current cycle calls this after its last byte. ``start`` is the first bytes of its response."""
        done, self._current = self._current, None
        if done is None:  # the connection is lost
            return
        self._is_active = True
        done.release()
        if done.excess_bytes:
            self._count_excess(-done.excess_bytes)
        self.listener.served["memo" if done.is_from_memo and done.read_path != "route" else done.read_path] += 1
        if start[9:10] == b"5":
            self.listener.tally.errors += 1
        if self._timed_since:
            if not done.is_stream and (done.head.parameters is None or done.head.parameters.isdisjoint(BLOCKING_PARAMETERS)):
                self.listener.tally.latencies_s.append(perf_counter() - self._timed_since)
            self._timed_since = 0.0
        if done.logged is not None:
            self.listener.request_log.add(done.logged, start, self._client, done.trace)
        if done.step is not None:
            done.finish_trace(start)
        if done.connection is CLOSE:
            self._close_or_linger()
        elif self._queue or self._is_read_paused:
            self._advance()

    def _close_or_linger(self) -> None:
        """Closes the connection. A client that was refused while it was sending first gets ``LINGER_S`` to read the refusal."""
        self._discards_input = self._is_finished = True
        if self._lingers and self.transport.can_write_eof() and not self.transport.is_closing():
            self._queue = NO_QUEUE
            self.adjust_reading()
            self.transport.write_eof()
            asyncio.get_running_loop().call_later(LINGER_S, self.close)
        else:
            self.close()

    def _close_after_responses(self) -> None:
        self._discards_input = True
        last = self._queue[-1] if self._queue else self._current
        if last is not None:
            last.connection = CLOSE

    # Slow clients

    def pause_writing(self) -> None:
        self._writable = asyncio.Event()
        self.adjust_reading()
        self._timeout_start = 0.0

    def resume_writing(self) -> None:
        if self._writable is not None:
            self._writable.set()
        self._writable = None
        self._timeout_start = 0.0
        self._advance()

    def sweep(self, now: float) -> None:
        """Closes the connection if it has been in one state for longer than the limit of that state. Called about once a second. The time
        in which the client waits for this process does not count."""
        limits = self.listener.limits
        is_blocked = self._writable is not None or self.transport.is_closing()
        if is_blocked or self._is_sending:
            self._check_progress(now)
        if is_blocked or self._held_query or self._is_read_paused:
            self._timeout_start = 0.0
            return
        if self._in_message and self._receiving is None:
            limit_s, timeout_error = limits.header_timeout_s, ("header_timeout", 408, "Timed out reading the request headers")
        elif self._in_message:
            limit_s, timeout_error = limits.body_timeout_s, ("body_timeout", 408, "Timed out reading the request body")
        elif self._current is None:
            limit_s, timeout_error = limits.idle_timeout_s, ("idle_timeout", 0, "")
            # A connection over the client's limit may stay open only if it soon sends a blocking query.
            if self.listener.clients.is_surplus(self.peer, self.use, limits):
                # It is closed without a 429, which would be mistaken for the response to the next request.
                limit_s, timeout_error = min(limit_s, limits.header_timeout_s), ("connections", 0, "")
            if self._is_active:
                self._timeout_start, self._is_active = now, False
        else:
            return
        if not self._timeout_start:
            self._timeout_start = now
        elif now - self._timeout_start >= limit_s:
            self._time_out(*timeout_error)

    def _check_progress(self, now: float) -> None:
        """Disconnects a client that has stopped reading. A connection is not idle while a response is being sent."""
        progress = self._progress = self._progress or SendProgress(self.transport)
        if progress.has_advanced():
            self._advanced_at = now
        elif progress.has_backlog:
            if now - self._advanced_at >= self.listener.limits.write_timeout_s:
                metrics.REFUSED.labels("write_timeout").inc()
                self.transport.abort()
        elif not self.transport.is_closing():
            self._is_sending, self._progress = False, None
        elif now - self._advanced_at >= CLOSE_S:
            self.transport.abort()
        if progress.has_backlog:
            self._is_active = True

    def _time_out(self, why: str, status: int, text: str) -> None:
        if self.transport.is_closing() or has_unread_bytes(self.transport):  # unread bytes mean that this process was slow, not the client
            self._timeout_start = 0.0
        elif status:
            self._refuse(why, status, text)
        else:
            metrics.REFUSED.labels(why).inc()
            self.close()
