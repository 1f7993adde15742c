"""``/v1/agent``: the agent itself and its members. ``local`` has its services and checks.

https://developer.hashicorp.com/consul/api-docs/agent
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

import msgspec

from rostra.common.access.levels import Level, Resource
from rostra.common.access.operations import GossipOperation
from rostra.common.filters import MEMBER, compile_filter
from rostra.common.model.catalog import NO_SEGMENT
from rostra.common.model.coordinates import Coordinate
from rostra.common.role_clients.gossip import LAN, WAN
from rostra.common.views.callers import Callers, present_caller
from rostra.errors import NotFound
from rostra.gateway.api.agent.members import MemberRecord, member_record
from rostra.gateway.api.base.upstreams import AgentApi, Authorize, GossipApi
from rostra.gateway.api.operator.coordinates import CoordinateRecord, coordinate_record
from rostra.gateway.http.answer import DONE, FILTERED, TEXT, VARY, Answer, HttpError, StreamedAnswer
from rostra.gateway.http.render import render_encoded, render_json
from rostra.gateway.http.request import Request, is_set, required_flag
from rostra.gateway.settings import GatewaySettings

LOG_LEVELS: Final = {
    "trace": "trace",
    "debug": "debug",
    "info": "info",
    "warn": "warn",
    "warning": "warn",
    "err": "error",
    "error": "error",
}


class AgentEndpoints:
    """Each public method is an endpoint. Without ``callers``, access control is off."""

    def __init__(
        self,
        agent: AgentApi,
        gossip: GossipApi,
        settings: GatewaySettings,
        callers: Callers | None = None,
        authorize: Authorize | None = None,
    ) -> None:
        self._authorize = authorize
        self._agent = agent
        self._gossip = gossip
        self._settings = settings
        self._callers = callers

    async def self(self, request: Request) -> Answer:
        """``DebugConfig`` is the effective configuration with masked secrets. Its layout may change, as in Consul."""
        description = await self._agent.get_self()
        identity = description.identity
        members, _ = await self._gossip.list_members()
        member = next((each for each in members if each.name == identity.name), None)
        configuration = msgspec.json.decode(description.config_json)
        record = SelfRecord(
            config=ConfigRecord(identity.datacenter, identity.name, identity.id, identity.server, description.version),
            debug_config=configuration,
            coord=coordinate_record((await self._gossip.list_coordinates()).get(identity.name, Coordinate())),
            member=member_record(member) if member else None,
            stats=description.stats,
            meta={**NO_SEGMENT, **(configuration.get("node_meta") or {})},
        )
        return render_json(request, record, self._settings)

    async def host(self, request: Request) -> Answer:
        return render_encoded(request, (await self._agent.get_host()).encode(), self._settings)

    async def members(self, request: Request) -> Answer:
        if request.parameters.get("segment", "") not in ("", "_all"):
            raise HttpError(500, "Network segments are not supported in this version of Consul")
        text = request.parameters.get("filter")
        wanted = compile_filter(text, MEMBER) if text else None
        members, _ = await self._gossip.list_members(pool(request))
        caller = await present_caller(self._callers)
        visible = [member for member in members if caller is None or caller.allows(Resource.NODE, Level.READ, member.name)]
        records = [member_record(member) for member in visible]
        answer = render_json(request, [record for record in records if wanted is None or wanted(record)], self._settings)
        return answer if len(visible) == len(members) else Answer(answer.status, (*answer.headers, FILTERED), answer.body)

    async def join(self, request: Request) -> Answer:
        if not request.tail:
            raise HttpError(400, "Missing address to join")
        await self._gossip.join([request.tail], pool(request))
        return DONE

    async def leave(self, _request: Request) -> Answer:
        await self._agent.leave()
        return DONE

    async def force_leave(self, request: Request) -> Answer:
        if self._authorize is not None:
            await self._authorize(GossipOperation.FORCE_LEAVE, request.tail)
        try:
            await self._gossip.force_leave(request.tail, "prune" in request.parameters, pool(request))
        except NotFound:
            raise HttpError(500, f"agent: No node found with name '{request.tail}'") from None
        return DONE

    async def reload(self, _request: Request) -> Answer:
        await self._agent.reload()
        return DONE

    async def maintenance(self, request: Request) -> Answer:
        enable = required_flag(request.parameters, "enable")
        await self._agent.set_maintenance(enable, request.parameters.get("reason"))
        return DONE

    async def version(self, _request: Request) -> Answer:
        """https://developer.hashicorp.com/consul/api-docs/agent#view-agent-version (1.16)"""
        description = await self._agent.get_self()
        return render_json(_request, VersionRecord(human_version=description.version), self._settings)

    async def monitor(self, request: Request) -> StreamedAnswer:
        """Streams new log lines until the client disconnects."""
        level = request.parameters.get("loglevel") or "info"
        if level.lower() not in LOG_LEVELS:
            raise HttpError(400, f"Bad request: Unknown log level: {level}")
        as_json = is_set(request.parameters, "logjson")
        lines = self._agent.stream_logs(LOG_LEVELS[level.lower()], json=as_json)
        return StreamedAnswer((TEXT, VARY), (line.encode(errors="replace") + b"\n" async for line in lines))


class ConfigRecord(msgspec.Struct, rename="pascal"):
    """The part of the configuration with a stable layout."""

    datacenter: str
    node_name: str
    node_id: str = msgspec.field(name="NodeID")
    server: bool
    version: str
    revision: str = ""


class VersionRecord(msgspec.Struct, rename="pascal"):
    """``/v1/agent/version``."""

    sha: str = msgspec.field(name="SHA", default="")
    build_date: str = "0001-01-01T00:00:00Z"
    human_version: str = ""
    fips: str = msgspec.field(name="FIPS", default="")


class SelfRecord(msgspec.Struct, rename="pascal"):
    """``/v1/agent/self``."""

    config: ConfigRecord
    debug_config: dict[str, Any]
    coord: CoordinateRecord
    member: MemberRecord | None
    stats: Mapping[str, Mapping[str, str]]
    meta: dict[str, str]


def pool(request: Request) -> str:
    """The pool that the request names. ``wan`` is set with any value, as in Consul."""
    return WAN if "wan" in request.parameters else LAN
