"""A timeout that can be extended each time it is due."""

import asyncio
from collections.abc import AsyncGenerator, Iterator
from contextlib import asynccontextmanager


@asynccontextmanager
async def timeout_in_steps(steps_s: Iterator[float]) -> AsyncGenerator[None]:
    """Works like ``asyncio.timeout`` for the sum of the steps. Each step is taken from the iterator when the previous one has elapsed, so a
    generator can decide then whether to continue. The time by which the event loop is late for a step does not count."""
    loop = asyncio.get_running_loop()
    timer: asyncio.TimerHandle | None = None

    def take_step() -> None:
        nonlocal timer
        if (step_s := next(steps_s, None)) is None:
            timeout.reschedule(loop.time())
        else:
            timer = loop.call_later(step_s, take_step)

    async with asyncio.timeout(None) as timeout:
        take_step()
        try:
            yield
        finally:
            if timer is not None:
                timer.cancel()
