"""Runs coroutines for synchronous code. All synchronous clients of a process share one event loop in a background thread (the "portal").

A forked child starts its own loop at its first call. Where background threads must not outlive a call (under uWSGI, except in a worker with
threads enabled), the loop stops when its last user is done.
"""

import asyncio
import logging
import os
import sys
import threading
from collections.abc import Coroutine, Generator
from concurrent.futures import Future
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any, Final

from rostra.client import connection, forks, threads
from rostra.client.errors import OutcomeUnknown

CLEANUP_S: Final = 10.0
"""How long an interrupted call may take to clean up, for example to release a lock that it was about to acquire."""
FORK_CHECK_S: Final = 1.0
"""How often a waiting caller checks whether it is now in a child. Greenlets survive a fork, and not every fork runs a hook."""


log = logging.getLogger("rostra.client")


class Forked(OutcomeUnknown):
    """Raised in a child for a call that was in progress at the fork."""


def run[Result](work: Coroutine[Any, Any, Result]) -> Result:
    """Runs the coroutine in the background loop and returns its result. May be called from any thread. If the caller is interrupted, as by
    Ctrl-C, the coroutine is cancelled."""
    with in_use():
        return _portal.run(work)


def retain(user: object) -> None:
    """Keeps the loop and its tasks running between calls, until ``release``."""
    forks.detect()
    _portal.users.add(user)


def release(user: object) -> None:
    """Undoes ``retain``, if this process has called it."""
    forks.detect()
    _portal.users.discard(user)
    if not threads.may_stay_in_background():
        _portal.stop_if_unused()


@contextmanager
def in_use() -> Generator[None]:
    """Retains the loop within a block."""
    user = object()
    retain(user)
    try:
        yield
    finally:
        release(user)


class _Portal:
    """The event loop of one process, and its thread. Both start on demand."""

    def __init__(self) -> None:
        self.users: set[object] = set()
        """The objects that keep the loop running: the calls in progress, the held locks and the registrations."""
        self._pid = os.getpid()
        self._lock = forks.ThreadLock()
        self._loop: asyncio.AbstractEventLoop | None = None
        self.thread: threading.Thread | None = None

    def run[Result](self, work: Coroutine[Any, Any, Result]) -> Result:
        ended = threading.Event()

        async def run_and_signal() -> Result:
            try:
                return await work
            finally:
                ended.set()

        future = asyncio.run_coroutine_threadsafe(run_and_signal(), self._running_loop())
        try:
            return self._result(future)
        except BaseException:
            if not future.done() and self._pid == os.getpid():
                future.cancel()
                ended.wait(CLEANUP_S)
            raise

    def stop_if_unused(self) -> None:
        """Stops the loop with all its tasks, its connections and its thread, unless it still has a user."""
        with self._lock.of_this_process():
            if self.users or self._loop is None or self.thread is None:
                return
            self._loop.call_soon_threadsafe(self._loop.stop)
            self._loop = None
            self.thread.join(CLEANUP_S)

    def _running_loop(self) -> asyncio.AbstractEventLoop:
        with self._lock.of_this_process():
            if self._loop is None:
                self._loop = asyncio.new_event_loop() if sys.platform == "win32" else forks.new_loop()
                self.thread = threads.start(partial(_run_until_stopped, self._loop), "rostra.client")
            return self._loop

    def _result[Result](self, future: Future[Result]) -> Result:
        while not future.done():
            if self._pid != os.getpid():
                raise Forked("the process has forked during this call; the call continues only in the parent")
            with suppress(TimeoutError):
                future.exception(FORK_CHECK_S)
        return future.result()


def _run_until_stopped(loop: asyncio.AbstractEventLoop) -> None:
    loop.run_forever()
    loop.run_until_complete(_clean_up(loop))
    loop.close()


async def _clean_up(loop: asyncio.AbstractEventLoop) -> None:
    """Cancels the loop's tasks and closes its connections. Unlike ``asyncio.run``, leaves async generators open, so that a watch continues
    in the next loop."""
    tasks = asyncio.all_tasks() - {asyncio.current_task()}
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)
    connection.close_all(loop)
    await loop.shutdown_default_executor()


def _replace_portal() -> None:
    global _portal
    if _portal.thread in threading.enumerate():  # Python's fork hooks would have removed it
        log.warning("this process may hang: it was forked while the client was in use. Start uWSGI with --lazy-apps")
    _portal = _Portal()


_portal = _Portal()
forks.in_child(_replace_portal)
