"""Runs background tasks alongside the async generator of a gRPC stream, and cancels them when the stream closes.

A ``TaskGroup`` cannot be used here. If a generator is closed early, ``GeneratorExit`` is raised at its ``yield``. A ``TaskGroup`` turns
that into an exception group, and closing fails.
"""

import asyncio
from collections.abc import AsyncIterable, Coroutine
from types import TracebackType
from typing import Any

from grpc import aio


class StreamTasks:
    """A context manager that cancels its tasks on exit. It then raises the first error of a task, unless the body raised an error."""

    def __init__(self) -> None:
        self._tasks: set[asyncio.Task[Any]] = set()
        self._failure: BaseException | None = None

    def start(self, work: Coroutine[Any, Any, Any], name: str) -> asyncio.Task[Any]:
        """Runs ``work`` until it finishes or the stream closes. If ``work`` fails, it must itself cause the body of the stream to exit."""
        task = asyncio.get_running_loop().create_task(work, name=name)
        self._tasks.add(task)
        task.add_done_callback(self._on_done)
        return task

    async def __aenter__(self) -> StreamTasks:
        return self

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        tasks = list(self._tasks)
        for task in tasks:
            task.cancel()
        if tasks:
            await asyncio.wait(tasks)
        if error is None and self._failure is not None:
            raise self._failure

    def _on_done(self, task: asyncio.Task[Any]) -> None:
        self._tasks.discard(task)
        if not task.cancelled() and task.exception() is not None and self._failure is None:
            self._failure = task.exception()


async def write_all(requests: AsyncIterable[Any], call: Any) -> None:
    """Forwards the requests of a stream to ``call``. Returns silently if the call fails, because the task that reads the responses gets
    that error."""
    try:
        async for request in requests:
            await call.write(request)
        await call.done_writing()
    except aio.AioRpcError, asyncio.InvalidStateError:
        pass
