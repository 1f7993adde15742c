"""Accepts incoming connections for a listener, and refuses those that exceed its port's share of file descriptors (``port_budgets``).

asyncio's own server cannot enforce that limit, because it reports a TLS connection only after the handshake.
"""

import asyncio
import contextlib
import select
import socket
import ssl
import struct
from collections.abc import Callable
from typing import Any, Final

from prometheus_client import Counter

from rostra.common.net.port_budgets import budget_of
from rostra.connecting.keepalive import keep_alive

BACKLOG: Final = 2048
ACCEPT_BATCH_SIZE: Final = 16
"""The most connections that one listener accepts in one iteration of the event loop."""
PAUSE_S: Final = 0.1
"""How long a listener waits after the system could not accept a connection."""
HANDSHAKE_GRACE_S: Final = 0.5
"""How long a closing listener waits for TLS handshakes that are still in progress."""
TLS_SHUTDOWN_S: Final = 365 * 86400.0
"""Disables the event loop's limit of 30 s for closing a TLS connection, which would truncate a response that the client is still reading.
Each protocol disconnects a closing connection that makes no progress."""
_TLS_PORT_NAMES: Final = {"http": "https", "dns": "dns_tls"}
_TCP_INFO: Final = struct.Struct("=52xI")
"""``tcpi_last_data_recv`` of Linux: milliseconds since a connection received its last bytes."""

_REFUSED: Final = Counter(
    "rostra_connections_refused", "Connections refused to reserve file descriptors for the Raft log and for peers", ["door"]
)


def as_streams(serve: Callable[[asyncio.StreamReader, asyncio.StreamWriter], Any], limit: int) -> Callable[[], asyncio.Protocol]:
    """Returns the protocol factory that ``asyncio.start_server`` would use."""
    return lambda: asyncio.StreamReaderProtocol(asyncio.StreamReader(limit), serve)


class Acceptor:
    """Accepts connections on a bound socket until ``close``, and gives each one to a protocol made by ``connect``.

    ``port_name`` selects the connection budget and labels the metric. A connection over the budget is sent the bytes ``refusal`` (nothing
    on a TLS port) and closed. When more connections are waiting than one batch accepts, ``on_wait`` is called with the seconds that they
    have waited.
    """

    def __init__(
        self,
        port_name: str,
        listener: socket.socket,
        connect: Callable[[], asyncio.Protocol],
        *,
        refusal: bytes = b"",
        tls: ssl.SSLContext | None = None,
        handshake_timeout_s: float | None = None,
        on_wait: Callable[[float], None] | None = None,
    ) -> None:
        self._budget = budget_of(port_name if tls is None else _TLS_PORT_NAMES[port_name])
        self._listener = listener
        self._connect = connect
        self._refusal = refusal if tls is None else b""
        self._tls = tls
        self._handshake_timeout_s = handshake_timeout_s if tls is not None else None
        self._on_wait = on_wait
        self._refused = _REFUSED.labels(port_name)
        self._starting: dict[asyncio.Task[None], socket.socket | None] = {}
        """The tasks that set up accepted connections, each with its socket. The socket is None once the event loop owns it."""
        self._loop = asyncio.get_running_loop()
        keep_alive(listener)
        listener.listen(BACKLOG)
        self._listen()

    async def finish(self) -> None:
        """Stops accepting, and waits at most ``HANDSHAKE_GRACE_S`` until every accepted connection has been handed to its protocol."""
        if self._listener.fileno() >= 0:
            self._accept()  # closing would reset the backlog
        self._close_socket()
        if self._starting:
            await asyncio.wait(self._starting, timeout=HANDSHAKE_GRACE_S)

    def close(self) -> None:
        """Stops accepting, and closes the connections that are still being set up. Established connections stay open."""
        self._close_socket()
        for task, connection in self._starting.items():
            task.cancel()
            if connection is not None:
                connection.close()

    def _close_socket(self) -> None:
        if self._listener.fileno() >= 0:
            self._loop.remove_reader(self._listener.fileno())
            self._listener.close()

    def _listen(self) -> None:
        if self._listener.fileno() >= 0:
            self._loop.add_reader(self._listener.fileno(), self._accept)

    def _accept(self) -> None:
        for count in range(1, ACCEPT_BATCH_SIZE + 1):
            try:
                connection, _ = self._listener.accept()
            except BlockingIOError, ConnectionAbortedError:
                return
            except OSError:  # no descriptor or no memory: the connection waits in the backlog
                self._loop.remove_reader(self._listener.fileno())
                self._loop.call_later(PAUSE_S, self._listen)
                return
            if count == ACCEPT_BATCH_SIZE and self._on_wait is not None:
                self._on_wait(_waited_s(connection))
            if (admitted := self._budget.admit(connection)) is None:
                self._refuse(connection)
            else:
                self._starting[self._loop.create_task(self._start_connection(admitted), name="new connection")] = admitted

    async def _start_connection(self, connection: socket.socket) -> None:
        task = asyncio.current_task()
        assert task is not None
        self._starting[task] = None
        try:
            await self._loop.connect_accepted_socket(
                self._connect,
                connection,
                ssl=self._tls,
                ssl_handshake_timeout=self._handshake_timeout_s,
                ssl_shutdown_timeout=None if self._tls is None else TLS_SHUTDOWN_S,
            )
        except OSError:
            pass  # the client is gone, or its handshake failed; the event loop has closed the socket
        finally:
            del self._starting[task]

    def _refuse(self, connection: socket.socket) -> None:
        with connection, contextlib.suppress(OSError):
            connection.setblocking(False)
            connection.send(self._refusal)
            connection.recv(65536)  # unread bytes would turn the close into a reset
        self._refused.inc()


def _waited_s(connection: socket.socket) -> float:
    """Returns how long ago a new connection received its last bytes, or 0 unless it is TCP on Linux."""
    try:
        (waited_ms,) = _TCP_INFO.unpack(connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size))
    except OSError, AttributeError, struct.error:
        return 0.0
    return float(waited_ms / 1000)


def has_unread_bytes(transport: asyncio.BaseTransport) -> bool:
    """Whether the kernel has received bytes that the event loop has not read yet. Always False for a transport that is closing.

    Timeout handlers need this check, because after a stall the event loop runs its timers before it reads sockets.
    """
    connection = None if transport.is_closing() else transport.get_extra_info("socket")
    if connection is None or connection.fileno() < 0:
        return False
    poll = select.poll()
    poll.register(connection.fileno(), select.POLLIN)
    return bool(poll.poll(0))
