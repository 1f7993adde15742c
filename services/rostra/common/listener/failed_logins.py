"""Limits the rate of failed logins, so that unauthenticated callers cannot flood a server, or the external systems that verify their
credentials.

Only the verification distinguishes good credentials from bad ones, so the limit cannot refuse by source alone. Each source has a token
bucket. An attempt takes one token, and a success returns it. If the bucket is empty, the attempt queues for a token. Credentials that have
failed before are refused instead of queued, so an application that repeats them cannot starve the others.
"""

import asyncio
import time
from collections import OrderedDict
from collections.abc import AsyncGenerator, Hashable
from contextlib import asynccontextmanager, suppress
from typing import Final

from rostra.errors import Busy, PermissionDenied

MAX_WAIT_S: Final = 5.0
"""The longest wait for a token. The client of a login waits 10 s."""
MAX_WAITING: Final = 1000
"""The maximum number of waiting attempts per source."""
MAX_REMEMBERED: Final = 10_000
"""The maximum number of sources, and of failed credentials, that are remembered. Beyond this, the oldest are forgotten."""


class FailureLimit:
    """Allows each source a burst of ``burst`` failures, and then ``rate`` failures per second. Successes are not limited. ``refusal`` is
    the error text for attempts beyond the limit."""

    def __init__(self, burst: int, rate: float, refusal: str = "too many failed logins from this address") -> None:
        self._burst = burst
        self._rate = rate
        self._refusal = refusal
        self._buckets: OrderedDict[str, _Bucket] = OrderedDict()
        self._failed: OrderedDict[int, None] = OrderedDict()
        """Hashes of credentials that were refused."""

    @asynccontextmanager
    async def attempt(self, source: str, credentials: Hashable) -> AsyncGenerator[None]:
        """Wraps one verification. Every exception in the block counts as a failure, even a cancellation, because the work was done. Raises
        ``Busy`` if the attempt gets no token."""
        bucket = self._buckets[source] = self._buckets.get(source) or _Bucket(self._burst, self._rate)
        self._buckets.move_to_end(source)
        if len(self._buckets) > MAX_REMEMBERED:
            self._buckets.popitem(last=False)
        credentials_hash = hash(credentials)
        if not (bucket.take() or (credentials_hash not in self._failed and await bucket.wait_and_take())):
            raise Busy(self._refusal, retry_after_s=1.0)
        try:
            yield
        except PermissionDenied:
            self._failed[credentials_hash] = None
            if len(self._failed) > MAX_REMEMBERED:
                self._failed.popitem(last=False)
            raise
        self._failed.pop(credentials_hash, None)
        bucket.give_back()


class _Bucket:
    """A token bucket with a queue."""

    def __init__(self, burst: int, rate: float) -> None:
        self._burst = burst
        self._rate = rate
        self._tokens = float(burst)
        self._counted_at = time.monotonic()
        self._waiting = 0
        self._queue_head = asyncio.Lock()
        """Held by the attempt that has waited longest."""
        self._given_back = asyncio.Event()

    def take(self) -> bool:
        """Takes a token if there is one and nobody waits for it."""
        return not self._waiting and self._take()

    async def wait_and_take(self) -> bool:
        """Waits for a token and takes it. Returns False if the queue is full, or the wait times out."""
        if self._waiting >= MAX_WAITING:
            return False
        self._waiting += 1
        try:
            async with asyncio.timeout(MAX_WAIT_S), self._queue_head:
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
