"""Registers a gRPC server (``grpc`` or ``grpc.aio``) as a service instance::

    from rostra.client.serving.grpc import registered

    with registered(server, "greeter"):              # async with, for a server of grpc.aio
        server.wait_for_termination()                # await ...

At SIGTERM, the instance is deregistered first. After clients have had time to notice, the server is stopped, unless the application has its
own signal handler.
"""

import asyncio
import threading
from types import TracebackType
from typing import Any, Final

lazy import grpc
lazy import grpc.aio

from rostra.client import Service
from rostra.client.serving.holding import SigtermDelay
from rostra.client.serving.listening import process_sockets
from rostra.client.serving.presence import Presence
from rostra.client.serving.registration import TTL_S, WAIT_S, AnyClient, Registration
from rostra.connecting.stopping import draining

GRACE_S: Final = 10.0


def registered(
    server: grpc.Server | grpc.aio.Server,
    service: str | Service,
    *,
    grace: float = GRACE_S,
    wait: float = WAIT_S,
    ttl: float = TTL_S,
    client: AnyClient | None = None,
) -> Registered:
    """Makes this process an instance of ``service`` within a ``with`` block. ``grace`` is the time that calls have to finish when the
    server stops. ``client`` selects the agent; by default its address comes from the environment."""
    return Registered(server, Registration.of(service, wait, ttl, client), grace)


class Registered:
    """A context manager that keeps the instance registered within its block."""

    def __init__(self, server: grpc.Server | grpc.aio.Server, registration: Registration, grace: float) -> None:
        self._server = server
        self._registration = registration
        self._grace = grace

    def __enter__(self) -> None:
        self._start(None)

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self._hold.release()
        self._presence.stop()

    async def __aenter__(self) -> None:
        self._start(asyncio.get_running_loop())

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self._hold.release()
        await self._presence.stop_async()

    def _start(self, loop: asyncio.AbstractEventLoop | None) -> None:
        server: Any = self._server

        def stop() -> None:
            """Stops the server without blocking. This runs in a signal handler, which must not wait for a lock that the interrupted code
            may hold."""
            if loop is None:
                threading.Thread(target=server.stop, args=(self._grace,), name="stop the server").start()
            else:
                asyncio.run_coroutine_threadsafe(_stop(server, self._grace), loop)

        self._presence = Presence(self._registration, process_sockets, loop)
        self._hold = SigtermDelay(self._presence, stop)


async def _stop(server: grpc.aio.Server, grace: float | None) -> None:
    """Stops the server, which the application may be stopping too. As in gRPC, ``None`` means no grace period."""
    async with draining(server) as drained:
        await asyncio.wait([drained], timeout=grace or 0)
