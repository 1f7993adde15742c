"""Accepts the connections of clients, but leaves descriptors for the log, snapshots, peers and checks (docs/reference/limits.md).

The system gives each new file the lowest free number. So a connection with the number N shows that N files are open, whatever they are, and
nothing has to be counted: clients may keep only the low numbers. The event loop's own server cannot refuse here, because it reports a
connection with TLS only after the handshake.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import math
import resource
import select
import socket
import ssl
from collections.abc import Callable
from typing import Final

from prometheus_client import Counter

from rostra.connecting.keepalive import keep_alive

log = logging.getLogger("rostra.agent")

SHARES: Final = {"http": 0.65, "dns": 0.70}
"""Part of the limit of open files at which a door refuses connections. DNS still answers when HTTP is full."""
GRPC_SHARE: Final = 0.15
"""Part of the limit that the public gRPC port may use besides. gRPC accepts its connections itself, and can only count them."""
BACKLOG: Final = 2048
AT_ONCE: Final = 16
"""Connections that one listener accepts in a turn of the event loop."""
PAUSE_S: Final = 0.1
"""How long a listener waits after the system could not accept a connection."""
BEGIN_S: Final = 0.5
"""Time for the last TLS handshakes of a listener that closes."""
TLS_SHUTDOWN_S: Final = 365 * 86400.0
"""Disables the event loop's limit of 30 s for closing a TLS connection, which would truncate a response that the client is still reading.
Each protocol disconnects a closing connection that makes no progress."""
WARN_S: Final = 60.0
"""Shortest time between two warnings of a listener."""

_REFUSED: Final = Counter(
    "rostra_connections_refused", "Connections refused to reserve file descriptors for the Raft log and for peers", ["door"]
)


def open_files_limit() -> int:
    """How many files this process may have open."""
    limit, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return limit if limit > 0 else 2**31 - 1


class Listener:
    """Serves a bound socket until ``close``. ``door`` is a key of ``SHARES``. A refused connection gets ``refusal``, unless it expects
    TLS, and is closed."""

    def __init__(
        self,
        door: str,
        listener: socket.socket,
        connect: Callable[[], asyncio.Protocol],
        *,
        refusal: bytes = b"",
        tls: ssl.SSLContext | None = None,
        handshake_timeout_s: float | None = None,
    ) -> None:
        self._door = door
        self._listener = listener
        self._connect = connect
        self._refusal = refusal if tls is None else b""
        self._tls = tls
        self._handshake_timeout_s = handshake_timeout_s if tls is not None else None
        self._limit = open_files_limit()
        self._refused = _REFUSED.labels(door)
        self._warned_at = -math.inf
        self._beginning: dict[asyncio.Task[None], socket.socket | None] = {}
        """Connections that the protocol does not have yet, each with its socket until the event loop takes that."""
        self._loop = asyncio.get_running_loop()
        keep_alive(listener)
        listener.listen(BACKLOG)
        self._listen()

    async def finish(self) -> None:
        """Accepts no more connections, and waits at most ``BEGIN_S`` until the protocol has those that were accepted."""
        if self._listener.fileno() >= 0:
            self._accept()  # closing would reset the backlog
        self._close_socket()
        if self._beginning:
            await asyncio.wait(self._beginning, timeout=BEGIN_S)

    def close(self) -> None:
        """Accepts no more connections. Those that the protocol has stay open."""
        self._close_socket()
        for task, connection in self._beginning.items():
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
        for _ in range(AT_ONCE):
            try:
                connection, _ = self._listener.accept()
            except (BlockingIOError, ConnectionAbortedError):
                return
            except OSError:  # no descriptor or no memory: the connection waits in the backlog
                self._loop.remove_reader(self._listener.fileno())
                self._loop.call_later(PAUSE_S, self._listen)
                return
            connection.setblocking(False)
            if connection.fileno() >= self._limit * SHARES[self._door]:
                self._refuse(connection)
            else:
                self._beginning[self._loop.create_task(self._begin(connection), name="new connection")] = connection

    async def _begin(self, connection: socket.socket) -> None:
        task = asyncio.current_task()
        assert task is not None
        self._beginning[task] = None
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
            del self._beginning[task]

    def _refuse(self, connection: socket.socket) -> None:
        with connection, contextlib.suppress(OSError):
            connection.send(self._refusal)
            connection.recv(65536)  # unread bytes would turn the close into a reset
        self._refused.inc()
        if self._loop.time() - self._warned_at >= WARN_S:
            self._warned_at = self._loop.time()
            facts = {
                "door": self._door,
                "limit": self._limit,
                "advice": "raise it with ulimit -n or systemd's LimitNOFILE=",
            }
            log.warning("the clients' share of the limit of open files is reached: new connections are refused", extra=facts)


def has_unread_bytes(transport: asyncio.BaseTransport) -> bool:
    """Whether the system has received something that the event loop has not read yet. After a stall, timers run first. A transport
    that is closing reads no more."""
    connection = None if transport.is_closing() else transport.get_extra_info("socket")
    if connection is None or connection.fileno() < 0:
        return False
    poll = select.poll()
    poll.register(connection.fileno(), select.POLLIN)
    return bool(poll.poll(0))
