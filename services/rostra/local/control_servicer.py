"""The methods of AgentService that describe and control the node. They need no state of the local role."""

import contextlib
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Mapping, Sequence
from typing import Any, Protocol

from rostra.common.access.levels import Level, Resource
from rostra.common.agent_api.guard import ALLOW_ALL, Guard
from rostra.common.loop.time_slices import take_turn
from rostra.common.model.identity import Identity
from rostra.common.rpc.caller import TOKEN
from rostra.common.telemetry.logs import LEVELS
from rostra.errors import BadRequest, PermissionDenied
from rostra.local.credentials import OwnTokens
from rostra.v1 import agent_pb2, common_pb2
from rostra.views.access.callers import Callers, current_caller


class Agent(Protocol):
    """The interface through which AgentService controls the agent's processes."""

    @property
    def identity(self) -> Identity: ...

    @property
    def version(self) -> str: ...

    def config_json(self) -> str:
        """Returns the effective configuration with masked secrets."""
        ...

    async def host_json(self) -> str:
        """Returns facts about the machine in the format of ``/v1/agent/host``."""
        ...

    async def stats(self) -> Mapping[str, Mapping[str, str]]:
        """Returns the groups of numbers that ``rostra info`` prints."""
        ...

    async def join(self, addresses: Sequence[str], *, wan: bool) -> int:
        """Returns the number of addresses that responded."""
        ...

    async def leave(self) -> None:
        """Leaves the cluster. Returns when the other members know; the process then stops."""
        ...

    async def force_leave(self, name: str, *, prune: bool, wan: bool) -> None: ...

    def reload(self) -> Awaitable[tuple[Sequence[str], Sequence[str]]]:
        """Reloads the configuration. Returns the names of the settings that were applied, and of those that need a restart."""
        ...

    async def set_token(self, slot: str, secret: str) -> None:
        """Sets one of the agent's own tokens. ``slot`` says which, such as ``default`` or ``agent``. Raises ``NotFound`` for an unknown
        slot."""
        ...

    def logs(self, level: str, *, as_json: bool) -> AsyncGenerator[Sequence[agent_pb2.StreamLogsResponse]]:
        """Yields the new log lines."""
        ...


class ControlServicer:
    """The base class of ``AgentServicer``. ``tokens`` are the agent's own tokens, and ``callers`` resolves the token of a request to its
    permissions. Both are None if access control is off."""

    def __init__(self, agent: Agent, node: str, tokens: OwnTokens | None, callers: Callers | None) -> None:
        self._agent = agent
        self._node = node
        self._tokens = tokens
        self._callers = callers

    async def GetSelf(self, request: agent_pb2.GetSelfRequest, context: Any) -> agent_pb2.GetSelfResponse:
        await self._require_agent(Level.READ)
        identity = self._agent.identity
        stats = {group: agent_pb2.StatGroup(values=values) for group, values in (await self._agent.stats()).items()}
        await take_turn("description of the agent")
        return agent_pb2.GetSelfResponse(
            node=common_pb2.NodeIdentity(name=identity.name, id=identity.id, datacenter=identity.datacenter),
            version=self._agent.version,
            server=identity.server,
            config_json=self._agent.config_json(),
            stats=stats,
        )

    async def GetHost(self, request: agent_pb2.GetHostRequest, context: Any) -> agent_pb2.GetHostResponse:
        (await self._guard()).require(Resource.OPERATOR, Level.READ)
        return agent_pb2.GetHostResponse(facts_json=await self._agent.host_json())

    async def Join(self, request: agent_pb2.AgentServiceJoinRequest, context: Any) -> agent_pb2.AgentServiceJoinResponse:
        await self._require_agent(Level.WRITE)
        return agent_pb2.AgentServiceJoinResponse(joined=await self._agent.join(request.addresses, wan=request.wan))

    async def Leave(self, request: agent_pb2.AgentServiceLeaveRequest, context: Any) -> agent_pb2.AgentServiceLeaveResponse:
        await self._require_agent(Level.WRITE)
        await self._agent.leave()
        return agent_pb2.AgentServiceLeaveResponse()

    async def ForceLeave(self, request: agent_pb2.AgentServiceForceLeaveRequest, context: Any) -> agent_pb2.AgentServiceForceLeaveResponse:
        (await self._guard(Level.WRITE)).require(Resource.OPERATOR, Level.WRITE)
        await self._agent.force_leave(request.name, prune=request.prune, wan=request.wan)
        return agent_pb2.AgentServiceForceLeaveResponse()

    async def Reload(self, request: agent_pb2.ReloadRequest, context: Any) -> agent_pb2.ReloadResponse:
        await self._require_agent(Level.WRITE)
        applied, needs_restart = await self._agent.reload()
        return agent_pb2.ReloadResponse(applied=applied, needs_restart=needs_restart)

    async def SetToken(self, request: agent_pb2.SetTokenRequest, context: Any) -> agent_pb2.SetTokenResponse:
        if self._tokens is None:
            raise PermissionDenied("ACL support disabled")
        await self._require_agent(Level.WRITE)
        await self._agent.set_token(request.type, request.secret)
        return agent_pb2.SetTokenResponse()

    async def StreamLogs(self, request: agent_pb2.StreamLogsRequest, context: Any) -> AsyncIterator[agent_pb2.StreamLogsResponse]:
        level = request.level or "info"
        if level not in LEVELS:
            raise BadRequest(f"Unknown log level: {level}", field="level")
        await self._require_agent(Level.READ)
        async with contextlib.aclosing(self._agent.logs(level, as_json=request.json)) as groups:
            async for lines in groups:
                await self._require_agent(Level.READ)  # the permissions may have changed meanwhile
                for line in lines:
                    yield line

    async def _guard(self, level: Level = Level.READ) -> Guard:
        """Returns the permission checker for the current request. Raises ``PermissionDenied`` if its token is unknown."""
        if self._callers is None:
            return ALLOW_ALL
        # confirm the permissions now: the catalog cannot refuse the change later, because anti-entropy may send it with another token
        if level is Level.WRITE:
            await self._callers.refresh(TOKEN.get())
        return Guard(await current_caller(self._callers))

    async def _require_agent(self, level: Level) -> None:
        """Raises ``PermissionDenied`` if the current request may not read or change the agent itself."""
        (await self._guard(level)).require(Resource.AGENT, level, self._node)
