"""Hides the differences between Linux and macOS. Client commands also import this module on Windows."""

import contextlib
import errno
import os
import signal
import socket
import struct
import sys
import threading
import time
from collections.abc import Generator
from pathlib import Path
from typing import Final
lazy import ctypes
lazy import fcntl
lazy import tempfile

from rostra.common.environment import set_own_variable

IS_MACOS: Final[bool] = sys.platform == "darwin"
RUNS_AGENTS: Final[bool] = sys.platform in ("linux", "darwin")

SOCKET_PATH_MAX: Final = 103 if IS_MACOS else 107
"""The size of ``sun_path`` without the final null byte."""
DESCRIPTORS: Final = "/dev/fd" if IS_MACOS else "/proc/self/fd"
"""The directory that has a path for each open file of this process."""
O_PATH: Final[int] = getattr(os, "O_PATH", os.O_RDONLY)
IP_PKTINFO: Final = 26 if IS_MACOS else 8
PKTINFO_LOCAL_ADDRESS: Final = slice(8, 12) if IS_MACOS else slice(4, 8)
"""The local address in a received ``in_pktinfo``. macOS fills in only ``ipi_addr``."""
MAXRSS_UNIT_BYTES: Final = 1 if IS_MACOS else 1024

_SOCKET_NAME_ROOM: Final = 43
"""Bytes for the path of a socket below ``socket_directory``, such as ``/rostra-12345678/server-1/consensus.sock``."""
_PARENT_POLL_S: Final = 0.25
_PR_SET_PDEATHSIG: Final = 1

# Constants of macOS.
_OPEN_MAX: Final = 10_240
_F_FULLFSYNC: Final = 51
_SOL_LOCAL: Final = 0
_LOCAL_PEERCRED: Final = 1
_XUCRED_BYTES: Final = 76


def sync_file(descriptor: int) -> None:
    """Makes a file or directory durable. On macOS, ``fsync`` alone leaves the data in the cache of the drive."""
    if IS_MACOS:
        try:
            fcntl.fcntl(descriptor, _F_FULLFSYNC)
            return
        except OSError as error:
            if error.errno not in (errno.ENOTSUP, errno.EOPNOTSUPP, errno.ENOTTY, errno.EINVAL):  # as on some network file systems
                raise
    os.fsync(descriptor)


def sync_data(descriptor: int) -> None:
    """Makes the content of a file durable, but not necessarily its timestamps."""
    if IS_MACOS:
        sync_file(descriptor)
    else:
        os.fdatasync(descriptor)


def uptime_s() -> float:
    """Reads a monotonic clock that keeps running while the machine is suspended, which ``time.monotonic`` does on neither system."""
    return time.clock_gettime(time.CLOCK_MONOTONIC if IS_MACOS else time.CLOCK_BOOTTIME)


def highest_open_files(soft: int, hard: int) -> int:
    """Returns the value to which the soft limit of open files can be raised. macOS reports an infinite hard limit, but has a finite one."""
    return max(soft, min(hard, _OPEN_MAX)) if IS_MACOS else hard


def disable_grpc_fork_handlers() -> None:
    """Must be called before grpc is imported. On macOS, ``subprocess`` uses fork instead of vfork. That runs gRPC's fork handlers, which
    can abort the child."""
    if IS_MACOS:
        set_own_variable("GRPC_ENABLE_FORK_SUPPORT", "0", overrides=True)


def terminate_with_parent(parent: int) -> None:
    """Arranges for this process to receive SIGTERM when its parent exits for any reason."""

    def watch() -> None:
        while os.getppid() == parent:
            time.sleep(_PARENT_POLL_S)
        os.kill(os.getpid(), signal.SIGTERM)

    if not IS_MACOS:
        ctypes.CDLL(None, use_errno=True).prctl(_PR_SET_PDEATHSIG, signal.SIGTERM)
    elif os.getppid() == parent:
        threading.Thread(target=watch, name="parent process", daemon=True).start()


def has_address(address: str) -> bool:
    """Whether this machine has the IPv4 address. Linux has all of 127.0.0.0/8; macOS has only 127.0.0.1 by default."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        try:
            probe.bind((address, 0))
        except OSError as error:
            return error.errno != errno.EADDRNOTAVAIL
    return True


def peer_user(connection: socket.socket) -> int:
    """Returns the user ID of the process at the other end of a unix socket. It is the second field of both ``ucred`` and ``xucred``."""
    if IS_MACOS:
        credentials = connection.getsockopt(_SOL_LOCAL, _LOCAL_PEERCRED, _XUCRED_BYTES)
    else:
        credentials = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, struct.calcsize("iII"))
    return int(struct.unpack_from("II", credentials)[1])


def socket_directory(room: int = _SOCKET_NAME_ROOM) -> str:
    """Returns the directory for temporary files, or ``/tmp`` if its path leaves fewer than ``room`` bytes for a unix socket."""
    usual = tempfile.gettempdir()
    return usual if len(os.fsencode(usual)) + room <= SOCKET_PATH_MAX else "/tmp"  # noqa: S108


def socket_address(name: str) -> str:
    """Returns the address of a unix socket that other processes find by its name: an abstract address on Linux, and a path on macOS."""
    return os.path.join(socket_directory(), name) if IS_MACOS else f"\0{name}"


@contextlib.contextmanager
def temporary_socket(kind: socket.SocketKind) -> Generator[socket.socket]:
    """Yields a unix socket that is bound to a new address: an abstract address on Linux, and a path on macOS."""
    with contextlib.ExitStack() as stack:
        address = ""  # unix(7), "Autobind feature"
        if IS_MACOS:
            address = os.path.join(stack.enter_context(tempfile.TemporaryDirectory(prefix="rostra-", dir=socket_directory())), "socket")
        bound = stack.enter_context(socket.socket(socket.AF_UNIX, kind))
        bound.bind(address)
        yield bound


def boot_id() -> str:
    """Returns the ID of the machine's current boot, or an empty string if the system provides none."""
    try:
        return Path("/proc/sys/kernel/random/boot_id").read_text().strip()
    except OSError:
        return ""
