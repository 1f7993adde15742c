"""Serves DNS over TCP and TLS. Each message is preceded by its length (RFC 1035 section 4.2.2). A connection can have many queries in
flight; their responses are sent as soon as they are ready, in any order (RFC 7766 section 6.2.1.1)."""

import asyncio
from collections import Counter
from typing import Final, cast

from rostra.common.net.accepting import has_unread_bytes
from rostra.common.net.port_budgets import budget_of
from rostra.common.net.sending import SendProgress
from rostra.dns import metrics
from rostra.dns.core.wire import HEADER_SIZE, Transport
from rostra.dns.responder import Responder

MAX_WAITING: Final = 64
"""Maximum number of queries of one connection that wait for a view or a recursor. At this limit, no more data is read until one
completes."""
QUIET_S: Final = 1.0
"""While another process replaces this one, a connection that has been idle for this long is closed."""
BURST: Final = 64
"""The most queries that are handled in one iteration of the event loop."""


class Connections:
    """The open connections, with a total limit and a limit for each client."""

    def __init__(self, max_connections: int, max_per_client: int) -> None:
        self._max_connections = max_connections
        self._max_per_client = max_per_client
        self._by_client: Counter[str] = Counter()
        self.open: set[Connection] = set()

    def admit(self, connection: Connection, client: str) -> bool:
        """Registers the connection and returns True, or returns False if a limit is reached."""
        if len(self.open) >= self._max_connections:
            budget_of("dns").report_full()
            return False
        if self._by_client[client] >= self._max_per_client:
            metrics.TOO_MANY_CONNECTIONS.inc()
            return False
        self.open.add(connection)
        self._by_client[client] += 1
        metrics.CONNECTIONS.set(len(self.open))
        return True

    def leave(self, connection: Connection, client: str) -> None:
        if connection in self.open:
            self.open.discard(connection)
            self._by_client[client] -= 1
            if not self._by_client[client]:
                del self._by_client[client]
            metrics.CONNECTIONS.set(len(self.open))


class Connection(asyncio.Protocol):
    """One connection. It is closed if it is idle for ``tcp_idle_s``, or if the client sends data that is not DNS."""

    def __init__(self, responder: Responder, connections: Connections) -> None:
        self._responder = responder
        self._connections = connections
        self._loop = asyncio.get_running_loop()
        self._transport: asyncio.Transport | None = None
        self._client = ""
        self._buffer = b""
        self._offset = 0
        self._waiting = 0
        """The number of queries that wait for a view or a recursor."""
        self._is_writable = True
        self._is_reading = True
        self._is_scheduled = False
        """Whether ``_process_buffer`` will continue in the next loop iteration."""
        self._got_eof = False
        self._last_active = 0.0
        self._progress: SendProgress | None = None
        self._idle: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = transport = cast("asyncio.Transport", transport)
        peer = transport.get_extra_info("peername")
        self._client = peer[0] if isinstance(peer, tuple) else "127.0.0.1"  # a unix socket: the client is on this machine
        if not self._connections.admit(self, self._client):
            transport.abort()
            return
        self._last_active = self._loop.time()
        self._idle = self._loop.call_later(self._responder.settings.tcp_idle_s, self._watch_idle)

    def connection_lost(self, error: Exception | None) -> None:
        self._transport = None
        self._connections.leave(self, self._client)
        if self._idle is not None:
            self._idle.cancel()

    def data_received(self, data: bytes) -> None:
        if not self._buffer:  # the rest of a query does not extend the timeout (RFC 7766, section 6.2.3)
            self._last_active = self._loop.time()
        self._buffer += data
        if not self._is_scheduled:
            self._process_buffer()

    def eof_received(self) -> bool:
        """Keeps the connection open for writing, because a client may close its half after its last query and still expect the
        responses. TLS has no half-closed state."""
        self._got_eof = True
        self._close_when_done()
        return self._transport is not None and self._transport.get_extra_info("sslcontext") is None

    def pause_writing(self) -> None:
        self._is_writable = False
        self._update_flow_control()

    def resume_writing(self) -> None:
        self._is_writable = True
        if not self._is_scheduled:
            self._process_buffer()

    def close(self) -> None:
        """Aborts the connection. Waiting queries get no response."""
        if self._transport is not None:
            self._transport.abort()
            self._transport = None

    def close_if_quiet(self) -> None:
        """Closes the connection if no query is waiting, and it has been idle for ``QUIET_S``."""
        if not self._waiting and self._loop.time() - self._last_active >= QUIET_S:
            self._close_after_responses()

    def _process_buffer(self) -> None:
        """Handles the complete messages in the buffer, as long as the client reads the responses and the limits allow more."""
        self._is_scheduled = False
        self._offset = 0
        self._responder.freshness.update()
        # Only the first query of a burst gets a new record order. The others reuse cached orders, which is faster.
        reshuffle = True
        for _ in range(BURST):
            if self._transport is None or not self._can_accept_query():
                break
            message = self._next_message()
            if message is None:
                break
            self._handle(message, reshuffle=reshuffle)
            reshuffle = False
        else:
            self._is_scheduled = True
            self._loop.call_soon(self._process_buffer)
        self._buffer = self._buffer[self._offset :]
        self._update_flow_control()
        self._close_when_done()

    def _can_accept_query(self) -> bool:
        return self._is_writable and self._waiting < MAX_WAITING

    def _next_message(self) -> bytes | None:
        start = self._offset + 2
        if len(self._buffer) < start:
            return None
        end = start + int.from_bytes(self._buffer[start - 2 : start], "big")
        if end - start < HEADER_SIZE:
            metrics.NO_QUESTION.inc()
            self.close()
            return None
        if len(self._buffer) < end:
            return None
        self._offset = end
        return self._buffer[start:end]

    def _handle(self, message: bytes, *, reshuffle: bool) -> None:
        outcome = self._responder.try_respond(message, Transport.TCP, self._client, reshuffle=reshuffle)
        if isinstance(outcome, bytes):
            self._write(outcome)
        elif outcome is None:
            self.close()
        elif self._responder.defer(outcome, message, Transport.TCP, self._client, self._on_deferred_response):
            self._waiting += 1
        elif (refusal := self._responder.refuse_as_busy(message, Transport.TCP, self._client)) is not None:
            self._write(refusal)

    def _on_deferred_response(self, response: bytes | None) -> None:
        if response is not None:
            self._write(response)
        self._waiting -= 1
        if not self._is_scheduled:
            self._process_buffer()

    def _write(self, response: bytes) -> None:
        if self._transport is not None:
            self._last_active = self._loop.time()
            self._transport.write(len(response).to_bytes(2, "big") + response)

    def _update_flow_control(self) -> None:
        """Pauses reading while no more queries can be accepted, or while the buffer still has queries for the next loop iteration. Resumes
        it otherwise."""
        needs_data = self._can_accept_query() and not self._is_scheduled
        if self._transport is None or self._transport.is_closing() or needs_data == self._is_reading:
            return
        self._is_reading = needs_data
        if self._is_reading:
            self._transport.resume_reading()
        else:
            self._transport.pause_reading()

    def _close_when_done(self) -> None:
        if self._got_eof and self._is_writable and not self._waiting and not self._is_scheduled:
            self._close_after_responses()

    def _close_after_responses(self) -> None:
        if self._transport is not None and not self._transport.is_closing():
            self._transport.close()

    def _watch_idle(self) -> None:
        """Closes the connection after ``tcp_idle_s`` without activity. Waiting queries, a client that still takes buffered responses, and
        unread input all count as activity."""
        if self._transport is None:
            return
        progress = self._progress = self._progress or SendProgress(self._transport)
        had_backlog = progress.has_backlog
        is_sending = progress.has_advanced() and (had_backlog or progress.has_backlog)
        if self._waiting or is_sending:
            self._last_active = self._loop.time()
        limit_s = self._responder.settings.tcp_idle_s
        rest_s = self._last_active + limit_s - self._loop.time()
        if rest_s <= 0 and not (self._is_reading and has_unread_bytes(self._transport)):
            self.close()
        else:
            self._idle = self._loop.call_later(max(rest_s, limit_s / 10), self._watch_idle)
