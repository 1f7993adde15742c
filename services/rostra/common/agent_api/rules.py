"""Validates service and check registrations, and fills in their defaults, as Consul does
(https://developer.hashicorp.com/consul/api-docs/agent/check)."""

import re
from collections.abc import Sequence
from ipaddress import ip_address
from typing import Final

from msgspec.structs import astuple, replace

from rostra.common.model.catalog import LEADER_CHECKS, Check, CheckDefinition, Service, ServiceAddress, Weights, maintenance_check_id
from rostra.common.model.check_kinds import CHECK_KINDS, CheckKind
from rostra.common.model.proxies import with_upstream_types
from rostra.common.model.rules import are_valid_weights, check_service_and_checks, has_foreign_id
from rostra.common.model.runners import RUN_KINDS
from rostra.errors import NO_TTL, BadRequest, NotFound, NoTtl

INTERVAL_MIN_S: Final = 1.0
"""Shorter intervals are raised to this, as in Consul."""
DEREGISTER_MIN_S: Final = 60.0
"""The shortest time after which a critical service is deregistered. Shorter values are raised to this."""
MAX_SYNC_BYTES: Final = 448 * 1024
"""The maximum size of the services and checks in one catalog command. A command may have 512 KiB, and also carries the node with its
metadata."""
SCRIPTS_OFF: Final = "Scripts are disabled on this agent from remote calls; to enable, configure 'enable_script_checks' to true"
MAINTENANCE: Final = "maintenance"
MAX_OUTPUT_BYTES: Final = 64 * 1024
"""The upper limit of a check's output, regardless of the settings. If the output did not fit into a message, the catalog would never learn
that the check failed."""
CHECK_OUTPUT_MAX_SIZE: Final = 4096
"""Default limit of a check's output in bytes, as in Consul."""
STATED: Final = "stated"
"""The type of a check that is never run: its source supplies the status and output together with the definition."""
_UNIX_SOCKET: Final = re.compile(r"[/@]|(\w+\+)?unix(-abstract)?:(?!\d+(/|$))", re.IGNORECASE)


def accepted_service(node: str, service: Service, checks: Sequence[Check]) -> tuple[Service, list[Check]]:
    """Validates a registration, and returns the service and its checks with their defaults. Raises ``BadRequest``."""
    if not service.name:
        raise BadRequest("Missing service name", field="Name")
    named = [check if check.type == STATED else validated(check) for check in name_checks(service, checks)]
    service = with_tagged_addresses(with_upstream_types(service))
    if not are_valid_weights(service.weights):
        service = replace(service, weights=Weights())
    check_service_and_checks(node, service, named)
    check_size(service, named, MAX_OUTPUT_BYTES)
    return service, named


def accepted_check(node: str, check: Check) -> Check:
    """Validates a separately registered check, and returns it with its defaults. Raises ``BadRequest``."""
    check = validated(replace(check, check_id=check.check_id or check.name))
    if not check.name:
        raise BadRequest("Missing check name", field="Name")
    check_service_and_checks(node, None, [check])
    check_size(None, [check], MAX_OUTPUT_BYTES)
    return check


def maintenance_check(service_id: str, reason: str) -> Check:
    """Returns the critical check for maintenance of a service, or of the node if ``service_id`` is empty."""
    what = "service" if service_id else "node"
    default = f"Maintenance mode is enabled for this {what}, but no reason was provided. This is a default message."
    name = f"{what.capitalize()} Maintenance Mode"
    return Check("", maintenance_check_id(service_id), name, notes=reason or default, service_id=service_id, type=MAINTENANCE)


def unknown_service(service_id: str) -> NotFound:
    return NotFound(f'Unknown service ID "{service_id}"')


def unknown_check(check_id: str) -> NotFound:
    return NotFound(f'Unknown check ID "{check_id}"')


def missing_service(check: Check) -> BadRequest:
    return BadRequest(f'ServiceID "{check.service_id}" does not exist', field="ServiceID")


def ttl_check(check: Check | None, check_id: str) -> Check:
    """Returns the check for a TTL update. Raises ``NotFound`` if it does not exist or has no TTL."""
    if check is None:
        raise unknown_check(check_id)
    if not check.definition.ttl_s:
        raise NoTtl(f'CheckID "{check_id}" {NO_TTL}')
    return check


def output_limit(check: Check, configured: int) -> int:
    """Returns the limit of a check's output in bytes. A check can lower the configured limit but not raise it, as in Consul."""
    return min(check.definition.output_max_size or MAX_OUTPUT_BYTES, configured, MAX_OUTPUT_BYTES)


def truncated_output(output: str, limit: int) -> str:
    data = output.encode()
    return output if len(data) <= limit else f"{data[:limit].decode(errors='ignore')} ... (captured {limit} of {len(data)} bytes)"


def expired_output(last: str, *, is_token_gone: bool = False) -> str:
    token_gone = "TTL expired: the ACL token of its heartbeats was deleted or has expired"  # noqa: S105 (a message)
    if is_token_gone or last == token_gone:
        return token_gone if is_token_gone else "TTL expired"
    if last.startswith("TTL expired"):  # a registration starts the TTL again, and keeps the output
        return last
    return f"TTL expired (last output before timeout follows): {last}" if last else "TTL expired"


def name_checks(service: Service, checks: Sequence[Check]) -> list[Check]:
    """Gives a service's checks Consul's default IDs and names: ``service:ID``, or ``service:ID:1`` … if there are several."""
    named = []
    for number, check in enumerate(checks, start=1):
        default = f"service:{service.id}" if len(checks) == 1 else f"service:{service.id}:{number}"
        name = check.name or f"Service '{service.name}' check"
        named.append(replace(check, check_id=check.check_id or default, name=name, service_id=service.id))
    return named


def refuse_reserved_ids(checks: Sequence[Check]) -> None:
    """Raises ``BadRequest`` if a client registers a check with a reserved ID. Reserved IDs are ``LEADER_CHECKS`` and, for a service's
    check, the maintenance IDs of the node and of other services. Stored and configured checks are exempt: if one were refused, its service
    would appear healthy without it."""
    for check in checks:
        check_id = check.check_id or check.name
        if check_id.lower() in LEADER_CHECKS or has_foreign_id(check):
            raise BadRequest(f'CheckID "{check_id}" is reserved: choose another one', field="CheckID")


def command_bytes(value: Service | Check) -> int:
    """Returns an upper estimate of the bytes that an entry takes in a command."""
    match value:
        case Service():
            parts = [value.id, value.name, value.kind, value.address, value.socket_path, *value.tags, *value.meta, *value.meta.values()]
            parts += [text for tag, tagged in value.tagged_addresses.items() for text in (tag, tagged.address)]
            parts += [value.proxy, *(each.name for each in value.ports), *(astuple(value.locality) if value.locality else ())]
        case Check():
            parts = [value.node, value.check_id, value.name, value.notes, value.output, value.service_id, value.service_name, value.type]
    return 64 + sum(len(part.encode()) + 16 for part in parts)


def check_size(service: Service | None, checks: Sequence[Check], output_bytes: int) -> None:
    """Raises ``BadRequest`` if the service, or a check with ``output_bytes`` of output, is too large for a command to the catalog."""
    if service is not None and (size := command_bytes(service)) > MAX_SYNC_BYTES:
        raise BadRequest(f"the service is {size} bytes, which exceeds the limit of {MAX_SYNC_BYTES}", field="Service")
    for check in checks:
        if (size := command_bytes(check) + output_bytes) > MAX_SYNC_BYTES:
            raise BadRequest(f"the check with its output is {size} bytes, which exceeds the limit of {MAX_SYNC_BYTES}", field="Check.Notes")


def with_tagged_addresses(service: Service) -> Service:
    """Adds the service's IP address as ``lan_ipv4`` and ``wan_ipv4`` (or ``…6``), unless these are already set. Raises ``BadRequest`` for
    the unspecified address (``0.0.0.0``, ``::``)."""
    try:
        address = ip_address(service.address)
    except ValueError:  # a host name, a URL, or empty: the node's address applies
        return service
    if address.is_unspecified:
        raise BadRequest("Invalid service address", field="Address")
    version = address.version
    own = ServiceAddress(service.address, service.port)
    return replace(service, tagged_addresses={f"lan_ipv{version}": own, f"wan_ipv{version}": own, **service.tagged_addresses})


def kinds_of(definition: CheckDefinition) -> list[CheckKind]:
    """Returns the kinds of check (HTTP, TCP, TTL and so on) whose fields are set. A script in a container is one kind, and so is an alias
    of a service on a node."""
    kinds = {kind.field: kind for kind in CHECK_KINDS if getattr(definition, kind.field)}
    if "docker_container_id" in kinds:
        kinds.pop("args", None)
    if "alias_service" in kinds:
        kinds.pop("alias_node", None)
    return list(kinds.values())


def validated(check: Check) -> Check:
    """Returns the check with its type, and with times raised to their minimum. Raises ``BadRequest`` unless the check has exactly one kind
    and the fields that this kind requires."""
    definition = check.definition
    kinds = kinds_of(definition)
    for field in ("ttl", "interval", "timeout", "deregister_critical_service_after"):
        if getattr(definition, f"{field}_s") < 0:
            raise BadRequest(f"{field} must not be negative", field=field)
    if definition.ttl_s and definition.interval_s:
        raise BadRequest("Interval and TTL cannot both be specified", field="TTL")
    if not kinds:
        raise BadRequest("TTL must be > 0 for TTL checks; other checks require a field such as HTTP, TCP, GRPC or Args", field="Check")
    if len(kinds) > 1:
        found = " and ".join(kind.field.removesuffix("_s") for kind in kinds)
        raise BadRequest(f"a check must have exactly one type, but this one has {found}", field="Check")
    # Whether the agent runs this kind at an interval, unlike a TTL check, for example.
    is_run = kinds[0].is_run
    if is_run and definition.interval_s <= 0:
        raise BadRequest("Interval must be > 0 for Script, HTTP, H2PING, TCP, UDP or OSService checks", field="Interval")
    if definition.docker_container_id and not definition.args:
        raise BadRequest("Args must be given for Docker checks", field="Args")
    interval_s = max(definition.interval_s, INTERVAL_MIN_S) if is_run else definition.interval_s
    after_s = definition.deregister_critical_service_after_s
    lengthened = replace(
        definition, interval_s=interval_s, deregister_critical_service_after_s=max(after_s, DEREGISTER_MIN_S) if after_s else 0.0
    )
    return replace(check, definition=lengthened, type=kinds[0].type)


def refusal_of(definition: CheckDefinition) -> str:
    """Returns why a runner (an agent that runs the checks of external nodes) must not run this check, regardless of what its address
    resolves to. Returns an empty string if it may."""
    kinds = kinds_of(definition)
    if len(kinds) != 1:
        return f"a check must have exactly one type, but this one has {' and '.join(kind.type for kind in kinds)}"
    if kinds[0].field not in RUN_KINDS:
        return f"{kinds[0].type} checks are not allowed on external nodes"
    if _UNIX_SOCKET.match(getattr(definition, kinds[0].field)):
        return "Unix sockets are not allowed on external nodes"
    return ""


def is_script(check: Check) -> bool:
    """Whether the check runs a program that the caller chose, on this machine or in a container."""
    return bool(check.definition.args or check.definition.docker_container_id)
