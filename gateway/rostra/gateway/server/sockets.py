"""The listening sockets of the HTTP listener."""

import asyncio
import logging
import socket
import ssl
from collections.abc import Callable
from functools import partial
from typing import Final

from rostra.common.model.addresses import host_port
from rostra.common.net.accepting import Acceptor
from rostra.common.net.listening import ALL_IPV4, OWN_PORTS, UNIX, Ports, remove_closed_socket
from rostra.common.taken_ports import TakenPorts
from rostra.errors import AddressTaken
from rostra.gateway.server.listener import HttpListener
from rostra.gateway.server.protocol import HttpProtocol
from rostra.gateway.settings import GatewaySettings

log = logging.getLogger("rostra.gateway")

_FULL: Final = b"Too many connections: this agent reserves its remaining file descriptors for the Raft log and for peers"
REFUSAL: Final = (
    b"HTTP/1.1 429 Too Many Requests\r\nContent-Type: text/plain; charset=utf-8\r\nRetry-After: 1\r\n"
    b"Content-Length: %d\r\nConnection: close\r\n\r\n%b" % (len(_FULL), _FULL)
)


class Sockets:
    """The sockets of one listener. ``start`` binds them, and ``stop`` closes them and the listener. ``ports`` opens them, and may share
    them with other gateway processes. When connections queue up at a socket, ``on_wait`` is called with the seconds that they have waited
    to be accepted."""

    def __init__(
        self,
        listener: HttpListener,
        settings: GatewaySettings,
        tls: ssl.SSLContext | None = None,
        ports: Ports = OWN_PORTS,
        on_wait: Callable[[float], None] | None = None,
    ) -> None:
        self.addresses: list[str] = []
        """``HOST:PORT`` or ``unix://PATH`` of each open HTTP socket."""
        self.secure_addresses: list[str] = []
        """The same for HTTPS."""
        self._listener = listener
        self._settings = settings
        self._tls = tls
        self._ports = ports
        self._on_wait = on_wait
        self._servers: list[Acceptor] = []
        self._paths: list[str] = []
        self._taken = TakenPorts()
        """The optional ports that another process uses. Each opens once it is free."""

    async def start(self) -> None:
        """Binds every address, or none: raises an error that names an address in use. If the HTTP port is optional and in use, it opens
        once it is free."""
        settings = self._settings
        try:
            for address in settings.http_addresses:
                if address.startswith(UNIX) or settings.http_port >= 0:
                    await self._listen_or_wait(address)
            for address in settings.https_addresses if self._tls is not None and settings.https_port >= 0 else ():
                self.secure_addresses.append(self._bind("HTTPS", address, settings.https_port, self._tls))
                log.info("HTTPS listening", extra={"address": self.secure_addresses[-1]})
        except BaseException:
            await self.stop()
            raise

    async def _listen_or_wait(self, address: str) -> None:
        try:
            await self._listen(address)
        except AddressTaken as error:
            if address.startswith(UNIX) or not self._settings.is_http_port_optional:
                raise
            is_free = partial(self._ports.is_free, "HTTP port", address, self._settings.http_port, socket.SOCK_STREAM)
            self._taken.open_when_free(error, is_free, partial(self._listen, address))
        else:
            if not address.startswith(UNIX):
                self._taken.note_open()

    async def _listen(self, address: str) -> None:
        self.addresses.append(self._bind("HTTP", address, self._settings.http_port))
        log.info("HTTP listening", extra={"address": self.addresses[-1]})

    def _bind(self, kind: str, address: str, port: int, tls: ssl.SSLContext | None = None) -> str:
        """Listens at an IP address or ``unix://PATH``. Returns the address with its actual port."""
        if address.startswith(UNIX):
            path = address.removeprefix(UNIX)
            listener = self._ports.path(f"{kind} socket", path, self._settings.unix_sockets)
            self._paths.append(path)
            self._serve(listener, tls)
            return address
        listener = self._ports.port(f"{kind} port", address, port, socket.SOCK_STREAM)
        host, port = listener.getsockname()[:2]
        self._serve(listener, tls)
        addresses = self._settings.http_addresses if tls is None else self._settings.https_addresses
        # ``0.0.0.0`` may imply a second socket, for all IPv6 addresses.
        if address == ALL_IPV4 and (implied := self._ports.implied_port(f"{kind} port", addresses, port, socket.SOCK_STREAM)):
            self._serve(implied, tls)
        return host_port(host, port)

    def _serve(self, listener: socket.socket, tls: ssl.SSLContext | None) -> None:
        connect, limit_s = partial(HttpProtocol, self._listener), self._listener.limits.tls_handshake_timeout_s
        self._servers.append(
            Acceptor("http", listener, connect, refusal=REFUSAL, tls=tls, handshake_timeout_s=limit_s, on_wait=self._on_wait)
        )

    async def stop(self, *, has_successor: bool = False) -> None:
        """Accepts no more connections, and closes the open ones after their responses. With ``has_successor``, or if the port is shared,
        another gateway continues to serve, so blocking queries get a normal response instead of an error."""
        await self._taken.close()
        is_shared = self._ports.is_shared()
        await asyncio.gather(*(server.finish() for server in self._servers))
        for server in self._servers:
            server.close()
        for path in () if is_shared else self._paths:
            remove_closed_socket(path)
        await self._listener.stop(has_successor=is_shared or has_successor)
        self._servers.clear()
        self._paths.clear()
        self.addresses.clear()
        self.secure_addresses.clear()
