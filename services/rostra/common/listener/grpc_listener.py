"""The listeners on which a process serves gRPC methods, on TCP addresses or unix sockets (docs/design/access-control.md#grpc-listeners).

Every listener also serves ``grpc.health.v1`` and reflection. A health check without a service name reports whether the process is alive.
With the full name of a service, it reports whether that service's role is ready.
"""

import asyncio
import contextlib
import logging
import socket
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import cached_property, partial
from typing import Any, Final, Protocol

import grpc
from grpc import aio
from msgspec import Struct

from rostra.common.listener import intake
from rostra.common.listener.addressee import Recipient
from rostra.common.listener.call_limits import MAX_CALLS, CallLimits
from rostra.common.listener.intake_turns import ExemptionCheck
from rostra.common.listener.reflection import reflection_handlers
from rostra.common.listener.traced_calls import traced_handler
from rostra.common.net.listening import (
    ALL_IPV4,
    OWN_PORTS,
    Ownership,
    Ports,
    implies_ipv6,
    listen_error,
    remove_closed_socket,
    remove_stale_socket,
)
from rostra.common.net.port_budgets import budget_of
from rostra.common.rpc.caller import LINK_KEY
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.health import Readiness, health_handlers
from rostra.common.rpc.inprocess import MAX_MESSAGE_BYTES, MAX_RESPONSE_BYTES
from rostra.common.rpc.status import end_call
from rostra.common.rpc.targets import bind_ipv4_only, to_grpc
from rostra.connecting.keepalive import PROBE_TIMEOUT_S, QUIET_S
from rostra.connecting.stopping import draining
from rostra.errors import AddressTaken, RostraError

log = logging.getLogger("rostra.rpc")

STOP_GRACE_S: Final = 0.2
FINISH_S: Final = 2.0
CALLS_PER_CONNECTION: Final = 1000
ENTRY_PORTS: Final = ("grpc", "server")
"""The ports at which calls enter a node, and which therefore apply ``CallLimits``. All other listeners serve the node's own processes."""
MAX_ENTRY_CALLS: Final = 4 * MAX_CALLS
"""gRPC's own limit at an entry port. It leaves room for the calls that ``CallLimits`` never refuses, and for those whose request has not
arrived yet."""
MAX_ROLE_CALLS: Final = 3 * MAX_ENTRY_CALLS
"""gRPC's own limit at any other listener. It leaves room for the calls of both entry ports, the HTTP API and the processes themselves."""
OWNER_ONLY: Final = Ownership(mode=0o600)

_OPTIONS: Final = (
    ("grpc.max_receive_message_length", MAX_MESSAGE_BYTES),
    ("grpc.max_send_message_length", MAX_RESPONSE_BYTES),
    ("grpc.max_concurrent_streams", CALLS_PER_CONNECTION),
    # A client may start its next call before the server has freed the last one. By default, gRPC refuses such calls.
    ("grpc.http.overload_protection", 0),
    # By default, gRPC fails each call with CANCELLED that has waited for 30 s to be accepted.
    ("grpc.server_max_unrequested_time_in_server", 3600),
    # Clients ping every 10 s (channels.py), also on a stream on which they send no messages. By default gRPC closes such connections after
    # 40 s.
    ("grpc.http2.min_ping_interval_without_data_ms", 5000),
    ("grpc.http2.max_pings_without_data", 0),  # by default gRPC sends only two
    # Other clients keep connections without calls. Every client permits the pings of a server.
    ("grpc.keepalive_permit_without_calls", 1),
)
KEEPALIVE_S: Final = (QUIET_S, PROBE_TIMEOUT_S)
"""The ping interval and the ping timeout. The streams of a client that has vanished silently are closed after their sum, instead of gRPC's
default of two hours."""


class PortLimits(Struct, frozen=True):
    """The limits of a port that unauthenticated callers can reach."""

    port: str
    """The name of the port's share of the process's connection budget: a key of ``port_budgets.GRPC_SHARES``."""
    handshake_timeout_s: float
    senders: ExemptionCheck | None
    """Determines which callers are exempt from the limit on concurrently read requests (see ``intake``). None if every caller that
    completes the handshake is trusted."""


class LateOpener(Protocol):
    """Opens a port later, once it is free. Implemented by ``rostra.common.taken_ports.TakenPorts``."""

    def open_when_free(self, error: AddressTaken, is_free: Callable[[], bool], open_port: Callable[[], Awaitable[None]]) -> None: ...

    def note_open(self) -> None: ...

    async def close(self) -> None: ...


class GrpcListener:
    """A gRPC server. ``name`` appears in logs and errors, for example "gRPC port" or "role API"."""

    def __init__(
        self,
        name: str,
        addresses: Sequence[str],
        handlers: Handlers,
        readiness: Readiness,
        credentials: grpc.ServerCredentials | None = None,
        *,
        ownership: Ownership = OWNER_ONLY,
        if_taken: LateOpener | None = None,
        is_public: bool = False,
        ports: Ports = OWN_PORTS,
        limits: PortLimits | None = None,
        keepalive_s: tuple[float, float] = KEEPALIVE_S,
        recipient: Recipient | None = None,
        explain_missing: Callable[[str], str] | None = None,
        link_handlers: Callable[[], Handlers] | None = None,
    ) -> None:
        """Configures the listener. ``start`` opens it.

        - With ``credentials``, TCP addresses use TLS. Unix sockets (``unix:PATH``) are protected by their ``ownership``.
        - With ``if_taken``, a TCP address that another process uses is opened once it is free.
        - ``is_public`` marks the gRPC port of the gateway.
        - ``ports`` finds out whether another process of the same role listens on an address. The port is then shared by ``SO_REUSEPORT``,
          because gRPC cannot adopt another process's socket.
        - With ``recipient``, calls that are meant for another process are refused.
        - ``explain_missing`` returns the error message for a path without a method.
        - ``link_handlers`` returns the only methods for calls whose metadata marks them as coming from a linked cluster (another cluster
          that may read this one). Without it, that mark is ignored.
        """
        self._link_handlers = link_handlers
        self.name = name
        self._ownership = ownership
        self._if_taken = if_taken
        self._is_public = is_public
        self._ports = ports
        self._calls = 0
        """The number of unary calls in progress. ``_idle`` is set when it drops to 0."""
        self._idle = asyncio.Event()
        self._open: list[str] = []
        self._credentials = credentials
        self.addresses = tuple(addresses)
        self._handlers = handlers
        self._readiness = readiness
        self._limits = limits
        self._call_limits = CallLimits(name, budget_of(limits.port), is_public=is_public) if limits and limits.port in ENTRY_PORTS else None
        self._keepalive_s = keepalive_s
        self._recipient = recipient
        self._explain_missing = explain_missing
        self._servers: list[aio.Server] = []
        """A running gRPC server cannot add an address, so each address that opens late gets its own server."""

    async def start(self) -> None:
        """Opens the listeners. Raises a ``RostraError`` that names the listener and the address if an address is in use."""
        self._servers.append(server := self._new_server())
        for address in self.addresses:
            if address.startswith(f"{ALL_IPV4}:") and f"[::]{address.removeprefix(ALL_IPV4)}" in self.addresses:
                continue  # gRPC takes "::" for both IP versions
            try:
                with self._ports.beside_others(f"{self.name} {address}") as is_shared:
                    self._listen(server, address, is_shared=is_shared)
            except AddressTaken as error:
                if self._if_taken is None or address.startswith("unix:"):
                    raise
                self._if_taken.open_when_free(error, partial(self._is_free, address), partial(self._open_late, address))
            else:
                self._open.append(address)
                if self._if_taken is not None and not address.startswith("unix:"):
                    self._if_taken.note_open()
        await server.start()
        for address in self._open:
            log.info("%s listening", self.name, extra={"address": address})
            if address.startswith("unix:"):
                self._ownership.apply(address.removeprefix("unix:"))

    async def stop(self) -> None:
        """Stops accepting calls, and closes the listener. Unary calls in progress get ``FINISH_S`` to finish, and streams get
        ``STOP_GRACE_S``. If the caller is cancelled, the listener closes immediately."""
        if self._if_taken is not None:
            await self._if_taken.close()
        if not self._servers:
            return
        try:
            async with contextlib.AsyncExitStack() as stack:
                drained = [await stack.enter_async_context(draining(server)) for server in self._servers]
                await asyncio.wait(drained, timeout=STOP_GRACE_S)
                if self._calls:
                    self._idle.clear()
                    with contextlib.suppress(TimeoutError):
                        await asyncio.wait_for(self._idle.wait(), FINISH_S)
                    await asyncio.wait(drained, timeout=STOP_GRACE_S)  # the last responses are still being sent
        finally:
            for address in self._open:
                if address.startswith("unix:"):
                    remove_closed_socket(address.removeprefix("unix:"))

    def _is_free(self, address: str) -> bool:
        """Whether the address can be opened now: it is unused, or another process of the same role shares it."""
        try:
            _refuse_taken_port(self.name, address)
        except RostraError:
            return self._ports.is_served(f"{self.name} {address}")
        return True

    async def _open_late(self, address: str) -> None:
        with self._ports.beside_others(f"{self.name} {address}") as is_shared:
            server = self._new_server()
            self._listen(server, address, is_shared=is_shared)
        self._servers.append(server)
        await server.start()
        log.info("%s listening", self.name, extra={"address": address})

    def _new_server(self) -> aio.Server:
        server = aio.server(options=self._options, maximum_concurrent_rpcs=MAX_ENTRY_CALLS if self._call_limits else MAX_ROLE_CALLS)
        handlers = Handlers()
        handlers.merge(self._handlers)
        handlers.merge(health_handlers(self._readiness))
        methods = {path: self._counted(handler) for path, handler in handlers.methods.items()}
        if self._call_limits is not None:
            methods = {path: self._call_limits.limited(path, handler) for path, handler in methods.items()}
        table = _MethodTable(methods, is_public=self._is_public, recipient=self._recipient, link_handlers=self._link_handlers)
        tables = [table, *reflection_handlers(handlers.services, methods)]
        if self._limits is not None and self._limits.senders is not None:
            tables = [intake.Intake(tables, self._limits.senders, self._limits.handshake_timeout_s)]
        server.add_generic_rpc_handlers(tables)
        if self._explain_missing is not None:
            server.add_generic_rpc_handlers((_MissingMethodHandler(self._explain_missing),))
        return server

    @cached_property
    def _options(self) -> list[tuple[str, int]]:
        interval_ms, timeout_ms = map(_milliseconds, self._keepalive_s)
        options = [*_OPTIONS, ("grpc.keepalive_time_ms", interval_ms), ("grpc.http2.ping_timeout_ms", timeout_ms)]
        # By default, gRPC fails calls with CANCELLED once 1,000 wait for the event loop to accept them.
        max_pending = MAX_CALLS if self._call_limits else MAX_ROLE_CALLS
        options += [("grpc.server.max_pending_requests", max_pending), ("grpc.server.max_pending_requests_hard_limit", max_pending)]
        options.append(("grpc.so_reuseport", int(self._ports.can_share)))
        if self._limits is not None and self.addresses:
            options.append(("grpc.max_allowed_incoming_connections", budget_of(self._limits.port).reserve(self.addresses)))
            options.append(("grpc.server_handshake_timeout_ms", _milliseconds(self._limits.handshake_timeout_s)))
            if self._limits.senders is not None:
                options += intake.OPTIONS
        return options

    def _counted(self, handler: Any) -> Any:
        """Wraps a unary handler so that ``stop`` can wait for its calls."""
        if (behaviour := handler.unary_unary) is None:
            return handler

        async def counted(request: Any, context: Any) -> Any:
            self._calls += 1
            try:
                return await behaviour(request, context)
            finally:
                self._calls -= 1
                if not self._calls:
                    self._idle.set()

        return grpc.unary_unary_rpc_method_handler(counted, handler.request_deserializer, handler.response_serializer)

    def _listen(self, server: aio.Server, address: str, *, is_shared: bool) -> None:
        if address.startswith("unix:"):
            remove_stale_socket(self.name, address.removeprefix("unix:"))
        elif not is_shared:  # an unrelated process on the same port must be an error; it must not take a part of the connections
            _refuse_taken_port(self.name, address)
        hosts = [each.rpartition(":")[0] for each in self.addresses if not each.startswith("unix:")]
        try:
            with contextlib.nullcontext() if self._is_public and implies_ipv6(hosts) else bind_ipv4_only(address):
                if self._credentials is None or address.startswith("unix:"):
                    bound = server.add_insecure_port(to_grpc(address))
                else:
                    bound = server.add_secure_port(address, self._credentials)
        except RuntimeError:
            bound = 0
        if bound == 0:
            if not address.startswith("unix:"):
                _refuse_taken_port(self.name, address)  # another process may have taken it since
            raise RostraError(f"{self.name}: cannot listen on {address}")


def _milliseconds(seconds: float) -> int:
    return min(int(seconds * 1000), 2**31 - 1)


def _refuse_taken_port(listener: str, address: str) -> None:
    """Raises an error with the reason if the port cannot be bound. gRPC only reports that binding failed."""
    host, _, port = address.rpartition(":")
    host = host.strip("[]")
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    with socket.socket(family, socket.SOCK_STREAM) as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((host, int(port)))
        except OSError as error:
            raise listen_error(listener, address, error) from None


class _MethodTable(grpc.GenericRpcHandler):
    def __init__(
        self,
        methods: Mapping[str, grpc.RpcMethodHandler[Any, Any]],
        *,
        is_public: bool,
        recipient: Recipient | None,
        link_handlers: Callable[[], Handlers] | None = None,
    ) -> None:
        self._link_handlers = link_handlers
        self._recipient = recipient
        self._methods = methods
        self._is_public = is_public

    def service(self, handler_call_details: grpc.HandlerCallDetails) -> grpc.RpcMethodHandler[Any, Any] | None:
        path, metadata = handler_call_details.method, handler_call_details.invocation_metadata or ()
        handler = self._methods.get(path)
        if self._link_handlers is not None and any(key == LINK_KEY for key, _ in metadata):
            handler = self._link_handlers().methods.get(path)
        if self._recipient is not None and not self._recipient.accepts(metadata):
            return self._recipient.refusal(handler)
        return handler and (traced_handler(path, handler, metadata, is_public=self._is_public) or handler)


class _MissingMethodHandler(grpc.GenericRpcHandler):
    """Rejects the calls that no earlier handler has taken."""

    def __init__(self, explain: Callable[[str], str]) -> None:
        self._explain = explain

    def service(self, handler_call_details: grpc.HandlerCallDetails) -> grpc.RpcMethodHandler[Any, Any]:
        async def reject(requests: Any, context: Any) -> None:
            await end_call(context, grpc.StatusCode.UNIMPLEMENTED, self._explain(handler_call_details.method), ())

        return grpc.stream_stream_rpc_method_handler(reject)  # it reads no request, so it suits every kind of call
