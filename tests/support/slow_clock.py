"""The pytest plugin of ``--slow-clock``: simulates a slow machine, to find tests whose deadlines depend on its speed.

The clock of each asyncio event loop gains ``SLOWDOWN`` seconds for each second of CPU time. Virtual time, uvloop, gRPC's deadlines and
other processes keep their clocks.
"""

import time
from asyncio import BaseEventLoop

import pytest

SLOWDOWN = 30


def slow_time(loop):
    used_s = time.process_time()
    return time.monotonic() + SLOWDOWN * (used_s - vars(loop).setdefault("first_process_time", used_s))


def pytest_configure(config):
    patch = pytest.MonkeyPatch()
    patch.setattr(BaseEventLoop, "time", slow_time)
    config.add_cleanup(patch.undo)
