"""A thread pool for file I/O, which can block for as long as a disk hangs.

``asyncio.to_thread`` is used only for computation: its few threads are shared, and the process cannot exit while one of them hangs.
"""

import asyncio
import contextvars
import threading
from collections import deque
from collections.abc import Callable
from concurrent.futures import Executor, Future
from functools import partial
from typing import Any, Final

MAX_THREADS: Final = 64
"""This exceeds the number of components of an agent that use files, so that a hanging disk leaves threads for the other disks."""


class DiskThreads(Executor):
    """Runs calls in order of arrival, in at most ``limit`` daemon threads, which do not delay process exit. One idle thread is kept."""

    def __init__(self, limit: int, name: str) -> None:
        self._free = limit
        self._name = name
        self._calls: deque[tuple[Future[Any], Callable[[], object]]] = deque()
        self._condition = threading.Condition()
        self._has_idle = False
        self._is_closed = False

    def submit[**P, T](self, work: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Future[T]:
        result: Future[T] = Future()
        with self._condition:
            if self._has_idle:
                self._has_idle = False
                self._condition.notify()
            elif self._free:
                threading.Thread(target=self._run, name=self._name, daemon=True).start()
                self._free -= 1
            self._calls.append((result, partial(work, *args, **kwargs)))
        return result

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        """Lets the threads exit after the last call. It neither waits nor cancels."""
        with self._condition:
            self._is_closed = True
            self._has_idle = False
            self._condition.notify()

    def _run(self) -> None:
        while self._run_next():
            pass

    def _run_next(self) -> bool:
        """Runs the next call. Returns False if this thread is no longer needed."""
        with self._condition:
            while not self._calls:
                if self._has_idle or self._is_closed:
                    self._free += 1
                    return False
                self._has_idle = True
                self._condition.wait()
            result, work = self._calls.popleft()
        if result.set_running_or_notify_cancel():
            try:
                result.set_result(work())
            except BaseException as error:
                result.set_exception(error)
        return True


THREADS: Final = DiskThreads(MAX_THREADS, "disk")


def on_disk[**P, T](work: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> asyncio.Future[T]:
    """Runs the file I/O in ``work`` in a disk thread, and returns a future for its result."""
    return asyncio.get_running_loop().run_in_executor(THREADS, contextvars.copy_context().run, partial(work, *args, **kwargs))
