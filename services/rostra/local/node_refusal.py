"""Logs and reports that the catalog refuses this node, because another machine has its name or ID.

A refusal that persists becomes a *trouble*: a problem that ``rostra status`` shows.
"""

import logging
import math
from collections.abc import Callable
from typing import Final

from rostra.common.telemetry import troubles
from rostra.errors import Conflict

log = logging.getLogger("rostra.local")

GRACE_S: Final = 20.0
"""The other machine may be this one before its restart, until gossip notices that it is gone. So a refusal is a trouble only after this
time. As in gossip, the time grows with the logarithm of the number of agents."""
RETRY_S: Final = 1.0
TROUBLE_RETRY_S: Final = 5.0


class NodeRefusal:
    """Tracks whether the catalog refuses this node. ``is_refused`` is True if the last write was refused for this reason. ``population``
    returns the number of agents, or 0 if it is unknown."""

    def __init__(self, population: Callable[[], int]) -> None:
        self.is_refused = False
        self.is_trouble = False
        self._population = population
        self._rival_alive_since = math.inf

    def record(self, conflict: Conflict, now: float) -> float:
        """Records a refusal, and returns the pause before the next try. A refusal that will expire on its own is not a trouble."""
        if not self.is_refused:
            log.warning("the catalog refuses this node: nothing is synced for now", extra={"reason": conflict})
        self.is_refused = True
        self._rival_alive_since = math.inf if conflict.retry_after_s else min(self._rival_alive_since, now)
        self.is_trouble = now - self._rival_alive_since >= GRACE_S * math.log10(max(self._population(), 10))
        if self.is_trouble:
            troubles.report("name_taken", f"{conflict}.")
            return TROUBLE_RETRY_S
        troubles.clear("name_taken")
        return RETRY_S

    def clear(self) -> None:
        """Records that the catalog accepts the writes of this node."""
        if self.is_refused:
            log.info("the catalog accepts this node again")
            troubles.clear("name_taken")
            self.is_refused, self.is_trouble, self._rival_alive_since = False, False, math.inf
