"""Implements CatalogService: reads and writes of nodes, services and checks, the watch of a service, and operator requests.

The operator requests cover autopilot, the Raft servers, datacenters, gossip keys, coordinates and user events. The servicer authorizes each
call, and converts between proto and domain types. ``may_hide`` in a response says that records may have been omitted for lack of
permissions.

User events are broadcast by a catalog, not by the agent that receives the request. This lets the servers check permissions and target
another datacenter.
"""

from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import aclosing
from typing import Any, Final

from msgspec.structs import replace

from rostra.catalog.audit.audit_log import Recording
from rostra.catalog.audit.lines import Change
from rostra.catalog.authorization.agreement import ServerAgreement
from rostra.catalog.cluster.autopilot import Autopilot
from rostra.catalog.core.results import CommandOutcome
from rostra.catalog.discovery import reads as queries
from rostra.catalog.discovery.lists import CatalogLists
from rostra.catalog.discovery.record_lists import RecordLists, check_near
from rostra.catalog.discovery.service_views import ServiceViews, StoreReader
from rostra.catalog.discovery.wan_keys import mirror_key_change, mirror_wan_key_change
from rostra.catalog.federation.datacenters import by_distance, in_any_datacenter, stream_in_any_datacenter
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.serving.read_service import timeout_s
from rostra.catalog.serving.servicer import Servicer
from rostra.catalog.store.store import fold
from rostra.common.access.caller import Caller
from rostra.common.access.hiding import may_hide, may_hide_instances
from rostra.common.access.levels import Level, Resource
from rostra.common.access.operations import GossipOperation
from rostra.common.filters import CHECK, SERVICE, SUMMARY, Predicate, Schema, compile_filter, schemas_of
from rostra.common.filters.events import check_event
from rostra.common.model.access_rules import is_uuid
from rostra.common.model.consistency import Consistency
from rostra.common.model.events import VERSION, encode_event
from rostra.common.model.members import Member
from rostra.common.model.proto import (
    autopilot_change_from_proto,
    autopilot_state_to_proto,
    coordinate_update_from_proto,
    deregistration_from_proto,
    event_from_proto,
    registration_from_proto,
    status_from_proto,
)
from rostra.common.model.proto_coordinates import coordinate_to_proto
from rostra.common.model.topics import ANY_CHECKS, NODES, SERVICES, SERVICES_WITH_INSTANCES, Topic, TopicKind
from rostra.common.role_clients.catalog import CatalogClient
from rostra.common.role_clients.consensus import ConsensusClient, RaftMember, configuration_to_proto
from rostra.common.role_clients.gossip import WAN, GossipClient, KeyAction
from rostra.common.rpc.hold_time import HOLD_S
from rostra.common.telemetry.dns_names import warn_about_dns_names
from rostra.errors import BadRequest
from rostra.v1 import catalog_pb2, catalog_pb2_grpc, common_pb2, gossip_pb2
from rostra.v1.catalog_pb2_grpc import CatalogServiceStub
from rostra.views.instances.responses import watch_responses
from rostra.views.instances.selected import Selection, service_topic

LEADER_TIMEOUT_S: Final = 2.0
MAX_MEMBER_CHARACTERS: Final = 1024
_KEYRING_CHANGES: Final = {
    GossipOperation.INSTALL_KEY: Change("install", "gossip key"),
    GossipOperation.USE_KEY: Change("use", "gossip key"),
    GossipOperation.REMOVE_KEY: Change("remove", "gossip key"),
}


class CatalogServicer(Servicer, catalog_pb2_grpc.CatalogServiceServicer):
    """Serves CatalogService."""

    def __init__(
        self, parts: CatalogParts, autopilot: Autopilot, consensus: ConsensusClient, gossip: GossipClient, agreement: ServerAgreement | None
    ) -> None:
        super().__init__(parts)
        self._agreement = agreement
        self._consensus = consensus
        self._gossip = gossip
        self._autopilot = autopilot
        self._schemas = schemas_of(parts.datacenters.own)
        self._service_views = ServiceViews(parts)
        self._lists = CatalogLists(lambda: self._state.store)
        self._records = RecordLists(lambda: self._state.store, parts.driver.publications, parts.datacenters.node_coordinates)

    @in_any_datacenter(CatalogServiceStub)
    async def Register(self, request: catalog_pb2.RegisterRequest, context: Any) -> catalog_pb2.RegisterResponse:
        registration = registration_from_proto(request.registration)
        index = await self._writes.write(registration, request.header)
        warn_about_dns_names(registration.service)
        return catalog_pb2.RegisterResponse(index=index)

    @in_any_datacenter(CatalogServiceStub)
    async def Deregister(self, request: catalog_pb2.DeregisterRequest, context: Any) -> catalog_pb2.DeregisterResponse:
        index = await self._writes.write(deregistration_from_proto(request.deregistration), request.header)
        return catalog_pb2.DeregisterResponse(index=index)

    async def ListDatacenters(self, request: catalog_pb2.ListDatacentersRequest, context: Any) -> catalog_pb2.ListDatacentersResponse:
        if request.wan_pool:
            return await self._wan_pool()
        found = await self.datacenters.list()
        known = [
            catalog_pb2.Datacenter(name=each.name, servers=each.servers, link_id=each.link_id, link_state=each.link_state) for each in found
        ]
        return catalog_pb2.ListDatacentersResponse(datacenters=[each.name for each in found], known=known)

    async def _wan_members(self) -> Sequence[Member]:
        return (await self._gossip.list_members(WAN))[0] if WAN in (await self._gossip.get_status()).pools else ()

    async def _wan_pool(self) -> catalog_pb2.ListDatacentersResponse:
        status, own = await self._gossip.get_status(), self.datacenters.own
        members = await self._wan_members()
        coordinates = await self._gossip.list_coordinates(WAN) if members else {}
        response = catalog_pb2.ListDatacentersResponse()
        for each in by_distance(own, f"{status.identity.name}.{own}", members, coordinates):
            response.datacenters.append(each.name)
            response.known.add(name=each.name, servers=each.servers)
        for name, coordinate in coordinates.items():
            response.coordinates.add(name=name, coordinate=coordinate_to_proto(coordinate))
        return response

    @in_any_datacenter(CatalogServiceStub)
    async def GetAutopilot(self, request: catalog_pb2.GetAutopilotRequest, context: Any) -> catalog_pb2.GetAutopilotResponse:
        (await self._reads.caller(request.header)).require(Resource.OPERATOR, Level.READ)
        if self._leader.is_here:  # only the leader knows the state of the servers
            return autopilot_state_to_proto(await self._autopilot.state())
        async with self._leader.until_replaced():
            return autopilot_state_to_proto(await CatalogClient(await self._leader.get()).get_autopilot(LEADER_TIMEOUT_S))

    @in_any_datacenter(CatalogServiceStub)
    async def SetAutopilot(self, request: catalog_pb2.SetAutopilotRequest, context: Any) -> catalog_pb2.SetAutopilotResponse:
        index = await self._writes.write(autopilot_change_from_proto(request.change), request.header)
        return catalog_pb2.SetAutopilotResponse(index=index)

    @in_any_datacenter(CatalogServiceStub)
    async def GetServers(self, request: catalog_pb2.GetServersRequest, context: Any) -> catalog_pb2.GetServersResponse:
        consistency = Consistency.DEFAULT if request.from_leader else Consistency.STALE
        (await self._reads.caller(request.header, consistency)).require(Resource.OPERATOR, Level.READ)
        found = await self._consensus.get_configuration(from_leader=request.from_leader)
        return catalog_pb2.GetServersResponse(servers=configuration_to_proto(found))

    @in_any_datacenter(CatalogServiceStub)
    async def RemoveServer(self, request: catalog_pb2.RemoveServerRequest, context: Any) -> catalog_pb2.RemoveServerResponse:
        with self._audit.record(Change("remove", "server", id=request.id.node_id), request.header.request_id) as recording:
            (await self._reads.caller(request.header)).require(Resource.OPERATOR, Level.WRITE)
            if not request.id.node_id:
                raise BadRequest("Missing node ID", field="id.node_id")
            index = await self._consensus.remove(RaftMember(request.id.node_id, request.id.store_id, "", "", voter=False))
            recording.outcome = CommandOutcome(index)
        return catalog_pb2.RemoveServerResponse(index=index)

    @in_any_datacenter(CatalogServiceStub)
    async def HandOverLeadership(
        self, request: catalog_pb2.HandOverLeadershipRequest, context: Any
    ) -> catalog_pb2.HandOverLeadershipResponse:
        with self._audit.record(Change("transfer", "leadership", id=request.node_id), request.header.request_id) as recording:
            (await self._reads.caller(request.header)).require(Resource.OPERATOR, Level.WRITE)
            leader = await self._consensus.transfer_leadership(request.node_id)
            recording.outcome = CommandOutcome(self._state.applied_index)
        return catalog_pb2.HandOverLeadershipResponse(leader=leader)

    @in_any_datacenter(CatalogServiceStub)
    async def AuthorizeOperation(
        self, request: catalog_pb2.AuthorizeOperationRequest, context: Any
    ) -> catalog_pb2.AuthorizeOperationResponse:
        """Checks, and audits, whether the caller may perform a gossip operation. The agent then performs it itself."""
        operation = _operation(request)
        if self._agreement is not None:  # a catalog that has just started does not know yet whether the cluster uses ACLs
            await self._agreement.wait_until_queried(min(timeout_s(request.header) or HOLD_S, HOLD_S))
        change = (
            Change("force-leave", "member", request.member) if operation is GossipOperation.FORCE_LEAVE else _KEYRING_CHANGES.get(operation)
        )
        with Recording() if change is None else self._audit.record(change, request.header.request_id) as recording:
            (await self._reads.caller_despite_outage(request.header)).require(*operation.required_permission)
            recording.outcome = CommandOutcome(0)
        return catalog_pb2.AuthorizeOperationResponse()

    @in_any_datacenter(CatalogServiceStub)
    async def MirrorKeyChange(self, request: catalog_pb2.MirrorKeyChangeRequest, context: Any) -> catalog_pb2.MirrorKeyChangeResponse:
        """Applies a gossip key change that was made in the LAN pool to the WAN pool. Without an action, only counts the WAN members."""
        (await self._reads.caller_despite_outage(request.header)).require(Resource.KEYRING, Level.WRITE)
        if not request.action:
            return catalog_pb2.MirrorKeyChangeResponse(result=gossip_pb2.ChangeKeyResponse(members=len(await self._wan_members())))
        done = await mirror_key_change(self._gossip, _key_action(request.action), request.key_digest, request.relay_factor)
        result = gossip_pb2.ChangeKeyResponse(members=done.members, responses=done.responses, errors=done.errors)
        return catalog_pb2.MirrorKeyChangeResponse(result=result)

    @in_any_datacenter(CatalogServiceStub)
    async def MirrorWanKeyChange(
        self, request: catalog_pb2.MirrorWanKeyChangeRequest, context: Any
    ) -> catalog_pb2.MirrorWanKeyChangeResponse:
        """Applies a gossip key change that was made in the WAN pool to this datacenter's LAN pool."""
        action = _key_action(request.action)
        with self._audit.record(Change(action.name.lower(), "gossip key"), request.header.request_id) as recording:
            (await self._reads.caller_despite_outage(request.header)).require(Resource.KEYRING, Level.WRITE)
            done = await mirror_wan_key_change(self._gossip, action, request.key_digest, request.relay_factor)
            recording.outcome = CommandOutcome(0)
        result = gossip_pb2.ChangeKeyResponse(members=done.members, responses=done.responses, errors=done.errors)
        return catalog_pb2.MirrorWanKeyChangeResponse(result=result)

    @in_any_datacenter(CatalogServiceStub)
    async def UpdateCoordinate(self, request: catalog_pb2.UpdateCoordinateRequest, context: Any) -> catalog_pb2.UpdateCoordinateResponse:
        index = await self._writes.write(coordinate_update_from_proto(request.update), request.header)
        return catalog_pb2.UpdateCoordinateResponse(index=index)

    @in_any_datacenter(CatalogServiceStub)
    async def ListNodeCoordinates(
        self, request: catalog_pb2.ListNodeCoordinatesRequest, context: Any
    ) -> catalog_pb2.ListNodeCoordinatesResponse:
        caller = await self._reads.caller(request.header, Consistency.STALE)
        # ``told_only`` selects the coordinates that were set with UpdateCoordinate, without those from gossip.
        member_coordinates = {} if request.told_only else await self.datacenters.node_coordinates()
        return await self._lists.coordinates(request, caller, member_coordinates)

    @in_any_datacenter(CatalogServiceStub)
    async def FireEvent(self, request: catalog_pb2.FireEventRequest, context: Any) -> catalog_pb2.FireEventResponse:
        event = replace(event_from_proto(request.event), version=VERSION)
        check_event(event)
        with self._audit.record(Change("fire", "event", event.name), request.header.request_id) as recording:
            (await self._reads.caller_despite_outage(request.header)).require(Resource.EVENT, Level.WRITE, event.name)
            ltime = await self._gossip.send_user_event(*encode_event(event))
            recording.outcome = CommandOutcome(self._state.applied_index)
        return catalog_pb2.FireEventResponse(ltime=ltime)

    @in_any_datacenter(CatalogServiceStub)
    async def ListNodes(self, request: catalog_pb2.ListNodesRequest, context: Any) -> bytes:
        check_near(request)
        wanted = _compile_filter(request.options, self._schemas.node)
        meta, caller = await self._read(request.header, request.options, lambda: (NODES,))
        meta.may_hide = may_hide(caller, Resource.NODE)
        return await self._records.nodes(request, meta, caller, wanted)

    @in_any_datacenter(CatalogServiceStub)
    async def ListServices(self, request: catalog_pb2.ListServicesRequest, context: Any) -> catalog_pb2.ListServicesResponse:
        wanted = _compile_filter(request.options, SUMMARY)
        topics = (SERVICES, SERVICES_WITH_INSTANCES, NODES) if request.node_meta else (SERVICES,)
        meta, caller = await self._read(request.header, request.options, lambda: topics)
        meta.may_hide = may_hide_instances(caller) if request.node_meta else may_hide(caller, Resource.SERVICE)
        return await self._lists.services(request, meta, caller, wanted)

    @in_any_datacenter(CatalogServiceStub)
    async def ListServiceInstances(self, request: catalog_pb2.ListServiceInstancesRequest, context: Any) -> bytes:
        check_near(request)
        topic, wanted = service_topic(request), _compile_filter(request.options, self._schemas.instance)
        meta, caller = await self._read(request.header, request.options, lambda: (topic,))
        meta.may_hide = may_hide_instances(caller, service=request.service)
        return await self._records.instances(request, meta, caller, wanted)

    @stream_in_any_datacenter(CatalogServiceStub)
    async def WatchServiceInstances(self, request: catalog_pb2.WatchServiceInstancesRequest, context: Any) -> AsyncIterator[Any]:
        reader, selection = StoreReader(self._service_views, request), Selection.of(request, self._schemas.instance)
        await self._reads.wait(reader.consistency, timeout_s(request.header))
        responses = watch_responses(reader, selection, in_parts=request.in_parts)
        async with self._reads.notify_on_change(reader.changed, reader.topic), aclosing(responses):
            async for response in responses:
                yield response

    @in_any_datacenter(CatalogServiceStub)
    async def ListNodeServices(self, request: catalog_pb2.ListNodeServicesRequest, context: Any) -> catalog_pb2.ListNodeServicesResponse:
        if not request.node:
            raise BadRequest("Missing node name", field="node")
        wanted = _compile_filter(request.options, SERVICE)

        def topics() -> Sequence[Topic]:
            node = queries.find_node(self._state.store, request.node)
            topic = Topic(TopicKind.NODE, fold(request.node if node is None else node.name))
            return (topic, NODES) if node is None and is_uuid(request.node) else (topic,)  # an ID has no topic of its own

        meta, caller = await self._read(request.header, request.options, topics)
        meta.may_hide = may_hide_instances(caller, node=request.node)
        return await self._lists.node_services(request, meta, caller, wanted)

    @in_any_datacenter(CatalogServiceStub)
    async def ListChecks(self, request: catalog_pb2.ListChecksRequest, context: Any) -> bytes:
        check_near(request)
        wanted = _compile_filter(request.options, CHECK)
        match request.WhichOneof("scope"):
            case "node":
                topics: Sequence[Topic] = (Topic(TopicKind.NODE, fold(request.node)),)
            case "service":
                topics = (Topic(TopicKind.SERVICE, fold(request.service)),)
            case "state":
                name = status_from_proto(request.state).value if request.state else "any"
                topics = (Topic(TopicKind.CHECKS, name), *((NODES,) if request.node_meta else ()))
            case _:
                raise BadRequest("a node, a service or a state is required", field="scope")
        meta, caller = await self._read(request.header, request.options, lambda: topics)
        meta.may_hide = may_hide_instances(caller, node=request.node, service=request.service)
        return await self._records.checks(request, meta, caller, wanted)

    @in_any_datacenter(CatalogServiceStub)
    async def ListInventory(self, request: catalog_pb2.ListInventoryRequest, context: Any) -> catalog_pb2.ListInventoryResponse:
        wanted = _compile_filter(request.options, self._schemas.instance)
        meta, caller = await self._read(request.header, request.options, lambda: (SERVICES_WITH_INSTANCES, NODES, ANY_CHECKS))
        meta.may_hide = may_hide_instances(caller)
        return await self._lists.inventory(request, meta, caller, wanted)

    @in_any_datacenter(CatalogServiceStub)
    async def GetUsage(self, request: catalog_pb2.GetUsageRequest, context: Any) -> catalog_pb2.GetUsageResponse:
        if request.options.wait_index:  # deny an unauthorized caller before the wait, too
            (await self._reads.caller(request.header, Consistency.STALE)).require(Resource.OPERATOR, Level.READ)
        meta, caller = await self._read(request.header, request.options, lambda: (SERVICES_WITH_INSTANCES, NODES))
        caller.require(Resource.OPERATOR, Level.READ)
        store = self._state.store
        return catalog_pb2.GetUsageResponse(
            nodes=len(store.nodes),
            services=len(store.name_uses),
            instances=len(store.services),
            ordinary_instances=store.usage.ordinary,
            mesh_instances=store.usage.mesh(),
            meta=meta,
        )

    async def _read(
        self, header: common_pb2.RequestHeader, options: common_pb2.ReadOptions, topics: Callable[[], Sequence[Topic]]
    ) -> tuple[common_pb2.ReadMeta, Caller]:
        """Waits until the state is fresh enough and, for a blocking query, has changed. Returns the response's metadata and the caller.

        The calling method must read the state before its next await, so that the response is not older than its metadata says.
        """
        meta = await self._reads.wait_for_change(options, timeout_s(header), topics, lambda: queries.last_change(self._state, topics()))
        return meta, await self._access.caller()


def _key_action(number: int) -> KeyAction:
    if number not in {action.value for action in KeyAction}:
        raise BadRequest(f"action {number} is not supported by this server", field="action")
    return KeyAction(number)


def _operation(request: catalog_pb2.AuthorizeOperationRequest) -> GossipOperation:
    if len(request.member) > MAX_MEMBER_CHARACTERS:
        raise BadRequest(f"the member name exceeds the limit of {MAX_MEMBER_CHARACTERS} characters", field="member")
    try:
        return GossipOperation(request.operation)
    except ValueError:
        raise BadRequest(f"operation {request.operation} is not supported by this server", field="operation") from None


def _compile_filter(options: common_pb2.ReadOptions, schema: Schema) -> Predicate | None:
    """Returns the compiled filter expression, or None if the request has none. Raises ``BadRequest`` if it is invalid."""
    return compile_filter(options.filter, schema) if options.filter else None
