"""Hands over the leadership while this server's gossip does not answer. Such a leader would miss every member that fails or joins.

The successor is a server whose gossip answers. If there is none, this server stays the leader, so the leadership does not go round.
"""

from __future__ import annotations

import asyncio
import logging
from typing import Final

from rostra.catalog.cluster.member_tracker import ANSWER_S, MemberTracker
from rostra.catalog.driver.leadership import LeadershipWatch
from rostra.catalog.serving.datacenters import ConnectElsewhere
from rostra.common.model.identity import Identity
from rostra.common.role_clients.catalog import CatalogClient
from rostra.common.role_clients.consensus import ConsensusClient, RaftMember
from rostra.errors import RostraError

log = logging.getLogger("rostra.catalog")

INTERVAL_S: Final = 1.0
GRACE_LOOKS: Final = 5
"""The leadership is handed over after so many looks in a row without gossip, and tried again as often. A restart of gossip takes less."""


class Succession:
    """Runs on the primary catalog of every server, but acts only while that server leads."""

    def __init__(
        self, identity: Identity, consensus: ConsensusClient, members: MemberTracker, leadership: LeadershipWatch, connect: ConnectElsewhere
    ) -> None:
        self._identity = identity
        self._consensus = consensus
        self._members = members
        self._leadership = leadership
        self._connect = connect

    async def run(self) -> None:
        """Runs until cancelled."""
        looks, told = 0, ""
        while True:
            await asyncio.sleep(INTERVAL_S)
            if self._members.is_current or not self._leadership.current.is_leader:
                looks, told = 0, ""
                continue
            looks += 1
            if looks % GRACE_LOOKS == 0 and (problem := await self._hand_over()) not in ("", told):
                told = problem
                log.error("this leader has no gossip and cannot hand over: failed nodes are not noticed", extra={"reason": problem})

    async def _hand_over(self) -> str:
        """Returns why the leadership was not handed over; empty if it was, or if that is no longer necessary."""
        try:
            configuration = await self._consensus.get_configuration(timeout_s=1.0)
            others = [each for each in configuration.members if each.voter and each.node_id != self._identity.id and not each.cannot_write]
            answers = await asyncio.gather(*map(self._has_gossip, others))
            able = [server for server, has_gossip in zip(others, answers, strict=True) if has_gossip]
            if self._members.is_current or not self._leadership.current.is_leader:
                return ""
            if not able:
                return "no other server that can lead has gossip"
            successor = max(able, key=lambda server: server.match_index or 0)
            log.warning("gossip does not answer: handing over leadership")
            await self._consensus.transfer_leadership("" if configuration.engine else successor.node_id)  # etcd chooses by itself
        except RostraError as error:
            return str(error)
        return ""

    async def _has_gossip(self, server: RaftMember) -> bool:
        """Asks the server's catalog for the coordinates. It gets them from its gossip, in every version, and needs no token for it."""
        try:
            async with self._connect(server.address, self._identity.datacenter) as channel:
                await CatalogClient(channel).list_node_coordinates(ANSWER_S)
        except RostraError:
            return False
        return True
