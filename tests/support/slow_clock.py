"""The pytest plugin of ``--slow-clock``: simulates a slow machine, to find tests whose deadlines depend on its speed.

The clock of each asyncio event loop gains ``SLOWDOWN`` seconds for each second of CPU time. Virtual time, uvloop, gRPC's deadlines and
other processes keep their clocks.
"""

import gc
import time
from asyncio import BaseEventLoop

import pytest

SLOWDOWN = 30


class WorkClock:
    """CPU time without garbage collections, whose duration depends on the earlier tests of the process."""

    def __init__(self):
        self._excluded_s = 0.0
        self._stopped_at = None

    def now(self):
        return self._stopped_at or time.process_time() - self._excluded_s

    def on_collection(self, phase, info):
        if phase == "start":
            self._stopped_at = self.now()
        else:
            self._excluded_s = time.process_time() - self._stopped_at
            self._stopped_at = None


def pytest_configure(config):
    work = WorkClock()

    def slow_time(loop):
        used_s = work.now()
        return time.monotonic() + SLOWDOWN * (used_s - vars(loop).setdefault("first_process_time", used_s))

    gc.callbacks.append(work.on_collection)
    config.add_cleanup(lambda: gc.callbacks.remove(work.on_collection))
    patch = pytest.MonkeyPatch()
    patch.setattr(BaseEventLoop, "time", slow_time)
    config.add_cleanup(patch.undo)
