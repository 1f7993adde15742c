"""Keeps a forked child away from its parent's sockets.

Both processes share each socket, and the event loop's epoll set. A child that closes a connection, or only collects it as garbage, would
remove it from the parent's event loop, and end its TLS session.
"""

from __future__ import annotations

import os
import socket
import sys
from collections.abc import Callable


def in_child(callback: Callable[[], None]) -> None:
    """Calls ``callback`` in each forked child."""
    if sys.platform != "win32":
        os.register_at_fork(after_in_child=callback)


def disconnect(descriptor: int) -> None:
    """Replaces an inherited socket with an unconnected one. Closing it would free a number that its owner still uses."""
    if sys.platform != "win32":
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as unconnected:
            unconnected.setblocking(False)
            os.dup2(unconnected.fileno(), descriptor, inheritable=False)
