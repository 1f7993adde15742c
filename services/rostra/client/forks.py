"""Keeps a forked child away from its parent's sockets, event loops and thread locks.

Both processes share each socket, and the event loop's epoll set. A child that closes a connection, or only collects it as garbage, would
remove it from the parent's event loop, and end its TLS session.

uWSGI forks without running Python's fork hooks. Therefore the client calls ``detect`` before it uses a connection or an event loop.
"""

import asyncio
import atexit
import os
import selectors
import socket
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import Final
from weakref import WeakKeyDictionary


class ThreadLock:
    """A ``threading.Lock`` that each process creates at its first use.

    An inherited lock may be held by a thread that the child lacks. It may also predate gevent's patches, and then block all greenlets."""

    def __init__(self) -> None:
        self._by_process: dict[int, threading.Lock] = {}

    def of_this_process(self) -> threading.Lock:
        return self._by_process.setdefault(os.getpid(), threading.Lock())


def in_child(callback: Callable[[], None]) -> None:
    """Registers ``callback`` to be called in each forked child, at its first ``detect``."""
    _callbacks.append(callback)


def detect() -> None:
    """Runs the callbacks if this process is a new child."""
    global _process
    if _process == os.getpid():
        return
    with _detecting.of_this_process():
        if _process != os.getpid():
            for callback in _callbacks:
                callback()
            _process = os.getpid()


def disconnect(descriptor: int, owner: object) -> None:
    """Replaces an inherited socket with an unconnected one. Closing it would free a number that its ``owner`` still uses.

    The owner is never collected: a daemon closes all descriptors, and the owner's finalizer would act on a number that has been reused."""
    _inherited.append(owner)
    if sys.platform != "win32":
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as unconnected:
            unconnected.setblocking(False)
            os.dup2(unconnected.fileno(), descriptor, inheritable=False)


def new_loop() -> asyncio.AbstractEventLoop:
    """Returns an event loop that runs only in this process.

    Under gevent, the loop's thread survives a fork. In the child, it would read the parent's responses, and repeat its requests."""
    detect()
    process = os.getpid()
    never = threading.Event()

    # Defined here, because gevent may replace the base class after this module is imported.
    class Selector(selectors.DefaultSelector):
        def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
            events = super().select(timeout)
            if os.getpid() != process:
                detect()
                never.wait()
            return events

    selector = Selector()
    loop = asyncio.SelectorEventLoop(selector)
    _selectors[loop] = selector
    return loop


def _leave_loops_to_parent() -> None:
    while _selectors:
        loop, selector = _selectors.popitem()
        if not loop.is_closed():
            for key in list(selector.get_map().values()):
                disconnect(key.fd, (loop, key))
                with suppress(ValueError):  # a kqueue is closed in the child
                    selector.unregister(key.fd)  # or gevent would keep polling the descriptor


_process = os.getpid()
_detecting: Final = ThreadLock()
_callbacks: Final[list[Callable[[], None]]] = [_leave_loops_to_parent]
_selectors: Final[WeakKeyDictionary[asyncio.AbstractEventLoop, selectors.BaseSelector]] = WeakKeyDictionary()
_inherited: Final[list[object]] = []

if sys.platform != "win32":
    os.register_at_fork(after_in_child=detect)
    atexit.register(detect)  # a child that never used the client still collects its objects
