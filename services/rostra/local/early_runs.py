"""A check schedule that can run checks early, before their regular time. It limits the concurrent early runs, so that they do not make each
other fail. Does no I/O."""

import math
import random
from typing import Final

from rostra.common.agent_api.rules import INTERVAL_MIN_S
from rostra.local.schedule import Schedule

MAX_CONCURRENT: Final = 8
"""Maximum number of early runs in flight. A slow target or a busy runner thus slows them down."""
GAP_S: Final = 0.02
"""Shortest time between two early runs, for targets that respond quickly but limit the rate."""


class EarlyRunSchedule(Schedule):
    """A schedule with a queue of early runs. A queued check keeps its regular time, so early runs that hang delay no check beyond its
    interval."""

    def __init__(self, rng: random.Random) -> None:
        super().__init__(rng)
        self._urgent: dict[str, None] = {}
        self._waiting: dict[str, None] = {}
        self._running: set[str] = set()
        self._early: dict[str, float] = {}
        """The intervals of the checks whose early run is in flight. They have no regular run meanwhile."""
        self._ran_early: set[str] = set()
        self._next_at = -math.inf

    @property
    def deadline(self) -> float | None:
        regular_at = super().deadline
        if not self._can_start_early_run():
            return regular_at
        return self._next_at if regular_at is None else min(regular_at, self._next_at)

    def request_early_run(self, check_id: str, now: float, *, is_urgent: bool) -> None:
        """Requests an early run, unless the check is running. Urgent checks come first."""
        if check_id in self._entries and check_id not in self._running:
            (self._urgent if is_urgent else self._waiting)[check_id] = None
            self._next_at = max(self._next_at, now)

    def ran_early(self, check_id: str) -> bool:
        """Whether the check's last completed run was an early one."""
        return check_id in self._ran_early

    def remove(self, check_id: str) -> None:
        super().remove(check_id)
        self._stop_waiting(check_id)
        self._running.discard(check_id)
        self._early.pop(check_id, None)
        self._ran_early.discard(check_id)

    def due(self, now: float) -> list[str]:
        found = super().due(now)
        for check_id in found:
            self._stop_waiting(check_id)
        if self._can_start_early_run() and self._next_at <= now:
            check_id = next(iter(self._urgent or self._waiting))
            self._stop_waiting(check_id)
            _, self._early[check_id] = self._entries.pop(check_id)
            self._next_at = now + GAP_S
            found.append(check_id)
        self._running.update(found)
        return found

    def on_run_finished(self, check_id: str, now: float) -> None:
        """Schedules the next run. After an early one it is at a random time, or the checks would stay close together permanently."""
        self._running.discard(check_id)
        if (interval_s := self._early.pop(check_id, None)) is None:
            self._ran_early.discard(check_id)
            super().on_run_finished(check_id, now)
        else:
            self._ran_early.add(check_id)
            self._set(check_id, interval_s, now + self._rng.uniform(INTERVAL_MIN_S, interval_s))

    def _can_start_early_run(self) -> bool:
        return bool(self._urgent or self._waiting) and len(self._early) < MAX_CONCURRENT

    def _stop_waiting(self, check_id: str) -> None:
        self._urgent.pop(check_id, None)
        self._waiting.pop(check_id, None)
