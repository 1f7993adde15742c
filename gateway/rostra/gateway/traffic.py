"""Records the requests, errors and latencies of the last minutes, for the charts of the web console.

The HTTP listener calls ``Traffic.report`` about once a second. No timer is needed: an interval without a report had no requests.
"""

import time
from collections.abc import Callable, Sequence
from typing import Final

from msgspec import Struct, field

BUCKET_S: Final = 5
BUCKETS: Final = 120
SAMPLES_PER_S: Final = 32
"""Approximate number of requests per second whose latency is measured."""


class TrafficBucket(Struct):
    """The traffic of one interval of ``BUCKET_S`` seconds. The latencies are None if no request was timed."""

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
    """The last ``BUCKETS`` buckets of one gateway."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self.tally = Tally()
        self._clock = clock
        self._started_at = clock()
        self._buckets: dict[int, TrafficBucket] = {}
        self._latencies_s: list[float] = []
        """The sampled latencies of the newest bucket, sorted."""

    def report(self, requests: int) -> None:
        """Adds the requests since the last report, and empties the tally. Called about once a second while there are connections."""
        tally = self.tally
        tally.stride = requests // SAMPLES_PER_S + 1
        tally.until_timed = min(tally.until_timed, tally.stride)
        if not requests:
            return
        number = self._current_bucket_number()
        if number not in self._buckets:
            self._buckets = {each: bucket for each, bucket in self._buckets.items() if each >= number - BUCKETS} | {number: TrafficBucket()}
            self._latencies_s = []
        bucket = self._buckets[number]
        bucket.requests += requests
        bucket.errors += tally.errors
        if tally.latencies_s:
            self._latencies_s = sorted(self._latencies_s + tally.latencies_s[:: len(tally.latencies_s) // (2 * SAMPLES_PER_S) + 1])
            bucket.median_ms, bucket.p95_ms = _quantile_ms(self._latencies_s, 0.5), _quantile_ms(self._latencies_s, 0.95)
        tally.errors, tally.latencies_s = 0, []

    def buckets(self) -> list[TrafficBucket]:
        """Returns the completed buckets since the gateway started, oldest first."""
        number = self._current_bucket_number()
        return [self._buckets.get(each) or TrafficBucket() for each in range(max(0, number - BUCKETS), number)]

    def _current_bucket_number(self) -> int:
        return int((self._clock() - self._started_at) // BUCKET_S)


def _quantile_ms(ordered_s: Sequence[float], share: float) -> float:
    return round(ordered_s[int(len(ordered_s) * share)] * 1000, 3)
