"""Implements the gRPC AgentService, through which clients register this node's services and checks. It converts between proto and domain
types."""

import asyncio
import contextlib
from typing import Any
from weakref import WeakValueDictionary

from msgspec.structs import asdict

from rostra.common.access.levels import Level, Resource
from rostra.common.agent_api import messages
from rostra.common.agent_api.rules import SCRIPTS_OFF, is_script, name_checks, refuse_reserved_ids
from rostra.common.agent_api.unknown import warning_if_unknown
from rostra.common.model.catalog import Check, maintenance_check_id
from rostra.common.model.proto import service_from_proto
from rostra.common.model.secret import SECRET_REQUIREMENT, is_secret
from rostra.common.model.topics import node_check_key, node_service_key
from rostra.common.rpc.caller import TOKEN
from rostra.common.rpc.pages import first_page
from rostra.errors import BadRequest
from rostra.local.control_servicer import Agent, ControlServicer
from rostra.local.core import LocalState
from rostra.local.credentials import OwnTokens
from rostra.local.driver import LocalDriver
from rostra.v1 import agent_pb2, agent_pb2_grpc, catalog_pb2
from rostra.views.access.callers import Callers


class AgentServicer(ControlServicer, agent_pb2_grpc.AgentServiceServicer):
    """Converts each request, authorizes it with a ``Guard``, and passes it to the driver. ``with_scripts`` permits clients to register
    script checks. ``tokens`` are the agent's own tokens, and ``callers`` resolves the token of a request to its permissions. Both are None
    if access control is off."""

    def __init__(
        self,
        driver: LocalDriver,
        agent: Agent,
        tokens: OwnTokens | None = None,
        callers: Callers | None = None,
        *,
        with_scripts: bool = False,
    ) -> None:
        super().__init__(agent, driver.state.node.name, tokens, callers)
        self._driver = driver
        self._with_scripts = with_scripts
        self._order_locks: WeakValueDictionary[tuple[str, str], asyncio.Lock] = WeakValueDictionary()

    async def RegisterService(self, request: agent_pb2.RegisterServiceRequest, context: Any) -> agent_pb2.RegisterServiceResponse:
        service = service_from_proto(request.service)
        checks, token = name_checks(service, [self._check(each) for each in request.checks]), self._token(request.token)
        async with self._order_lock(service.id):
            guard = await self._guard(Level.WRITE)

        def register(state: LocalState, now: float) -> None:
            guard.register_service(state, service, checks)
            refuse_reserved_ids(checks)
            state.register_service(service, checks, replace_checks=request.replace_existing_checks, token=token, now=now)

        await self._driver.change(register)
        return agent_pb2.RegisterServiceResponse(service_id=service.id, check_ids=[check.check_id for check in checks])

    async def DeregisterService(self, request: agent_pb2.DeregisterServiceRequest, context: Any) -> agent_pb2.DeregisterServiceResponse:
        async with self._order_lock(request.service_id):
            guard = await self._guard(Level.WRITE)
        gone = [check.check_id for check in self._driver.state.checks().values() if check.service_id == request.service_id]

        def deregister(state: LocalState, now: float) -> None:
            guard.require_on_service(state, request.service_id, Level.WRITE)
            state.deregister_service(request.service_id, now)

        with warning_if_unknown("service", request.service_id):
            await self._driver.change(deregister, node_service_key(request.service_id))
        return agent_pb2.DeregisterServiceResponse(check_ids=gone)

    async def ListLocalServices(self, request: agent_pb2.ListLocalServicesRequest, context: Any) -> agent_pb2.ListLocalServicesResponse:
        guard = await self._guard()
        return await messages.list_services(self._driver.state, guard, request)

    async def WaitForLocalService(
        self, request: agent_pb2.WaitForLocalServiceRequest, context: Any
    ) -> agent_pb2.WaitForLocalServiceResponse:
        service_id = request.known.id
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(messages.requested_wait_s(request)):
                while await self._service(service_id) == request.known:
                    await self._driver.service_changed(service_id)
        return agent_pb2.WaitForLocalServiceResponse(service=await self._service(service_id))

    async def _service(self, service_id: str) -> catalog_pb2.Service:
        guard = await self._guard()
        return messages.read_service(self._driver.state, guard, service_id)

    async def RegisterCheck(self, request: agent_pb2.RegisterCheckRequest, context: Any) -> agent_pb2.RegisterCheckResponse:
        check, token = self._check(request.check), self._token(request.token)
        async with self._order_lock(check.check_id or check.name):
            guard = await self._guard(Level.WRITE)

        def register(state: LocalState, now: float) -> None:
            guard.register_check(state, check)
            refuse_reserved_ids([check])
            state.register_check(check, now, token)

        await self._driver.change(register)
        return agent_pb2.RegisterCheckResponse(check_id=check.check_id or check.name)

    async def DeregisterCheck(self, request: agent_pb2.DeregisterCheckRequest, context: Any) -> agent_pb2.DeregisterCheckResponse:
        async with self._order_lock(request.check_id):
            guard = await self._guard(Level.WRITE)

        def deregister(state: LocalState, now: float) -> None:
            guard.require_on_check(state, request.check_id, Level.WRITE)
            state.deregister_check(request.check_id, now)

        with warning_if_unknown("check", request.check_id):
            await self._driver.change(deregister, node_check_key(request.check_id))
        return agent_pb2.DeregisterCheckResponse()

    async def ListLocalChecks(self, request: agent_pb2.ListLocalChecksRequest, context: Any) -> agent_pb2.ListLocalChecksResponse:
        guard = await self._guard()
        return await messages.list_checks(self._driver.state, guard, request)

    async def ListRefusedEntries(self, request: agent_pb2.ListRefusedEntriesRequest, context: Any) -> agent_pb2.ListRefusedEntriesResponse:
        guard = await self._guard()
        state, name, response = self._driver.state, request.service_name.lower(), agent_pb2.ListRefusedEntriesResponse()
        response.may_hide = guard.may_hide_checks(state, request.service_name)
        if name and not any(service.name.lower() == name for service in filter(guard.sees_service, state.services().values())):
            return response
        entries = (
            agent_pb2.RefusedEntry(**asdict(entry))
            for entry in self._driver.refusals()
            if guard.sees_refusal(state, entry) and (not name or entry.service_name.lower() in ("", name))
        )
        following = sorted((entry for entry in entries if _refusal_key(entry) > request.after), key=_refusal_key)
        response.next = first_page(response.entries, following, _refusal_key, paged=request.paged)
        return response

    async def UpdateTtl(self, request: agent_pb2.UpdateTtlRequest, context: Any) -> agent_pb2.UpdateTtlResponse:
        status = messages.requested_status(request)
        async with self._order_lock(request.check_id):
            check = self._driver.state.check(request.check_id)
            # With ``Level.WRITE``, ``_guard`` first has a server confirm the token. A heartbeat that keeps the status must not wait for
            # that, or an election could let the TTL expire.
            guard = await self._guard(Level.WRITE if check is not None and check.status is not status else Level.READ)
        guard.require_on_check(self._driver.state, request.check_id, Level.WRITE)
        ttl_s = await self._driver.update_ttl(request.check_id, status, request.output, TOKEN.get())
        return agent_pb2.UpdateTtlResponse(ttl_ms=round(ttl_s * 1000))

    async def SetMaintenance(self, request: agent_pb2.SetMaintenanceRequest, context: Any) -> agent_pb2.SetMaintenanceResponse:
        service_id, token = request.service_id, self._token("")
        async with self._order_lock(service_id):
            guard = await self._guard(Level.WRITE)

        def maintain(state: LocalState, now: float) -> None:
            if service_id:
                guard.require_on_service(state, service_id, Level.WRITE)
            else:
                guard.require(Resource.NODE, Level.WRITE, state.node.name)
            state.set_maintenance(service_id, enable=request.enable, reason=request.reason, token=token, now=now)

        await self._driver.change(maintain, node_check_key(maintenance_check_id(service_id)))
        return agent_pb2.SetMaintenanceResponse(check_id=maintenance_check_id(service_id))

    def _order_lock(self, entry_id: str) -> asyncio.Lock:
        """Returns the lock that keeps one token's changes of a service or check in order while ``_guard`` waits for a server to confirm the
        token.

        Without it, a change that waits for a slow server would overwrite a later one. Submit the change before the next await.
        """
        return self._order_locks.setdefault((TOKEN.get(), entry_id), asyncio.Lock())

    def _token(self, in_body: str) -> str:
        """Returns the token to store with a registration: that of the request, else ``in_body``. The agent's default token is not stored,
        so that a new one applies to the registration too."""
        token = TOKEN.get()
        if not token or (self._tokens is not None and token == self._tokens.for_requests):
            token = in_body
        if is_secret(token):
            return token
        if self._tokens is None:
            return ""
        raise BadRequest(f"Token: expected a {SECRET_REQUIREMENT}", field="Token")

    def _check(self, message: agent_pb2.LocalCheck) -> Check:
        check = messages.requested_check(message)
        if is_script(check) and not self._with_scripts:
            raise BadRequest(SCRIPTS_OFF, field="Args")
        return check


def _refusal_key(entry: agent_pb2.RefusedEntry) -> str:
    return f"check {entry.check_id}" if entry.check_id else f"service {entry.service_id}"
