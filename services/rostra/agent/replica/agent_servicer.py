"""The services of a node in a process that has none. It describes itself, and refuses the rest with advice.

Nothing is forwarded to an agent: behind a balancer, the next request would reach another one.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from types import SimpleNamespace
from typing import Any, Final

from rostra.agent.control import Control
from rostra.common.access.levels import Level, Resource
from rostra.common.model.members import Member, MemberStatus
from rostra.common.model.servers import CLIENT_ROLE, ROLE_TAG
from rostra.errors import Unsupported
from rostra.v1 import agent_pb2, common_pb2
from rostra.views.callers import Callers, present_caller
from rostra.views.servers import Servers

NO_AGENT: Final = (
    "this gateway is a replica, and has no node of its own: send this request to an agent. "
    "Without an agent, register services with /v1/catalog/register, and read them with /v1/health"
)
NO_GOSSIP: Final = "this gateway is a replica, and takes no part in gossip: send this request to an agent"


class ReplicaAgent:
    """Implements ``GetSelf`` of AgentService, and ``Replica`` of the gateway."""

    def __init__(self, control: Control, callers: Callers, servers: Servers) -> None:
        self._control = control
        self._callers = callers
        self._servers = servers

    @property
    def member(self) -> Member:
        identity = self._control.identity
        tags = {ROLE_TAG: CLIENT_ROLE, "dc": identity.datacenter, "id": identity.id, "build": self._control.version, "replica": "1"}
        return Member(identity.name, identity.address, 0, tags, MemberStatus.ALIVE, 0)

    async def server_node(self) -> str:
        return (await self._servers.connection()).server.name

    async def GetSelf(self, request: agent_pb2.GetSelfRequest, context: Any) -> agent_pb2.GetSelfResponse:
        control, identity = self._control, self._control.identity
        if (caller := await present_caller(self._callers)) is not None:
            caller.require(Resource.AGENT, Level.READ, identity.name)
        return agent_pb2.GetSelfResponse(
            node=common_pb2.NodeIdentity(name=identity.name, id=identity.id, datacenter=identity.datacenter),
            version=control.version,
            server=identity.server,
            config_json=control.config_json(),
            stats={group: agent_pb2.StatGroup(values=values) for group, values in (await control.stats()).items()},
        )


def refusing_the_rest(contract: Any, advice: str, servicer: object = None) -> object:
    """Returns a servicer for the generated module ``contract``. The methods that ``servicer`` lacks raise ``Unsupported``."""

    async def unary(request: Any, context: Any) -> None:
        raise Unsupported(advice)

    async def stream(request: Any, context: Any) -> AsyncIterator[None]:
        await unary(request, context)
        yield

    methods = [method for service in contract.DESCRIPTOR.services_by_name.values() for method in service.methods]
    return SimpleNamespace(**{each.name: getattr(servicer, each.name, stream if each.server_streaming else unary) for each in methods})
