"""Registers each process of an ASGI application (FastAPI, Starlette, Litestar, Django and others) as a service instance. It works under
uvicorn, also as a gunicorn worker::

    from rostra.client.serving.asgi import registered

    app = registered(app, "web")

The wrapper uses the ASGI lifespan events to start and stop a ``Presence``, which keeps the instance registered. ``SigtermDelay`` delays
SIGTERM until clients have noticed the deregistration. With ``uvicorn --reload``, the process does not wait for clients.
"""

import asyncio
import logging
import sys
from collections.abc import Awaitable, Callable, MutableMapping
from dataclasses import replace
from typing import Any

from rostra.client import Service
from rostra.client.serving.disguise import transparent_wrapper
from rostra.client.serving.holding import SigtermDelay
from rostra.client.serving.listening import is_gunicorn, process_sockets, uvicorn_server, uvicorn_sockets
from rostra.client.serving.presence import Presence
from rostra.client.serving.registration import TTL_S, WAIT_S, AnyClient, Registration

log = logging.getLogger("rostra.client.serving")

type Message = MutableMapping[str, Any]
type Receive = Callable[[], Awaitable[Message]]
type Send = Callable[[Message], Awaitable[None]]
type Application = Callable[[Message, Receive, Send], Awaitable[None]]


def registered[App: Callable[..., Awaitable[None]]](
    app: App, service: str | Service, *, wait: float = WAIT_S, ttl: float = TTL_S, client: AnyClient | None = None
) -> App:
    """Returns the same application, with its class and attributes. Each of its processes is registered as an instance of ``service`` while
    it serves. A test client registers nothing. ``wait`` is how long a process keeps serving after it has deregistered, and ``ttl`` how long
    it stays discoverable without a heartbeat. ``client`` selects the agent; by default its address comes from the environment."""
    return transparent_wrapper(_Registered(app, Registration.of(service, wait, ttl, client)), app)


class _Registered:
    """The ASGI middleware that registers the process at startup and deregisters it at shutdown."""

    def __init__(self, app: Application, registration: Registration) -> None:
        self._app = app
        self._registration = registration
        self._presence: Presence | None = None
        self._is_first_call = True

    async def __call__(self, scope: Message, receive: Receive, send: Send) -> None:
        is_first_call, self._is_first_call = self._is_first_call, False
        if scope["type"] == "lifespan":
            is_server = "asgi" in scope  # servers must state their version of ASGI; test clients do not
            await (self._run_lifespan if is_server else self._app)(scope, receive, send)
            return
        if is_first_call:
            self._start_without_lifespan()
        if self._presence is not None and self._presence.is_leaving and scope["type"] == "http" and scope["http_version"] < "2":
            send = _with_connection_close(send)
        await self._app(scope, receive, send)

    async def _run_lifespan(self, scope: Message, receive: Receive, send: Send) -> None:
        has_responded = False

        async def intercept_receive() -> Message:
            message = await receive()
            if message["type"] == "lifespan.shutdown":
                await self._deregister()
            return message

        async def intercept_send(message: Message) -> None:
            nonlocal has_responded
            has_responded = True
            await send(message)
            if message["type"] == "lifespan.startup.complete":
                self._register()

        try:
            await self._app(scope, intercept_receive, intercept_send)
        except Exception:
            if not has_responded:  # the application does not support lifespan events (Django), but is served anyway
                self._register()
            raise
        if not has_responded:
            self._register()

    def _start_without_lifespan(self) -> None:
        name, server = self._registration.service.name, uvicorn_server()
        if server is not None and server.config.lifespan == "off":
            log.warning("%s was not registered until its first request: remove --lifespan off to register it at startup", name)
            self._register()
        elif server is not None:
            log.warning("%s is not registered: it received no lifespan events; call registered() on the outermost application", name)
        elif "daphne.server" in sys.modules:
            log.warning("%s is not registered: daphne sends no lifespan events; use another server, such as uvicorn", name)

    def _register(self) -> None:
        registration, server, loop = self._registration, uvicorn_server(), asyncio._get_running_loop()  # none under trio
        if server is None:
            self._presence = Presence(registration, process_sockets, loop)
        else:
            registration = replace(registration, wait=0) if server.config.reload else registration
            self._presence = Presence(registration, uvicorn_sockets(server), loop, lambda: [each.close() for each in server.servers])
            _deregister_before_shutdown(server, self._presence)
        SigtermDelay(self._presence)

    async def _deregister(self) -> None:
        if self._presence is not None and asyncio._get_running_loop() is None:
            self._presence.stop()
        elif self._presence is not None:
            await self._presence.stop_async()


def _deregister_before_shutdown(server: Any, presence: Presence) -> None:
    """Patches uvicorn to deregister the instance before it closes its port. The lifespan's shutdown event comes only after the last
    request, and for Django never."""
    original_shutdown = server.shutdown

    async def shutdown(*arguments: Any, **options: Any) -> None:
        reached_request_limit = not server.should_exit  # the only reason why uvicorn stops without a signal
        # ``is_replaced`` means that a new worker will serve the same port.
        await presence.stop_async(is_replaced=reached_request_limit and (is_gunicorn() or server.config.workers > 1))
        await original_shutdown(*arguments, **options)

    server.shutdown = shutdown


def _with_connection_close(send: Send) -> Send:
    """Wraps ``send`` to add ``Connection: close``, so that clients do not reuse a connection that the server is about to close."""

    async def send_closing(message: Message) -> None:
        if message["type"] == "http.response.start":
            headers = [header for header in message.get("headers", ()) if header[0].lower() != b"connection"]
            message = {**message, "headers": [*headers, (b"connection", b"close")]}
        await send(message)

    return send_closing
