"""Stops the other processes of a node whose roles run in separate processes, when the node leaves the cluster.

The role sockets in the data folder lead to these processes: the kernel reports which process listens on a socket (``SO_PEERCRED``). No
content of a file is trusted.
"""

from __future__ import annotations

import os
import signal
import socket
import struct
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from rostra.common.config.values import ALL_ROLES

CONNECT_LIMIT_S: Final = 0.5
_CREDENTIALS: Final = struct.Struct("3i")
"""IDs of process, user and group."""


def end_neighbours(folder: Path) -> Sequence[str]:
    """Sends SIGTERM to the processes of this node's other roles. Returns the roles that continue to run, because their process is in
    another container or belongs to another user."""
    ended = {os.getpid()}
    running = []
    for role in ALL_ROLES:
        process = listening_process(folder / f"{role}.sock")
        if process is None or process in ended:
            continue
        try:
            if process <= 0:  # in another container; a signal to 0 would go to this process itself
                raise ProcessLookupError
            os.kill(process, signal.SIGTERM)
            ended.add(process)
        except OSError:
            running.append(role)
    return running


def listening_process(path: Path) -> int | None:
    """Returns the ID of the process that listens on a unix socket: 0 if it is in another container, None if no process listens. Symbolic
    links are ignored, because rostra creates none."""
    if path.is_symlink():
        return None
    with socket.socket(socket.AF_UNIX) as door:
        door.settimeout(CONNECT_LIMIT_S)
        try:
            door.connect(str(path))
            process, _, _ = _CREDENTIALS.unpack(door.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size))
        except OSError:
            return None
    return int(process)
