"""Counts work. Unlike time, the count is the same on every machine and under every load."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any


@contextmanager
def counted_lines() -> Iterator[Callable[[], int]]:
    """Yields a function that returns how many lines of Python this thread has run in the block. Work in C is not counted."""
    count, before = 0, sys.gettrace()

    def trace(_frame: object, event: str, _argument: object) -> Any:
        nonlocal count
        count += event == "line"
        return trace

    sys.settrace(trace)
    try:
        yield lambda: count
    finally:
        sys.settrace(before)
