"""Detects when a server is stalled and therefore unfit to lead. Leadership transfer, autopilot and ``rostra status`` use the result
(docs/design/consensus.md#servers-that-are-unfit-to-lead).

The constants here list the kinds of stall, such as a log write that does not complete. The caller periodically passes the work that is
pending, each kind with a *progress marker* that changes whenever that work advances. A kind is stalled once its marker has been unchanged
for long enough. The module is pure: the caller passes the time.
"""

import math
from collections import deque
from collections.abc import Mapping
from typing import Final

from msgspec import Struct

POLL_INTERVAL_S: Final = 0.5
"""Interval at which the caller must update ``Stalls``."""
STALL_S: Final = 4.0
"""Work that has not advanced for this long is stalled."""
TROUBLE_S: Final = 10.0
"""A stall that lasts this long is reported as a persistent problem (a trouble). It exceeds the time for which requests wait for a leader,
so they have failed by then."""


class StallKind(Struct, frozen=True):
    """One way in which a server can be stalled.

    - ``text``: describes the problem. Clients see it, so it contains no path.
    - ``stall_s``: the time without progress after which the server is stalled, and a leader hands over its leadership.
    - ``trouble_s``: the time after which the server reports the trouble ``not_applying``.
    - ``is_immediate_fault``: it is a fault from the first moment, rather than work that normally takes some time.
    - ``stops_writes``: the server can store neither entries nor votes.
    - ``hinders_leader``: a leader with this fault hands over.
    """

    text: str
    stall_s: float = STALL_S
    trouble_s: float = TROUBLE_S
    is_immediate_fault: bool = False
    stops_writes: bool = False
    hinders_leader: bool = True


FULL_DISK: Final = StallKind("the server's disk is full", stall_s=0.0, is_immediate_fault=True, stops_writes=True)
LOG_WRITE: Final = StallKind("a write to the Raft log is stalled on the server's disk", stops_writes=True)
SNAPSHOT_FILE: Final = StallKind("a snapshot operation is stalled on the server's disk")
NO_CATALOG: Final = StallKind("no catalog is attached to the server's Raft log", trouble_s=30.0, is_immediate_fault=True)
"""A catalog process may need some time to start. The ``stall_s`` of this kind is replaced by ``Limits.primary_grace_s``."""
SILENT_CATALOG: Final = StallKind("the server's catalog process is not responding")
UNAPPLIED: Final = StallKind("the server's catalog is not applying log entries")
LOADING: Final = StallKind("the server's catalog is loading a snapshot", trouble_s=math.inf, is_immediate_fault=True)
NO_GOSSIP: Final = StallKind("the server's gossip process is not responding", trouble_s=math.inf, is_immediate_fault=True)
GOSSIP_LINK: Final = StallKind(
    "the server's gossip process is not responding to its consensus process", trouble_s=math.inf, is_immediate_fault=True
)
CATALOG_LINK: Final = StallKind("the server's consensus process cannot reach its catalog", trouble_s=math.inf, is_immediate_fault=True)
PARTITIONED_GOSSIP: Final = StallKind(
    "the server is partitioned from the other gossip members", trouble_s=math.inf, is_immediate_fault=True
)
CLOSED_TO_CATALOGS: Final = StallKind(
    "no other server's catalog can reach the server's consensus process", trouble_s=math.inf, is_immediate_fault=True
)
PARTITIONED_CATALOG: Final = StallKind(
    "the server's catalog cannot reach the consensus process of another server",
    trouble_s=math.inf,
    is_immediate_fault=True,
    hinders_leader=False,
)
"""Only a follower needs this connection, so a leader with this fault stays: as a follower it would fail requests."""
ANNOUNCED_PORT: Final = StallKind("reads through the server's announced port are failing", stall_s=15.0, trouble_s=math.inf)
"""A server periodically reads from its own catalog through the address that it announces to other nodes. If that fails for ``stall_s``, the
separate trouble ``unreachable`` is reported too."""
BACKLOG: Final = StallKind("the server's catalog is lagging behind the Raft log", stall_s=math.inf, trouble_s=math.inf)
"""The catalog is advancing, so this is not a stall. It only makes the server a worse successor to the leader."""

type Awaited = Mapping[StallKind, object]
"""The progress marker of each kind of pending work. Causes are listed before their consequences."""


class Stalls:
    """How long each kind of work on one server has been without progress, as of the last ``update``.

    ``stalled`` is the first kind that has waited for its ``stall_s``; kinds that hinder a leader take precedence. ``fault`` is that kind,
    or else one that is a fault from the first moment. A server with a fault is not fit to lead.
    """

    def __init__(self) -> None:
        self.stalled: StallKind | None = None
        self.fault: StallKind | None = None
        self._waits: dict[StallKind, tuple[object, float]] = {}
        """For each kind of pending work, its progress marker and the seconds for which that has been unchanged."""
        self._longest: deque[float] = deque([0.0], maxlen=round(STALL_S / POLL_INTERVAL_S))
        """The longest wait at each update during the last ``STALL_S``."""
        self._updated_at = math.inf

    def update(self, awaited: Awaited, now: float) -> None:
        """Updates the waiting times. Must be called every ``POLL_INTERVAL_S``.

        If this process was paused, at most two intervals of that time count, because the progress reports from that time have not been read
        yet.
        """
        passed_s, self._updated_at = min(max(0.0, now - self._updated_at), 2 * POLL_INTERVAL_S), now
        before, self._waits = self._waits, {}
        for kind, mark in awaited.items():
            is_unchanged = kind in before and before[kind][0] == mark
            self._waits[kind] = mark, before[kind][1] + passed_s if is_unchanged else 0.0
        self._longest.append(max((waited_s for _, waited_s in self._waits.values()), default=0.0))
        overdue = [kind for kind, (_, waited_s) in self._waits.items() if waited_s >= kind.stall_s]
        self.stalled = max(overdue, key=lambda kind: kind.hinders_leader, default=None)
        self.fault = self.stalled or next((kind for kind in self._waits if kind.is_immediate_fault), None)

    @property
    def stalled_s(self) -> float:
        """How long the stalled work has waited; 0 if there is none."""
        return 0.0 if self.stalled is None else self._waits[self.stalled][1]

    @property
    def longest_s(self) -> float:
        """The longest wait of any work during the last ``STALL_S``."""
        return max(self._longest)

    @property
    def trouble(self) -> StallKind | None:
        """The stall to report as a trouble, or None. Once any kind has waited for its ``trouble_s``, this is the first stalled kind that
        can be reported."""
        waits = [(kind, waited_s) for kind, (_, waited_s) in self._waits.items() if kind.trouble_s < math.inf]
        if not any(waited_s >= kind.trouble_s for kind, waited_s in waits):
            return None
        return next((kind for kind, waited_s in waits if waited_s >= kind.stall_s), None)
