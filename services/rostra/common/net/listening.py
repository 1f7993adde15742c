"""Binds the sockets of listeners: TCP and UDP ports, and unix sockets with owner and permissions."""

import contextlib
import errno
import grp
import logging
import os
import pwd
import socket
import stat
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from functools import partial
from typing import Any, Final, NamedTuple

from rostra.common.model.addresses import host_port
from rostra.common.system import SOCKET_PATH_MAX
from rostra.errors import AddressTaken, RostraError, Unavailable

log = logging.getLogger("rostra.agent")

_PORT_FLAGS: Final = {
    "HTTP port": "-http-port",
    "HTTPS port": "-https-port",
    "gRPC port": "-grpc-port",
    "DNS port": "-dns-port",
    "DNS over TLS port": "-dns-tls-port",
    "gossip port": "-serf-lan-port or -serf-wan-port",
    "server port": "-server-port",
    "admission port": "-admission-port",
    "metrics port": "-metrics-addr",
    "role API": "-grpc-addr",
}
ALL_IPV4: Final = "0.0.0.0"  # noqa: S104 (only compared)
ALL_IPV6: Final = "::"
UNIX: Final = "unix://"
"""Prefix of an address that is the path of a unix socket."""
PATH_MAX: Final = SOCKET_PATH_MAX


class Ownership(NamedTuple):
    """Owner and permissions of a unix socket. -1 (owner, group) and None (mode) keep the system's defaults."""

    user_id: int = -1
    group_id: int = -1
    mode: int | None = None

    @classmethod
    def of(cls, user: str, group: str, mode: str) -> Ownership:
        """Converts names or numbers, and an octal mode. Empty strings keep the defaults. Raises ``ValueError``, which names the invalid
        value."""
        user_id = _numeric_id("user", user, lambda name: pwd.getpwnam(name).pw_uid)
        group_id = _numeric_id("group", group, lambda name: grp.getgrnam(name).gr_gid)
        try:
            return cls(user_id, group_id, int(mode, 8) if mode else None)
        except ValueError:
            raise ValueError(f'mode: "{mode}" is not an octal number such as 0660') from None

    def apply(self, path: str) -> None:
        """Sets owner and permissions of a path. Raises ``OSError``."""
        if self.mode is not None:
            os.chmod(path, self.mode)
        if (self.user_id, self.group_id) != (-1, -1):
            os.chown(path, self.user_id, self.group_id)


DEFAULT_OWNERSHIP: Final = Ownership()


class Ports:
    """Opens the listening sockets of a role that does not share them with another process.

    The subclass in ``rostra.agent.shared_ports`` shares sockets between processes of the same role. In every method, ``listener`` is the
    port's name in messages, such as "DNS port".
    """

    can_share = False

    def port(self, listener: str, address: str, port: int, kind: socket.SocketKind, *, reuse_port: bool = False) -> socket.socket:
        """Returns a TCP or UDP socket that is bound to the port. Port 0 lets the kernel choose one, and such a socket is never shared."""
        bind = partial(bind_port, listener, address, port, kind, reuse_port=reuse_port)
        return self.open(_socket_name(listener, address, port, kind), bind) if port else bind()

    def is_free(self, listener: str, address: str, port: int, kind: socket.SocketKind, *, reuse_port: bool = False) -> bool:
        """Whether the method ``port`` would succeed now."""
        return bind_error(address, port, kind, reuse_port=reuse_port) == 0 or self.is_served(_socket_name(listener, address, port, kind))

    def implied_port(
        self, listener: str, addresses: Sequence[str], port: int, kind: socket.SocketKind, *, reuse_port: bool = False
    ) -> socket.socket | None:
        """Returns an additional socket on all IPv6 addresses if ``addresses`` contain ``0.0.0.0`` and no IPv6 address, or else None.

        It is a separate socket, so that no IPv4 client appears with a mapped address. A failure to open it is only logged as a warning.
        """
        if not implies_ipv6(addresses) or not has_ipv6():
            return None
        try:
            return self.port(listener, ALL_IPV6, port, kind, reuse_port=reuse_port)
        except RostraError as error:
            log.warning("%s; serving IPv4 only", error)
            return None

    def path(self, listener: str, path: str, ownership: Ownership) -> socket.socket:
        """Returns a unix socket that is bound to the path, with the given owner and permissions."""
        return self.open(f"{listener} {path}", partial(bind_path, listener, path, ownership))

    def open(self, name: str, bind: Callable[[], socket.socket]) -> socket.socket:
        """Returns the socket with this name: the one that another process shares, or else a new one from ``bind``."""
        return bind()

    def beside_others(self, name: str) -> AbstractContextManager[bool]:
        """Returns a context manager within which gRPC binds the named socket. Its value is whether another process of the role serves that
        socket."""
        return contextlib.nullcontext(False)

    def is_served(self, name: str) -> bool:
        """Whether another process of the role has the socket with this name."""
        return False

    def is_shared(self) -> bool:
        """Whether another process of the role has sockets open now."""
        return False


OWN_PORTS: Final = Ports()


def _socket_name(listener: str, address: str, port: int, kind: socket.SocketKind) -> str:
    return f"{listener} {kind.name} {host_port(address, port)}"


def has_ipv6() -> bool:
    """Whether the kernel has IPv6."""
    try:
        socket.socket(socket.AF_INET6).close()
    except OSError:
        return False
    return True


def implies_ipv6(addresses: Sequence[str]) -> bool:
    """Whether a listener for clients with these addresses also listens on all IPv6 addresses. As in Consul, ``0.0.0.0`` stands for both
    versions, unless the list has IPv6 addresses of its own."""
    return ALL_IPV4 in addresses and not any(":" in address for address in addresses if not address.startswith(UNIX))


def bind_port(
    listener: str, address: str, port: int, kind: socket.SocketKind, *, reuse_port: bool = False, with_ipv4: bool = False
) -> socket.socket:
    """Binds a TCP or UDP port, and listens if it is TCP. With ``with_ipv4``, a socket on ``::`` accepts IPv4 too. Raises ``AddressTaken``
    or ``Unavailable``, which name ``listener``, address and port."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    try:
        sock = socket.socket(family, kind)
    except OSError as error:
        raise listen_error(listener, host_port(address, port), error) from None
    try:
        if kind is socket.SOCK_STREAM:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if reuse_port:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        if family == socket.AF_INET6:
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, not with_ipv4)
        sock.bind((address, port))
        if kind is socket.SOCK_STREAM:
            sock.listen()  # two processes can bind the port at the same time, but only one can listen
    except OSError as error:
        sock.close()
        raise listen_error(listener, host_port(address, port), error) from None
    sock.setblocking(False)
    return sock


def bind_error(address: str, port: int, kind: socket.SocketKind, *, reuse_port: bool = False) -> int | None:
    """Tries to bind the port, and returns the error number, or 0 on success.

    The probe holds the port only for microseconds. It never listens, so on Linux it does not block a TCP server with ``SO_REUSEADDR`` even
    during that time.
    """
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    try:
        with socket.socket(family, kind) as probe:
            if kind is socket.SOCK_STREAM:
                # fail only if the port has a listener, not for its old connections
                probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            if reuse_port:
                probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
            if family is socket.AF_INET6:
                probe.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
            probe.bind((address, port))
    except OSError as error:
        return error.errno
    return 0


def bind_path(listener: str, path: str, ownership: Ownership) -> socket.socket:
    """Binds a unix socket. Clients cannot connect before the owner and permissions are set. Raises the same errors as ``bind_port``."""
    remove_stale_socket(listener, path)
    sock = socket.socket(socket.AF_UNIX)
    try:
        sock.bind(path)
        ownership.apply(path)
    except OSError as error:
        sock.close()
        raise listen_error(listener, path, error) from None
    sock.setblocking(False)
    return sock


def remove_stale_socket(listener: str, path: str) -> None:
    """Removes the socket of a killed process. Raises ``AddressTaken`` if a living process listens on it, and ``Unavailable`` if the path is
    another kind of file."""
    if len(path.encode()) > PATH_MAX:
        raise Unavailable(f"{listener} {path}: the unix socket path exceeds the limit of {PATH_MAX} bytes")
    try:
        if not stat.S_ISSOCK(os.lstat(path).st_mode):
            raise Unavailable(f"{listener} {path}: the path exists and is not a socket")
    except FileNotFoundError:
        return
    except OSError as error:
        raise listen_error(listener, path, error) from None
    with socket.socket(socket.AF_UNIX) as probe:
        probe.settimeout(1.0)
        try:
            probe.connect(path)
        except ConnectionRefusedError:
            with contextlib.suppress(FileNotFoundError):
                os.unlink(path)
            return
        except OSError:
            pass  # a process listens, but its queue is full, or this user may not connect
    raise AddressTaken(f"{listener} {path}: another process is listening on it")


def remove_closed_socket(path: str) -> None:
    """Removes a socket that this process has closed. Does nothing if another process has taken the path since."""
    with contextlib.suppress(RostraError, OSError):  # the next start removes a stale socket
        remove_stale_socket("socket", path)


def listen_error(listener: str, address: str, error: OSError) -> RostraError:
    """Returns the error to raise for an address that cannot be bound."""
    reason = os.strerror(error.errno) if error.errno else str(error)
    kind = AddressTaken if error.errno == errno.EADDRINUSE else Unavailable
    flag = _PORT_FLAGS.get(listener) if kind is AddressTaken and "/" not in address else None
    return kind(f"{listener}: cannot listen on {address}: {reason}" + (f" (set the port with {flag})" if flag else ""))


def _numeric_id(what: str, name: str, look_up: Callable[[str], Any]) -> int:
    if not name:
        return -1
    if name.isascii() and name.isdecimal():
        return int(name)
    try:
        return int(look_up(name))
    except KeyError:
        raise ValueError(f'{what}: unknown {what} "{name}" on this host') from None
