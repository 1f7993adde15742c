"""Runs coroutines for code without an event loop: in one loop, in a thread of its own, for all synchronous clients of the process.

A forked child has no such thread. It starts its own with its first call, and leaves the connections to its parent.
"""

from __future__ import annotations

import asyncio
import selectors
import sys
import threading
from collections.abc import Coroutine
from typing import Any, Final, TypeVar

from rostra.client import forks, threads

CLEANUP_S: Final = 10.0
"""For what an interrupted call has to undo, such as a lock that it was about to take."""

Result = TypeVar("Result")

_starting = threading.Lock()
_loop: asyncio.AbstractEventLoop | None = None
_selector: selectors.BaseSelector | None = None


def run(work: Coroutine[Any, Any, Result]) -> Result:
    """Awaits the work from any thread. If the caller is interrupted, as by Ctrl-C, the work is cancelled."""
    ended = threading.Event()

    async def whole() -> Result:
        try:
            return await work
        finally:
            ended.set()

    future = asyncio.run_coroutine_threadsafe(whole(), _running_loop())
    try:
        return future.result()
    except BaseException:
        if not future.done():
            future.cancel()
            ended.wait(CLEANUP_S)
        raise


def _running_loop() -> asyncio.AbstractEventLoop:
    global _loop
    with _starting:
        if _loop is None:
            _loop = _new_loop()
            threads.start(_loop.run_forever, "rostra.client")
        return _loop


def _new_loop() -> asyncio.AbstractEventLoop:
    global _selector
    if sys.platform == "win32":
        return asyncio.new_event_loop()
    _selector = selectors.DefaultSelector()
    return asyncio.SelectorEventLoop(_selector)


def _forget() -> None:
    """In a forked child. The old loop is kept, because the collector would complain of its unfinished tasks."""
    global _starting, _loop
    _starting = threading.Lock()
    if _loop is not None and _selector is not None:
        _loop.stop()  # under gevent, its thread survives the fork, and would take the parent's wake-ups
        for key in _selector.get_map().values():
            forks.disconnect(key.fd)
        _abandoned.append(_loop)
    _loop = None


_abandoned: list[asyncio.AbstractEventLoop] = []
forks.in_child(_forget)
