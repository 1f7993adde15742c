"""Restores the logger after a test."""

import logging
from collections.abc import Iterator

import pytest


@pytest.fixture(autouse=True)
def _root() -> Iterator[None]:
    root = logging.getLogger("rostra")
    handlers, level, propagate = list(root.handlers), root.level, root.propagate
    yield
    for handler in set(root.handlers) - set(handlers):
        root.removeHandler(handler)
        handler.close()
    root.setLevel(level)
    root.propagate = propagate
