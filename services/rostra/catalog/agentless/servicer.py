"""Implements AgentlessService, through which gateway replicas (gateway processes that run without an agent) serve applications that have no
agent.

The applications' services and checks are stored on virtual nodes, which stand in for an agent's node. Any server handles reads of services;
all other requests are forwarded to the leader. Each replica also sends a periodic report, which shows that it is connected and carries a
batch of TTL heartbeats.

Changes, reads and heartbeats are separate methods, because rate limits, the write queue and priorities apply per method.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import Any, Final

from grpc import aio

from rostra.catalog.admission.heartbeats import Heartbeats
from rostra.catalog.agentless.node_view import NodeView
from rostra.catalog.agentless.registry import NodeCall, Registry
from rostra.catalog.federation.datacenters import in_any_datacenter
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.serving.read_service import timeout_s
from rostra.catalog.serving.servicer import Servicer
from rostra.common.access.levels import Level, Resource
from rostra.common.agent_api import messages
from rostra.common.agent_api.guard import Guard
from rostra.common.model.access import ANONYMOUS_TOKEN
from rostra.common.model.catalog import Node
from rostra.common.model.consistency import Consistency
from rostra.common.model.links import printable
from rostra.common.model.topics import Topic, TopicKind
from rostra.common.model.virtual_nodes import MAX_HEARTBEATS_PER_REPORT, VIRTUAL_PREFIX, virtual_node
from rostra.common.role_clients.agentless import AgentlessClient
from rostra.common.role_clients.calls import OneServer
from rostra.common.rpc.batches.calling import Batches
from rostra.common.rpc.caller import CLIENT, client_addresses
from rostra.common.rpc.hold_time import HOLD_S
from rostra.errors import BadRequest, PermissionDenied
from rostra.v1 import agent_pb2, agentless_pb2, catalog_pb2
from rostra.v1.agentless_pb2_grpc import AgentlessServiceServicer, AgentlessServiceStub
from rostra.v1.common_pb2 import ConnectedReplica

ATTEMPT_S: Final = 2.0
"""How long a follower waits for the leader before it tries again."""
CHANGE_ATTEMPT_S: Final = HOLD_S + 1
"""The same timeout for a write, which may wait in the leader's write queue for up to ``HOLD_S``."""
MAX_REPORT_BYTES: Final = 512
MAX_DELAY_S: Final = 86_400.0


class AgentlessServicer(Servicer, AgentlessServiceServicer):
    """Dispatches by name: a request's oneof field, its response's field and the method of ``Registry`` have the same name."""

    def __init__(self, parts: CatalogParts, registry: Registry, heartbeats: Heartbeats) -> None:
        super().__init__(parts)
        self._registry = registry
        self._heartbeats = heartbeats
        self._to_leader = Batches()

    @in_any_datacenter(AgentlessServiceStub)
    async def ChangeVirtualNode(self, request: agentless_pb2.ChangeVirtualNodeRequest, context: Any) -> Any:
        return await self._dispatch_on_leader(
            "ChangeVirtualNode", _kind(request), request, agentless_pb2.ChangeVirtualNodeResponse, CHANGE_ATTEMPT_S
        )

    @in_any_datacenter(AgentlessServiceStub)
    async def SendHeartbeat(self, request: agentless_pb2.SendHeartbeatRequest, context: Any) -> Any:
        return await self._dispatch_on_leader("SendHeartbeat", "update_ttl", request, agentless_pb2.SendHeartbeatResponse, ATTEMPT_S)

    @in_any_datacenter(AgentlessServiceStub)
    async def GetVirtualNode(self, request: agentless_pb2.GetVirtualNodeRequest, context: Any) -> Any:
        match _kind(request):
            case "list_services":
                view, guard = await self._fresh_view(request)
                return agentless_pb2.GetVirtualNodeResponse(list_services=await messages.list_services(view, guard, request.list_services))
            case "wait_for_service":
                return agentless_pb2.GetVirtualNodeResponse(wait_for_service=await self._wait_for_service(request))
            case kind:  # only the leader has the latest outputs of checks
                return await self._dispatch_on_leader("GetVirtualNode", kind, request, agentless_pb2.GetVirtualNodeResponse, ATTEMPT_S)

    async def ReportReplica(self, request: agentless_pb2.ReportReplicaRequest, context: Any) -> Any:
        replica = request.replica
        if not replica.name or replica.ByteSize() > MAX_REPORT_BYTES:
            raise BadRequest(f"replica must have a name and must not exceed {MAX_REPORT_BYTES} bytes", field="replica")
        if len(request.heartbeats) > MAX_HEARTBEATS_PER_REPORT:
            raise BadRequest(f"the report exceeds the limit of {MAX_HEARTBEATS_PER_REPORT} heartbeats", field="heartbeats")
        return await self._run_on_leader("ReportReplica", request, partial(self._handle_report, request), CHANGE_ATTEMPT_S)

    async def _handle_report(self, request: agentless_pb2.ReportReplicaRequest) -> agentless_pb2.ReportReplicaResponse:
        presence, replica, now = self._heartbeats.presence, request.replica, asyncio.get_running_loop().time()
        name, version = printable(replica.name), printable(replica.version)
        presence.report(ConnectedReplica(name=name, version=version, is_gateway=replica.is_gateway, address=client_addresses()[0]), now)
        response = agentless_pb2.ReportReplicaResponse(takes_heartbeats=True)
        if await self._may_slow_timers():
            # "Pace" means one report a second. While a report that the leader expects is overdue, the leader slows the TTL timers.
            response.expects_pace = request.keeps_pace and bool(self._state.store.virtual.nodes)
            presence.note_pace(name, min(request.delay_ms / 1000, MAX_DELAY_S), now, expects_more=response.expects_pace)
        response.ttl_ms.extend(await self._registry.renew_all(request.heartbeats))
        return response

    async def _may_slow_timers(self) -> bool:
        """Whether the caller may slow down the TTL timers by reporting that its heartbeats are delayed.

        Reaching this port is not enough, because it also accepts agents, and the anonymous token if DNS uses it.
        """
        try:
            caller = await self._access.caller()
        except PermissionDenied:
            return False
        access = self._state.store.access
        token = access.tokens.get(caller.accessor_id.lower()) if caller.accessor_id != ANONYMOUS_TOKEN else None
        # only a secure cluster records its replicas
        is_replica = token is not None and (token.is_replica or access.cluster_secrets is None)
        return is_replica or caller.permissions.allows(Resource.NODE, Level.WRITE, VIRTUAL_PREFIX)

    async def _dispatch_on_leader(self, method: str, kind: str, request: Any, response_type: Any, attempt_s: float) -> Any:
        call = NodeCall(_node(request.client_address), request.header.request_id, getattr(request, "sender_address", ""))

        async def run_locally() -> Any:
            self._heartbeats.presence.note_gateway(asyncio.get_running_loop().time())
            response = response_type(**{kind: await getattr(self._registry, kind)(call, getattr(request, kind))})
            if call.index:
                response.index = call.index
            return response

        return await self._run_on_leader(method, request, run_locally, attempt_s)

    async def _run_on_leader(self, method: str, request: Any, run_locally: Callable[[], Awaitable[Any]], attempt_s: float) -> Any:
        """Calls ``run_locally`` if this server is the leader. Otherwise forwards the request to the leader."""

        async def forward(channel: aio.Channel) -> Any:
            reset_token = CLIENT.set(client_addresses()[0])  # for the leader's audit log
            try:
                return await AgentlessClient(OneServer(channel, self._to_leader)).forward(method, request, attempt_s)
            finally:
                CLIENT.reset(reset_token)

        return await self._leader.run_on_leader(run_locally, forward, timeout_s(request.header))

    async def _fresh_view(self, request: agentless_pb2.GetVirtualNodeRequest) -> tuple[NodeView, Guard]:
        await self._reads.wait(Consistency.DEFAULT, timeout_s(request.header))
        guard = Guard(await self._access.caller())
        return NodeView(self._state.store, _node(request.client_address)), guard

    async def _wait_for_service(self, request: agentless_pb2.GetVirtualNodeRequest) -> agent_pb2.WaitForLocalServiceResponse:
        known = request.wait_for_service.known

        async def read() -> catalog_pb2.Service:
            return messages.read_service(*await self._fresh_view(request), known.id)

        with suppress(TimeoutError):
            async with asyncio.timeout(messages.requested_wait_s(request.wait_for_service)):
                while await read() == known:
                    await self._reads.changed(Consistency.DEFAULT, Topic(TopicKind.SERVICE, known.name))
        return agent_pb2.WaitForLocalServiceResponse(service=await read())


def _kind(request: Any) -> str:
    kind: str | None = request.WhichOneof("request")
    if kind is None:
        raise BadRequest("the request is empty, or its type is not supported by this server", field="request")
    return kind


def _node(client_address: str) -> Node:
    try:
        return virtual_node(client_address)
    except ValueError:
        raise BadRequest("client_address must be the IP address of a host, or empty", field="client_address") from None
