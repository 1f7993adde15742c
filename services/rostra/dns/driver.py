"""Opens and closes the sockets of the role: UDP and TCP on the same port of every address, and DNS over TLS if there are certificates."""

from __future__ import annotations

import contextlib
import logging
import os
import socket
import ssl
from typing import Final

from rostra.common.accepting import Listener
from rostra.common.listening import UNIX, bind_path, bind_port
from rostra.dns.datagram import DatagramDoor
from rostra.dns.responder import Responder
from rostra.dns.stream import Connection, Connections
from rostra.errors import AddressTaken, RostraError

log = logging.getLogger("rostra.dns")

_HANDSHAKE_TIMEOUT_S: Final = 5.0
_ANY_PORT_TRIES: Final = 16


class Driver:
    """Listens from ``start`` to ``stop``. ``endpoints`` are the addresses and the ports that are really in use."""

    def __init__(self, responder: Responder) -> None:
        self.endpoints: tuple[tuple[str, int], ...] = ()
        self.tls_endpoints: tuple[tuple[str, int], ...] = ()
        self._responder = responder
        settings = responder.settings
        self._connections = Connections(settings.max_connections, settings.max_connections_per_client)
        self._datagram_doors: list[DatagramDoor] = []
        self._servers: list[Listener] = []
        self._paths: list[str] = []

    async def start(self) -> None:
        """Opens all sockets. If a port is taken, raises ``RostraError`` with its address and port, and leaves no socket open. A port that
        no setting asks for may be taken: it stays closed, with a warning."""
        try:
            for address in self._responder.settings.addresses:
                if address.startswith(UNIX):
                    self._listen_on_path(address.removeprefix(UNIX))
                else:
                    self._listen(address)
        except BaseException:
            await self.stop()
            raise

    async def stop(self) -> None:
        """Closes every socket and aborts all connections."""
        for door in self._datagram_doors:
            door.close()
        for server in self._servers:
            server.close()
        for connection in tuple(self._connections.open):
            connection.close()
        for path in self._paths:
            with contextlib.suppress(FileNotFoundError):
                os.unlink(path)
        self._datagram_doors, self._servers, self._paths = [], [], []

    def _listen(self, address: str) -> None:
        settings = self._responder.settings
        try:
            udp, tcp = bind_both(address, settings.port, reuse_port=settings.reuse_port)
        except AddressTaken as error:
            if not settings.is_port_optional:
                raise
            log.warning("%s; it stays closed, since no setting asks for it", error)
            return
        self._datagram_doors.append(DatagramDoor(self._responder, udp))
        self.endpoints += ((address, udp.getsockname()[1]),)
        self._serve(tcp)
        if settings.tls is not None:
            secure = bind_port("DNS over TLS port", address, settings.tls_port, socket.SOCK_STREAM, reuse_port=settings.reuse_port)
            self.tls_endpoints += ((address, secure.getsockname()[1]),)
            self._serve(secure, settings.tls)

    def _listen_on_path(self, path: str) -> None:
        """Listens on a unix stream socket. Its messages have the same format as over TCP."""
        listener = bind_path("DNS socket", path, self._responder.settings.unix_sockets)
        self._paths.append(path)
        self._serve(listener)
        log.info("DNS listening", extra={"address": f"{UNIX}{path}"})

    def _serve(self, listener: socket.socket, tls: ssl.SSLContext | None = None) -> None:
        self._servers.append(Listener("dns", listener, self._connect, tls=tls, handshake_timeout_s=_HANDSHAKE_TIMEOUT_S))

    def _connect(self) -> Connection:
        return Connection(self._responder, self._connections)


def bind_both(address: str, port: int, *, reuse_port: bool = False) -> tuple[socket.socket, socket.socket]:
    """Binds a UDP and a TCP socket to the same port. Port 0: any port that is free for both."""
    for _ in range(_ANY_PORT_TRIES):
        udp = bind_port("DNS port", address, port, socket.SOCK_DGRAM, reuse_port=reuse_port)
        try:
            return udp, bind_port("DNS port", address, udp.getsockname()[1], socket.SOCK_STREAM, reuse_port=reuse_port)
        except RostraError:
            udp.close()
            if port:
                raise
    raise RostraError(f"DNS port: cannot listen on {address}: no port is free for both UDP and TCP")
