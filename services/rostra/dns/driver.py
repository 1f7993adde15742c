"""Opens and closes the sockets of the role: UDP and TCP on the same port of every address, and DNS over TLS if there are certificates.
``Ports`` opens the listening sockets, and may share them with another DNS process, so that one process can replace the other without losing
queries."""

import asyncio
import contextlib
import logging
import socket
import ssl
from functools import partial
from typing import Final

from rostra.common.model.addresses import host_port
from rostra.common.net.accepting import Acceptor
from rostra.common.net.listening import ALL_IPV4, OWN_PORTS, UNIX, Ports, remove_closed_socket
from rostra.common.taken_ports import TakenPorts
from rostra.dns.datagram import DatagramListener
from rostra.dns.responder import Responder
from rostra.dns.stream import Connection, Connections
from rostra.errors import AddressTaken, RostraError

log = logging.getLogger("rostra.dns")

_HANDSHAKE_TIMEOUT_S: Final = 5.0
_ANY_PORT_TRIES: Final = 16
DRAIN_TIMEOUT_S: Final = 3.0
"""How long this process keeps serving its open queries and connections after another process has taken over the ports."""
_POLL_INTERVAL_S: Final = 0.1


class Driver:
    """Listens from ``start`` to ``stop``. ``endpoints`` are the addresses and the ports that are really in use."""

    def __init__(self, responder: Responder, ports: Ports = OWN_PORTS) -> None:
        self.endpoints: tuple[tuple[str, int], ...] = ()
        self.tls_endpoints: tuple[tuple[str, int], ...] = ()
        self._responder = responder
        settings = responder.settings
        self._connections = Connections(settings.max_connections, settings.max_connections_per_client)
        self._datagram_listeners: list[DatagramListener] = []
        self._servers: list[Acceptor] = []
        self._paths: list[str] = []
        self._ports = ports
        self._unserved: list[tuple[socket.socket, ssl.SSLContext | None]] = []
        """The sockets that are open but not read yet, each with its TLS context."""
        self._is_serving = False
        self._taken_ports = TakenPorts()
        """Waits for optional ports that another application uses, and opens them once they are free."""

    async def start(self) -> None:
        """Opens all sockets. If a required port is in use, raises ``RostraError`` with its address and port, and leaves no socket open.

        A default port that no setting names is optional: if it is in use, it is opened once it becomes free. If the ports are shared with
        another running process, this one receives queries only after ``serve`` is called.
        """
        try:
            for address in self._responder.settings.addresses:
                if address.startswith(UNIX):
                    self._listen_on_path(address.removeprefix(UNIX))
                else:
                    await self._listen(address)
        except BaseException:
            await self.stop()
            raise
        if not self._ports.is_shared():
            self.serve()

    def serve(self) -> None:
        """Starts to receive queries on all open sockets that are not being served yet."""
        self._is_serving = True
        while self._unserved:
            opened, tls = self._unserved.pop(0)
            if opened.type is socket.SOCK_DGRAM:
                self._datagram_listeners.append(DatagramListener(self._responder, opened))
            else:
                self._servers.append(Acceptor("dns", opened, self._connect, tls=tls, handshake_timeout_s=_HANDSHAKE_TIMEOUT_S))

    async def hand_over(self) -> None:
        """If another process shares the ports, stops receiving queries and finishes those that are in progress."""
        if not self._ports.is_shared():
            return
        await self._taken_ports.close()
        self._paths = []
        for listener in self._datagram_listeners:
            listener.stop_reading()
        await asyncio.gather(*(server.finish() for server in self._servers))
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(DRAIN_TIMEOUT_S):
                while self._responder.pending or self._connections.open:
                    await asyncio.sleep(_POLL_INTERVAL_S)
                    for connection in tuple(self._connections.open):
                        connection.close_if_quiet()

    async def stop(self) -> None:
        """Closes every socket and aborts all connections."""
        await self._taken_ports.close()
        while self._unserved:
            self._unserved.pop()[0].close()
        for listener in self._datagram_listeners:
            listener.close()
        for server in self._servers:
            server.close()
        for connection in tuple(self._connections.open):
            connection.close()
        for path in self._paths:
            remove_closed_socket(path)
        self._datagram_listeners, self._servers, self._paths = [], [], []

    async def _listen(self, address: str) -> None:
        settings = self._responder.settings
        try:
            await self._listen_plain(address)
        except AddressTaken as error:
            if not settings.is_port_optional:
                raise
            self._taken_ports.open_when_free(error, partial(self._is_free, address), partial(self._listen_plain, address))
        else:
            self._taken_ports.note_open()
        if settings.tls is not None:
            secure = self._ports.port("DNS over TLS port", address, settings.tls_port, socket.SOCK_STREAM, reuse_port=settings.shares_port)
            self.tls_endpoints += ((address, secure.getsockname()[1]),)
            self._add(secure, "DNS over TLS port", settings.tls)

    def _is_free(self, address: str) -> bool:
        settings, kinds = self._responder.settings, (socket.SOCK_STREAM, socket.SOCK_DGRAM)
        return all(self._ports.is_free("DNS port", address, settings.port, kind, reuse_port=settings.shares_port) for kind in kinds)

    async def _listen_plain(self, address: str) -> None:
        settings = self._responder.settings
        udp, tcp = bind_both(address, settings.port, reuse_port=settings.shares_port, ports=self._ports)
        port = udp.getsockname()[1]
        self.endpoints += ((address, port),)
        self._add(udp, "DNS port")
        self._add(tcp, "DNS port")
        log.info("DNS listening", extra={"address": host_port(address, port)})
        if self._is_serving:
            self.serve()

    def _add(self, opened: socket.socket, port_name: str, tls: ssl.SSLContext | None = None) -> None:
        """Adds a socket. For ``0.0.0.0``, also adds the matching IPv6 socket."""
        settings, (address, port) = self._responder.settings, opened.getsockname()[:2]
        self._unserved.append((opened, tls))
        if address != ALL_IPV4:
            return
        if implied := self._ports.implied_port(port_name, settings.addresses, port, opened.type, reuse_port=settings.shares_port):
            self._unserved.append((implied, tls))

    def _listen_on_path(self, path: str) -> None:
        """Listens on a unix stream socket. Its messages have the same format as over TCP."""
        listener = self._ports.path("DNS socket", path, self._responder.settings.unix_sockets)
        self._paths.append(path)
        self._unserved.append((listener, None))
        log.info("DNS listening", extra={"address": f"{UNIX}{path}"})

    def _connect(self) -> Connection:
        return Connection(self._responder, self._connections)


def bind_both(address: str, port: int, *, reuse_port: bool = False, ports: Ports = OWN_PORTS) -> tuple[socket.socket, socket.socket]:
    """Binds a UDP and a TCP socket to the same port. Port 0 selects any port that is free for both."""
    for _ in range(_ANY_PORT_TRIES):
        udp = ports.port("DNS port", address, port, socket.SOCK_DGRAM, reuse_port=reuse_port)
        try:
            return udp, ports.port("DNS port", address, udp.getsockname()[1], socket.SOCK_STREAM, reuse_port=reuse_port)
        except RostraError:
            udp.close()
            if port:
                raise
    raise RostraError(f"DNS port: cannot listen on {address}: no port is free for both UDP and TCP")
