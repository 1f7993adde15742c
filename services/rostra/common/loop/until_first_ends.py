"""Runs the tasks of one stream until the first of them finishes."""

import asyncio
from collections.abc import Coroutine, Sequence
from typing import Any

from rostra.errors import RostraError


async def run_until_first_ends(**works: Coroutine[Any, Any, None]) -> None:
    """Runs each coroutine in a task that is named after its keyword. When the first one finishes, cancels the others and waits for them.

    If tasks failed, raises one of their errors, preferring one that is not a ``RostraError``. A cancellation from outside is never lost.
    """
    errors: Sequence[BaseException] = ()
    try:
        async with asyncio.TaskGroup() as tasks:
            for name, work in works.items():
                tasks.create_task(work, name=name).add_done_callback(lambda _: tasks.cancel())
    except ExceptionGroup as group:
        errors = group.exceptions
    if errors:
        await asyncio.sleep(0)  # raises instead if the caller has been cancelled too
        raise min(errors, key=lambda error: isinstance(error, RostraError))
