"""Holds the first reads of a catalog until the leader has marked the nodes that gossip shows as rebooted.

A server that reboots finds its node's former check results in the log. Without the hold, it would serve them until the leader has added
``OUTDATED_CHECK``: the services would appear in DNS, leave it, and return.
"""

import asyncio
import math
from collections.abc import Callable
from typing import Final

from rostra.catalog.cluster.member_tracker import MemberTracker
from rostra.catalog.cluster.reconcile import has_unmarked_results
from rostra.catalog.store.store import Store

MAX_HOLD_S: Final = 2.0
"""A catalog also serves without gossip, and under a leader that does not see the reboot."""


class RebootHold:
    """Decides when the catalog may serve its first reads: once gossip has sent its member list and the leader has added ``OUTDATED_CHECK``
    to every rebooted node, or after ``MAX_HOLD_S``. Later reads are never held."""

    def __init__(self, members: MemberTracker, store: Callable[[], Store]) -> None:
        self._members = members
        self._store = store
        self._ends_at = math.inf
        self._checked: object = None
        """The inputs of the last check, which thousands of waiting reads must not repeat."""
        self._is_over = False

    def is_over(self) -> bool:
        """Call it only while the state is fresh. The time limit starts with the first call."""
        if not self._is_over:
            now, members, store = asyncio.get_running_loop().time(), self._members, self._store()
            self._ends_at = min(self._ends_at, now + MAX_HOLD_S)
            if now >= self._ends_at:
                self._is_over = True
            elif members.is_current and (inputs := members.fingerprint(store)) != self._checked:
                self._checked = inputs
                self._is_over = not any(has_unmarked_results(store, each) and members.is_trusted(each) for each in members.members.values())
        return self._is_over
