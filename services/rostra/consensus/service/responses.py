"""The responses of one bidirectional stream, sent in the order in which the work is completed, not in the order of the requests."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Coroutine
from typing import Any, Generic, TypeVar

from rostra.common.loop.stream_tasks import StreamTasks

T = TypeVar("T")


class Responses(Generic[T]):
    """Handles at most ``limit`` requests at a time. Each ``begin`` needs one answer: from ``end``, or from a job given to ``start``."""

    def __init__(self, limit: int) -> None:
        self._slots = asyncio.Semaphore(limit)
        self._limit = limit
        self._done: asyncio.Queue[T | None] = asyncio.Queue()
        self._tasks = StreamTasks()

    async def begin(self) -> None:
        """Begins a request. Waits while ``limit`` requests are in progress."""
        await self._slots.acquire()

    def start(self, job: Coroutine[Any, Any, T]) -> None:
        """Runs ``job``, whose result answers a request that was begun."""
        self._tasks.start(self._run(job), "consensus: stream request")

    def end(self, response: T, requests: int = 1) -> None:
        """Answers a request that was begun, or several."""
        self._done.put_nowait(response)
        for _ in range(requests):
            self._slots.release()

    async def of(self, take: Coroutine[Any, Any, None]) -> AsyncGenerator[T, None]:
        """Yields the responses. ``take`` reads the requests. Ends when ``take`` has ended and every request is answered."""
        async with self._tasks:
            self._tasks.start(self._take(take), "consensus: stream requests")
            while (response := await self._done.get()) is not None:
                yield response

    async def _run(self, job: Coroutine[Any, Any, T]) -> None:
        try:
            self._done.put_nowait(await job)
        finally:
            self._slots.release()

    async def _take(self, take: Coroutine[Any, Any, None]) -> None:
        try:
            await take
            for _ in range(self._limit):  # every request is answered when every slot is free again
                await self._slots.acquire()
        finally:
            self._done.put_nowait(None)
