"""Implements MaintenanceService, which sets maintenance mode on any node or service.

The leader authorizes the caller, and passes the request to the node's agent as an "order", without the caller's token. The agent fetches
the order and reports the result through the same service.
"""

import contextlib
import secrets
from typing import Any, Final

from msgspec.structs import asdict, replace

from rostra.catalog.audit.lines import Change
from rostra.catalog.cluster.member_tracker import MemberTracker
from rostra.catalog.core.results import CommandOutcome
from rostra.catalog.discovery.maintenance_orders import MaintenanceOrders
from rostra.catalog.federation.datacenters import in_any_datacenter
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.serving.read_service import timeout_s
from rostra.catalog.serving.servicer import Servicer
from rostra.catalog.store.store import fold
from rostra.catalog.store.visibility import sees_service
from rostra.common.access.caller import Caller
from rostra.common.access.levels import Level, Resource
from rostra.common.agent_api.rules import maintenance_check
from rostra.common.model.authors import AuthorKind, EarlierCheck, client_author
from rostra.common.model.catalog import Deregistration, Node, Registration, Service, maintenance_check_id
from rostra.common.model.changes import CommandGroup
from rostra.common.model.consistency import Consistency
from rostra.common.model.maintenance import MAX_REASON_BYTES, MaintenanceOrder
from rostra.common.model.members import Member, MemberStatus
from rostra.common.model.servers import is_rostra_agent
from rostra.common.model.virtual_nodes import is_virtual
from rostra.common.role_clients.calls import response_of
from rostra.common.role_clients.gossip import GossipClient
from rostra.common.rpc.caller import CLIENT, client_addresses
from rostra.errors import BadRequest, Conflict, NotFound, NotReady, PermissionDenied, RostraError
from rostra.v1 import common_pb2, maintenance_pb2
from rostra.v1.maintenance_pb2_grpc import MaintenanceServiceServicer, MaintenanceServiceStub
from rostra.version import is_too_old, too_old_message

MAX_NAME_CHARACTERS: Final = 4096
ID_BYTES: Final = 16
ATTRIBUTION_TIMEOUT_S: Final = 1.0


class MaintenanceServicer(Servicer, MaintenanceServiceServicer):
    """Serves MaintenanceService. A follower forwards each call to the leader, without retries."""

    def __init__(self, parts: CatalogParts, members: MemberTracker, gossip: GossipClient) -> None:
        super().__init__(parts)
        self._members = members
        self._orders = MaintenanceOrders(gossip.send_user_event, lambda: self._leader.is_here)

    @in_any_datacenter(MaintenanceServiceStub)
    async def OrderMaintenance(self, request: maintenance_pb2.OrderMaintenanceRequest, context: Any) -> Any:
        _validate(request)
        if not self._leader.is_here:
            return await self._forward_to_leader("OrderMaintenance", request, context)
        change = Change("enable" if request.enable else "disable", "maintenance", id=request.service_id, node=request.node)
        with self._audit.record(change, request.header.request_id) as recording:
            caller = await self._fresh_caller(request.header)
            service = self._writable_service(caller, request.node, request.service_id) if request.service_id else None
            if service is None:
                self._require_node(caller, request.node)
            node = self._state.store.node(fold(request.node))
            if node is not None and is_virtual(node):
                recording.outcome = CommandOutcome(await self._write_check(caller, node, service, request))
                return maintenance_pb2.OrderMaintenanceResponse(index=recording.outcome.index)
            node = self._node_with_agent(request.node)
            service_id, name = (service.id, service.name) if service is not None else ("", "")
            order = MaintenanceOrder(secrets.token_bytes(ID_BYTES), service_id, name, request.enable, request.reason)
            # The log index before the agent's change, after which ``_attribute_to_caller`` searches for it.
            index_before = self._state.applied_index
            await self._orders.deliver(node.name, order)
            recording.outcome = CommandOutcome(self._state.applied_index)
        await self._attribute_to_caller(caller, node.name, order, index_before)
        return maintenance_pb2.OrderMaintenanceResponse(index=recording.outcome.index)

    @in_any_datacenter(MaintenanceServiceStub)
    async def FetchMaintenanceOrders(self, request: maintenance_pb2.FetchMaintenanceOrdersRequest, context: Any) -> Any:
        if not self._leader.is_here:
            async with self._leader.until_replaced():
                return await self._forward_to_leader("FetchMaintenanceOrders", request, context)
        self._require_node(await self._reads.caller(request.header), request.node)
        orders = [maintenance_pb2.MaintenanceOrder(**asdict(order)) for order in self._orders.fetch(request.node)]
        return maintenance_pb2.FetchMaintenanceOrdersResponse(orders=orders)

    @in_any_datacenter(MaintenanceServiceStub)
    async def ReportMaintenance(self, request: maintenance_pb2.ReportMaintenanceRequest, context: Any) -> Any:
        if not self._leader.is_here:
            async with self._leader.until_replaced():
                return await self._forward_to_leader("ReportMaintenance", request, context)
        self._require_node(await self._fresh_caller(request.header), request.node)
        self._orders.report(request.node, request.id, request.refusal[:MAX_REASON_BYTES])
        return maintenance_pb2.ReportMaintenanceResponse()

    async def _write_check(
        self, caller: Caller, node: Node, service: Service | None, request: maintenance_pb2.OrderMaintenanceRequest
    ) -> int:
        """Sets maintenance mode on a virtual node, which has no agent to do so. Returns the log index."""
        if service is None:
            raise Conflict(f'nothing was changed on node "{node.name}": virtual nodes do not support maintenance mode; specify a service')
        check = maintenance_check(service.id, request.reason)
        command = (
            Registration(node, skip_node_update=True, checks=(check,))
            if request.enable
            else Deregistration(node.name, check_id=check.check_id)
        )
        return await self._commands.write(command, timeout_s=timeout_s(request.header), author=client_author(caller.accessor_id))

    async def _attribute_to_caller(self, caller: Caller, node: str, order: MaintenanceOrder, after_index: int) -> None:
        """Records on all servers that the agent made its change on the caller's behalf. If that fails, the agent remains the author.

        It finds the change among the recent ones, and writes an empty command whose author refers to it.
        """
        changes, check_id = self._state.changes, maintenance_check_id(order.service_id)
        for effect in changes.of_check(node, check_id, after_index + 1):
            if effect.author.kind is AuthorKind.AGENT and bool(effect.after) == order.enable:
                author = replace(client_author(caller.accessor_id), ordered=EarlierCheck(effect.index, node, check_id))
                with contextlib.suppress(RostraError):
                    await self._commands.write(CommandGroup(()), timeout_s=ATTRIBUTION_TIMEOUT_S, author=author)
                return

    async def _fresh_caller(self, header: common_pb2.RequestHeader) -> Caller:
        """Returns the caller once the state has every acknowledged write. It waits even if access control is off."""
        await self._reads.wait(Consistency.DEFAULT, timeout_s(header))
        return await self._access.caller()

    async def _forward_to_leader(self, method: str, request: Any, context: Any) -> Any:
        stub = MaintenanceServiceStub(await self._leader.get())
        reset_token = CLIENT.set(client_addresses()[0])  # for the audit log of the leader
        try:
            return await response_of(getattr(stub, method)(request, timeout=context.time_remaining()))
        finally:
            CLIENT.reset(reset_token)

    def _require_node(self, caller: Caller, name: str) -> None:
        """Requires write permission on the node. ACL rules are case-sensitive and the catalog is not, so the stored spelling is checked."""
        node = self._state.store.nodes.get(fold(name))
        if not caller.allows(Resource.NODE, Level.WRITE, name if node is None else node.name):
            raise PermissionDenied(caller.refusal(Resource.NODE, Level.WRITE, name))

    def _writable_service(self, caller: Caller, node_name: str, service_id: str) -> Service:
        """Returns the service if the caller may write it. One that the caller may neither write nor see is reported as not found."""
        if not caller.allows_any(Resource.SERVICE, Level.WRITE):
            raise PermissionDenied(caller.refusal(Resource.SERVICE, Level.WRITE, None))
        store = self._state.store
        node, service = store.nodes.get(fold(node_name)), store.services.get((fold(node_name), fold(service_id)))
        if node is not None and service is not None:
            if caller.allows(Resource.SERVICE, Level.WRITE, service.name):
                return service
            if sees_service(caller, node.name, service.name):
                raise PermissionDenied(caller.refusal(Resource.SERVICE, Level.WRITE, service.name))
        raise NotFound(f'No service with ID "{service_id}" on node "{node_name}"')

    def _node_with_agent(self, name: str) -> Node:
        """Returns the node. Raises an error if an order is known to be unable to reach its agent."""
        node, datacenter = self._state.store.nodes.get(fold(name)), self.datacenters.own
        if node is None:
            raise NotFound(f'Unknown node "{name}"')
        if not self._members.is_current:
            raise NotReady("the leader cannot reach its gossip role")
        agents = [each for each in self._members.named(name) if is_rostra_agent(each.tags, datacenter)]
        agent = next((each for each in agents if _may_be_running(each)), None)
        if agent is None:
            why = f"its agent is {agents[0].status.value}" if agents else "it has no running rostra agent"
            raise Conflict(f'nothing was changed on node "{node.name}": {why}')
        if is_too_old(build := agent.tags.get("build", "")):
            raise Conflict(f'nothing was changed on node "{node.name}": {too_old_message("its agent", build)}')
        return node


def _validate(request: maintenance_pb2.OrderMaintenanceRequest) -> None:
    if not request.node:
        raise BadRequest("Missing node name", field="node")
    for field in ("node", "service_id"):
        if len(getattr(request, field)) > MAX_NAME_CHARACTERS:
            raise BadRequest(f"{field} exceeds the limit of {MAX_NAME_CHARACTERS} characters", field=field)
    if len(request.reason.encode()) > MAX_REASON_BYTES:
        raise BadRequest(f"reason exceeds the limit of {MAX_REASON_BYTES} bytes", field="reason")


def _may_be_running(member: Member) -> bool:
    return member.status not in (MemberStatus.FAILED, MemberStatus.LEFT)
