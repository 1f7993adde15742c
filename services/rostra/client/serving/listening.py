"""Where the server of this process listens, whether it does yet, and whether others go on to when this process ends."""

from __future__ import annotations

import _socket
import os
import signal
import socket
import sys
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any, TypeAlias

Listening: TypeAlias = Callable[[], Iterable[Any]]
"""The listening sockets; none before the server accepts connections."""


def by_uvicorn(server: Any) -> Listening:
    """What a ``uvicorn.Server`` says."""
    return lambda: [each for listener in getattr(server, "servers", ()) for each in listener.sockets or ()]


def by_process() -> Iterable[Any]:
    """All listening sockets of this process, for a server that does not say which are its own. Raises ``NotImplementedError`` on other
    systems than Linux.

    The descriptors are only borrowed: to close a copy of one would end the locks that the process has on that file, such as SQLite's."""
    if sys.platform != "linux":
        raise NotImplementedError
    for name in os.listdir("/dev/fd"):
        try:
            # With SOCK_NONBLOCK, Python leaves the mode of the socket as it is, whatever the default timeout. gevent's class never does.
            borrowed = _socket.socket(socket.AF_INET, socket.SOCK_STREAM | socket.SOCK_NONBLOCK, 0, int(name))
        except OSError:  # not a socket, or closed by now
            continue
        try:
            with suppress(OSError):  # closed by now
                if borrowed.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN):
                    yield borrowed
        finally:
            borrowed.detach()


def uvicorn_server() -> Any | None:
    """The ``uvicorn.Server`` that runs in this process. It handles SIGTERM itself, also below gunicorn."""
    server = getattr(signal.getsignal(signal.SIGTERM), "__self__", None)
    return server if hasattr(server, "server_state") else None


def is_gunicorn() -> bool:
    """Whether this is a worker of gunicorn, whatever its class."""
    return "gunicorn.arbiter" in sys.modules


def is_kept_by_gunicorn(listening: Listening) -> bool:
    """Whether the master goes on to listen at these sockets, because it only replaces its workers. It closes them before it stops
    permanently. Linux tells this about a master that runs as the same user; otherwise the response is no."""
    if not is_gunicorn():
        return False
    directory = f"/proc/{os.getppid()}/fd"
    try:
        ours = {f"socket:[{os.fstat(each.fileno()).st_ino}]" for each in listening()}
        return any(os.readlink(f"{directory}/{name}") in ours for name in os.listdir(directory))
    except (OSError, NotImplementedError):
        return False
