"""Keeps the log's time and date current while nothing is written (docs/design/consensus.md#time).

Each entry carries a monotonic time, which measures durations such as lock delays, and a wall-clock date. Both advance only when an entry is
written.
"""

import asyncio
import contextlib
import time
from collections.abc import Callable
from typing import Final

from rostra.catalog.driver.command_writer import CommandWriter
from rostra.catalog.driver.driver import CatalogDriver
from rostra.catalog.driver.leadership import LeadershipWatch
from rostra.common.loop.beats import next_beat
from rostra.common.model.changes import CommandGroup
from rostra.common.telemetry import troubles
from rostra.common.telemetry.clock_check import BOUND_S
from rostra.common.text.durations import format_duration
from rostra.errors import RostraError

TICK_INTERVAL_S: Final = 1.0
MIN_CLOCK_JUMP_S: Final = 1.0
TICKS_BEFORE_REPORT: Final = 5
"""The problem ``log_ahead`` is reported after this many consecutive ticks. A leader corrects the date sooner."""


class LogTimeKeeper:
    """Reports the problem ``log_ahead`` if the log's date is in the future, and writes an empty command in three cases:

    - On the leader, if the date is in the future. Consensus then reads the wall clock again.
    - On the leader, if a lock delay has expired. The log then records that; otherwise the delay would start again after a restart.
    - On any server, if its state ``needs_alignment``.

    ``on_step`` is called after the wall clock has jumped, which invalidates timers that are set for a date. ``writes`` is None for an
    observer, a catalog that only follows the log.
    """

    def __init__(
        self, driver: CatalogDriver, leadership: LeadershipWatch, writes: CommandWriter | None, on_step: Callable[[], None]
    ) -> None:
        self._driver = driver
        self._leadership = leadership
        self._writes = writes
        self._on_step = on_step
        self._wall_lead_s = time.time() - time.monotonic()
        self._ticks_ahead = 0

    async def run(self) -> None:
        """Runs until cancelled."""
        clock = asyncio.get_running_loop().time
        seen_index, seen_at = 0, clock()
        try:
            while True:
                await next_beat(TICK_INTERVAL_S)
                state, current = self._driver.state, self._leadership.current
                if state.applied_index != seen_index:
                    seen_index, seen_at = state.applied_index, clock()
                self._check_for_clock_jump()
                self._compare_date()
                lock_delay_expired = 0 < state.store.keys.locks.next_end_ns <= state.time_ns + (clock() - seen_at) * 1e9
                if self._writes is not None and current.is_leader and (lock_delay_expired or self._ticks_ahead):
                    with contextlib.suppress(RostraError):  # the next tick tries again
                        await self._writes.write(CommandGroup(()), only_in_term=current.term)
                if self._writes is not None and self._driver.caught_up and self._driver.state.needs_alignment:
                    with contextlib.suppress(RostraError):
                        await self._writes.write(CommandGroup((), aligns_indexes=True), timeout_s=TICK_INTERVAL_S)
        finally:
            troubles.clear("log_ahead", source=self)

    def _check_for_clock_jump(self) -> None:
        lead_s = time.time() - time.monotonic()
        if abs(lead_s - self._wall_lead_s) > MIN_CLOCK_JUMP_S:
            self._wall_lead_s = lead_s
            self._on_step()

    def _compare_date(self) -> None:
        ahead_s = (self._driver.state.date_ns - time.time_ns()) / 1e9
        self._ticks_ahead = self._ticks_ahead + 1 if self._driver.caught_up and ahead_s > BOUND_S else 0
        if self._ticks_ahead >= TICKS_BEFORE_REPORT:
            troubles.report("log_ahead", f"It is {format_duration(round(ahead_s))} ahead of this server's clock.", source=self)
        else:
            troubles.clear("log_ahead", source=self)
