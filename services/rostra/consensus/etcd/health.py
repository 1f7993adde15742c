"""Monitors the etcd cluster: whether its members respond, their versions, and how full the database is.

The results go to metrics, the agent log and ``rostra status``. etcd rejects writes once its database reaches the quota, and only its
administrator can fix that, so this module warns in advance.
"""

import asyncio
import contextlib
import logging
import math
import re
from collections.abc import Iterable, Mapping
from typing import Final

from prometheus_client import Gauge
from prometheus_client.metrics_core import Metric

from rostra.consensus.etcd.failures import Declined
from rostra.consensus.etcd.members import STATUS_TIMEOUT_S, Members
from rostra.errors import Unavailable, Unsupported
from rostra.etcd.wire_pb2 import StatusResponse

log = logging.getLogger("rostra.consensus")

INTERVAL_S: Final = 10.0
MIN_VERSION: Final = (3, 5, 14)
"""In older versions, watches lose events after a compaction, and leases expire early (etcd's CHANGELOG-3.5)."""
DEFAULT_QUOTA_BYTES: Final = 2 << 30
"""etcd's own default. Versions before 3.6 do not report their quota."""
MIB: Final = 1 << 20
NO_SPACE: Final = "NOSPACE"
"""The name of the alarm that stops all writes."""
WARN_AT: Final = 0.8
"""The fraction of the quota at which the first warning is logged. Another one follows at each further ``WARN_STEP``."""
WARN_STEP: Final = 0.05
UNKNOWN: Final = "unknown"


class _KnownGauge(Gauge):
    """A gauge that is left out while its value is NaN."""

    def collect(self) -> Iterable[Metric]:
        return [family for family in super().collect() if not math.isnan(family.samples[0].value)]


RESPONSE_AGE: Final = Gauge("rostra_etcd_answer_age_seconds", "Seconds since any etcd member responded to this server")
RESPONDING_MEMBERS: Final = Gauge("rostra_etcd_answering_members_count", "etcd members that respond to this server")
SIZE: Final = _KnownGauge("rostra_etcd_database_bytes", "Size of the largest database among the etcd members; absent if unknown")
QUOTA: Final = _KnownGauge(
    "rostra_etcd_database_quota_bytes",
    "Size at which etcd rejects writes. Reported by etcd 3.6 and later; otherwise etcd's default, 2 GiB. Absent if the size is unknown",
)


class Health:
    """The health of the etcd cluster. ``run`` polls the status of every member periodically."""

    def __init__(self, members: Members, interval_s: float = INTERVAL_S) -> None:
        self._members = members
        self._interval_s = interval_s
        self._statuses: Mapping[str, StatusResponse] = {}
        self._refusing: Mapping[str, Declined] = {}
        """The members that responded to the last poll, but refused to report their status."""
        self._reported: set[tuple[str, str]] = set()
        self._warned_at_share = 0.0
        self._missed: set[str] = set()
        """The members that did not respond to the last poll."""
        self._down: set[str] = set()
        """The members that responded to neither of the last two polls."""

    async def run(self) -> None:
        """Runs until cancelled. Raises ``Unsupported`` if a member's version is too old when this server starts; later it only warns."""
        clock = asyncio.get_running_loop().time
        RESPONSE_AGE.set_function(lambda: clock() - self._members.responded_at)
        SIZE.set_function(lambda: math.nan if self._fullest is None else self._fullest.db_size)
        QUOTA.set_function(lambda: math.nan if self._fullest is None else _quota(self._fullest))
        is_first = True
        while True:
            await self._poll_members()
            await self._probe_free_space()
            self._check_versions(is_first=is_first)
            if self._fullest is not None:
                is_first = False
                self._check_size(self._fullest)
            RESPONDING_MEMBERS.set(self._responding_count)
            await asyncio.sleep(self._interval_s)

    @property
    def _fullest(self) -> StatusResponse | None:
        return max(self._statuses.values(), key=_quota_share, default=None)

    @property
    def _responding_count(self) -> int:
        return len(self._statuses) + len(self._refusing)

    @property
    def _is_full(self) -> bool:
        return self._members.is_full or any(NO_SPACE in problem for status in self._statuses.values() for problem in status.errors)

    async def _probe_free_space(self) -> None:
        """Checks whether a full etcd has space again, by requesting a lease. etcd grants one only if it has space, and may hide its alarms
        from this user."""
        if self._members.is_full:
            with contextlib.suppress(Unavailable):
                await self._members.lease_grant(1, within_s=STATUS_TIMEOUT_S)

    def troubles(self) -> dict[str, str]:
        """Returns the persistent problems (troubles) of the etcd cluster, as a map from kind to details."""
        found = {}
        if self._is_full:
            found["etcd_full"] = "" if self._fullest is None else f"Its size is {self._fullest.db_size / MIB:.1f} MiB."
        if self._down and self._responding_count:
            found["etcd_member_down"] = f"No response from {', '.join(sorted(self._down))}."
        return found

    async def _poll_members(self) -> None:
        """Requests the status of every member."""
        endpoints = self._members.endpoints
        responses = await asyncio.gather(*map(self._members.status, endpoints), return_exceptions=True)
        found, refusing = {}, {}
        for endpoint, response in zip(endpoints, responses, strict=True):
            if isinstance(response, StatusResponse):
                found[endpoint] = response
            elif isinstance(response, Declined):
                refusing[endpoint] = response
            elif not isinstance(response, Unavailable):
                raise response
        if refusing and not self._refusing:
            advice = "newer versions of etcd report it only to the root role: monitor etcd's own metric etcd_mvcc_db_total_size_in_bytes"
            extra = {"reason": str(next(iter(refusing.values()))), "advice": advice}
            log.warning("etcd does not tell its size and version, so rostra cannot warn before it is full", extra=extra)
        self._statuses, self._refusing = found, refusing
        missed = set(endpoints) - found.keys() - refusing.keys()
        self._down, self._missed = self._missed & missed, missed

    def _check_versions(self, *, is_first: bool) -> None:
        for endpoint, status in self._statuses.items():
            if not is_too_old(status.version) or (endpoint, status.version) in self._reported:
                continue
            self._reported.add((endpoint, status.version))
            problem = f"etcd at {endpoint} is version {status.version}; rostra requires {'.'.join(map(str, MIN_VERSION))} or later"
            if is_first:
                raise Unsupported(problem)
            log.error(problem)

    def _check_size(self, fullest: StatusResponse) -> None:
        share = 1.0 if self._is_full else _quota_share(fullest)
        if share < WARN_AT:
            self._warned_at_share = 0.0
        elif share >= self._warned_at_share + WARN_STEP:
            self._warned_at_share = share
            size = {"size": _size(fullest), "in_use": f"{fullest.db_size_in_use / MIB:.1f} MiB"}
            if self._is_full:
                log.error("the etcd database is full: writes are rejected until you free space and disarm the alarm", extra=size)
            else:
                log.warning("the database of etcd is nearly full: compact and defragment it, or raise its quota", extra=size)

    def stats(self) -> Mapping[str, str]:
        """Returns the etcd section of ``rostra info``."""
        fullest, age_s = self._fullest, asyncio.get_running_loop().time() - self._members.responded_at
        return {
            "answering": f"{self._responding_count} of {len(self._members.endpoints)} members",
            "database": UNKNOWN if fullest is None else _size(fullest),
            "last_answer": "never" if age_s == math.inf else f"{age_s:.1f} s ago",
            "space": self._space(),
            "version": ", ".join(sorted({status.version for status in self._statuses.values()})) or UNKNOWN,
        }

    def _space(self) -> str:
        if self._fullest is None:
            return UNKNOWN
        return "full" if self._is_full else "enough" if _quota_share(self._fullest) < WARN_AT else "nearly full"


def is_too_old(version: str) -> bool:
    """Whether the version is older than ``MIN_VERSION``. A version that cannot be parsed counts as new enough."""
    numbers = re.match(r"(\d+)\.(\d+)\.(\d+)", version)
    return numbers is not None and tuple(map(int, numbers.groups())) < MIN_VERSION


def _quota(status: StatusResponse) -> int:
    return status.db_size_quota or DEFAULT_QUOTA_BYTES


def _size(status: StatusResponse) -> str:
    assumed = "" if status.db_size_quota else " (assumed)"
    return f"{status.db_size / MIB:.1f} MiB of {_quota(status) / MIB:.0f} MiB{assumed}"


def _quota_share(status: StatusResponse) -> float:
    return status.db_size / _quota(status)
