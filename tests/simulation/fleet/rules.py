"""Switches off one rule of failover. A rule that protects a large fleet stays only as long as a scenario fails without it."""

from unittest import mock

from rostra.agent.upstream import members
from rostra.catalog.streams.pending_streams import PendingStreams
from rostra.views.failover import core as failover
from rostra.views.failover.core import Failover

_race, _next_attempt_at = Failover._step_while_searching, Failover._next_attempt_at


async def _at_once(self):
    pass


def _break_before_make(self, now, *others):
    if self.server:
        self.on_stream_failed(self.server, now)
    return _race(self, now, *others)


def _soon_beside(self, demand):
    """A second attempt follows after the timeout, also if no request waits."""
    return _next_attempt_at(self, failover.Demand(has_waiters=True) if self._pending() else demand)


WITHOUT = {
    "line": mock.patch.object(PendingStreams, "enter", _at_once),
    "make-before-break": mock.patch.object(Failover, "_step_while_searching", _break_before_make),
    "backoff": mock.patch.object(failover, "MAX_BACKOFF", 1),
    "spread": mock.patch.object(Failover, "_idle_jitter_s", return_value=0.0),
    "one-attempt": mock.patch.object(Failover, "_next_attempt_at", _soon_beside),
    "gradual-switch": mock.patch.object(members, "switch_delay_s", return_value=0.0),
}
