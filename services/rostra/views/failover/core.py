"""Decides which server a hub uses, when it fails over, and how long it backs off (docs/design/views.md#failover). Has no clock and does no
I/O.

The hub receives this process's catalog data over a stream from one server. The server sends regular *reports*: heartbeats that say how
fresh its state is. The hub *suspects* a server that is silent (a report is overdue), behind (its reports show a fault) or late (a request
has waited too long).

*Make before break.* The hub keeps a suspected server, and makes an *attempt* at another one: it opens a stream and reads the first report.
It moves if that server is fresh, and drops the attempt if its own server recovers first. A *round* tries each other server once. If none is
fresh, the best one that responded is used. A server is *fresh* if it knows a leader, has heard from it recently, and can serve reads.
Without a suspicion, the hub moves only to *rebalance*: to spread the hubs over the servers, or to use the leader.

The driver reports events and calls ``step``. Then it keeps a stream to ``server`` and to each of ``attempts``, and closes all others.
"""

import enum
import math
import random
from collections.abc import Mapping, Sequence
from typing import Final

from msgspec import Struct

from rostra.common.loop.back_off import BackOff
from rostra.common.model.consistency import Contact
from rostra.common.role_clients.messages import IDLE_REPORT_S, REPORT_S
from rostra.views.failover.preference import Preference
from rostra.views.limits import HubLimits

MAX_BACKOFF: Final = 4
"""The timeout doubles with each suspicion, up to this factor. A request then still reaches two other servers within the time that it waits
for a leader."""


class Reason(enum.IntEnum):
    """Why a hub leaves its server, in order of severity: the higher, the less a call to that server is worth waiting for.

    ``ENDED`` means that the stream has closed, and ``CHOICE`` that the hub rebalances to a server that it prefers.
    """

    ENDED, CHOICE, LATE, BEHIND, SILENT = range(5)


class State(enum.Enum):
    """What the hub does about its server."""

    SEARCHING = enum.auto()
    """It has no server, and makes attempts."""
    STAYING = enum.auto()
    """It has a server that it does not suspect. The only possible attempt is one to rebalance."""
    SUSPECTING = enum.auto()
    """It suspects that its server is silent, behind or late. It keeps that server, and makes attempts."""


class Demand(Struct, frozen=True, kw_only=True):
    """The current load on the hub, which decides how urgently it needs a server."""

    is_idle: bool = False
    """No request has used the hub for a while."""
    has_waiters: bool = False
    """A request or a background task waits for a server."""
    barrier_sent_at: float = math.inf
    """When the pending read barrier was sent. While one is pending, the server reports more often."""
    oldest_request_at: float = math.inf
    """Since when the oldest barrier or write waits."""
    may_rebalance: bool = True
    """A move would cost little, because the hub has few topics to resume."""

    @property
    def is_urgent(self) -> bool:
        """Whether a request waits, not only the agent's own work."""
        return self.has_waiters and not self.is_idle


class Attempt(Struct):
    """A stream to another server, which is not used yet."""

    started_at: float
    is_fresh: bool = False
    """Its first report showed a known leader, recent contact with that leader, and nothing that prevents serving."""
    applied_index: int | None = None
    """The index in that report; None until it has come."""


class Failover:
    """The choice of a server. Other code may read the public attributes; only the methods change them. In ``limits``, ``timeout_s`` is the
    base timeout for silence, ``election_s`` is how long a server may wait for a leader, and ``idle_report_s`` is the longest report
    interval of an idle hub. The normal interval is ``REPORT_S``."""

    def __init__(self, limits: HubLimits, rng: random.Random) -> None:
        self.state = State.SEARCHING
        """The result of the last step, move or failure."""
        self.server = ""
        """The address of the server in use. Empty exactly while the state is ``SEARCHING``."""
        self.attempts: dict[str, Attempt] = {}
        """The open attempts, by address."""
        self.reason = Reason.ENDED
        """Why the hub left, or is about to leave, its last server."""
        self.is_lost = False
        """A report of ``server`` is overdue by the longest timeout, so requests cannot count on it. Its stream is still kept."""
        self.is_exhausted = False
        """All other servers were tried, and none was fresh."""
        self.has_alternative = False
        """Another server responded in the last round."""
        self.heard_at = 0.0
        """When ``server`` last sent anything, plus the time in which this process did not run."""
        self.moved_at = -math.inf
        """When the hub started to use ``server``."""

        self._limits = limits
        """The timeouts."""
        self._longest_s = MAX_BACKOFF * limits.timeout_s
        """The timeout for silence after all doublings."""
        self._jitter = rng.random()
        """A random factor from 0 to 1, which scales the delay before this hub fails over while idle."""
        self._backoff = 1
        """The current factor of the timeouts; from 1 to ``MAX_BACKOFF``."""
        self._retry = BackOff(rng)
        """The pauses after broken streams."""
        self._preference = Preference(limits, rng)
        """Chooses the server to rebalance to."""
        self._rebalance_target = ""
        """The address of the server to rebalance to; empty if no move is due."""

        self._report = Contact()
        """The last report of ``server``."""
        self._behind_at: float | None = None
        """When ``server`` becomes suspect because its reports show a fault. None while they show none."""
        self._active_at = -math.inf
        """When the hub last ceased to be idle. A report was due then."""
        self._suspected_at = -math.inf
        """The last step in which the hub was searching or suspecting. Pauses and timeouts become short again some time after it."""
        self._pause_until = -math.inf
        """No attempt starts before this time, because a stream has broken."""
        self._round_ended_at = -math.inf
        """When a round last found servers, but no fresh one. The next round waits for a timeout after it."""
        self._tried: set[str] = set()
        """The servers that have failed, or were left, in this round."""
        self._used_at: dict[str, float] = {}
        """When each server was last tried or left. The one with the oldest time is tried first."""

    def on_message(self, now: float) -> None:
        """Records the arrival of any message from ``server``."""
        self.heard_at = now

    def on_report(self, report: Contact, now: float) -> bool:
        """Records a report of ``server``. Returns whether it may change the result of ``step``."""
        before = (self._behind_at, self._report.leader_address)
        self._report = report
        grace_s = min(self._grace_s(report), max(0.0, self._limits.election_s - report.last_contact_ms / 1000))
        if report.is_healthy:
            self._behind_at = None
        elif self._behind_at is None or now + grace_s < self._behind_at:
            self._behind_at = now + grace_s
        return before != (self._behind_at, report.leader_address)

    def on_first_report(self, address: str, report: Contact) -> None:
        """Records the first report of an attempt."""
        attempt = self.attempts[address]
        attempt.is_fresh = report.known_leader and not report.barrier_problem and report.last_contact_ms < 1000 * self._limits.election_s
        attempt.applied_index = report.applied_index

    def on_stream_failed(self, address: str, now: float) -> None:
        """Records that the stream to ``server``, or that of an attempt, has failed."""
        self._drop(address, now)
        self._pause_until = now + self._retry.next_delay_s()
        if address == self.server:
            self.state, self.server = State.SEARCHING, ""
            self.reason = Reason.ENDED
            self.is_lost = False
            self._round_ended_at = -math.inf

    def on_active(self, now: float) -> None:
        """Records that the hub is no longer idle. It requests a report, which is therefore due now."""
        self._active_at = now

    def on_stall(self, since: float, now: float) -> None:
        """Records that this process stalled and missed a step that was due at ``since``. That time does not count as silence of the
        server."""
        self.heard_at = min(now, self.heard_at + max(0.0, now - since))

    def step(self, now: float, addresses: Sequence[str], population: int, demand: Demand) -> float:
        """Updates ``server`` and ``attempts``, and returns when the next step is due if nothing happens before. ``addresses`` are the known
        servers, and ``population`` is roughly how many processes choose among them."""
        lost_at = self._report_due(demand) + self._longest_s if self.server else math.inf
        self.is_lost = now >= lost_at
        # An attempt is dropped only if gossip removes its server or its connection fails. A timeout would waste the work that a busy server
        # has already done for it.
        for address in self.attempts.keys() - addresses:
            self._drop(address, now)
        next_at, reason = self._next_suspicion(now, demand) if self.server else (now, self.reason)
        if now < next_at:
            self._step_while_healthy(now, addresses, population, demand)
        else:
            self.state = State.SUSPECTING if self.server else State.SEARCHING
            self.reason, self._suspected_at = reason, now
            next_at = self._step_while_searching(now, addresses, demand)
        if all(address == self.server for address in addresses):
            self.is_exhausted = True
            self.has_alternative = False
        return min(next_at, lost_at) if now < lost_at else next_at

    def _timeout_s(self, demand: Demand) -> float:
        return self._limits.timeout_s * (1 if demand.is_urgent else 2)

    def _silence_s(self, demand: Demand) -> float:
        """Returns how long a report may be overdue."""
        return self._timeout_s(demand) * self._backoff

    def _grace_s(self, report: Contact) -> float:
        """Returns how long the server may go on reporting this fault."""
        return self._limits.election_s if report.known_leader else 2 * self._limits.timeout_s

    def _parallel_attempt_delay_s(self, demand: Demand) -> float:
        """Returns how long an attempt may be pending before another one starts in parallel."""
        return self._timeout_s(demand) * self._backoff if demand.is_urgent else self._limits.idle_report_s

    def _rank(self, address: str) -> bytes:
        """Returns the sort key that decides which of two servers is tried first if both were last used at the same time."""
        return self._preference.rank(address)

    def _due_rebalance_target(self, now: float, addresses: Sequence[str], population: int, demand: Demand) -> str:
        """Returns the address of the server to rebalance to, or an empty string if no move is due."""
        wanted = self._preference.preferred_server(now, addresses, self._report.leader_address, population)
        return wanted if demand.may_rebalance else ""

    def _report_interval_s(self) -> float:
        return max(REPORT_S, min(self._report.next_within_ms / 1000, self._limits.idle_report_s))

    def _idle_jitter_s(self, demand: Demand) -> float:
        """Returns the random delay before an idle hub fails over.

        A server announces a long report interval if it has many idle hubs. They all lose it at the same time, but must not all connect to
        the next server at the same time.
        """
        return (
            1.5 * self._jitter * max(0.0, self._report_interval_s() - IDLE_REPORT_S) if demand.is_idle and not demand.has_waiters else 0.0
        )

    def _back_off(self) -> None:
        self._backoff = min(2 * self._backoff, MAX_BACKOFF)

    def _report_due(self, demand: Demand) -> float:
        """Returns when the next report of ``server`` is due."""
        announced = self.heard_at + self._report_interval_s()
        return announced if demand.is_idle else max(self.heard_at + REPORT_S, min(announced, self._active_at))

    def _next_suspicion(self, now: float, demand: Demand) -> tuple[float, Reason]:
        """Returns when the server becomes suspect unless it recovers, and why. Once the server is silent, that reason takes precedence."""
        silent_at = min(self._report_due(demand), math.inf if demand.is_idle else max(self.heard_at, demand.barrier_sent_at))
        silent_at += self._silence_s(demand) + self._idle_jitter_s(demand)
        behind_at = math.inf if self._behind_at is None else self._behind_at + self._idle_jitter_s(demand)
        late_at = max(demand.oldest_request_at, self.moved_at) + self._limits.election_s
        first = min((silent_at, Reason.SILENT), (behind_at, Reason.BEHIND), (late_at, Reason.LATE))
        return (silent_at, Reason.SILENT) if silent_at <= now else first

    def _drop(self, address: str, now: float) -> None:
        self.attempts.pop(address, None)
        self._tried.add(address)
        self._used_at[address] = now
        self._preference.on_server_lost(address, now)

    def _step_while_healthy(self, now: float, addresses: Sequence[str], population: int, demand: Demand) -> None:
        """Takes a step while the server is not suspected. The only possible attempt is one to rebalance."""
        dropped: Mapping[str, Attempt] = {}
        if self.attempts and self.state is State.SUSPECTING:  # the server was slow, not dead
            dropped, self.attempts = self.attempts, {}
            self._back_off()
        self.state = State.STAYING
        if self._behind_at is not None:
            return
        if now > self._suspected_at + REPORT_S:
            self._retry.reset()
        self._tried.clear()
        self.is_exhausted = False
        self._round_ended_at = -math.inf
        if now > self._suspected_at + MAX_BACKOFF * self._longest_s:
            self._backoff = 1
        if (attempt := self.attempts.get(self._rebalance_target)) is None:
            self._rebalance_target = self._due_rebalance_target(now, addresses, population, demand)
            # A server whose attempt was just dropped is skipped: the driver must first close that stream, which may have sent its first
            # report already.
            if self._rebalance_target not in ("", self.server, *dropped):
                self.attempts[self._rebalance_target] = Attempt(now)
        elif attempt.is_fresh:
            self.reason = Reason.CHOICE
            self._move(self._rebalance_target, now)
        elif attempt.applied_index is not None:
            self._drop(self._rebalance_target, now)

    def _step_while_searching(self, now: float, addresses: Sequence[str], demand: Demand) -> float:
        """Takes a step while there is no server or it is suspected: moves to a fresh server, starts another attempt, or finishes the round.
        Returns the time of the next step."""
        if winner := next((address for address, attempt in self.attempts.items() if attempt.is_fresh), ""):
            if self.server:
                self._back_off()
            self._move(winner, now)
            return now
        if now < (next_at := self._next_attempt_at(demand)):
            return next_at
        self._used_at = {address: self._used_at.get(address, -math.inf) for address in addresses}
        if untried := set(addresses) - {self.server, *self.attempts, *self._tried}:
            address = min(untried, key=lambda each: (self._used_at[each], self._rank(each)))
            self.attempts[address], self._used_at[address] = Attempt(now), now
            return self._next_attempt_at(demand)
        had_results = bool(self._tried or self.attempts.keys() - self._pending())
        self._finish_round(now)
        return now if had_results else now + self._timeout_s(demand)

    def _next_attempt_at(self, demand: Demand) -> float:
        """Returns when the next attempt may start. It is delayed after a failure, after a round in which no server was fresh, and while
        another attempt has no response yet."""
        timeout_s, spread_s = self._timeout_s(demand) * self._backoff, self._idle_jitter_s(demand)
        after_pending = (self.attempts[address].started_at + self._parallel_attempt_delay_s(demand) for address in self._pending())
        return max(self._pause_until + 2 * spread_s, self._round_ended_at + timeout_s + spread_s, *after_pending)

    def _pending(self) -> list[str]:
        return [address for address, attempt in self.attempts.items() if attempt.applied_index is None]

    def _finish_round(self, now: float) -> None:
        """Finishes a round in which no server was fresh. Moves to the one that lags least, if that is better than the current one."""
        responses = {address: each.applied_index for address, each in self.attempts.items() if each.applied_index is not None}
        if best := self._least_behind(responses):
            self._move(best, now)
        self.attempts = {address: each for address, each in self.attempts.items() if address not in responses}
        self._tried.clear()
        self.is_exhausted = True
        self.has_alternative = any(address != self.server for address in responses)
        if responses:
            self._round_ended_at = now
            self._back_off()

    def _least_behind(self, responses: Mapping[str, int]) -> str:
        """Returns the server to move to, or an empty string to stay. ``responses`` has the applied index of each server that responded."""
        best = max(responses, key=responses.__getitem__, default="")
        if not (best and self.server) or self.reason is Reason.SILENT:
            return best
        return best if self.reason is Reason.BEHIND and responses[best] > self._report.applied_index else ""

    def _move(self, address: str, now: float) -> None:
        if self.server and self.reason is not Reason.CHOICE:
            self._drop(self.server, now)
        is_fresh = self.attempts[address].is_fresh
        self.is_exhausted &= not is_fresh
        self.state, self.server = State.STAYING if is_fresh else State.SUSPECTING, address
        self.attempts = {}
        self.is_lost = False
        self.heard_at = self.moved_at = now
        self._behind_at = None if is_fresh else now
        self._tried.clear()
