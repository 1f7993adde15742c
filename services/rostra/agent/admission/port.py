"""The listener of the admission port, where servers admit nodes and renew their certificates.

It is the only port between agents that accepts callers without a certificate. The number of connections, their duration and the request
size are therefore all limited.
"""

import asyncio
import collections
import logging
import socket
import ssl
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any, Final

import msgspec
from prometheus_client import Counter

from rostra.agent.admission.exchange import MAX_LINE_BYTES, RESPONSE_TIMEOUT_S, AdmissionResponse, Request
from rostra.common.net.listening import bind_port
from rostra.common.net.port_budgets import budget_of
from rostra.common.part import Part

log = logging.getLogger("rostra.agent")

MAX_CONNECTIONS: Final = 128
MAX_CONNECTIONS_PER_HOST: Final = 8
REQUEST_TIMEOUT_S: Final = 5.0
"""The time limit for the TLS handshake and the request together."""
ACCEPT_PAUSE_S: Final = 0.01
"""The pause after each accepted connection. A handshake takes about 1 ms, so handshakes use at most a tenth of the event loop's time."""

_DROPPED: Final = Counter("rostra_admission_dropped", "Connections to the admission port that closed without a response", ["reason"])


class AdmissionPort(Part):
    """Accepts TLS connections, and serves one request on each. The callback receives the request and the caller's host."""

    name = "admission port"

    def __init__(self, host: str, port: int, tls: ssl.SSLContext, handle: Callable[[Request, str], Awaitable[AdmissionResponse]]) -> None:
        self._host = host
        self._port = port
        self._tls = tls
        self._handle = handle
        self._budget = budget_of("admission")
        """Limits the number of open connections at this port."""
        self._listener: socket.socket | None = None
        self._connections_by_host: collections.Counter[str] = collections.Counter()

    async def start(self) -> None:
        self._listener = bind_port(self.name, self._host, self._port, socket.SOCK_STREAM, with_ipv4=True)

    async def run(self) -> None:
        assert self._listener is not None
        loop = asyncio.get_running_loop()
        async with asyncio.TaskGroup() as tasks:
            while True:
                try:
                    connection, (host, *_) = await loop.sock_accept(self._listener)
                except OSError:  # the caller is gone, or there is no descriptor
                    await asyncio.sleep(ACCEPT_PAUSE_S)
                    continue
                host = host.removeprefix("::ffff:")
                if (accepted := self._accept_within_limits(connection, host)) is None:
                    connection.close()
                    _DROPPED.labels("too many").inc()
                    await asyncio.sleep(0)
                else:
                    self._connections_by_host[host] += 1
                    tasks.create_task(self._serve(accepted, host), name="admission")
                    await asyncio.sleep(ACCEPT_PAUSE_S)

    async def stop(self) -> None:
        if self._listener is not None:
            self._listener.close()

    def _accept_within_limits(self, connection: socket.socket, host: str) -> socket.socket | None:
        if self._connections_by_host.total() >= MAX_CONNECTIONS:
            self._budget.report_full()
            return None
        return self._budget.admit(connection) if self._connections_by_host[host] < MAX_CONNECTIONS_PER_HOST else None

    async def _serve(self, connection: socket.socket, host: str) -> None:
        reader = asyncio.StreamReader(MAX_LINE_BYTES)
        transport: Any = None
        try:
            async with asyncio.timeout(REQUEST_TIMEOUT_S):
                transport, _ = await asyncio.get_running_loop().connect_accepted_socket(
                    lambda: asyncio.StreamReaderProtocol(reader), connection, ssl=self._tls
                )
                request: Request = msgspec.json.decode(await reader.readuntil(), type=Request)
            async with asyncio.timeout(RESPONSE_TIMEOUT_S):
                response = await self._handle(request, host)
            if not transport.is_closing():
                transport.write(msgspec.json.encode(response) + b"\n")
                with suppress(OSError):
                    async with asyncio.timeout(REQUEST_TIMEOUT_S):
                        await reader.read(1)  # the caller closes when it has the response
        except TimeoutError:
            _DROPPED.labels("too slow").inc()
        except OSError, EOFError, ValueError, RecursionError, asyncio.LimitOverrunError, msgspec.DecodeError:
            _DROPPED.labels("malformed").inc()
        except Exception:
            log.exception("failed to handle admission request")  # an unauthenticated caller must not be able to stop the process
        finally:
            if transport is not None:
                transport.abort()
            self._connections_by_host -= collections.Counter([host])
