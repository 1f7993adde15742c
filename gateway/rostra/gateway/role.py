"""The gateway role: builds Consul's HTTP API from the views and the services of this node."""

import asyncio
import socket
import ssl
from collections.abc import Callable, Mapping, Sequence

from rostra.common.listener.rates import Rates
from rostra.common.net.listening import OWN_PORTS, Ports
from rostra.gateway.api.base.upstreams import Backends
from rostra.gateway.metrics import QUERIES
from rostra.gateway.reads.resultsets import UNUSED_S
from rostra.gateway.routes import build_table
from rostra.gateway.server.guard import Guard
from rostra.gateway.server.listener import HttpListener
from rostra.gateway.server.protocol import HttpProtocol
from rostra.gateway.server.sockets import Sockets
from rostra.gateway.settings import GatewaySettings, Limits
from rostra.gateway.traffic import Traffic


class GatewayRole:
    """Serves HTTP from ``start`` to ``stop``. It has no persistent state, and the services behind it may restart."""

    name = "gateway"

    def __init__(
        self,
        backends: Backends,
        settings: GatewaySettings,
        tls: ssl.SSLContext | None = None,
        rates: Rates | None = None,
        ports: Ports = OWN_PORTS,
        on_wait: Callable[[float], None] | None = None,
    ) -> None:
        """With ``tls``, HTTPS is served too if ``settings`` has a port for it. When connections queue up at a socket, ``on_wait`` is called
        with the seconds that they have waited to be accepted."""
        traffic = Traffic()
        self.table, self._reads = build_table(backends, settings, traffic)
        guard = Guard(
            settings.node_name,
            backends.callers,
            backends.default_token,
            is_on=backends.acl is not None,
            datacenter=settings.datacenter,
            datacenters=backends.datacenters,
        )
        self.listener = HttpListener(
            self.table, self._reads, backends.keys, settings, guard, rates, backends.in_process_reads, traffic, read_hint=backends.read_hint
        )
        self._sockets = Sockets(self.listener, settings, tls, ports, on_wait)
        self._started = False
        self._is_draining = False

    @property
    def addresses(self) -> list[str]:
        """Addresses that serve HTTP: ``HOST:PORT`` or ``unix://PATH``."""
        return self._sockets.addresses

    @property
    def is_listening(self) -> bool:
        """Whether any address serves HTTP or HTTPS."""
        return bool(self._sockets.addresses or self._sockets.secure_addresses)

    @property
    def ready(self) -> bool:
        """Whether the sockets are open. Readiness does not depend on a leader, because stale reads need none."""
        return self._started

    def stats(self) -> Mapping[str, Mapping[str, str]]:
        """Returns statistics for ``rostra info``."""
        return {"gateway": {"connections": str(self.listener.connections), "blocked_queries": str(self._reads.query_slots.taken)}}

    def reload(self, limits: Limits, web_origins: Sequence[str], *, read_only: bool) -> None:
        """Applies new limits and rules for web pages, also to open connections. The timeout of TLS handshakes stays as it is."""
        self.listener.limits = limits
        self.listener.rules.pages.origins = web_origins
        self.listener.rules.pages.read_only = read_only
        self._reads.query_slots.limit = limits.blocked_queries
        self._reads.results.max_bytes = limits.response_bytes

    async def start(self) -> None:
        """Opens the sockets. Raises an error that names the address if one cannot be bound."""
        await self._sockets.start()
        self._started = True
        QUERIES.watch("rpc.queries_blocking", lambda: self._reads.query_slots.taken)

    async def connect(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Opens a connection from within this process. It is served like any other, also without ``start``."""
        ours, theirs = socket.socketpair()
        try:
            await asyncio.get_running_loop().connect_accepted_socket(lambda: HttpProtocol(self.listener), ours)
            return await asyncio.open_unix_connection(sock=theirs)
        except BaseException:
            theirs.close()
            raise

    async def run(self) -> None:
        """Evicts unused cached responses periodically, until it is cancelled. The event loop serves the connections."""
        while True:
            await asyncio.sleep(UNUSED_S)
            self.listener.forget_unused()

    def drain(self) -> None:
        """Moves clients to other gateways: each connection is closed after its next response, and ``stop`` responds to blocking queries."""
        self._is_draining = self.listener.is_closing = True

    async def stop(self) -> None:
        self._started = False
        await self._sockets.stop(has_successor=self._is_draining)
