"""Hedged requests: sends one read to several servers in turn and takes the first response, so that a hanging server does not delay it."""

import asyncio
from collections.abc import Callable, Coroutine, Sequence
from typing import Any

from rostra.errors import RostraError, Timeout, Unavailable


async def first_response[T](calls: Sequence[Callable[[], Coroutine[Any, Any, T]]], *, next_after_s: float, within_s: float) -> T:
    """Returns the first successful response. The next call starts when one fails, or when none has responded for ``next_after_s``.

    When all have failed, or after ``within_s``, raises the first error that is neither ``Unavailable`` nor ``Timeout``, or else the last
    error or ``Timeout``.
    """
    clock = asyncio.get_running_loop().time
    deadline = clock() + within_s
    not_started = list(calls)
    running: set[asyncio.Task[T]] = set()
    error: RostraError = Timeout("no server responded in time")
    try:
        while (not_started or running) and clock() < deadline:
            if not_started:
                running.add(asyncio.create_task(not_started.pop(0)(), name="rpc: one of several calls"))
            remaining_s = deadline - clock()
            done, running = await asyncio.wait(
                running, timeout=min(next_after_s, remaining_s) if not_started else remaining_s, return_when=asyncio.FIRST_COMPLETED
            )
            for task in done:
                if task.cancelled():  # its channel was closed
                    continue
                try:
                    return task.result()
                except RostraError as failure:
                    if isinstance(error, Unavailable | Timeout):
                        error = failure
        raise error
    finally:
        for task in running:
            task.cancel()
        if running:
            await asyncio.wait(running)
