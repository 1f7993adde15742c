"""``/v1/operator/autopilot``: configuration of autopilot, and health of the servers.

https://developer.hashicorp.com/consul/api-docs/operator/autopilot. The settings of Consul Enterprise have no effect. Of those, only
``RedundancyZoneTag`` and ``UpgradeVersionTag`` are stored.
"""

from collections.abc import Sequence
from datetime import UTC, datetime
from functools import partial

from msgspec import Struct, field

from rostra.common.model.autopilot import AutopilotChange, AutopilotConfiguration, AutopilotServer
from rostra.common.text.durations import format_duration, parse_duration
from rostra.errors import Conflict
from rostra.gateway.api.base.endpoint_group import EndpointGroup
from rostra.gateway.api.base.permissions import OPERATOR_READ, OPERATOR_WRITE
from rostra.gateway.api.base.route import JSON_ONLY, RateLimiting, Route
from rostra.gateway.http.bodies import Body, decode_body
from rostra.gateway.http.request import MAX_INDEX, Request, check_read_parameters, parse_index
from rostra.gateway.http.response import HttpError, HttpResponse
from rostra.version import as_consul

UNHEALTHY = 429
NEVER = "87600h0m0s"
"""The ``LastContact`` of a server that was never contacted: ten years, longer than any threshold."""
BAD_CONFIGURATION = "Bad request: Error parsing autopilot config: "


class ConfigurationBody(Body):
    """The autopilot configuration. A missing field sets its value to zero or empty, as in Consul."""

    cleanup_dead_servers: bool = False
    last_contact_threshold: str | int = "0s"
    max_trailing_logs: int = 0
    min_quorum: int = 0
    server_stabilization_time: str | int = "0s"
    redundancy_zone_tag: str = ""
    disable_upgrade_migration: bool = False
    upgrade_version_tag: str = ""
    create_index: int = 0
    modify_index: int = 0


class ServerRecord(Struct, rename="pascal"):
    """One server in ``/health``."""

    id: str = field(name="ID")
    name: str
    address: str
    serf_status: str
    version: str
    leader: bool
    last_contact: str
    last_term: int
    last_index: int
    healthy: bool
    voter: bool
    stable_since: str


class HealthRecord(Struct, rename="pascal"):
    """``/health``."""

    healthy: bool
    failure_tolerance: int
    servers: Sequence[ServerRecord]


class StateServerRecord(Struct, rename="pascal"):
    """One server in ``/state``. ``Reason`` is rostra's own: it says why the server is not healthy."""

    id: str = field(name="ID")
    name: str
    address: str
    node_status: str
    version: str
    last_contact: str
    last_term: int
    last_index: int
    healthy: bool
    stable_since: str
    read_replica: bool
    status: str
    node_type: str
    reason: str
    meta: dict[str, str] = field(default_factory=dict)


class StateRecord(Struct, rename="pascal"):
    """``/state``."""

    healthy: bool
    failure_tolerance: int
    optimistic_failure_tolerance: int
    servers: dict[str, StateServerRecord]
    leader: str
    voters: Sequence[str]


class AutopilotEndpoints(EndpointGroup):
    """The autopilot endpoints. The leader serves all of them."""

    def routes(self) -> Sequence[Route]:
        route, path = partial(Route, rated=RateLimiting.OPERATOR), "/v1/operator/autopilot"
        read = partial(route, permissions=OPERATOR_READ, parameters=("dc",), checks=(check_read_parameters,))
        return [
            read("GET", f"{path}/configuration", "Shows the autopilot configuration.", self.configuration,
                 version=self._configuration_version),
            route("PUT", f"{path}/configuration", "Updates the autopilot configuration.", self.set_configuration, OPERATOR_WRITE,
                  ("dc", "cas"), body=ConfigurationBody, responses=JSON_ONLY),
            read("GET", f"{path}/health", "Shows the health of the servers.", self.health,
                 result_statuses={UNHEALTHY: "A server is unhealthy, or a limit was reached."}),
            read("GET", f"{path}/state", "Shows the autopilot state of the servers.", self.state),
        ]  # fmt: skip

    def _configuration_version(self, request: Request) -> object:
        """A follower has none: it queries the leader's catalog, which may have applied less than its own."""
        return self._versions.catalog(request) if self._backends.reader.contact.leader == self._settings.node_name else None

    async def configuration(self, request: Request) -> HttpResponse:
        state = await self._catalog_client(request).get_autopilot()
        found = state.configuration
        record = ConfigurationBody(
            cleanup_dead_servers=found.cleanup_dead_servers,
            last_contact_threshold=format_duration(found.last_contact_threshold_s),
            max_trailing_logs=found.max_trailing_logs,
            min_quorum=found.min_quorum,
            server_stabilization_time=format_duration(found.server_stabilization_time_s),
            redundancy_zone_tag=found.redundancy_zone_tag,
            upgrade_version_tag=found.upgrade_version_tag,
            create_index=found.create_index,
            modify_index=found.modify_index,
        )
        return self._json(request, record)

    async def set_configuration(self, request: Request) -> HttpResponse:
        """With ``cas``, the write succeeds only if the configuration has this modify index. The response is true or false."""
        change = AutopilotChange(_configuration(decode_body(request.body, ConfigurationBody, BAD_CONFIGURATION)), _cas(request))
        try:
            await self._catalog_client(request).set_autopilot(change)
        except Conflict:
            return self._json(request, False)
        return self._json(request, True)

    async def health(self, request: Request) -> HttpResponse:
        """Returns the health of the servers. The status is 429 if a server is unhealthy."""
        state = await self._catalog_client(request).get_autopilot()
        record = HealthRecord(state.healthy, state.failure_tolerance, [_server(server) for server in state.servers])
        return self._json(request, record, status=200 if state.healthy else UNHEALTHY)

    async def state(self, request: Request) -> HttpResponse:
        state = await self._catalog_client(request).get_autopilot()
        record = StateRecord(
            healthy=state.healthy,
            failure_tolerance=state.failure_tolerance,
            optimistic_failure_tolerance=state.failure_tolerance,
            servers={server.id: _state_server(server) for server in state.servers},
            leader=next((server.id for server in state.servers if server.leader), ""),
            voters=[server.id for server in state.servers if server.voter],
        )
        return self._json(request, record)


def _configuration(body: ConfigurationBody) -> AutopilotConfiguration:
    for name, number, most in (("MaxTrailingLogs", body.max_trailing_logs, MAX_INDEX), ("MinQuorum", body.min_quorum, 2**32 - 1)):
        if not 0 <= number <= most:
            raise HttpError(400, f"{BAD_CONFIGURATION}{name} must be between 0 and {most}")
    return AutopilotConfiguration(
        cleanup_dead_servers=body.cleanup_dead_servers,
        last_contact_threshold_s=_duration("LastContactThreshold", body.last_contact_threshold),
        max_trailing_logs=body.max_trailing_logs,
        min_quorum=body.min_quorum,
        server_stabilization_time_s=_duration("ServerStabilizationTime", body.server_stabilization_time),
        redundancy_zone_tag=body.redundancy_zone_tag,
        upgrade_version_tag=body.upgrade_version_tag,
    )


def _duration(name: str, text: str | int) -> float:
    """Parses a duration in a request to seconds. A number means nanoseconds."""
    try:
        duration_s = parse_duration(f"{text}ns" if isinstance(text, int) else text)
    except ValueError:
        raise HttpError(400, f"{BAD_CONFIGURATION}{name}: invalid duration {text!r}") from None
    if duration_s < 0:
        raise HttpError(400, f"{BAD_CONFIGURATION}{name} must not be negative")
    return duration_s


def _cas(request: Request) -> int | None:
    if "cas" not in request.parameters:
        return None
    text = request.parameters.get("cas")
    index = parse_index(text)
    if index is None:
        problem = "value out of range" if text.isascii() and text.isdigit() else "invalid syntax"
        raise HttpError(400, f'Bad request: Error parsing cas value: strconv.ParseUint: parsing "{text}": {problem}')
    return index


def _server(server: AutopilotServer) -> ServerRecord:
    return ServerRecord(
        id=server.id,
        name=server.name,
        address=server.address,
        serf_status=server.serf_status,
        version=as_consul(server.version),
        leader=server.leader,
        last_contact=_last_contact(server),
        last_term=server.last_term,
        last_index=server.last_index,
        healthy=server.healthy,
        voter=server.voter,
        stable_since=_time(server.stable_since_ns),
    )


def _state_server(server: AutopilotServer) -> StateServerRecord:
    return StateServerRecord(
        id=server.id,
        name=server.name,
        address=server.address,
        node_status=server.serf_status,
        version=as_consul(server.version),
        last_contact=_last_contact(server),
        last_term=server.last_term,
        last_index=server.last_index,
        healthy=server.healthy,
        stable_since=_time(server.stable_since_ns),
        read_replica=False,
        status="leader" if server.leader else "voter" if server.voter else "non-voter",
        node_type="voter",
        reason=server.reason,
    )


def _last_contact(server: AutopilotServer) -> str:
    """Returns the time since the last contact. It is always a duration, because Go clients would reject the whole response otherwise."""
    return format_duration(server.last_contact_ms / 1000) if server.last_contact_ms is not None else NEVER


def _time(time_ns: int) -> str:
    """Formats a time as RFC 3339 in UTC, to the second."""
    return datetime.fromtimestamp(time_ns // 1_000_000_000, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
