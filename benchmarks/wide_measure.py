"""How the wide benchmark times a row: under a flood, and polled.

A sample is the CPU time of all processes and threads of a system, from before the first request until it is quiet again, less what it
uses at rest in that time (at most half). The systems take turns. A row's figure is the median of its samples.
"""

import asyncio
import itertools
import math
import resource
import statistics
import sys
import time
import zlib
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from fleet import turns
from fleet_load import WrongResponse
from wide_cases import Call, Case, Lacking, Side, all_of, note_ids, prepared
from wide_data import Values

FLOOD: Final = "flood"
POLLED: Final = "polled"
CONNECTIONS: Final = 4
URLS: Final = 10
"""The number of different requests of a row, if the catalog has enough records."""
POLL_INTERVAL_S: Final = 2.0
FIRST_POLLS: Final = 3
"""These are not timed, on any system. rostra subscribes to a name at its third read, which a client that polls pays for only once."""
QUIET_STEP_S: Final = 0.002
QUIET_SHARE: Final = 0.1
"""Of a core."""
QUIET_LIMIT_S: Final = 0.2
IDLE_WINDOW_S: Final = 0.02
IDLE_WINDOWS: Final = 50
SAMPLE_LIMIT_S: Final = 30.0
ENOUGH: Final = 2
"""A costly row gets no further sample once it has used this many times the CPU time of ``rounds`` samples of ``seconds``."""
LACKING: Final = "not in this version"


@dataclass(frozen=True)
class Effort:
    rounds: int
    """The number of samples, after a warm-up."""
    seconds: float
    """The duration of a sample under a flood."""


@dataclass
class Figures:
    """The samples of one row on one system."""

    cpu_us: list[float] = field(default_factory=list)
    used_s: float = 0.0
    """The CPU time of all these samples."""
    response_bytes: int = 0
    error: str = ""
    client_us: float = 0.0
    """This process's CPU time for each request, in the latest sample."""


type Measured = dict[tuple[str, str], Figures]
"""By the names of the row and the system."""


async def measure_idle(sides: Sequence[Side]) -> None:
    """Sets ``idle_share`` to the median of short windows. So it leaves out rare periodic work, as the median of a row's samples does."""
    shares: list[list[float]] = [[] for _ in sides]
    for _ in range(IDLE_WINDOWS):
        began, before_s = time.perf_counter(), [side.node.cpu_s() for side in sides]
        await asyncio.sleep(IDLE_WINDOW_S)
        for side, own, used_s in zip(sides, shares, before_s, strict=True):
            own.append((side.node.cpu_s() - used_s) / (time.perf_counter() - began))
    for side, own in zip(sides, shares, strict=True):
        side.idle_share = statistics.median(own)


class Timer:
    """Times rows on some systems in one mode."""

    def __init__(self, sides: Sequence[Side], mode: str, effort: Effort) -> None:
        self._sides = sides
        self._alone = mode == POLLED
        self._effort = effort
        self._baselines: set[str] = set()
        """The HTTP rows that only Consul gets, for the rows that are compared with them."""
        self.measured: Measured = defaultdict(Figures)

    async def run(self, cases: Sequence[Case]) -> Measured:
        """Reads come first, so that no write disturbs them."""
        names = {case.name for case in cases}
        baselines = {case.like.name: case.like for case in cases if case.like and case.like.name not in names}
        self._baselines, cases = set(baselines), [*baselines.values(), *cases]
        reads = [case for case in cases if case.is_repeatable]
        if self._alone:
            await self._poll(reads)
        for case in [*(() if self._alone else reads), *(case for case in cases if not case.is_repeatable)]:
            for number, which in turns(len(self._sides), 1 + self._effort.rounds):
                await self._sample(case, self._sides[which], is_warm_up=number == 0)
        return self.measured

    async def run_commands(self, cases: Sequence[Case]) -> Measured:
        """A command starts a process, so it has no warm-up."""
        for case in cases:
            for _, which in turns(len(self._sides), self._effort.rounds):
                await self._sample(case, self._sides[which], is_warm_up=False)
        return self.measured

    async def _poll(self, cases: Sequence[Case]) -> None:
        """Polls as many rows together as fit into the interval. One more untimed poll of each row shows how many do."""
        for case, side, _ in itertools.product(cases, self._sides, range(FIRST_POLLS)):
            await self._sample(case, side, is_warm_up=True)
        waiting = list(cases)
        while waiting:
            batch, due = [], time.monotonic() + POLL_INTERVAL_S
            while waiting and time.monotonic() < due:
                batch.append(waiting.pop(0))
                for side in self._sides:
                    await self._sample(batch[-1], side, is_warm_up=True)
            for _ in range(self._effort.rounds):
                await asyncio.sleep(due - time.monotonic())
                due = time.monotonic() + POLL_INTERVAL_S
                for case, side in itertools.product(batch, self._sides):
                    await self._sample(case, side, is_warm_up=False)

    async def _sample(self, case: Case, side: Side, *, is_warm_up: bool) -> None:
        if not self._is_wanted(case, side):
            return
        figures = self.measured[case.name, side.name]
        if figures.error or self._has_enough(case, figures):
            return
        try:
            async with asyncio.timeout(SAMPLE_LIMIT_S):
                await self._time(case, side, Figures() if is_warm_up else figures, self._items(case, side, is_warm_up=is_warm_up))
        except (WrongResponse, OSError, EOFError) as error:
            figures.error = LACKING if isinstance(error, Lacking) and side.may_lack_rows else str(error) or type(error).__name__
            figures.cpu_us.clear()
            print(f"{case.name}, {side.name}: {figures.error}", file=sys.stderr, flush=True)

    def _has_enough(self, case: Case, figures: Figures) -> bool:
        """Commands and the rows that Consul lacks get a third of the samples."""
        rounds = self._effort.rounds
        if case.kind == "command" or case.only_rostra:
            return len(figures.cpu_us) >= math.ceil(rounds / 3)
        return figures.used_s > ENOUGH * rounds * self._effort.seconds

    def _is_wanted(self, case: Case, side: Side) -> bool:
        if side.is_consul:
            return not (case.only_rostra or case.like)
        return case.name not in self._baselines

    def _items(self, case: Case, side: Side, *, is_warm_up: bool) -> list[Values]:
        """Returns the values of each different request of a sample. Rows use different records, as far as there are enough."""
        count = min(URLS, side.catalog.variety(case.variables)) if case.is_repeatable else CONNECTIONS
        if case.is_single or (is_warm_up and not case.is_repeatable):
            count = 1
        first = zlib.crc32(case.name.encode())
        return [side.catalog.values(first + number) for number in range(count)]

    async def _time(self, case: Case, side: Side, figures: Figures, items: Sequence[Values]) -> None:
        """Adds a sample to ``figures``."""
        sizes: list[int] = []

        def calls(first: list[tuple[Call, Values]]) -> Iterator[tuple[Call, Values]]:
            yield from first
            for values in itertools.cycle(items if case.is_repeatable and not (self._alone or case.is_single) else ()):
                if time.perf_counter() > began + self._effort.seconds:
                    return
                yield case.call(side, values, alone=False), values

        async def send(connection: Any) -> None:
            for call, values in requests:
                response = await call(connection)
                sizes.append(len(response))
                if case.after:
                    note_ids(response, values)

        async with prepared(case, side, items), case.connect(side, 1 if self._alone else CONNECTIONS) as connections:
            requests = calls([(case.call(side, values, alone=self._alone), values) for values in items])
            before_s = await _quiet_cpu_s(side) + _commands_cpu_s()
            began, own_s = time.perf_counter(), time.process_time()
            await all_of(map(send, connections))
            figures.client_us = (time.process_time() - own_s) / len(sizes) * 1e6
            used_s = await _quiet_cpu_s(side) + _commands_cpu_s() - before_s
            idle_s = side.idle_share * (time.perf_counter() - began)
        figures.response_bytes = round(statistics.mean(sizes))
        figures.used_s += used_s
        figures.cpu_us.append(max(used_s - idle_s, used_s / 2) / len(sizes) * 1e6)


async def _quiet_cpu_s(side: Side) -> float:
    """Waits for the work that follows a response, and returns the CPU time so far."""
    end, used_s = time.monotonic() + QUIET_LIMIT_S, side.node.cpu_s()
    while True:
        await asyncio.sleep(QUIET_STEP_S)
        before_s, used_s = used_s, side.node.cpu_s()
        if (used_s - before_s < QUIET_SHARE * QUIET_STEP_S and not side.node.is_running()) or time.monotonic() > end:
            return used_s


def _commands_cpu_s() -> float:
    """Returns the CPU time of the child processes that have exited."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime
