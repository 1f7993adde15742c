"""Queries the Linux kernel for the connections that a gRPC server has closed, so that refused peers can be logged.

gRPC closes a connection at the first byte that is not HTTP/2, or when TLS fails, and does not report it. A proxy in front of gRPC could
report it, but would copy every Raft message a second time.

Linux keeps a closed connection for about a minute on the side that closed it first (RFC 9293, section 3.6.1). Between two gRPC peers, the
client closes first. The connections that the server closed first are therefore those with an error, and sock_diag(7) lists them.

A client that sent more than gRPC had read is not logged, because the kernel then resets and forgets the connection.
"""

import socket
import struct
from ipaddress import ip_address
from typing import Final, NamedTuple

_REQUEST: Final = struct.Struct("=IHHII BBBxI HH16s16sI8s")
"""nlmsghdr, then inet_diag_req_v2 with inet_diag_sockid; ports and addresses are in network order."""

_HEADER: Final = struct.Struct("=IHHII")
_DIAG_MESSAGE: Final = struct.Struct("=BBBB2s2s16s16s")
"""The start of inet_diag_msg: family, state, two timers; local and remote port; local and remote address."""

_NETLINK_SOCK_DIAG: Final = 4
_SOCK_DIAG_BY_FAMILY: Final = 20
_DUMP: Final = 0x301
_ERROR: Final = 2
_DONE: Final = 3
_CLOSED_FIRST: Final = 1 << 4 | 1 << 5 | 1 << 6 | 1 << 11
"""FIN-WAIT-1, FIN-WAIT-2, TIME-WAIT, CLOSING."""
_ESTABLISHED: Final = 1 << 1

_RESPONSE_BYTES: Final = 64 * 1024
_TIMEOUT_S: Final = 2.0


class ClosedConnection(NamedTuple):
    """The remote address of a connection that this side closed first."""

    host: str
    port: int


def find_closed_connections(port: int, host: str = "") -> set[ClosedConnection]:
    """Returns the connections to this local TCP port that this side closed first, as far as the kernel remembers them.

    ``host`` is the IP address of the listener; connections to another local address belong to another process. Blocks for some
    milliseconds. Raises ``OSError`` if the query is not supported, as on systems other than Linux and in some sandboxes.
    """
    return _find(port, host, _CLOSED_FIRST)


def has_open_connections(port: int, host: str) -> bool:
    """Whether any peer is connected to this local TCP port. Blocks and fails as ``find_closed_connections``."""
    return bool(_find(port, host, _ESTABLISHED))


def _find(port: int, host: str, states: int) -> set[ClosedConnection]:
    own = ip_address(host.partition("%")[0] or "::")
    local_host = "" if own.is_unspecified else str(own)
    with socket.socket(_netlink(), socket.SOCK_RAW, _NETLINK_SOCK_DIAG) as netlink:
        netlink.settimeout(_TIMEOUT_S)
        found: set[ClosedConnection] = set()
        for family in (socket.AF_INET, socket.AF_INET6):
            netlink.send(_request(family, port, states))
            while _read(netlink.recv(_RESPONSE_BYTES), found, local_host):
                pass
    return found


def _netlink() -> int:
    family: int | None = getattr(socket, "AF_NETLINK", None)
    if family is None:
        raise OSError("netlink is not available on this system")
    return family


def _request(family: int, port: int, states: int) -> bytes:
    network_port, any_address = socket.htons(port), bytes(16)
    return _REQUEST.pack(
        _REQUEST.size,
        _SOCK_DIAG_BY_FAMILY,
        _DUMP,
        1,
        0,
        family,
        socket.IPPROTO_TCP,
        0,
        states,
        network_port,
        0,
        any_address,
        any_address,
        0,
        b"\xff" * 8,
    )


def _read(response: bytes, found: set[ClosedConnection], local_host: str) -> bool:
    """Adds the connections in one datagram from the kernel. Returns False after the last datagram."""
    offset = 0
    while offset + _HEADER.size <= len(response):
        size, kind, _, _, _ = _HEADER.unpack_from(response, offset)
        if kind == _DONE:
            return False
        if kind == _ERROR:
            (number,) = struct.unpack_from("=i", response, offset + _HEADER.size)
            raise OSError(-number, "sock_diag")
        family, _, _, _, _, port, own, address = _DIAG_MESSAGE.unpack_from(response, offset + _HEADER.size)
        if not local_host or _host(family, own) == local_host:
            found.add(ClosedConnection(_host(family, address), int.from_bytes(port, "big")))
        offset += (size + 3) & ~3
    return True


def _host(family: int, address: bytes) -> str:
    if family == socket.AF_INET:
        return socket.inet_ntop(family, address[:4])
    return socket.inet_ntop(family, address).removeprefix("::ffff:")
