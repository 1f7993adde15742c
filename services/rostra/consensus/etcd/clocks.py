"""Supplies the timestamps for the batches of entries that this server appends, and detects clock skew (docs/design/consensus.md#time).

The log has a *time*, which advances monotonically, and a *date*, which is the leader's wall clock as recorded in no-op entries. Each batch
also carries the wall clock of the server that wrote it. If this server's clock differs too much from that, it reports the problem
``clock_off``.
"""

import time

from rostra.common.telemetry.clock_check import BOUND_S, SERVER_GRACE_S, ClockCheck
from rostra.consensus.core.clock import LogClock
from rostra.consensus.etcd.state import State


class Clocks:
    """The clocks of one server. Every server needs them, because any server may append."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._clock = LogClock(0, time.monotonic())
        self._own_nonce = self._seen_nonce = b""
        self._check = ClockCheck(SERVER_GRACE_S)
        self._other_clock_offset_s: float | None = None
        """The wall clock in the last batch from another server, minus this server's monotonic clock at that moment."""

    def follow(self) -> None:
        """Sets the log time from the last batch and compares wall clocks, if that batch is new and comes from another server."""
        log = self._state.log
        if log.last is None or log.last.nonce == self._seen_nonce:
            return
        self._seen_nonce, now = log.last.nonce, time.monotonic()
        if log.last.nonce == self._own_nonce:
            return
        self._clock.set(log.last_time_ns, now)
        if log.last_clock_ms and self._state.is_current:
            self._other_clock_offset_s = log.last_clock_ms / 1000 - now
            self._check.compare(time.time() - now - self._other_clock_offset_s, now)

    def for_commands(self, nonce: bytes) -> tuple[int, int]:
        """Returns the log time and the wall clock, in nanoseconds, for a batch of commands that is created now."""
        self.follow()
        self._own_nonce = nonce
        return self._clock.time_ns(time.monotonic()), time.time_ns()

    def for_no_op(self, nonce: bytes) -> tuple[int, int]:
        """Returns the log time and the wall clock, in nanoseconds, for a no-op entry that is created now."""
        _, wall_ns = self.for_commands(nonce)
        return self._clock.state_date(wall_ns, time.monotonic()), wall_ns

    def needs_date(self) -> bool:
        """Whether the date must be recorded in the log again (see ``LogClock.needs_date``)."""
        return self._clock.needs_date(time.time_ns(), time.monotonic())

    def forget_date(self) -> None:
        """Forgets the recorded date, so that it is recorded again (see ``LogClock.forget_date``)."""
        self._clock.forget_date()

    def recheck_skew(self, *, leads: bool) -> None:
        """Clears ``clock_off`` if this server is the leader or the clocks agree again, without waiting for a new batch. It never raises the
        problem: the last batch may just have arrived late, so only new batches do that."""
        if leads or self._other_clock_offset_s is None or abs(time.time() - time.monotonic() - self._other_clock_offset_s) <= BOUND_S:
            self._check.clear()

    def close(self) -> None:
        """Clears the problem ``clock_off``."""
        self._check.clear()
