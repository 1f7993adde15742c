"""Finds the sockets on which the application server in this process listens, so that its address and port can be registered. Also detects
uvicorn and gunicorn, and whether the port stays open after this process exits."""

import _socket
import os
import signal
import socket
import sys
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any

type GetListeningSockets = Callable[[], Iterable[Any]]
"""A function that returns the listening sockets. It returns none until the server accepts connections."""


def uvicorn_sockets(server: Any) -> GetListeningSockets:
    """Returns a function that lists the sockets of a ``uvicorn.Server``."""
    return lambda: [each for listener in getattr(server, "servers", ()) for each in listener.sockets or ()]


def process_sockets() -> Iterable[Any]:
    """Yields all listening sockets of this process, for a server that does not expose its own. Raises ``NotImplementedError`` except on
    Linux.

    The descriptors are borrowed, not duplicated: closing a duplicate would release the locks that the process holds on that file, such as
    SQLite's.
    """
    if sys.platform != "linux":
        raise NotImplementedError
    for name in os.listdir("/dev/fd"):
        try:
            # With SOCK_NONBLOCK, Python leaves the mode of the socket as it is, whatever the default timeout. gevent's class never does.
            # The family -1 is detected. With a wrong one, ``getsockname`` returns uninitialized memory.
            borrowed = _socket.socket(-1, socket.SOCK_STREAM | socket.SOCK_NONBLOCK, 0, int(name))
        except OSError:  # not a socket, or closed by now
            continue
        try:
            with suppress(OSError):  # closed by now
                if borrowed.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN):
                    yield borrowed
        finally:
            borrowed.detach()


def uvicorn_server() -> Any | None:
    """Returns the ``uvicorn.Server`` that runs in this process, or None. It is found through its SIGTERM handler, which it also installs
    under gunicorn."""
    server = getattr(signal.getsignal(signal.SIGTERM), "__self__", None)
    return server if hasattr(server, "server_state") else None


def is_gunicorn() -> bool:
    """Whether this is a worker of gunicorn, whatever its class."""
    return "gunicorn.arbiter" in sys.modules


def is_kept_by_gunicorn(listening: GetListeningSockets) -> bool:
    """Whether gunicorn's master still listens on these sockets, which means that it is only replacing its workers. Before a shutdown it
    closes them.

    This can be determined only on Linux, for a master that runs as the same user. Otherwise the result is False.
    """
    if not is_gunicorn():
        return False
    directory = f"/proc/{os.getppid()}/fd"
    try:
        ours = {f"socket:[{os.fstat(each.fileno()).st_ino}]" for each in listening()}
        return any(os.readlink(f"{directory}/{name}") in ours for name in os.listdir(directory))
    except OSError, NotImplementedError:
        return False
