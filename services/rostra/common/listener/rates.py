"""The rate limits of a process: ``limits.rpc_rate`` and ``limits.request_limits`` (docs/reference/limits.md).

The listeners call ``Rates.admit`` before they start a client's request. Raft, gossip, the leader's duties, anti-entropy and session
renewals are never limited. If they were, a client that exceeds the rate could cost others their locks, or keep a dead instance in DNS.
"""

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
"""The shortest time between two warnings about one limit."""
AGENT_EXCEEDED: Final = "RPC rate limit exceeded"
TRY_ELSEWHERE: Final = "rate limit exceeded at this server (limits.request_limits): try another one"
"""The HTTP API returns this error with status 503, and the other two rate limit errors with 429."""

_EXCEEDED: Final = Counter(
    "rostra_rate_limit_exceeded", "Requests above a rate limit; refused unless the mode is permissive", ["limit", "mode"]
)


def exceeded(limit: str) -> float:
    """Returns how many requests have exceeded this limit since the process started."""
    samples = (sample for family in _EXCEEDED.collect() for sample in family.samples)
    return sum(each.value for each in samples if each.name.endswith("_total") and each.labels["limit"] == limit)


class Operation(enum.Enum):
    """The kind of a request, which selects its rate limit."""

    STALE_READ = enum.auto()
    READ = enum.auto()
    WRITE = enum.auto()
    OPERATOR = enum.auto()
    """A request that inspects or repairs the cluster. Servers do not limit it, because it is needed most when they are overloaded."""


class RateSettings(Struct, frozen=True, kw_only=True):
    """The configured limits, in requests per second. A rate of 0 or less means no limit."""

    rpc_rate: float = -1.0
    rpc_max_burst: int = 1000
    mode: str = "disabled"
    read_rate: float = -1.0
    write_rate: float = -1.0


class Rates:
    """The limits that apply in this process. While ``is_on`` is False, the listeners need not call ``admit``."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self.is_on = False
        self.writes = WriteQueue()
        """The queue that limits writes to the capacity of the cluster. It applies regardless of ``is_on``."""
        self._clock = clock
        self._buckets: dict[str, _Bucket] = {}

    def configure(self, settings: RateSettings) -> None:
        """Applies new limits. An unchanged limit keeps the state of its bucket."""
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

    def admit(self, operation: Operation, *, is_direct_client: bool) -> None:
        """Counts a request, and raises ``Busy`` if it exceeds a limit. ``is_direct_client`` means that it did not come through another
        agent."""
        if is_direct_client:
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
    """A token bucket, which starts full."""

    def __init__(self, name: str, limit: _Limit, now: float) -> None:
        self.limit = limit
        self._name = name
        self._tokens = self._size = max(1.0, limit.burst)
        self._filled_at = now
        self._warned_at = -math.inf
        self._exceeded = _EXCEEDED.labels(name, limit.mode)

    def take(self, now: float) -> float:
        """Takes a token and returns 0. If there is none, counts and logs the excess, and returns the seconds until the next token."""
        self._tokens, self._filled_at = min(self._size, self._tokens + (now - self._filled_at) * self.limit.rate), now
        if self._tokens >= 1:
            self._tokens -= 1
            return 0.0
        self._exceeded.inc()
        if now - self._warned_at >= WARN_S:
            self._warned_at = now
            log.warning("requests exceed a rate limit", extra={"limit": self._name, "rate": self.limit.rate, "mode": self.limit.mode})
        return (1 - self._tokens) / self.limit.rate
