"""Client of ``AgentService``: the services and checks of one node, and its agent. Takes and returns domain values."""

from collections.abc import AsyncIterator, Awaitable, Mapping, Sequence
from contextlib import aclosing
from typing import Final

from grpc import aio
from msgspec import Struct, field

from rostra.common.model.catalog import NO_DEFINITION, Check, CheckDefinition, HealthStatus, Service
from rostra.common.model.identity import Identity
from rostra.common.model.proto import check_from_proto, definition_to_proto, service_from_proto, service_to_proto, status_to_proto
from rostra.common.model.refused_entry import RefusedEntry
from rostra.common.role_clients.calls import messages_of, response_of
from rostra.common.rpc.hold_time import HOLD_S
from rostra.common.rpc.pages import all_pages
from rostra.v1 import agent_pb2
from rostra.v1.agent_pb2_grpc import AgentServiceStub

LEAVE_TIMEOUT_S: Final = 60.0
"""Leaving takes longer than other calls, since the agent first waits for the configured drain time."""
ALL_PROCESSES_TIMEOUT_S: Final = 30.0
"""A command to all processes of a node waits for the slowest one, and needs time to name that process in its error."""


class LocalCheck(Struct, frozen=True):
    """A check to register with an agent. The agent creates an ID if ``check_id`` is empty."""

    name: str = ""
    check_id: str = ""
    notes: str = ""
    status: HealthStatus = HealthStatus.CRITICAL
    definition: CheckDefinition = NO_DEFINITION
    service_id: str = ""


class AgentDescription(Struct, frozen=True):
    """An agent: its node, its version, its effective configuration (a JSON object with Consul's key names), and groups of statistics."""

    identity: Identity
    version: str
    config_json: str = "{}"
    stats: Mapping[str, Mapping[str, str]] = field(default_factory=dict)


class AgentClient:
    """Calls the agent's local role. Methods raise the same ``rostra.errors`` as the agent. ``limit_s`` is the default time limit of a
    call."""

    def __init__(self, channel: aio.Channel, limit_s: float = HOLD_S, *, is_replica: bool = False) -> None:
        self._limit_s = limit_s
        self._heartbeat_limit_s = None if is_replica else limit_s
        """The time limit of a TTL update. None on a replica (a gateway that belongs to no node), which applies its own timeout to each
        step. An earlier timeout here would fail a request whose status change is still in flight."""
        self._stub = AgentServiceStub(channel)

    async def get_self(self, timeout_s: float = 0.0) -> AgentDescription:
        """Returns the identity, version, configuration and statistics of the agent."""
        response = await response_of(self._stub.GetSelf(agent_pb2.GetSelfRequest(), timeout=timeout_s or self._limit_s))
        node = response.node
        return AgentDescription(
            identity=Identity(node.name, node.id, node.datacenter, server=response.server),
            version=response.version,
            config_json=response.config_json or "{}",
            stats={name: dict(group.values) for name, group in response.stats.items()},
        )

    async def get_host(self) -> str:
        """Returns facts about the machine as a JSON object, in the shape of ``/v1/agent/host``."""
        return str((await response_of(self._stub.GetHost(agent_pb2.GetHostRequest(), timeout=self._limit_s))).facts_json)

    async def list_services(self, *, service_id: str = "", name: str = "", timeout_s: float = 0.0) -> Sequence[Service]:
        """Returns the services of this node, in order of ID. ``service_id`` and ``name`` select services."""

        def fetch_page(after: str) -> Awaitable[agent_pb2.ListLocalServicesResponse]:
            request = agent_pb2.ListLocalServicesRequest(paged=True, after=after, service_id=service_id, service_name=name)
            return response_of(self._stub.ListLocalServices(request, timeout=timeout_s or self._limit_s))

        pages = all_pages(fetch_page)
        return [service_from_proto(service) async for response in pages for service in response.services]

    async def list_with_checks(self, *, service_id: str = "", name: str = "") -> tuple[Sequence[Service], Sequence[Check] | None]:
        """Returns the services with this ID or name, and their checks together with those of the node. The checks are None if they did not
        come with the same call, for example because they need several pages."""
        request = agent_pb2.ListLocalServicesRequest(paged=True, service_id=service_id, service_name=name, with_checks=True)
        first = await response_of(self._stub.ListLocalServices(request, timeout=self._limit_s))
        if first.next:
            return await self.list_services(service_id=service_id, name=name), None
        has_checks = first.HasField("checks") and not first.checks.next
        return [*map(service_from_proto, first.services)], [*map(check_from_proto, first.checks.checks)] if has_checks else None

    async def wait_for_service(self, known: Service, wait_s: float) -> Service:
        """Waits until the service with the ID of ``known`` differs from ``known``, for at most ``wait_s``. Returns its current state.
        Raises ``NotFound`` if there is no such service."""
        request = agent_pb2.WaitForLocalServiceRequest(known=service_to_proto(known), timeout_ms=round(wait_s * 1000))
        response = await response_of(self._stub.WaitForLocalService(request, timeout=wait_s + self._limit_s))
        return service_from_proto(response.service)

    async def list_checks(self, *, concerning: Sequence[str] = (), timeout_s: float = 0.0) -> Sequence[Check]:
        """Returns the checks of this node, in order of ID. If ``concerning`` has service IDs, returns only the checks of those services and
        of the node itself."""

        def fetch_page(after: str) -> Awaitable[agent_pb2.ListLocalChecksResponse]:
            request = agent_pb2.ListLocalChecksRequest(paged=True, after=after, concerning=concerning)
            return response_of(self._stub.ListLocalChecks(request, timeout=timeout_s or self._limit_s))

        pages = all_pages(fetch_page)
        return [check_from_proto(check) async for response in pages for check in response.checks]

    async def list_refused(self, service_name: str = "") -> Sequence[RefusedEntry]:
        """Returns this node's services and checks that the catalog refused to register. With ``service_name``, returns only the entries for
        instances of that service."""
        request = agent_pb2.ListRefusedEntriesRequest(service_name=service_name, paged=True)
        found: list[agent_pb2.RefusedEntry] = []
        while True:
            response = await response_of(self._stub.ListRefusedEntries(request, timeout=self._limit_s))
            found += response.entries
            if not response.next:
                break
            request.after = response.next
        return [RefusedEntry(each.service_id, each.service_name, each.check_id, each.source, each.reason, each.advice) for each in found]

    async def register_service(
        self, service: Service, checks: Sequence[LocalCheck] = (), *, replace_existing_checks: bool = False, token: str = ""
    ) -> None:
        """Adds or replaces a service and its checks."""
        request = agent_pb2.RegisterServiceRequest(
            service=service_to_proto(service),
            checks=[_local_check_to_proto(check) for check in checks],
            replace_existing_checks=replace_existing_checks,
            token=token,
        )
        await response_of(self._stub.RegisterService(request, timeout=self._limit_s))

    async def deregister_service(self, service_id: str) -> None:
        """Removes a service. Raises ``NotFound`` if the node has no such service."""
        await response_of(self._stub.DeregisterService(agent_pb2.DeregisterServiceRequest(service_id=service_id), timeout=self._limit_s))

    async def register_check(self, check: LocalCheck, *, token: str = "") -> None:
        """Adds or replaces a check."""
        request = agent_pb2.RegisterCheckRequest(check=_local_check_to_proto(check), token=token)
        await response_of(self._stub.RegisterCheck(request, timeout=self._limit_s))

    async def deregister_check(self, check_id: str) -> None:
        """Removes a check. Raises ``NotFound`` if the node has no such check."""
        await response_of(self._stub.DeregisterCheck(agent_pb2.DeregisterCheckRequest(check_id=check_id), timeout=self._limit_s))

    async def update_ttl(self, check_id: str, status: HealthStatus, output: str) -> None:
        """Updates a TTL check. Raises ``NotFound`` if the node has no such TTL check."""
        request = agent_pb2.UpdateTtlRequest(check_id=check_id, status=status_to_proto(status), output=output)
        await response_of(self._stub.UpdateTtl(request, timeout=self._heartbeat_limit_s))

    async def set_maintenance(self, enable: bool, reason: str = "", service_id: str = "") -> None:
        """Sets the maintenance mode of the node, or of one service. Raises ``NotFound`` if the node has no such service."""
        request = agent_pb2.SetMaintenanceRequest(service_id=service_id, enable=enable, reason=reason)
        await response_of(self._stub.SetMaintenance(request, timeout=self._limit_s))

    async def set_token(self, slot: str, secret: str) -> None:
        """Replaces one of the agent's own tokens; ``slot`` says which, such as ``default`` or ``agent``. An empty secret removes it. Raises
        ``NotFound`` for an unknown slot."""
        await response_of(self._stub.SetToken(agent_pb2.SetTokenRequest(type=slot, secret=secret), timeout=ALL_PROCESSES_TIMEOUT_S))

    async def leave(self) -> None:
        """Makes the agent leave the cluster. Returns when the cluster has been informed; the agent then stops."""
        await response_of(self._stub.Leave(agent_pb2.AgentServiceLeaveRequest(), timeout=LEAVE_TIMEOUT_S))

    async def reload(self) -> tuple[Sequence[str], Sequence[str]]:
        """Reloads the configuration. Returns the keys whose new values are in force, and the keys that need a restart."""
        response = await response_of(self._stub.Reload(agent_pb2.ReloadRequest(), timeout=ALL_PROCESSES_TIMEOUT_S))
        return tuple(response.applied), tuple(response.needs_restart)

    async def stream_logs(self, level: str = "info", *, json: bool = False) -> AsyncIterator[str]:
        """Yields new log lines until the caller stops. If the caller is too slow, one line reports how many were dropped."""
        request = agent_pb2.StreamLogsRequest(level=level, json=json)
        async with aclosing(messages_of(self._stub.StreamLogs, request)) as messages:
            async for message in messages:
                if message.lost:
                    yield f"[{message.lost} log lines dropped: the client was too slow]"
                yield message.line


def _local_check_to_proto(check: LocalCheck) -> agent_pb2.LocalCheck:
    return agent_pb2.LocalCheck(
        check_id=check.check_id,
        name=check.name,
        notes=check.notes,
        status=status_to_proto(check.status),
        definition=definition_to_proto(check.definition),
        service_id=check.service_id,
    )
