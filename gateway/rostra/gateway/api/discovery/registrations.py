"""Converts the bodies of registration requests (``payloads``) to domain values, with Consul's defaults and error texts."""

import re
from typing import Final

from msgspec.structs import replace

from rostra.common.model.catalog import (
    NO_DEFINITION,
    Check,
    CheckDefinition,
    Deregistration,
    HealthStatus,
    Locality,
    Node,
    Registration,
    Service,
    ServiceAddress,
    ServicePort,
    Weights,
    default_port,
    locality_of,
)
from rostra.common.model.proxies import NO_SIDECAR, proxy_text
from rostra.common.model.rules import MAX_DURATION_S, MAX_WEIGHT, check_service_meta
from rostra.common.role_clients.agent import LocalCheck
from rostra.common.text.durations import parse_duration
from rostra.gateway.api.discovery.check_fields import copier
from rostra.gateway.api.discovery.payloads import (
    AddressBody,
    AgentCheckBody,
    AgentServiceBody,
    CatalogCheckBody,
    CatalogServiceBody,
    DefinitionBody,
    DeregisterBody,
    Duration,
    LocalityBody,
    RegisterBody,
    WeightsBody,
)
from rostra.gateway.http.response import HttpError

MIN_DURATION_S: Final = 0.001
"""Durations are kept in milliseconds, so this is the shortest."""
_UNITS: Final = ("ns", "us", "µs", "μs", "ms", "s", "m", "h")  # Go takes both letters mu
_NUMBER: Final = r"(?:\d+\.?\d*|\.\d+)"
_FIRST_BAD_UNIT: Final = re.compile(rf"[-+]?(?:{_NUMBER}(?:{'|'.join(_UNITS)}))*{_NUMBER}([^\d.]*)")
_NO_DEFINITION_BODY: Final = DefinitionBody()
BAD_STATUS: Final = "Status for checks must 'passing', 'warning', 'critical'"
"""Consul's error for an invalid status in a check that is registered with its service."""
NO_SESSION_CHECKS: Final = "a check cannot be tied to a session; use a TTL check"

_from_agent_check = copier(AgentCheckBody, CheckDefinition)
"""Yields the name and value of each field that both classes have and that is set. So does ``_from_definition``."""
_from_definition = copier(DefinitionBody, CheckDefinition)


def registration(body: RegisterBody) -> Registration:
    """Returns the command for ``PUT /v1/catalog/register``. The catalog validates it, so that the same rules apply to every interface."""
    node = Node(body.node, body.address, body.id, body.tagged_addresses, body.node_meta, locality=locality(body.locality))
    service = catalog_service(body.service) if body.service else None
    checks = tuple(catalog_check(check, body.node) for check in ([body.check] if body.check else []) + body.checks)
    for check in checks:
        refuse_session_type(check)
    return Registration(node, body.skip_node_update, service, checks)


def deregistration(body: DeregisterBody) -> Deregistration:
    """Returns the command for ``PUT /v1/catalog/deregister``."""
    return Deregistration(body.node, body.service_id, body.check_id)


def catalog_service(body: CatalogServiceBody) -> Service:
    return _service(body, body.service, _catalog_weights(body.weights))


def _service(body: CatalogServiceBody | AgentServiceBody, name: str, weights: Weights) -> Service:
    if body.connect is not None and body.connect.sidecar_service is not None:
        raise HttpError(400, f'"Connect.SidecarService" is not supported: {NO_SIDECAR}')
    ports = tuple(ServicePort(each.name, each.port, each.default) for each in body.ports)
    return Service(
        id=body.id or name,
        name=name,
        kind=body.kind,
        tags=tuple(body.tags),
        address=body.address,
        tagged_addresses=_addresses(body.tagged_addresses),
        meta=body.meta,
        port=body.port or default_port(ports),
        socket_path=body.socket_path,
        weights=weights,
        enable_tag_override=body.enable_tag_override,
        proxy=proxy_text(body.proxy) if body.proxy else "",
        connect_native=body.connect is not None and body.connect.native,
        ports=ports,
        locality=locality(body.locality),
    )


def locality(body: LocalityBody | None) -> Locality | None:
    return None if body is None else locality_of(body.region, body.zone)


def catalog_check(body: CatalogCheckBody, node: str) -> Check:
    """Converts a check of a catalog registration. Without a status it is critical. Newer Consul versions show interval and timeout outside
    the definition too, so both locations are accepted."""
    definition = _catalog_definition(body.definition)
    if body.interval or body.timeout:
        interval_s, timeout_s = _not_negative(body.interval), _not_negative(body.timeout)
        definition = replace(definition, interval_s=definition.interval_s or interval_s, timeout_s=definition.timeout_s or timeout_s)
    return Check(
        node=body.node or node,
        check_id=body.check_id or body.name,
        name=body.name,
        status=check_status(body.status) if body.status else HealthStatus.CRITICAL,
        notes=body.notes,
        output=body.output,
        service_id=body.service_id,
        type=body.type,
        definition=definition,
    )


def agent_service(body: AgentServiceBody) -> tuple[Service, tuple[LocalCheck, ...]]:
    """Returns the service and checks for ``PUT /v1/agent/service/register``."""
    if not body.name:
        raise HttpError(400, "Missing service name")
    check_service_meta(body.meta, "Invalid Service Meta")
    service = _service(body, body.name, _weights(body.weights))
    # Clients without a check send an empty ``Check``, which is ignored. An empty item of ``Checks`` is an error.
    single = [check for check in [local_check(body.check)] if check != LocalCheck()] if body.check else []
    return service, (*single, *(local_check(check) for check in body.checks))


def local_check(body: AgentCheckBody, error_text: str = BAD_STATUS) -> LocalCheck:
    """Converts a check for the agent to run. The agent validates the combination of fields. ``error_text`` is the error text for an unknown
    status."""
    body = _merge_definition(body)
    status = _local_status(body.status, error_text) if body.status else HealthStatus.CRITICAL
    same = dict(_from_agent_check(body))
    definition = CheckDefinition(
        **same,
        header=_header(body.header),
        h2ping_plaintext="h2ping" in same and not body.h2ping_use_tls,
        ttl_s=_seconds(body.ttl),
        args=tuple(body.args or body.script_args),
        interval_s=_seconds(body.interval),
        timeout_s=_not_negative(body.timeout),
        deregister_critical_service_after_s=_not_negative(body.deregister_critical_service_after),
    )
    return LocalCheck(body.name, body.id or body.check_id, body.notes, status, definition, body.service_id)


def _merge_definition(body: AgentCheckBody) -> AgentCheckBody:
    """Returns the check with its unset fields filled from ``Definition``. Reads return them there, and clients may send that back."""
    if body.definition == _NO_DEFINITION_BODY:
        return body
    _refuse_session_name(body.definition)
    shared = set(AgentCheckBody.__struct_fields__).intersection(DefinitionBody.__struct_fields__)
    merged = replace(body, **{name: getattr(body, name) or getattr(body.definition, name) for name in shared})
    return replace(merged, h2ping_use_tls=body.h2ping_use_tls and body.definition.h2ping_use_tls)  # its default is true


def check_status(text: str) -> HealthStatus:
    """Returns the status with this name. Raises 400 with Consul's text for an unknown one."""
    try:
        return HealthStatus(text)
    except ValueError:
        raise HttpError(400, f"Invalid check status: '{text}'") from None


def _local_status(text: str, error_text: str) -> HealthStatus:
    try:
        return HealthStatus(text)
    except ValueError:
        raise HttpError(400, error_text) from None


def _catalog_definition(body: DefinitionBody) -> CheckDefinition:
    if body == _NO_DEFINITION_BODY:
        return NO_DEFINITION
    _refuse_session_name(body)
    same = dict(_from_definition(body))
    return CheckDefinition(
        **same,
        h2ping_plaintext="h2ping" in same and not body.h2ping_use_tls,
        header=_header(body.header),
        ttl_s=_not_negative(body.ttl),
        args=tuple(body.script_args),
        interval_s=_not_negative(body.interval or body.interval_duration),
        timeout_s=_not_negative(body.timeout or body.timeout_duration),
        deregister_critical_service_after_s=_not_negative(
            body.deregister_critical_service_after or body.deregister_critical_service_after_duration
        ),
    )


def refuse_session_type(check: Check) -> None:
    """Raises 400 for a check of the type "session". In Consul, such a check fails when its session is invalidated. Here it would never
    fail, and would show a dead instance as healthy."""
    if check.type == "session":
        raise HttpError(400, f'A check with "Type": "session" is not supported: {NO_SESSION_CHECKS}')


def _refuse_session_name(body: DefinitionBody) -> None:
    if body.session_name:
        raise HttpError(400, f'"Definition.SessionName" is not supported: {NO_SESSION_CHECKS}')


def _header(header: dict[str, list[str]]) -> dict[str, tuple[str, ...]]:
    return {name: tuple(values) for name, values in header.items()}


def _addresses(bodies: dict[str, AddressBody]) -> dict[str, ServiceAddress]:
    return {tag: ServiceAddress(body.address, body.port) for tag, body in bodies.items()}


def _weights(body: WeightsBody | None) -> Weights:
    """Converts weights for an agent. Raises 400 with Consul's text for invalid ones. Two zeros mean the default, because some clients send
    every field."""
    if body is None or body in (WeightsBody(), WeightsBody(0, 0)):
        return Weights()
    passing, warning = 1 if body.passing is None else body.passing, body.warning or 0
    if passing < 1:
        raise HttpError(400, "Invalid Weights: Passing must be greater than 0")
    if warning < 0:
        raise HttpError(400, "Invalid Weights: Warning must be greater or equal than 0")
    if max(passing, warning) > MAX_WEIGHT:
        raise HttpError(400, "Invalid Weights: DNS Weight must be between 0 and 65535")
    return Weights(passing, warning)


def _catalog_weights(body: WeightsBody | None) -> Weights:
    """Converts weights for the catalog. As in Consul, weights that an agent would reject are replaced by the default."""
    try:
        return _weights(body)
    except HttpError:
        return Weights()


def _not_negative(given: Duration) -> float:
    """Returns a duration in seconds, for a field where a negative value means unset."""
    return max(0.0, _seconds(given))


def _seconds(given: Duration) -> float:
    """Converts a duration, given as text or as nanoseconds, to seconds. Consul accepts any length. Here a duration below one
    millisecond counts as one millisecond, and one above ten years as ten years."""
    if not given:
        return 0.0
    if isinstance(given, str):
        try:
            seconds = parse_duration(given)
        except ValueError:
            raise HttpError(400, f"Request decode failed: time: {duration_problem(given)}") from None
    else:
        seconds = max(-1, min(given, 2**63)) / 1e9
    return min(max(seconds, MIN_DURATION_S), MAX_DURATION_S) if seconds > 0 else seconds


def duration_problem(given: str) -> str:
    """Returns Consul's error text for an invalid duration."""
    found = _FIRST_BAD_UNIT.match(given)
    if found is None or found[1] in _UNITS:
        return f'invalid duration "{given}"'
    return f'unknown unit "{found[1]}" in duration "{given}"' if found[1] else f'missing unit in duration "{given}"'
