"""Answers questions about autopilot on any server. Only the leader knows the state of the servers, so other servers ask it."""

from __future__ import annotations

from typing import Final

from rostra.catalog.cluster.autopilot import Autopilot
from rostra.catalog.serving.leader_channel import LeaderChannel
from rostra.common.model.autopilot import AutopilotState
from rostra.common.role_clients.catalog import CatalogClient

ASK_S: Final = 2.0


class AutopilotClient:
    """Asks the leader."""

    def __init__(self, autopilot: Autopilot, leader: LeaderChannel) -> None:
        self._autopilot = autopilot
        self._leader = leader

    async def state(self) -> AutopilotState:
        """The state of the servers as the leader sees it. Raises ``NoLeader``."""
        if self._leader.is_here:
            return await self._autopilot.state()
        return await CatalogClient(await self._leader.get()).get_autopilot(ASK_S)
