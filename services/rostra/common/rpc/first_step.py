"""Runs a coroutine without a task for as long as it does not wait.

A task needs a turn of the event loop, which takes longer than some requests do. A request that does not wait is finished within the call
that received it; any other continues in a task.
"""

from __future__ import annotations

import asyncio
import contextvars
from collections.abc import Coroutine, Generator
from typing import Any, Protocol


class Spawn(Protocol):
    """Starts a task."""

    def __call__(self, work: Coroutine[Any, Any, None], context: contextvars.Context | None = None) -> asyncio.Task[None]: ...


class _CurrentTask:
    """What ``asyncio.current_task`` returns during the first step. ``asyncio.timeout`` keeps it until later, when there is a real task."""

    task: asyncio.Task[None] | None = None

    def cancelling(self) -> int:
        return 0 if self.task is None else self.task.cancelling()

    def __getattr__(self, name: str) -> Any:
        return getattr(self.task, name)


def run_first_step(work: Coroutine[Any, Any, None], spawn: Spawn) -> asyncio.Task[None] | None:
    """Runs ``work`` up to its first wait, in a context of its own. Returns None if it has ended, or else the task that runs the rest."""
    loop = asyncio.get_running_loop()
    if asyncio.current_task(loop) is not None:
        return spawn(work)
    current: Any = _CurrentTask()
    context = contextvars.copy_context()
    asyncio.tasks._enter_task(loop, current)  # see https://docs.python.org/3/library/asyncio-extending.html
    try:
        awaited = context.run(work.send, None)
    except StopIteration:
        return None
    finally:
        asyncio.tasks._leave_task(loop, current)
    task = current.task = spawn(_Rest(work, awaited), context)
    return task


class _Rest(Coroutine[Any, Any, None]):
    """A coroutine whose first step has run, so that it waits for ``awaited``."""

    __slots__ = ("_awaited", "_is_told", "_work")

    def __init__(self, work: Coroutine[Any, Any, None], awaited: Any) -> None:
        self._work = work
        self._awaited = awaited
        self._is_told = False

    def send(self, value: Any) -> Any:
        """The first step of the task learns what the coroutine waits for. Later steps continue it."""
        if self._is_told:
            return self._work.send(value)
        self._is_told = True
        return self._awaited

    def throw(self, *error: Any) -> Any:
        self._is_told = True
        return self._work.throw(*error)

    def close(self) -> None:
        self._work.close()

    def __await__(self) -> Generator[Any, Any, None]:
        raise AssertionError("only a task runs it")
