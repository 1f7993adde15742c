"""Puts a write queue into overload without any load."""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager

from rostra.common.listener.write_queue import MAX_WAITING_BYTES, WriteQueue


@asynccontextmanager
async def saturated(queue: WriteQueue, *, refuses: bool) -> AsyncGenerator[int]:
    """Makes further writes wait, or be refused, during the block. Yields the room that the window had."""
    queue._hold_s = 3600.0  # the test's machine may be slow
    room = 0
    while queue.try_start(0):
        room += 1
    waiting = asyncio.create_task(queue.wait(MAX_WAITING_BYTES if refuses else 0))
    await asyncio.sleep(0)
    try:
        yield room
    finally:
        waiting.cancel()
        await asyncio.wait([waiting])
        for _ in range(room):
            queue.finish(0)
