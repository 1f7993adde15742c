"""A stand-in for the role ``local``: it registers the node, and reports its name to commands."""

import asyncio
import contextlib

from rostra.common.model.catalog import Node, Registration
from rostra.common.model.members import MemberStatus
from rostra.common.role_clients.catalog import CatalogClient
from rostra.common.rpc.caller import acting_for
from rostra.errors import RostraError
from rostra.v1 import agent_pb2, common_pb2
from rostra.version import VERSION
from tests.unit.catalog.partial import Partial

POLL_INTERVAL_S = 0.5


class Local(Partial):
    def __init__(self, agent):
        self._agent = agent

    async def run(self):
        """Asks a server that gossip shows alive, with the node's own token."""
        agent, machine, identity = self._agent, self._agent.machine, self._agent.identity
        while True:
            await asyncio.sleep(POLL_INTERVAL_S)
            seen = (machine.site.agent_at(each.address) for each in agent.gossip.members.values() if each.status is MemberStatus.ALIVE)
            server = next((each for each in seen if each and each.raft and each.raft.has_leader), None)
            if server is not None and getattr(server.state.nodes.get(identity.name), "id", "") != identity.id:
                with contextlib.suppress(RostraError), acting_for(agent.token):
                    client = CatalogClient(machine.channel_to(server.machine.address))
                    await client.register(Registration(Node(identity.name, identity.address, identity.id)))

    async def GetSelf(self, request, context):
        identity = self._agent.identity
        node = common_pb2.NodeIdentity(name=identity.name, id=identity.id, datacenter=identity.datacenter)
        return agent_pb2.GetSelfResponse(node=node, version=VERSION, server=identity.server)
