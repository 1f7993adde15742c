"""Handles the requests of one bidirectional stream concurrently, and sends the responses in the order in which the work completes."""

import asyncio
from collections.abc import AsyncGenerator, Coroutine
from typing import Any

from rostra.common.loop.stream_tasks import StreamTasks


class Responses[T]:
    """The responses of one stream, with at most ``limit`` requests in progress.

    Each call of ``reserve`` must be matched by one response, either from ``respond`` or from a job that is passed to ``start``.
    """

    def __init__(self, limit: int) -> None:
        self._slots = asyncio.Semaphore(limit)
        self._limit = limit
        self._done: asyncio.Queue[T | None] = asyncio.Queue()
        self._tasks = StreamTasks()

    async def reserve(self) -> None:
        """Reserves a slot for a request. Waits while ``limit`` requests are in progress."""
        await self._slots.acquire()

    def start(self, job: Coroutine[Any, Any, T]) -> None:
        """Runs ``job`` in a task. Its result is the response to a request that has a slot."""
        self._tasks.start(self._run(job), "consensus: stream request")

    def respond(self, response: T, requests: int = 1) -> None:
        """Queues one response that completes ``requests`` requests, and frees their slots."""
        self._done.put_nowait(response)
        for _ in range(requests):
            self._slots.release()

    async def stream(self, read_requests: Coroutine[Any, Any, None]) -> AsyncGenerator[T]:
        """Runs ``read_requests``, which reads the requests, and yields the responses. Stops when it has returned and every request has its
        response."""
        async with self._tasks:
            self._tasks.start(self._read_and_drain(read_requests), "consensus: stream requests")
            while (response := await self._done.get()) is not None:
                yield response

    async def _run(self, job: Coroutine[Any, Any, T]) -> None:
        try:
            self._done.put_nowait(await job)
        finally:
            self._slots.release()

    async def _read_and_drain(self, read_requests: Coroutine[Any, Any, None]) -> None:
        try:
            await read_requests
            for _ in range(self._limit):  # every request has its response when every slot is free again
                await self._slots.acquire()
        finally:
            self._done.put_nowait(None)
