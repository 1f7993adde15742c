"""Keeps gRPC responsive while the event loop is busy.

For each finished operation, a thread of ``grpc.aio`` writes one byte to a wake-up socket. gRPC's callback reads one byte, and the loop
calls it once per iteration. With more operations than iterations, the socket is therefore full after about 280 bytes. Linux unblocks the
thread only when three quarters of them have been read. For those 200 iterations, no call of the process makes progress, and a leader loses
its lease.
"""

import asyncio
import select
import socket
from collections.abc import Callable
from functools import partial
from typing import Any, Final

MAX_READS_PER_ITERATION: Final = 1024
"""This exceeds the number of bytes that the socket holds. It only stops the draining if the thread keeps writing."""


def take_all_wake_ups(loop: asyncio.AbstractEventLoop) -> None:
    """Makes the loop call gRPC's callback until its socket is empty. Call it before the first use of gRPC on this loop."""
    add_reader = loop.add_reader

    def add_eager_reader(file: Any, callback: Callable[..., object], *args: object) -> None:
        if isinstance(callback, partial) and _is_method_of_grpc(callback.func):
            callback = _until_empty(file, callback)
        add_reader(file, callback, *args)

    setattr(loop, "add_reader", add_eager_reader)


def _is_method_of_grpc(function: object) -> bool:
    """Whether the function is a method of a gRPC object."""
    return type(getattr(function, "__self__", None)).__module__.startswith("grpc.")


def _until_empty(file: socket.socket, callback: Callable[..., object]) -> Callable[..., None]:
    readable = select.poll()
    readable.register(file, select.POLLIN)

    def take_all(*args: object) -> None:
        for _ in range(MAX_READS_PER_ITERATION):
            callback(*args)
            if readable.poll(0) != [(file.fileno(), select.POLLIN)]:  # also if the callback has closed the socket
                return

    return take_all
