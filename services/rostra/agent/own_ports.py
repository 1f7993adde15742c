"""Detects whether the listening ports of this process are still open. It uses only system calls, and sends no packets."""

import contextlib
import errno
import os
import socket
from collections.abc import Iterator
from typing import Final

from msgspec import Struct

from rostra.common.model.addresses import host_port
from rostra.common.net.listening import bind_error
from rostra.config.addresses.machine import is_local, is_unspecified, this_machine

DESCRIPTORS: Final = "/proc/self/fd"
MAPPED: Final = "::ffff:"
"""gRPC binds an IPv4 address in this form."""


class Port(Struct, frozen=True, order=True):
    """A TCP or UDP port on an address."""

    host: str
    number: int
    kind: socket.SocketKind

    def __str__(self) -> str:
        return f"{host_port(self.host, self.number)} ({'TCP' if self.kind is socket.SOCK_STREAM else 'UDP'})"


class OwnPorts:
    """The ports and unix sockets on which this process is listening when the object is created.

    They are found by scanning its file descriptors, so a new kind of listener does not have to be registered anywhere.
    """

    def __init__(self) -> None:
        ports, paths = _listeners()
        # a port that already seems closed cannot be monitored on this system
        self._ports = sorted(port for port in ports if not _is_closed(port))
        self._paths = sorted(filter(os.path.exists, paths))
        self._on_all_addresses = [port for port in self._ports if is_unspecified(port.host)]
        self._had_network = bool(self._on_all_addresses) and _has_network() is True

    def faults(self) -> list[str]:
        """Returns a sentence for each way in which callers cannot connect any more."""
        found = []
        closed = [*(str(port) for port in self._ports if _is_closed(port)), *(path for path in self._paths if not os.path.exists(path))]
        if closed:
            found.append(f"Closed: {', '.join(closed)}.")
        if self._had_network and _has_network() is False:
            numbers = sorted({port.number for port in self._on_all_addresses})
            found.append(f"The process has lost its network, so other hosts cannot reach port {', '.join(map(str, numbers))}.")
        return found


def _listeners() -> tuple[set[Port], set[str]]:
    """Returns the listening ports and unix socket paths. A UDP socket counts only if TCP listens on the same port; others are clients."""
    tcp, udp, paths = set[Port](), set[Port](), set[str]()
    for each in own_sockets():
        with contextlib.suppress(OSError):  # a thread of gRPC has closed it
            name, listens = each.getsockname(), each.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN)
            if each.family is socket.AF_UNIX and listens and isinstance(name, str):
                paths.add(name)
            elif each.family in (socket.AF_INET, socket.AF_INET6) and (listens or each.type is socket.SOCK_DGRAM):
                (tcp if listens else udp).add(Port(name[0].removeprefix(MAPPED), name[1], each.type))
    return tcp | {port for port in udp if Port(port.host, port.number, socket.SOCK_STREAM) in tcp}, paths


def own_sockets() -> Iterator[socket.socket]:
    """Yields a temporary wrapper around each socket of this process. The caller must not close it or keep it."""
    for name in os.listdir(DESCRIPTORS) if os.path.isdir(DESCRIPTORS) else ():
        try:
            borrowed = socket.socket(fileno=int(name))
        except OSError:
            continue
        try:
            yield borrowed
        finally:
            borrowed.detach()


def is_in_use(port: Port) -> bool:
    """Whether some process has bound the port."""
    return bind_error(port.host, port.number, port.kind) == errno.EADDRINUSE


def _is_closed(port: Port) -> bool:
    """Whether the port could be bound again, or its address is gone. Other errors, such as EMFILE or EACCES, prove nothing."""
    return bind_error(port.host, port.number, port.kind) in (0, errno.EADDRNOTAVAIL)


def _has_network() -> bool | None:
    """Whether this process has an address that other machines could reach; None if that cannot be found out."""
    try:
        return any(each.is_up and not is_local(each.address) for each in this_machine(reads_masks=False).addresses)
    except OSError:
        return None
