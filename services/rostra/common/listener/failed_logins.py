"""Limits the rate of failed logins, so that strangers cannot flood a server, or the systems that it asks.

Only the verification tells good credentials from bad ones, so the limit cannot refuse by the source alone. Each source has a token bucket.
An attempt takes one token, and a success gives it back. If the bucket is empty, an attempt waits for its turn. Credentials that have failed
before do not wait: they are refused, so a program that repeats them cannot keep others from their turn.
"""

from __future__ import annotations

import asyncio
import time
from collections import OrderedDict
from collections.abc import AsyncIterator, Hashable
from contextlib import asynccontextmanager, suppress
from typing import Final

from rostra.errors import Busy, PermissionDenied

MAX_WAIT_S: Final = 5.0
"""Longest wait for a turn. The client of a login waits 10 s."""
MAX_WAITING: Final = 1000
"""Most attempts of one source that wait."""
MAX_KEPT: Final = 10_000
"""Most sources, and most failed credentials, that are remembered. Beyond this, the oldest are forgotten."""


class FailureLimit:
    """Permits each source ``burst`` failures at once, and ``rate`` in a second after that. Successes are not limited. ``refusal`` is the
    text for attempts beyond the limit."""

    def __init__(self, burst: int, rate: float, refusal: str = "too many failed logins from this address") -> None:
        self._burst = burst
        self._rate = rate
        self._refusal = refusal
        self._buckets: OrderedDict[str, _Bucket] = OrderedDict()
        self._failed: OrderedDict[int, None] = OrderedDict()
        """Hashes of credentials that were refused."""

    @asynccontextmanager
    async def attempt(self, source: str, credentials: Hashable) -> AsyncIterator[None]:
        """Surrounds a verification. Every exception in it is a failure, also a cancellation: the work was done. Raises ``Busy`` if the
        attempt gets no turn."""
        bucket = self._buckets[source] = self._buckets.get(source) or _Bucket(self._burst, self._rate)
        self._buckets.move_to_end(source)
        if len(self._buckets) > MAX_KEPT:
            self._buckets.popitem(last=False)
        mark = hash(credentials)
        if not (bucket.take() or (mark not in self._failed and await bucket.wait_and_take())):
            raise Busy(self._refusal, retry_after_s=1.0)
        try:
            yield
        except PermissionDenied:
            self._failed[mark] = None
            if len(self._failed) > MAX_KEPT:
                self._failed.popitem(last=False)
            raise
        self._failed.pop(mark, None)
        bucket.give_back()


class _Bucket:
    """A token bucket with a queue."""

    def __init__(self, burst: int, rate: float) -> None:
        self._burst = burst
        self._rate = rate
        self._tokens = float(burst)
        self._counted_at = time.monotonic()
        self._waiting = 0
        self._first = asyncio.Lock()
        """Held by the attempt that has waited longest."""
        self._given_back = asyncio.Event()

    def take(self) -> bool:
        """Takes a token if there is one and nobody waits for it."""
        return not self._waiting and self._take()

    async def wait_and_take(self) -> bool:
        """False if the queue is full, or the time is up."""
        if self._waiting >= MAX_WAITING:
            return False
        self._waiting += 1
        try:
            async with asyncio.timeout(MAX_WAIT_S), self._first:
                while not self._take():
                    self._given_back.clear()
                    with suppress(TimeoutError):
                        async with asyncio.timeout((1 - self._tokens) / self._rate):
                            await self._given_back.wait()
        except TimeoutError:
            return False
        finally:
            self._waiting -= 1
        return True

    def give_back(self) -> None:
        self._tokens += 1
        self._given_back.set()

    def _take(self) -> bool:
        now = time.monotonic()
        self._tokens = min(self._burst, self._tokens + (now - self._counted_at) * self._rate)
        self._counted_at = now
        if self._tokens < 1:
            return False
        self._tokens -= 1
        return True
