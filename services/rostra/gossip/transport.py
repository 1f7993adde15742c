"""The UDP and TCP sockets of one pool, on the same address and port. Passes bytes on without decoding them."""

import asyncio
import contextlib
import socket
from collections import Counter
from collections.abc import Callable
from typing import Final, cast

from rostra.common.net.listening import listen_error
from rostra.errors import Unavailable
from rostra.gossip.wire.address import Address

_BIND_ATTEMPTS: Final = 16
_UDP_BUFFER_BYTES: Final = 2 * 1024 * 1024
_BACKLOG: Final = 128

type OnPacket = Callable[[bytes, Address], None]


def bind(host: str, port: int) -> tuple[socket.socket, socket.socket]:
    """Binds a UDP socket and a listening TCP socket to one address and port. Port 0 selects a port that is free for both."""
    for attempt in range(_BIND_ATTEMPTS):
        tcp = _socket(host, socket.SOCK_STREAM)
        try:
            tcp.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            tcp.bind((host, port))
            tcp.listen(_BACKLOG)
            udp = _socket(host, socket.SOCK_DGRAM)
        except OSError as error:
            tcp.close()
            raise listen_error("gossip port", f"{host}:{port} (TCP)", error) from error
        with contextlib.suppress(OSError):  # Linux caps a size above its limit, but macOS can refuse it
            udp.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, _UDP_BUFFER_BYTES)
        try:
            udp.bind((host, tcp.getsockname()[1]))
        except OSError as error:
            tcp.close()
            udp.close()
            if port == 0 and attempt + 1 < _BIND_ATTEMPTS:
                continue
            raise listen_error("gossip port", f"{host}:{port} (UDP)", error) from error
        return udp, tcp
    raise AssertionError("the last attempt returns or raises")


def _socket(host: str, kind: socket.SocketKind) -> socket.socket:
    try:
        family, _, protocol, _, _ = socket.getaddrinfo(host, 0, type=kind, flags=socket.AI_NUMERICHOST | socket.AI_PASSIVE)[0]
    except socket.gaierror:
        raise Unavailable(f"gossip port: cannot listen on {host}: not an IP address") from None
    try:
        created = socket.socket(family, kind, protocol)
    except OSError as error:
        raise Unavailable(f"gossip port: cannot listen on {host}: {error.strerror}") from None
    if family == socket.AF_INET6:
        created.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)  # "::" is both versions, whatever the system's default is
    created.setblocking(False)
    return created


class PacketSocket(asyncio.DatagramProtocol):
    """Sends and receives the datagrams of one pool. Datagrams that cannot be sent are dropped and counted in ``send_errors``."""

    def __init__(self, udp: socket.socket, on_packet: OnPacket, counters: Counter[str]) -> None:
        self._family = udp.family
        self._ipv6 = _for_ipv6(udp)
        self._on_packet = on_packet
        self._counters = counters
        self._transport: asyncio.DatagramTransport | None = None

    @classmethod
    async def open(cls, udp: socket.socket, on_packet: OnPacket, counters: Counter[str]) -> PacketSocket:
        _, protocol = await asyncio.get_running_loop().create_datagram_endpoint(lambda: cls(udp, on_packet, counters), sock=udp)
        return protocol

    def send(self, address: Address, data: bytes) -> None:
        if self._transport is None or self._transport.is_closing():
            return
        host, port = address.endpoint
        try:
            if self._ipv6 is not None and ":" in host:
                self._ipv6.sendto(data, (host, port))
            elif self._family == socket.AF_INET6 and ":" not in host:
                self._transport.sendto(data, (f"::ffff:{host}", port))  # an IPv6 socket on :: reaches IPv4 addresses in this form
            else:
                self._transport.sendto(data, (host, port))
        except OSError, ValueError:  # uvloop raises ValueError for an address family that the socket does not support
            self._counters["send_errors"] += 1

    def close(self) -> None:
        if self._transport is not None:
            self._transport.close()
        if self._ipv6 is not None:
            self._ipv6.close()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.DatagramTransport, transport)  # uvloop's and asyncio's own do not derive from it

    def datagram_received(self, data: bytes, source: tuple[str, int]) -> None:
        self._on_packet(data, Address.parse(source[0], source[1]))

    def error_received(self, error: Exception) -> None:
        """Counts an ICMP error for an earlier datagram. The failure detector finds an unreachable member without it."""
        self._counters["send_errors"] += 1


def _for_ipv6(udp: socket.socket) -> socket.socket | None:
    """Returns a socket for sending to members with IPv6 if ``udp`` is bound to all IPv4 addresses (0.0.0.0), otherwise None. Serf and
    Consul agents use both address families in this case."""
    if udp.family != socket.AF_INET or any(socket.inet_aton(udp.getsockname()[0])):
        return None
    try:
        return _socket("::", socket.SOCK_DGRAM)
    except Unavailable:  # a host without IPv6
        return None
