"""Decides whether commands get their author (docs/design/catalog.md#authors).

An author needs a level. Every write has one, so the first write after an upgrade would end the way back to the older version. Therefore
authors wait until something else has raised the level of the cluster.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from typing import Final

from rostra.catalog.core.state import CatalogState
from rostra.common.loop.beats import next_beat
from rostra.common.model.authors import AUTHOR_LEVEL, LEADER, Author
from rostra.common.role_clients.consensus import ConsensusClient
from rostra.errors import RostraError

LOOK_S: Final = 1.0


class AuthorGate:
    """``state`` returns the present state."""

    def __init__(self, consensus: ConsensusClient, state: Callable[[], CatalogState]) -> None:
        self._consensus = consensus
        self._state = state

    def admits(self, author: Author) -> bool:
        """Whether a command is proposed with this author. A new cluster has no older version to go back to, so the first write of its
        leader raises the level. Only a leader writes ``serfHealth``, and only when its state is fresh."""
        state = self._state()
        if state.changes.has_authors:
            return True
        return author is LEADER and not state.store.agents

    async def run(self) -> None:
        """Runs until cancelled: asks for the level of the cluster while the applied entries do not show it."""
        while True:
            changes = self._state().changes
            if not changes.has_authors:
                with contextlib.suppress(RostraError):
                    if (await self._consensus.get_configuration(LOOK_S)).level >= AUTHOR_LEVEL:
                        changes.has_authors = True
            await next_beat(LOOK_S)
