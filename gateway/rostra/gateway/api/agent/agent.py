"""``/v1/agent``: the agent itself and its members. The module ``local`` has its services and checks. A *replica* is a gateway that belongs
to no node.

https://developer.hashicorp.com/consul/api-docs/agent
"""

import asyncio
from collections.abc import Mapping, Sequence
from functools import cached_property, partial
from typing import Any, Final

import msgspec

from rostra.common import first_use
from rostra.common.access.levels import Level, Resource
from rostra.common.access.operations import GossipOperation
from rostra.common.filters import MEMBER, compile_filter
from rostra.common.model.catalog import AGENT_META
from rostra.common.model.coordinates import Coordinate
from rostra.common.model.members import Member
from rostra.common.model.processes import ProcessState
from rostra.common.role_clients.gossip import LAN, WAN
from rostra.common.telemetry.consul_names import NO_OTHERS, OtherMetrics, exposition
from rostra.common.telemetry.metrics import TEXT_FORMAT
from rostra.errors import NotFound, Unavailable
from rostra.gateway.api.agent.members import MemberRecord, member_record, own_record
from rostra.gateway.api.agent.metrics import comes_from_prometheus, metrics_record
from rostra.gateway.api.base.endpoint_group import EndpointGroup
from rostra.gateway.api.base.permissions import AGENT_READ, AGENT_WRITE, OPERATOR_READ, OPERATOR_WRITE, SEE_NODES, WRITE, On, Requirement
from rostra.gateway.api.base.route import JSON_TYPE, TEXT_TYPE, RateLimiting, Route
from rostra.gateway.api.operator.coordinates import CoordinateRecord, coordinate_record
from rostra.gateway.http.bodies import Body, decode_body
from rostra.gateway.http.render import required
from rostra.gateway.http.request import Request, is_set, required_flag
from rostra.gateway.http.response import DONE, FILTERED, TEXT, VARY, HttpError, HttpResponse, StreamedResponse
from rostra.version import CONSUL_VERSION, VERSION, as_consul
from rostra.views.access.callers import current_caller
lazy from rostra.gateway.api.agent.service_metrics import ServiceMetrics

LOG_LEVELS: Final = {
    "trace": "trace",
    "debug": "debug",
    "info": "info",
    "warn": "warn",
    "warning": "warn",
    "err": "error",
    "error": "error",
}


class AgentEndpoints(EndpointGroup):
    """The agent, its members and its tokens."""

    def routes(self) -> Sequence[Route]:
        route = partial(Route, rated=RateLimiting.NEVER)
        routes = [
            route("GET", "/v1/agent/self", "Describes the agent.", self.self, AGENT_READ),
            route("GET", "/v1/agent/host", "Describes the agent's host.", self.host, OPERATOR_READ),
            route("GET", "/v1/agent/processes", "Lists the processes of this node.", self.processes, AGENT_READ),
            route("GET", "/v1/agent/members", "Lists the members.", self.members, (SEE_NODES,), ("wan", "filter"),
                  version=self._versions.members),
            route("PUT", "/v1/agent/join/{address}", "Joins the cluster through another member.", self.join, AGENT_WRITE, ("wan",)),
            route("PUT", "/v1/agent/leave", "Leaves the cluster and shuts down the agent.", self.leave, AGENT_WRITE),
            route("PUT", "/v1/agent/force-leave/{node}", "Marks a failed member as left.", self.force_leave, OPERATOR_WRITE,
                  ("prune", "wan")),
            route("PUT", "/v1/agent/reload", "Reloads the configuration.", self.reload, AGENT_WRITE),
            route("PUT", "/v1/agent/maintenance", "Enables or disables maintenance mode for the node.", self.maintenance,
                  (Requirement(Resource.NODE, WRITE, On.AGENT),), ("enable", "reason"), needs_one_of=("enable",)),
            route("GET", "/v1/agent/version", "Shows the version.", self.version, (), version=self._versions.constant),
            route("GET", "/v1/agent/monitor", "Streams agent logs.", self.monitor, AGENT_READ, ("loglevel", "logjson"),
                  responses=(TEXT_TYPE,)),
            route("GET", "/v1/agent/metrics", "Shows metrics.", self.metrics, AGENT_READ, ("format",), responses=(JSON_TYPE, TEXT_TYPE)),
        ]  # fmt: skip
        if self._backends.acl is not None:
            summary = "Replaces one of the agent's tokens."
            routes.append(route("PUT", "/v1/agent/token/{type}", summary, self.set_token, AGENT_WRITE, body=AgentTokenBody))
        return routes

    async def self(self, request: Request) -> HttpResponse:
        """Describes the agent. ``DebugConfig`` is the effective configuration with masked secrets. Only its fields with Consul's names are
        stable."""
        description = await self._backends.agent.get_self()
        identity = description.identity
        member, coordinate = await self._own_member(identity.name)
        configuration = msgspec.json.decode(description.config_json)
        if member is not None:  # gossip chooses the address, possibly in another process
            configuration["AdvertiseAddrLAN"] = member.address
            configuration.setdefault("AdvertiseAddrWAN", member.address)
        # Some applications split this version into three numbers.
        versions = {"version": CONSUL_VERSION, "rostra_version": description.version}
        primary = configuration.get("primary_datacenter") or identity.datacenter
        record = SelfRecord(
            config=ConfigRecord(identity.datacenter, primary, identity.name, identity.id, identity.server, **versions),
            debug_config=configuration,
            coord=coordinate_record(coordinate),
            member=own_record(member) if member else None,
            stats={**description.stats, "build": {**description.stats.get("build", {}), **versions}},
            meta={**AGENT_META, **(configuration.get("node_meta") or {})},
        )
        return self._json(request, record)

    async def host(self, request: Request) -> HttpResponse:
        return self._encoded(request, (await self._backends.agent.get_host()).encode())

    async def processes(self, request: Request) -> HttpResponse:
        listed = self._backends.processes()
        records = [
            ProcessRecord(each.name, each.roles, each.state.value, each.reason, each.version, each.address, each.host, each.pid)
            for each in listed
        ]
        return self._json(request, records)

    async def members(self, request: Request) -> HttpResponse:
        if request.parameters.get("segment", "") not in ("", "_all"):
            raise HttpError(500, "Network segments are not supported in this version of Consul")
        text = request.parameters.get("filter")
        wanted = compile_filter(text, MEMBER) if text else None
        members, _ = await self._backends.gossip.list_members(pool(request))
        caller = await current_caller(self._backends.callers)
        visible = [member for member in members if caller is None or caller.allows(Resource.NODE, Level.READ, member.name)]
        records = [member_record(member) for member in visible]
        hidden = () if len(visible) == len(members) else (FILTERED,)
        return self._json(request, [record for record in records if wanted is None or wanted(record)], hidden)

    async def join(self, request: Request) -> HttpResponse:
        await self._backends.gossip.join([required(request.tail, "address to join")], pool(request))
        return DONE

    async def leave(self, _request: Request) -> HttpResponse:
        await self._backends.agent.leave()
        return DONE

    async def force_leave(self, request: Request) -> HttpResponse:
        if self._backends.authorize is not None:
            await self._backends.authorize(GossipOperation.FORCE_LEAVE, request.tail)
        try:
            await self._backends.gossip.force_leave(request.tail, "prune" in request.parameters, pool(request))
        except NotFound:
            raise HttpError(500, f"agent: No node found with name '{request.tail}'") from None
        return DONE

    async def reload(self, _request: Request) -> HttpResponse:
        await self._backends.agent.reload()
        self._require_known_to_gossip()
        return DONE

    async def maintenance(self, request: Request) -> HttpResponse:
        enable = required_flag(request.parameters, "enable")
        await self._backends.agent.set_maintenance(enable, request.parameters.get("reason"))
        return DONE

    async def version(self, request: Request) -> HttpResponse:
        """https://developer.hashicorp.com/consul/api-docs/agent#view-agent-version (1.16)"""
        return self._json(request, VersionRecord(human_version=as_consul(VERSION), rostra_version=VERSION))

    async def monitor(self, request: Request) -> StreamedResponse:
        """Streams new log lines until the client disconnects."""
        if self._backends.replica is not None:  # the log stream would fail only after the status has been sent
            raise HttpError(501, "this gateway is a replica: read the output of its process, or send this request to an agent")
        level = request.parameters.get("loglevel") or "info"
        if level.lower() not in LOG_LEVELS:
            raise HttpError(400, f"Bad request: Unknown log level: {level}")
        as_json = is_set(request.parameters, "logjson")
        lines = self._backends.agent.stream_logs(LOG_LEVELS[level.lower()], json=as_json)
        return StreamedResponse((TEXT, VARY), (line.encode(errors="replace") + b"\n" async for line in lines))

    async def metrics(self, request: Request) -> HttpResponse:
        """Returns the metrics. The Prometheus format is always available, because it costs nothing until it is requested."""
        if request.parameters.get("format") == "prometheus" or comes_from_prometheus(request):
            others, services = await asyncio.gather(self._other_metrics(), self._service_text(request))
            return HttpResponse(200, ((b"Content-Type", TEXT_FORMAT.encode()), VARY), exposition(others) + services)
        return self._json(request, metrics_record(await self._other_metrics(without_buckets=True)))

    async def _other_metrics(self, *, without_buckets: bool = False) -> OtherMetrics:
        fetch = self._backends.other_metrics
        return NO_OTHERS if fetch is None else await fetch(without_buckets=without_buckets)

    async def _service_text(self, request: Request) -> bytes:
        """Returns the health of each service. Only servers export it, because each of thousands of clients would repeat it."""
        if not self._settings.is_server:
            return b""
        try:
            await first_use.load("the metrics of services", "rostra.gateway.api.agent.service_metrics")
        except Unavailable:
            return b""  # an agent that is out of file descriptors, or was upgraded, must still show its other metrics
        return await self._service_metrics.text(request.permissions.caller)

    @cached_property
    def _service_metrics(self) -> ServiceMetrics:
        return ServiceMetrics(self._backends.console.of(""))

    async def set_token(self, request: Request) -> HttpResponse:
        """https://developer.hashicorp.com/consul/api-docs/agent#update-acl-tokens"""
        body = decode_body(request.body, AgentTokenBody)
        try:
            await self._backends.agent.set_token(request.tail, body.token)
        except NotFound as error:
            raise HttpError(404, str(error)) from None
        self._require_known_to_gossip()
        return DONE

    async def _own_member(self, node: str) -> tuple[Member | None, Coordinate]:
        """Returns the gossip member and the coordinate of this node. A replica is not in gossip, so it returns a description of itself and
        the default coordinate."""
        if self._backends.replica is not None:
            return self._backends.replica.member, Coordinate()
        members, _ = await self._backends.gossip.list_members(name=node)
        coordinates = await self._backends.gossip.list_coordinates(name=node)
        return next((each for each in members if each.name == node), None), coordinates.get(node, Coordinate())

    def _require_known_to_gossip(self) -> None:
        """Raises 500 if the gossip process has never accepted this process. A command that is sent to all processes of the node has then
        missed this one, and the other processes cannot report that."""
        for each in self._backends.processes():
            if "gossip" in each.roles and each.state is ProcessState.UNKNOWN:
                raise HttpError(500, f"the command did not reach this gateway: {each.reason}")


class AgentTokenBody(Body):
    """The body of ``PUT /v1/agent/token/…``: the new secret, or an empty string to clear it."""

    token: str = ""


class ConfigRecord(msgspec.Struct, rename="pascal"):
    """The part of the configuration with a stable layout."""

    datacenter: str
    primary_datacenter: str
    node_name: str
    node_id: str = msgspec.field(name="NodeID")
    server: bool
    version: str
    rostra_version: str
    revision: str = ""


class ProcessRecord(msgspec.Struct, rename="pascal"):
    """An entry of ``/v1/agent/processes``."""

    name: str
    roles: Sequence[str]
    state: str
    reason: str
    version: str
    address: str
    host: str
    pid: int = msgspec.field(name="PID")


class VersionRecord(msgspec.Struct, rename="pascal"):
    """``/v1/agent/version``."""

    sha: str = msgspec.field(name="SHA", default="")
    build_date: str = "0001-01-01T00:00:00Z"
    human_version: str = ""
    fips: str = msgspec.field(name="FIPS", default="")
    rostra_version: str = ""


class SelfRecord(msgspec.Struct, rename="pascal"):
    """``/v1/agent/self``."""

    config: ConfigRecord
    debug_config: dict[str, Any]
    coord: CoordinateRecord
    member: MemberRecord | None
    stats: Mapping[str, Mapping[str, str]]
    meta: dict[str, str]


def pool(request: Request) -> str:
    """Returns the gossip pool that the request names. As in Consul, ``wan`` counts with any value."""
    return WAN if "wan" in request.parameters else LAN
