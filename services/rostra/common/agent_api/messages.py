"""Parses the service and check requests of ``AgentService``, and builds its list responses. Agents and virtual nodes (nodes without an
agent) share this code.

``state`` has the node's services and checks, and ``guard`` checks the caller's ACL permissions. A list is built in time slices, so that it
does not block the event loop. Its ``may_hide`` says that ACLs may have filtered it.
"""

from typing import Final

from msgspec.structs import replace

from rostra.common.access.levels import Level, Resource
from rostra.common.agent_api.guard import Guard, NodeState
from rostra.common.filters import CHECK, SERVICE, compile_filter
from rostra.common.loop.time_slices import start_request
from rostra.common.model.catalog import Check, CheckDefinition, HealthStatus, Service
from rostra.common.model.proto import check_to_proto, definition_from_proto, service_to_proto, status_from_proto
from rostra.common.rpc.pages import RAISED_BYTES, Page
from rostra.errors import BadRequest, NotFound
from rostra.v1 import agent_pb2, catalog_pb2

MAX_WAIT_S: Final = 3600.0


def requested_check(message: agent_pb2.LocalCheck) -> Check:
    return Check(
        node="",
        check_id=message.check_id,
        name=message.name,
        status=status_from_proto(message.status),
        notes=message.notes,
        service_id=message.service_id,
        definition=definition_from_proto(message.definition),
    )


def requested_status(request: agent_pb2.UpdateTtlRequest) -> HealthStatus:
    if request.status == catalog_pb2.HEALTH_STATUS_UNSPECIFIED:
        raise BadRequest("status is required: passing, warning or critical", field="status")
    return status_from_proto(request.status)


def requested_wait_s(request: agent_pb2.WaitForLocalServiceRequest) -> float:
    if not request.known.id:
        raise BadRequest("known.id is required", field="known.id")
    return min(request.timeout_ms / 1000, MAX_WAIT_S)


def read_service(state: NodeState, guard: Guard, service_id: str) -> catalog_pb2.Service:
    guard.require_on_service(state, service_id, Level.READ)
    for service in state.listed_services(service_id, ""):
        return service_to_proto(service)
    raise NotFound(f"unknown service ID: {service_id}")


async def list_services(state: NodeState, guard: Guard, request: agent_pb2.ListLocalServicesRequest) -> agent_pb2.ListLocalServicesResponse:
    time_slice = await start_request()
    matches_filter = compile_filter(request.filter, SERVICE) if request.filter else None
    name = request.service_name
    if request.service_id:
        guard.require_on_service(state, request.service_id, Level.READ)
    if name:
        guard.require(Resource.SERVICE, Level.READ, name)

    def to_message_if_visible(service: Service) -> catalog_pb2.Service | None:
        is_listed = name in ("", service.name) and guard.sees_service(service) and (matches_filter is None or matches_filter(service))
        return service_to_proto(service) if is_listed else None

    is_selected = request.service_id or name  # for a specific service, a missing permission is an error
    response = agent_pb2.ListLocalServicesResponse(may_hide=not is_selected and guard.may_hide(Resource.SERVICE))
    services = state.listed_services(request.service_id, request.after)
    page = Page(paged=request.paged, max_bytes=RAISED_BYTES)
    await page.fill(response.services, ((service.id, service) for service in services), to_message_if_visible, time_slice)
    response.next = page.next
    response.more = bool(page.next)
    if request.with_checks and (listed := [service.id for service in response.services]):
        checks = await list_checks(state, guard, agent_pb2.ListLocalChecksRequest(paged=True, concerning=listed))
        if all(map(state.service, listed)):  # a service that has just lost its checks would look healthy
            response.checks.SetInParent()
            response.checks.MergeFrom(checks)
    return response


async def list_checks(state: NodeState, guard: Guard, request: agent_pb2.ListLocalChecksRequest) -> agent_pb2.ListLocalChecksResponse:
    """Lists the visible checks, or those of the services whose IDs are in ``request.concerning``. As in Consul, a reader of these services
    also sees the node's checks, because their health depends on them."""
    time_slice = await start_request()
    matches_filter = compile_filter(request.filter, CHECK) if request.filter else None
    for service_id in request.concerning:
        guard.require_on_service(state, service_id, Level.READ)
    sees_all = any(map(state.service, request.concerning))  # an unknown ID grants nothing

    def to_message_if_visible(check: Check) -> catalog_pb2.Check | None:
        if not (sees_all or guard.sees_check(state, check)) or (matches_filter is not None and not matches_filter(check)):
            return None
        # Headers and arguments may be secret.
        definition = CheckDefinition(interval_s=check.definition.interval_s, timeout_s=check.definition.timeout_s)
        return check_to_proto(replace(check, definition=definition, output="" if request.without_check_outputs else check.output))

    response = agent_pb2.ListLocalChecksResponse(may_hide=not request.concerning and guard.may_hide_checks(state))
    checks = state.listed_checks(request.concerning, request.after)
    page = Page(paged=request.paged, max_bytes=RAISED_BYTES)
    await page.fill(response.checks, ((check.check_id, check) for check in checks), to_message_if_visible, time_slice)
    response.next = page.next
    response.more = bool(page.next)
    return response
