"""Runs the tasks of one stream until the first of them finishes.

This is not a ``TaskGroup``, which stops its body by cancelling the calling task. During the cleanup of a task that has been cancelled
before, the group takes that for a cancellation from outside, and the children's result is lost.
"""

import asyncio
from collections.abc import Coroutine
from typing import Any

from rostra.errors import RostraError


async def run_until_first_ends(**works: Coroutine[Any, Any, None]) -> None:
    """Runs each coroutine in a task that is named after its keyword. When the first one finishes, cancels the others and waits for them.

    If tasks failed, raises one of their errors, preferring one that is not a ``RostraError``. A cancellation from outside is never lost.
    """
    tasks = [asyncio.create_task(work, name=name) for name, work in works.items()]
    try:
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)
    errors = [error for task in tasks if not task.cancelled() and (error := task.exception()) is not None]
    errors.sort(key=lambda error: isinstance(error, RostraError))
    if errors:
        raise errors[0]
