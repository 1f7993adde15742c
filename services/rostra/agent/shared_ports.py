"""Lets several processes of one role serve the same ports.

A new process receives the listening sockets from a running one, over a unix socket in the data directory (``SCM_RIGHTS``, unix(7)). All
processes thus share one accept queue and one datagram buffer, which survive when one of them exits. Only processes with access to the data
directory can request the sockets; for all others, the port is simply in use.

With ``SO_REUSEPORT``, each would have its own queue, which the kernel discards on close, and any process of the same user could bind the
port. gRPC cannot adopt an existing socket, so port 8502 does use ``SO_REUSEPORT``.
"""

import contextlib
import fcntl
import os
import socket
import threading
import time
from collections.abc import Callable, Generator
from pathlib import Path
from typing import Final

from rostra.common.net.accepting import PAUSE_S
from rostra.common.net.listening import Ownership, Ports, bind_path

REQUEST_TIMEOUT_S: Final = 2.0
_ANY: Final = "any"
"""The request that means "do you have any socket open?". Every other request is the name of one socket."""
_YES: Final = b"y"
_NO: Final = b"n"
_SO_NETNS_COOKIE: Final = 71


class SharedPorts(Ports):
    """The shared ports of one process of ``role``. ``process_name`` is the name of that process in ``directory``.

    A thread serves the requests of the other processes, because the event loop may be blocked waiting for the bind lock.
    """

    can_share = True

    def __init__(self, directory: Path, role: str, process_name: str) -> None:
        self._directory = directory
        self._role = role
        self._path = directory / f"{process_name}.ports"
        self._open: dict[str, socket.socket | None] = {}
        """The open sockets by name (kind and address). The value is None if gRPC owns the socket."""
        self._listener = bind_path("socket for the other processes of the role", str(self._path), Ownership(mode=0o600))
        self._listener.setblocking(True)
        self._listener.listen()
        threading.Thread(target=self._serve_requests, name="shared ports", daemon=True).start()

    def close(self) -> None:
        self._path.unlink(missing_ok=True)
        with contextlib.suppress(OSError):  # macOS refuses this for a listener; there, close interrupts accept
            self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def is_shared(self) -> bool:
        """Whether another process of the role has a listening socket open."""
        return any(self._request_socket(other, _ANY)[0] for other in self._others())

    def is_served(self, name: str) -> bool:
        """Whether another process of the role serves the socket ``name``."""
        for other in self._others():
            serves, received = self._request_socket(other, name)
            if received is not None:
                received.close()
            if serves:
                return True
        return False

    def open(self, name: str, bind: Callable[[], socket.socket]) -> socket.socket:
        """Returns the socket ``name``: the one that another process shares, or else a new one from ``bind``."""
        with self._bind_lock():
            found = next((received for other in self._others() if (received := self._request_socket(other, name)[1]) is not None), None)
            opened = self._open[name] = found or bind()
        return opened

    @contextlib.contextmanager
    def beside_others(self, name: str) -> Generator[bool]:
        """Holds the bind lock while gRPC binds the socket ``name`` itself. Yields whether another process of the role already serves it."""
        with self._bind_lock():
            yield any(self._request_socket(other, name)[0] for other in self._others())
            self._open[name] = None

    @contextlib.contextmanager
    def _bind_lock(self) -> Generator[None]:
        """Holds the role's file lock. If two processes start at the same time, one binds, and the other then requests its socket."""
        lock = os.open(self._directory / f"{self._role}.turn", os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            with contextlib.suppress(OSError):  # a file system without locks
                fcntl.flock(lock, fcntl.LOCK_EX)
            yield
        finally:
            os.close(lock)

    def _others(self) -> list[Path]:
        return [path for path in sorted(self._directory.glob(f"{self._role}*.ports")) if path != self._path]

    def _request_socket(self, other: Path, name: str) -> tuple[bool, socket.socket | None]:
        """Returns whether the other process serves the address ``name``, and that socket if the process can pass it on."""
        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(REQUEST_TIMEOUT_S)
            try:
                connection.connect(str(other))
                connection.sendall(name.encode())
                response, descriptors, _, _ = socket.recv_fds(connection, 1, 1)
            except OSError:  # that process has exited
                return False, None
        if not descriptors:
            return response == _YES, None
        received = socket.socket(fileno=descriptors[0])
        if received.family != socket.AF_UNIX and not _is_in_own_network(received):
            received.close()
            return False, None
        received.set_inheritable(False)
        received.setblocking(False)
        return True, received

    def _serve_requests(self) -> None:
        while True:
            try:
                connection, _ = self._listener.accept()
            except OSError:
                if not self._path.exists() or self._listener.fileno() < 0:
                    return
                time.sleep(PAUSE_S)  # no file descriptor is free
                continue
            with connection, contextlib.suppress(OSError):
                connection.settimeout(REQUEST_TIMEOUT_S)
                self._respond(connection, connection.recv(4096).decode(errors="replace"))

    def _respond(self, connection: socket.socket, name: str) -> None:
        if name == _ANY:
            connection.sendall(_YES if any(own is not None and own.fileno() >= 0 for own in tuple(self._open.values())) else _NO)
        elif name not in self._open:
            connection.sendall(_NO)
        elif (own := self._open[name]) is None:
            connection.sendall(_YES)
        else:
            with own.dup() as copy:  # fails if the role has closed it
                socket.send_fds(connection, [_YES], [copy.fileno()])


def _is_in_own_network(received: socket.socket) -> bool:
    """Whether the socket is in the network namespace of this process. Containers can share a directory without sharing a network.

    Only Linux 5.14 and later can determine this; elsewhere the result is True.
    """
    with contextlib.suppress(OSError), socket.socket(received.family) as own:
        return received.getsockopt(socket.SOL_SOCKET, _SO_NETNS_COOKIE, 8) == own.getsockopt(socket.SOL_SOCKET, _SO_NETNS_COOKIE, 8)
    return True
