"""Decides whether proposed commands record their author, the token or component that made them (docs/design/catalog.md#authors).

The author field needs a newer level (command format version), and once a command of that level is in the log, the cluster cannot be
downgraded. Every write has an author, so the first write after an upgrade would rule out a rollback. Authors are therefore omitted until
something else has raised the cluster's level.
"""

import contextlib
from collections.abc import Callable
from typing import Final

from rostra.catalog.core.state import CatalogState
from rostra.common.loop.beats import next_beat
from rostra.common.model.authors import AUTHOR_LEVEL, LEADER, Author
from rostra.common.role_clients.consensus import ConsensusClient
from rostra.errors import RostraError

POLL_INTERVAL_S: Final = 1.0


class AuthorGate:
    """Tracks whether the cluster's level permits authors. ``state`` returns the current state."""

    def __init__(self, consensus: ConsensusClient, state: Callable[[], CatalogState]) -> None:
        self._consensus = consensus
        self._state = state

    def admits(self, author: Author) -> bool:
        """Whether a command is proposed with this author.

        A new cluster has no older version to roll back to, so its leader's first write raises the level. A cluster is new if no node has
        ``serfHealth`` yet, which only a leader writes, and only when its state is fresh.
        """
        state = self._state()
        if state.changes.has_authors:
            return True
        return author is LEADER and not state.store.agents

    async def run(self) -> None:
        """Polls consensus for the cluster's level for as long as the applied entries do not show it. Runs until cancelled."""
        while True:
            changes = self._state().changes
            if not changes.has_authors:
                with contextlib.suppress(RostraError):
                    if (await self._consensus.get_configuration(POLL_INTERVAL_S)).level >= AUTHOR_LEVEL:
                        changes.has_authors = True
            await next_beat(POLL_INTERVAL_S)
