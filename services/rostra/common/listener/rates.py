"""The rate limits of a process: ``limits.rpc_rate`` and ``limits.request_limits`` (docs/reference/limits.md).

The listeners ask here before they start a request of a client. Raft, gossip, the leader's duties, anti-entropy and renewals never ask: if
they were refused, a client that exceeds the rate would cost others their locks, or keep a dead instance in DNS.
"""

from __future__ import annotations

import enum
import logging
import math
import time
from collections.abc import Callable
from typing import Final

from msgspec import Struct
from prometheus_client import Counter

from rostra.common.listener.write_queue import WriteQueue
from rostra.errors import TRY_LATER, Busy, RateLimited

log = logging.getLogger("rostra.rpc")

WARN_S: Final = 60.0
"""Shortest time between two warnings about one limit."""
AGENT_EXCEEDED: Final = "RPC rate limit exceeded"
TRY_ELSEWHERE: Final = "rate limit exceeded at this server (limits.request_limits): try another one"
"""HTTP answers this text with 503, and the other two with 429."""

_EXCEEDED: Final = Counter(
    "rostra_rate_limit_exceeded", "Requests above a rate limit; refused unless the mode is permissive", ["limit", "mode"]
)


def exceeded(limit: str) -> float:
    """How many requests were above a limit since the start."""
    samples = (sample for family in _EXCEEDED.collect() for sample in family.samples)
    return sum(each.value for each in samples if each.name.endswith("_total") and each.labels["limit"] == limit)


class Operation(enum.Enum):
    """What a request needs from the servers."""

    STALE_READ = enum.auto()
    READ = enum.auto()
    WRITE = enum.auto()
    OPERATOR = enum.auto()
    """Shows or repairs the cluster. Servers do not limit it, because it is needed most when they are overloaded."""


class RateSettings(Struct, frozen=True, kw_only=True):
    """Requests per second. A rate that is not above 0 is no limit."""

    rpc_rate: float = -1.0
    rpc_max_burst: int = 1000
    mode: str = "disabled"
    read_rate: float = -1.0
    write_rate: float = -1.0


class Rates:
    """The limits that apply in this process. While ``is_on`` is False, the listeners need not ask."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self.is_on = False
        self.writes = WriteQueue()
        """The limit that follows from the capacity of the cluster. It applies regardless of ``is_on``."""
        self._clock = clock
        self._buckets: dict[str, _Bucket] = {}

    def configure(self, settings: RateSettings) -> None:
        """Applies new limits. One that has not changed keeps its count."""
        wanted = {
            "rpc_rate": _Limit(settings.rpc_rate, settings.rpc_max_burst, "enforcing"),
            "read_rate": _Limit(settings.read_rate, settings.read_rate, settings.mode),
            "write_rate": _Limit(settings.write_rate, settings.write_rate, settings.mode),
        }
        self._buckets = {
            name: old if (old := self._buckets.get(name)) is not None and old.limit == limit else _Bucket(name, limit, self._clock())
            for name, limit in wanted.items()
            if 0 < limit.rate < math.inf and limit.mode != "disabled"
        }
        self.is_on = bool(self._buckets)

    def admit(self, operation: Operation, *, of_own_client: bool) -> None:
        """Counts a request. Raises ``Busy`` if it is above a limit. ``of_own_client``: it did not come through another agent."""
        if of_own_client:
            self._take("rpc_rate", AGENT_EXCEEDED)
        if operation is not Operation.OPERATOR:
            name = "write_rate" if operation is Operation.WRITE else "read_rate"
            self._take(name, *((TRY_ELSEWHERE, Busy) if operation is Operation.STALE_READ else (TRY_LATER, RateLimited)))

    def _take(self, name: str, refusal: str, error: type[Busy] = Busy) -> None:
        bucket = self._buckets.get(name)
        if bucket is not None and (wait_s := bucket.take(self._clock())) and bucket.limit.mode == "enforcing":
            raise error(refusal, retry_after_s=min(wait_s, WARN_S))


class _Limit(Struct, frozen=True):
    rate: float
    burst: float
    mode: str


class _Bucket:
    """A token bucket, which begins full."""

    def __init__(self, name: str, limit: _Limit, now: float) -> None:
        self.limit = limit
        self._name = name
        self._tokens = self._size = max(1.0, limit.burst)
        self._filled_at = now
        self._warned_at = -math.inf
        self._exceeded = _EXCEEDED.labels(name, limit.mode)

    def take(self, now: float) -> float:
        """Takes a token and returns 0. If there is none, reports it and returns the seconds until the next."""
        self._tokens, self._filled_at = min(self._size, self._tokens + (now - self._filled_at) * self.limit.rate), now
        if self._tokens >= 1:
            self._tokens -= 1
            return 0.0
        self._exceeded.inc()
        if now - self._warned_at >= WARN_S:
            self._warned_at = now
            log.warning("requests exceed a rate limit", extra={"limit": self._name, "rate": self.limit.rate, "mode": self.limit.mode})
        return (1 - self._tokens) / self.limit.rate
