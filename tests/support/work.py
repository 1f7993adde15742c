"""Counts work. Unlike time, the count is the same on every machine and under every load."""

import gc
import sys
from collections.abc import Callable, Generator
from contextlib import contextmanager
from types import FrameType
from typing import Any


@contextmanager
def no_collections() -> Generator[None]:
    """Suspends the garbage collector, which would run its callbacks and the finalizers of earlier tests in the block."""
    gc.disable()
    try:
        yield
    finally:
        gc.enable()


@contextmanager
def counted_lines(modules: str | tuple[str, ...] = "") -> Generator[Callable[[], int]]:
    """Yields a function that returns how many lines of Python this thread has run in the block. Work in C is not counted, nor
    are modules whose names do not begin with ``modules``."""
    count, before = 0, sys.gettrace()

    def trace(frame: FrameType, event: str, _argument: object) -> Any:
        nonlocal count
        if modules and not frame.f_globals.get("__name__", "").startswith(modules):
            return None
        count += event == "line"
        return trace

    with no_collections():
        sys.settrace(trace)
        try:
            yield lambda: count
        finally:
            sys.settrace(before)
