"""The time and the date for this server's batches, and the comparison of its wall clock with that in other servers' batches
(docs/design/consensus.md#time)."""

from __future__ import annotations

import time

from rostra.common.telemetry.clock_check import BOUND_S, SERVER_PATIENCE_S, ClockCheck
from rostra.consensus.core.clock import LogClock
from rostra.consensus.etcd.state import State


class Clocks:
    """Any server may append. The methods for batches return the time of the log and the wall clock, in nanoseconds."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._clock = LogClock(0, time.monotonic())
        self._own_nonce = self._seen_nonce = b""
        self._check = ClockCheck(SERVER_PATIENCE_S)
        self._other_s: float | None = None
        """The wall clock in the last batch of another server, less the monotonic clock of this one."""

    def follow(self) -> None:
        """Takes the last batch of the log, if it is new and of another server."""
        log = self._state.log
        if log.last is None or log.last.nonce == self._seen_nonce:
            return
        self._seen_nonce, now = log.last.nonce, time.monotonic()
        if log.last.nonce == self._own_nonce:
            return
        self._clock.set(log.last_time_ns, now)
        if log.last_clock_ms and self._state.is_current:
            self._other_s = log.last_clock_ms / 1000 - now
            self._check.compare(time.time() - now - self._other_s, now)

    def for_commands(self, nonce: bytes) -> tuple[int, int]:
        """The times for a batch of commands that is made now."""
        self.follow()
        self._own_nonce = nonce
        return self._clock.time_ns(time.monotonic()), time.time_ns()

    def for_no_op(self, nonce: bytes) -> tuple[int, int]:
        """The times for a no-op that is made now."""
        _, wall_ns = self.for_commands(nonce)
        return self._clock.state_date(wall_ns, time.monotonic()), wall_ns

    def needs_date(self) -> bool:
        """As ``LogClock.needs_date``."""
        return self._clock.needs_date(time.time_ns(), time.monotonic())

    def forget_date(self) -> None:
        """As ``LogClock.forget_date``."""
        self._clock.forget_date()

    def look(self, *, leads: bool) -> None:
        """Ends ``clock_off`` without a new batch. Only batches begin it: the last one may have been late."""
        if leads or self._other_s is None or abs(time.time() - time.monotonic() - self._other_s) <= BOUND_S:
            self._check.end()

    def close(self) -> None:
        """Ends ``clock_off``."""
        self._check.end()
