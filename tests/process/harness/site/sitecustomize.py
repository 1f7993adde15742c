"""Runs first in each Python process of a machine with ``Hardware``: the wall clock and the disk follow the file that the test writes.

Modules that are imported later get a copy of ``time`` with the machine's wall clock. gRPC is imported before, and keeps the system's clock,
because its C core compares deadlines with it. So does ``logging``, which lets the logs of all machines be read side by side.
"""

import functools
import mmap
import os
import struct
import sys
import time
from collections.abc import Callable
from types import ModuleType

import grpc.aio  # noqa: F401

LAYOUT = struct.Struct("qq")
"""As in ``hardware``."""


@functools.cache
def _mapped(path: str) -> mmap.mmap:
    with open(path, "rb") as file:
        return mmap.mmap(file.fileno(), LAYOUT.size, access=mmap.ACCESS_READ)


def _state() -> tuple[int, int]:
    """The variable is read each time, because a forked process is on another machine than its fork server."""
    return LAYOUT.unpack(_mapped(os.environ["TEST_HARDWARE"]))


def _time_ns() -> int:
    return time.time_ns() + _state()[0]


def _hanging(sync: Callable[[int], None]) -> Callable[[int], None]:
    def wait_and_sync(file: int) -> None:
        while _state()[1]:
            time.sleep(0.05)
        sync(file)

    return wait_and_sync


sys.modules["time"] = ModuleType("time")
vars(sys.modules["time"]).update(vars(time), time_ns=_time_ns, time=lambda: _time_ns() / 1e9)
vars(os).update(fsync=_hanging(os.fsync), fdatasync=_hanging(os.fdatasync))
