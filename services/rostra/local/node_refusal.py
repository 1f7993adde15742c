"""Logs and reports that the catalog refuses this node, because another machine has its name or ID (docs/design/local.md#a-refused-node).

A refusal that persists becomes a *trouble*: a problem that ``rostra status`` shows.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Callable
from typing import Final

from rostra.common.telemetry import troubles
from rostra.errors import Conflict

log = logging.getLogger("rostra.local")

NOTICE_S: Final = 20.0
"""The other machine may be this one before its restart, until gossip notices that it is gone. So a refusal is a trouble only after this
time. As in gossip, the time grows with the logarithm of the number of agents."""
AGAIN_S: Final = 1.0
TROUBLE_AGAIN_S: Final = 5.0


class NodeRefusal:
    """Tracks whether the catalog refuses this node. ``lasts`` is True if the last write was refused for this reason. ``population`` returns
    the number of agents, or 0 if it is unknown."""

    def __init__(self, population: Callable[[], int]) -> None:
        self.lasts = False
        self.is_trouble = False
        self._population = population
        self._alive_since = math.inf

    def note(self, conflict: Conflict, now: float) -> float:
        """Records a refusal, and returns the pause before the next try. A refusal that will expire on its own is not a trouble."""
        if not self.lasts:
            log.warning("the catalog refuses this node: nothing is synced for now", extra={"reason": conflict})
        self.lasts = True
        self._alive_since = math.inf if conflict.retry_after_s else min(self._alive_since, now)
        self.is_trouble = now - self._alive_since >= NOTICE_S * math.log10(max(self._population(), 10))
        if self.is_trouble:
            troubles.report("name_taken", f"{conflict}.")
            return TROUBLE_AGAIN_S
        troubles.clear("name_taken")
        return AGAIN_S

    def end(self) -> None:
        """Records that the catalog accepts the writes of this node."""
        if self.lasts:
            log.info("the catalog takes this node")
            troubles.clear("name_taken")
            self.lasts, self.is_trouble, self._alive_since = False, False, math.inf
