"""Gives the whole process the time of a virtual loop, and randomness that repeats."""

import random
import sys
import time
import uuid
from datetime import datetime
from functools import cache
from types import FunctionType

from tests.support.virtual_time import VirtualLoop

FIRST_DATE_S = 1_800_000_000
REAL = {name: getattr(time, name) for name in ("time", "time_ns", "monotonic")}

_running = []
"""The present ``Clock``, if there is one."""


class Clock(VirtualLoop):
    """Work for threads is done at once."""

    def __init__(self):
        super().__init__()
        self._virtual.least_turn_s = 1e-6
        self.date_ahead_s = FIRST_DATE_S
        """How far the wall clock is ahead of the loop. Days pass by raising it, so that no timer ticks through them."""

    def run_in_executor(self, executor, work, *arguments):
        result = self.create_future()
        try:
            result.set_result(work(*arguments))
        except Exception as error:
            result.set_exception(error)
        return result

    def install(self, patch):
        """``patch`` is a ``pytest.MonkeyPatch``."""
        patch.setattr(sys.modules[__name__], "_running", [self])
        for function, field, value in _bound_clocks(len(sys.modules)):
            patch.setattr(function, field, value)
        for name, virtual in VIRTUAL.items():
            patch.setattr(time, name, virtual)
        rng, seed = random.Random(0), random.Random.seed
        patch.setattr(random.Random, "seed", lambda self, a=None, version=2: seed(self, rng.random() if a is None else a, version))
        for name in ("random", "sample", "shuffle", "uniform"):
            patch.setattr(random, name, getattr(rng, name))
        patch.setattr(uuid, "uuid4", lambda: uuid.UUID(int=rng.getrandbits(128), version=4))


class VirtualDatetime(datetime):
    @classmethod
    def now(cls, tz=None):
        return datetime.fromtimestamp(time.time(), tz)


# A module that is imported during a run keeps these functions, so they must also work afterwards.
VIRTUAL = {
    "time": lambda: _running[0].time() + _running[0].date_ahead_s if _running else REAL["time"](),
    "time_ns": lambda: int((_running[0].time() + _running[0].date_ahead_s) * 1e9) if _running else REAL["time_ns"](),
    "monotonic": lambda: _running[0].time() if _running else REAL["monotonic"](),
}


@cache
def _bound_clocks(modules):
    """The functions of rostra that have a real clock as the default of an argument, with new defaults. The number of ``modules`` is the
    key of the cache."""
    virtual = {id(real): VIRTUAL[name] for name, real in REAL.items()}
    found = []
    for function in _functions():
        defaults, keywords = function.__defaults__ or (), function.__kwdefaults__ or {}
        if any(id(each) in virtual for each in defaults):
            found.append((function, "__defaults__", tuple(virtual.get(id(each), each) for each in defaults)))
        if any(id(each) in virtual for each in keywords.values()):
            found.append((function, "__kwdefaults__", {name: virtual.get(id(each), each) for name, each in keywords.items()}))
    return found


def _functions():
    for name, module in tuple(sys.modules.items()):
        for value in tuple(vars(module).values()) if name.startswith("rostra.") else ():
            if isinstance(value, FunctionType | type) and value.__module__ == name:
                yield from (each for each in (value, *vars(value).values()) if isinstance(each, FunctionType))
