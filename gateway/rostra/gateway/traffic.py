"""Records the requests, errors and latencies of the last minutes, for the charts of the web console.

The HTTP listener calls ``Traffic.report`` about once a second. No timer is needed: an interval without a report had no requests.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from typing import Final

from msgspec import Struct, field

STEP_S: Final = 5
STEPS: Final = 120
SAMPLES: Final = 32
"""Approximate number of requests per second whose latency is measured."""


class Step(Struct):
    """The traffic of one interval of ``STEP_S`` seconds. The latencies are None if no request was timed."""

    requests: int = 0
    errors: int = 0
    median_ms: float | None = None
    p95_ms: float | None = None


class Tally(Struct):
    """Counters that the connections update between two reports. They write the fields directly, because a method call would cost more."""

    errors: int = 0
    latencies_s: list[float] = field(default_factory=list)
    stride: int = 1
    """One in this many requests is timed."""
    until_timed: int = 0
    """Requests left until the next one is timed."""


class Traffic:
    """The last ``STEPS`` buckets of one gateway."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self.tally = Tally()
        self._clock = clock
        self._started_at = clock()
        self._steps: dict[int, Step] = {}
        self._latencies_s: list[float] = []
        """The sampled latencies of the newest bucket, sorted."""

    def report(self, requests: int) -> None:
        """Adds the requests since the last report, and empties the tally. Called about once a second while there are connections."""
        tally = self.tally
        tally.stride = requests // SAMPLES + 1
        tally.until_timed = min(tally.until_timed, tally.stride)
        if not requests:
            return
        number = self._number()
        if number not in self._steps:
            self._steps = {each: step for each, step in self._steps.items() if each >= number - STEPS} | {number: Step()}
            self._latencies_s = []
        step = self._steps[number]
        step.requests += requests
        step.errors += tally.errors
        if tally.latencies_s:
            self._latencies_s = sorted(self._latencies_s + tally.latencies_s[:: len(tally.latencies_s) // (2 * SAMPLES) + 1])
            step.median_ms, step.p95_ms = _quantile_ms(self._latencies_s, 0.5), _quantile_ms(self._latencies_s, 0.95)
        tally.errors, tally.latencies_s = 0, []

    def steps(self) -> list[Step]:
        """Returns the completed buckets since the gateway started, oldest first."""
        number = self._number()
        return [self._steps.get(each) or Step() for each in range(max(0, number - STEPS), number)]

    def _number(self) -> int:
        return int((self._clock() - self._started_at) // STEP_S)


def _quantile_ms(ordered_s: Sequence[float], share: float) -> float:
    return round(ordered_s[int(len(ordered_s) * share)] * 1000, 3)
