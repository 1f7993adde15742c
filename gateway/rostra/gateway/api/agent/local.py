"""The services and checks of this node in ``/v1/agent``. https://developer.hashicorp.com/consul/api-docs/agent/service and …/check"""

import asyncio
import hashlib
import random
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import islice
from typing import Final

import msgspec

from rostra.common.access.hiding import may_hide, may_hide_instances
from rostra.common.access.levels import Resource
from rostra.common.filters import CHECK, SERVICE, compile_filter
from rostra.common.loop.time_slices import CHECK_EVERY, start_request
from rostra.common.model.catalog import NODE_MAINTENANCE, SERVICE_MAINTENANCE, Check, HealthStatus, Service
from rostra.errors import NO_TTL, Conflict, NotFound, NoTtl
from rostra.gateway.api.base.endpoint_group import EndpointGroup
from rostra.gateway.api.base.permissions import READ, SEE_SERVICES, WRITE_NODE, WRITE_SERVICE, On, Requirement
from rostra.gateway.api.base.route import OLD_SERVERS, TENANCY_CHECKS, UNKNOWN_NAME, RateLimiting, Route
from rostra.gateway.api.discovery.payloads import AgentCheckBody, AgentServiceBody, TtlBody
from rostra.gateway.api.discovery.records import (
    AgentHealthCheckRecord,
    AgentServiceRecord,
    agent_check_record,
    agent_health_check_record,
    agent_service_record,
)
from rostra.gateway.api.discovery.registrations import agent_service, check_status, local_check
from rostra.gateway.http.bodies import decode_body
from rostra.gateway.http.encoding import encode_json
from rostra.gateway.http.request import Request, optional_flag, prefers_text, required_flag
from rostra.gateway.http.response import DONE, VARY, HttpError, HttpResponse, StreamedResponse, filtered_if, header_text
from rostra.gateway.reads.reads import JITTER_FRACTION

HEALTH_CODES: Final = {"passing": 200, "warning": 429, "critical": 503, "maintenance": 503}
"""The HTTP status for each aggregated health status, from best to worst."""
HEALTH_STATUSES: Final = {
    404: "The service does not exist.",
    429: "The service is in the warning state, or a limit was reached.",
    503: "The service is critical or in maintenance.",
}
"""The statuses of ``/v1/agent/health/service/…`` that report a result rather than an error."""
REPLICA_ERRORS: Final = {409: "The ID belongs to another instance, or the name of the virtual node is already in use.", **OLD_SERVERS}


class HealthRecord(msgspec.Struct, rename="pascal"):
    """``/v1/agent/health/service/…``."""

    aggregated_status: str
    service: AgentServiceRecord | None
    checks: list[AgentHealthCheckRecord] | None


class RefusedRecord(msgspec.Struct, rename="pascal", kw_only=True):
    """An item of ``/v1/agent/refused``: a check or service that could not be registered. If both IDs are empty, it is the node itself."""

    service_id: str = msgspec.field(name="ServiceID")
    service_name: str
    check_id: str = msgspec.field(name="CheckID")
    source: str
    reason: str
    advice: str


class LocalEndpoints(EndpointGroup):
    """The endpoints for this node's services and checks. Their blocking queries count towards the gateway's limit on blocking queries."""

    def routes(self) -> Sequence[Route]:
        return [self._on_virtual_node(route) for route in self._routes()]

    def _on_virtual_node(self, route: Route) -> Route:
        """Adapts a route for a *replica*, which is a gateway without a node. There, "this node" means a *virtual node*: a catalog node
        without an agent, which the servers keep for each client address."""
        replica = self._backends.replica
        if replica is None:
            return route

        async def handle(request: Request) -> HttpResponse | StreamedResponse:
            replica.note_client(request.client, request.headers)
            try:
                return await route.handle(request)
            except Conflict as error:
                raise HttpError(409, str(error)) from None

        # At a replica, each PUT is a write to the servers, and so uses the write queue. Heartbeats are exempt.
        is_queued = route.method == "PUT" and route.handle not in (self.check_pass, self.check_warn, self.check_fail, self.check_update)
        # There is no version, because the response depends on the client's address.
        return msgspec.structs.replace(route, handle=handle, is_queued=is_queued, errors={**route.errors, **REPLICA_ERRORS}, version=None)

    def _routes(self) -> Sequence[Route]:
        route = partial(Route, checks=TENANCY_CHECKS, rated=RateLimiting.NEVER)
        health = partial(route, parameters=("format",), result_statuses=HEALTH_STATUSES, version=self._versions.local_health)
        check = partial(route, permissions=(WRITE_NODE, WRITE_SERVICE))  # for a check of the node, or of a service
        heartbeat = partial(check, errors=UNKNOWN_NAME)
        read_service = (Requirement(Resource.SERVICE, READ, On.BODY_OR_RECORD),)
        return [
            route("GET", "/v1/agent/services", "Lists this node's services.", self.services, (SEE_SERVICES,), ("filter",),
                  version=self._versions.local_services),
            route("GET", "/v1/agent/service/{service}", "Shows a service of this node.", self.service, read_service, ("hash", "wait"),
                  errors=UNKNOWN_NAME, version=self._versions.local_services),
            health("GET", "/v1/agent/health/service/id/{service}", "Shows the health of a service.", self.health_by_id, read_service),
            health("GET", "/v1/agent/health/service/name/{service}", "Shows the health of all services with a name.", self.health_by_name,
                   (Requirement(Resource.SERVICE, READ, On.PATH),)),
            route("PUT", "/v1/agent/service/register", "Registers a service of this node.", self.register_service, (WRITE_SERVICE,),
                  ("replace-existing-checks",), body=AgentServiceBody),
            route("PUT", "/v1/agent/service/deregister/{service}", "Deregisters a service of this node.", self.deregister_service,
                  (WRITE_SERVICE,)),
            route("PUT", "/v1/agent/service/maintenance/{service}", "Enables or disables maintenance mode for a service.",
                  self.service_maintenance, (WRITE_SERVICE,), ("enable", "reason"), needs_one_of=("enable",), errors=UNKNOWN_NAME),
            route("GET", "/v1/agent/checks", "Lists this node's checks.", self.checks,
                  (Requirement(Resource.NODE, READ, On.AGENT, hides=True), SEE_SERVICES), ("filter",), version=self._versions.local_checks),
            route("GET", "/v1/agent/refused", "Lists what this node could not register, and why.", self.refused,
                  (Requirement(Resource.NODE, READ, On.AGENT, hides=True), SEE_SERVICES), ("service",)),
            check("PUT", "/v1/agent/check/register", "Registers a check of this node.", self.register_check, body=AgentCheckBody),
            check("PUT", "/v1/agent/check/deregister/{check}", "Deregisters a check of this node.", self.deregister_check),
            heartbeat("PUT", "/v1/agent/check/pass/{check}", "Sets a TTL check to passing.", self.check_pass, parameters=("note",)),
            heartbeat("PUT", "/v1/agent/check/warn/{check}", "Sets a TTL check to warning.", self.check_warn, parameters=("note",)),
            heartbeat("PUT", "/v1/agent/check/fail/{check}", "Sets a TTL check to critical.", self.check_fail, parameters=("note",)),
            heartbeat("PUT", "/v1/agent/check/update/{check}", "Sets the status and output of a TTL check.", self.check_update,
                      body=TtlBody),
        ]  # fmt: skip

    async def services(self, request: Request) -> HttpResponse:
        text = request.parameters.get("filter")
        wanted = compile_filter(text, SERVICE) if text else None
        services = await self._backends.agent.list_services()
        shown = (agent_service_record(service, self._settings.datacenter) for service in services if wanted is None or wanted(service))
        hides = may_hide(request.permissions.caller, Resource.SERVICE)
        return await self._object_by_id(request, ((record.id, record) for record in shown), hides=hides)

    async def checks(self, request: Request) -> HttpResponse:
        text = request.parameters.get("filter")
        wanted = compile_filter(text, CHECK) if text else None
        checks = await self._backends.agent.list_checks()
        shown = (agent_check_record(check) for check in checks if wanted is None or wanted(check))
        hides = may_hide_instances(request.permissions.caller, node=self._settings.node_name)
        return await self._object_by_id(request, ((record.check_id, record) for record in shown), hides=hides)

    async def refused(self, request: Request) -> HttpResponse:
        service = request.parameters.get("service")
        entries = await self._backends.agent.list_refused(service)
        hides = may_hide_instances(request.permissions.caller, node=self._settings.node_name, service=service)
        return self._json(request, [RefusedRecord(**msgspec.structs.asdict(entry)) for entry in entries], filtered_if(hides))

    async def _object_by_id(self, request: Request, records: Iterator[tuple[str, msgspec.Struct]], *, hides: bool) -> HttpResponse:
        """Returns a JSON object of records keyed by ID; ``records`` must be sorted by ID. Encoding yields to the event loop regularly,
        because an agent may have thousands. ``hides`` is whether ACLs may have filtered the records."""
        time_slice, parts = await start_request(), []
        while part := dict(islice(records, CHECK_EVERY)):
            parts.append(encode_json(part)[1:-1])
            if time_slice.is_over():
                await time_slice.next()
        return self._encoded(request, b"{" + b",".join(parts) + b"}", filtered_if(hides))

    async def service(self, request: Request) -> HttpResponse:
        """Blocks until the hash of the service differs from the given one
        (https://developer.hashicorp.com/consul/api-docs/features/blocking#hash-based-blocking-queries)."""
        known, options = request.parameters.get("hash"), self._options(request)
        service = next(iter(await self._backends.agent.list_services(service_id=request.tail) if request.tail else ()), None)
        if service is None:
            raise _unknown(request.tail)
        record = self._record_with_hash(service)
        if record.content_hash == known:
            with self._query_slots:
                record = await self._wait_for_change(service, known, options.wait_s * (1 + random.random() * JITTER_FRACTION))
        return self._json(request, record, ((b"X-Consul-Contenthash", str(record.content_hash).encode()),))

    async def _wait_for_change(self, service: Service, known: str, wait_s: float) -> AgentServiceRecord:
        """Returns the service as soon as its hash differs from ``known``, or when ``wait_s`` has passed."""
        loop = asyncio.get_running_loop()
        end = loop.time() + wait_s
        while (record := self._record_with_hash(service)).content_hash == known and (left_s := end - loop.time()) > 0:
            try:
                service = await self._backends.agent.wait_for_service(service, left_s)
            except NotFound:
                raise _unknown(service.id) from None
        return record

    def _record_with_hash(self, service: Service) -> AgentServiceRecord:
        record = agent_service_record(service, self._settings.datacenter)
        record.content_hash = content_hash(record)
        return record

    async def health_by_id(self, request: Request) -> HttpResponse:
        """Reports a service's health as the HTTP status 200, 429 or 503. With ``format=text`` or ``Accept: text/plain`` the body is one
        word."""
        if not request.tail:
            raise HttpError(400, "Bad request: Missing serviceID")
        found = await self._health(service_id=request.tail)
        if not found:
            return self._health_response(request, HealthRecord("critical", None, None), 404, f"ServiceId {request.tail} not found")
        status = found[0].aggregated_status
        return self._health_response(request, found[0], HEALTH_CODES[status], status)

    async def health_by_name(self, request: Request) -> HttpResponse:
        """Reports the health of all services with this name. The HTTP status is that of the least healthy one."""
        if not request.tail:
            raise HttpError(400, "Bad request: Missing service Name")
        found = await self._health(name=request.tail)
        if not found:
            return self._health_response(request, [], 404, f"ServiceName {request.tail} Not Found")
        worst = max((health.aggregated_status for health in found), key=list(HEALTH_CODES).index)
        return self._health_response(request, found, HEALTH_CODES[worst], worst)

    async def _health(self, *, service_id: str = "", name: str = "") -> list[HealthRecord]:
        """Returns the services, each with its own checks and those of the node."""
        services, checks = await self._backends.agent.list_with_checks(service_id=service_id, name=name)
        if services and checks is None:
            checks = await self._backends.agent.list_checks(concerning=[service.id for service in services])
            if {service.id for service in services} - {check.service_id for check in checks}:  # it may have been deregistered meanwhile
                remaining = {service.id for service in await self._backends.agent.list_services(service_id=service_id, name=name)}
                services = [service for service in services if service.id in remaining]
        by_service: dict[str, list[Check]] = {}
        for check in checks or ():
            by_service.setdefault(check.service_id, []).append(check)
        found = []
        for service in services:
            relevant = sorted(by_service.get(service.id, []) + by_service.get("", []), key=lambda check: check.check_id)
            checks_shown = [agent_health_check_record(check) for check in relevant]
            found.append(HealthRecord(aggregated(relevant), agent_service_record(service, self._settings.datacenter), checks_shown))
        return found

    def _health_response(self, request: Request, value: object, code: int, reason: str) -> HttpResponse:
        headers = ((b"X-Consul-Reason", header_text(reason)),)
        if request.parameters.get("format") == "text" or prefers_text(request.headers):
            return HttpResponse(code, ((b"Content-Type", b"text/plain"), VARY, *headers), reason.encode())
        return self._json(request, value, headers, status=code)

    async def register_service(self, request: Request) -> HttpResponse:
        body = decode_body(request.body, AgentServiceBody)
        service, checks = agent_service(body)
        replace = optional_flag(request.parameters, "replace-existing-checks")
        await self._backends.agent.register_service(service, checks, replace_existing_checks=replace, token=body.token)
        return DONE

    async def deregister_service(self, request: Request) -> HttpResponse:
        """Deregisters a service. Returns 200 also for an unknown one, because Consul documents that as a no-op."""
        if not request.tail:
            raise HttpError(400, "ServiceID missing")
        try:
            await self._backends.agent.deregister_service(request.tail)
        except NotFound:
            return HttpResponse(headers=((b"X-Rostra-Not-Registered", b"true"),))
        return DONE

    async def service_maintenance(self, request: Request) -> HttpResponse:
        if not request.tail:
            raise HttpError(400, "Missing service ID")
        enable = required_flag(request.parameters, "enable")
        try:
            await self._backends.agent.set_maintenance(enable, request.parameters.get("reason"), request.tail)
        except NotFound:
            raise HttpError(404, f'No service registered with ID "{request.tail}"') from None
        return DONE

    async def register_check(self, request: Request) -> HttpResponse:
        body = decode_body(request.body, AgentCheckBody)
        if not body.name:
            raise HttpError(400, "Missing check name")
        try:
            await self._backends.agent.register_check(local_check(body, "Bad check status"), token=body.token)
        except NotFound:
            raise HttpError(400, f'ServiceID "{body.service_id}" does not exist') from None
        return DONE

    async def deregister_check(self, request: Request) -> HttpResponse:
        """Deregisters a check. Returns 200 also for an unknown one, because Consul documents that as a no-op."""
        if not request.tail:
            raise HttpError(400, "CheckID missing")
        with suppress(NotFound):
            await self._backends.agent.deregister_check(request.tail)
        return DONE

    async def check_pass(self, request: Request) -> HttpResponse:
        return await self._update(request.tail, HealthStatus.PASSING, request.parameters.get("note"))

    async def check_warn(self, request: Request) -> HttpResponse:
        return await self._update(request.tail, HealthStatus.WARNING, request.parameters.get("note"))

    async def check_fail(self, request: Request) -> HttpResponse:
        return await self._update(request.tail, HealthStatus.CRITICAL, request.parameters.get("note"))

    async def check_update(self, request: Request) -> HttpResponse:
        body = decode_body(request.body, TtlBody)
        return await self._update(request.tail, check_status(body.status), body.output)

    async def _update(self, check_id: str, status: HealthStatus, output: str) -> HttpResponse:
        """Updates a TTL check. For an unknown check, the status and text are Consul's, because applications register again when they see
        them."""
        try:
            await self._backends.agent.update_ttl(check_id, status, output)
        except NotFound as error:
            is_unknown = not isinstance(error, NoTtl)
            if is_unknown and self._settings.unknown_check_is_404:
                raise HttpError(404, f'Unknown check ID "{check_id}". Ensure that the check ID is passed, not the check name.') from None
            if is_unknown and self._backends.acl is not None:  # Consul has another text with access control
                raise HttpError(500, f'Unknown check "{check_id}"') from None
            raise HttpError(500, f'CheckID "{check_id}" {NO_TTL}') from None
        return DONE


def aggregated(checks: Sequence[Check]) -> str:
    """Returns the worst status of the checks. Maintenance is worse than critical."""
    if any(check.check_id == NODE_MAINTENANCE or check.check_id.startswith(SERVICE_MAINTENANCE) for check in checks):
        return "maintenance"
    worst = max((check.status for check in checks), key=lambda status: status.severity, default=HealthStatus.PASSING)
    return worst.value


def _unknown(service_id: str) -> HttpError:
    return HttpError(404, f"unknown service ID: {service_id}")


def content_hash(record: AgentServiceRecord) -> str:
    """Returns a hash of the record. It is the same on every agent with the same service."""
    return hashlib.blake2b(encode_json(record), digest_size=8).hexdigest()
