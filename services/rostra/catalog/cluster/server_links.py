"""Checks that a catalog running in its own process can reach the consensus role of each server
(docs/design/consensus.md#servers-that-are-unfit-to-lead).

Session renewals go directly to the leader's server port, so a working log does not prove that they arrive.
"""

import asyncio
from typing import Final

from grpc import aio

from rostra.catalog.driver.configurations import Configurations
from rostra.catalog.federation.datacenters import ConnectToServer
from rostra.common.loop.beats import next_beat
from rostra.common.model.consistency import Contact
from rostra.common.model.identity import Identity
from rostra.common.role_clients.consensus import ConsensusClient, RaftMember
from rostra.common.rpc.health import is_only_busy
from rostra.errors import RostraError, Timeout

CHECK_INTERVAL_S: Final = 1.0
RESPONSE_TIMEOUT_S: Final = 2.0


class ServerLinks:
    """Probes the servers periodically, and keeps the result of the last round."""

    def __init__(self, identity: Identity, consensus: Configurations, connect: ConnectToServer) -> None:
        self._identity = identity
        self._consensus = consensus
        self._connect = connect
        self._channels: dict[str, aio.Channel] = {}
        self._unreached: list[RaftMember] = []
        self._reaches_own = True

    def unreached(self) -> list[str]:
        """Returns the node IDs of the other servers that did not respond."""
        return [each.node_id for each in self._unreached]

    def connectivity_problem(self, contact: Contact) -> str:
        """Returns why clients should use another server although ``contact``, the last report from consensus, was good. Empty if they need
        not."""
        if not contact.is_healthy:
            return ""
        if not self._reaches_own:
            return "the server's catalog cannot reach its consensus role"
        if any(each.address == contact.leader_address for each in self._unreached):
            return "the server's catalog cannot reach the leader's consensus role"
        return ""

    async def run(self) -> None:
        """Runs until cancelled."""
        try:
            while True:
                await self._check()
                await next_beat(CHECK_INTERVAL_S)
        finally:
            for channel in self._channels.values():
                await channel.close()

    async def _check(self) -> None:
        try:
            configuration = await self._consensus.get_configuration(RESPONSE_TIMEOUT_S)
        except RostraError as error:
            self._reaches_own = not isinstance(error, Timeout)  # a refused connection also breaks the streams, which report it
            return
        self._reaches_own = True
        others = [each for each in configuration.members if each.node_id != self._identity.id and each.address]
        for address in self._channels.keys() - {each.address for each in others}:
            await self._channels.pop(address).close()
        results = await asyncio.gather(*(self._responds(each.address) for each in others))
        self._unreached = [each for each, responds in zip(others, results, strict=True) if not responds]

    async def _responds(self, address: str) -> bool:
        try:
            if address not in self._channels:
                self._channels[address] = self._connect(address, self._identity.datacenter)
            await ConsensusClient(self._channels[address]).get_status(RESPONSE_TIMEOUT_S)
        except RostraError as error:
            return await is_only_busy(str(error), lambda target: self._connect(target, self._identity.datacenter), address)
        return True
