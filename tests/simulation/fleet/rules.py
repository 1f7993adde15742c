"""Switches off one rule of failover. A rule that protects a large fleet stays only as long as a scenario fails without it."""

from __future__ import annotations

from unittest import mock

from rostra.catalog.streams.newcomers import Newcomers
from rostra.views import failover
from rostra.views.failover import Failover

_enter, _race, _doubt = Newcomers.enter, Failover._race, Failover._doubt


async def _at_once(self, *, is_idle):
    pass


def _break_before_make(self, now, *others):
    if self.server:
        self.failed(self.server, now)
    return _race(self, now, *others)


WITHOUT = {
    "line": mock.patch.object(Newcomers, "enter", _at_once),
    "idle-last": mock.patch.object(Newcomers, "enter", lambda self, is_idle: _enter(self, is_idle=False)),
    "make-before-break": mock.patch.object(Failover, "_race", _break_before_make),
    "backoff": mock.patch.object(failover, "MAX_BACKOFF", 1),
    "spread": mock.patch.object(Failover, "_doubt", lambda self, demand, timeout_s, spread_s: _doubt(self, demand, timeout_s, 0.0)),
    "one-attempt": mock.patch.object(Failover, "_race", lambda self, now, addresses, _, pause_s: _race(self, now, addresses, 1.0, pause_s)),
}
