"""Validates the content of catalog commands. Every API entry point runs these checks before a command is proposed to the log. Where Consul
1.8.7 refuses the same input, the error has its text.

Consul checks neither ports nor the metadata of nodes that are registered directly with the catalog. Applications copy labels from other
systems into that metadata, so its limits are far above those for services, and its keys may contain any character.
"""

import math
import re
from collections.abc import Iterable, Mapping
from typing import Final

from rostra.common.model.autopilot import AutopilotChange
from rostra.common.model.catalog import (
    NO_DEFINITION,
    NO_SEGMENT,
    NODE_MAINTENANCE,
    SERF_HEALTH,
    SERVICE_MAINTENANCE,
    Check,
    CheckDefinition,
    CoordinateUpdate,
    Deregistration,
    Locality,
    Node,
    Registration,
    Service,
    Weights,
    default_port,
)
from rostra.common.model.coordinates import DIMENSIONS
from rostra.common.model.topics import SEPARATOR
from rostra.errors import BadRequest

MAX_NAME_LENGTH: Final = 1024
"""The maximum length of a name or ID. Consul has no limit, but each message about a node or service repeats its name."""
MAX_META_PAIRS: Final = 64
MAX_META_KEY_LENGTH: Final = 128
MAX_META_VALUE_LENGTH: Final = 512
MAX_NODE_META_PAIRS: Final = 1024
MAX_NODE_META_VALUE_LENGTH: Final = 8192
"""A key and its value must fit into one DNS TXT record."""
MAX_PORT: Final = 65535
MAX_PORTS: Final = 64
MAX_WEIGHT: Final = 65535
MAX_DURATION_S: Final = 10 * 365 * 86400.0
"""The longest interval or timeout. A longer one is a mistake, and the largest value that a message can hold would not survive decoding and
encoding unchanged."""

UUID_LENGTH: Final = 36
_DASHES: Final = (8, 13, 18, 23)
_META_KEY: Final = re.compile(r"[a-zA-Z0-9_-]+")
_ANY_ADDRESSES: Final = frozenset({"0.0.0.0", "::", "[::]"})  # noqa: S104 (these are refused, not bound)


def check_registration(registration: Registration) -> None:
    """Checks a registration. The node needs a name and, unless ``skip_node_update`` is set, an address."""
    node = registration.node
    if not node.name:
        raise BadRequest("Must provide node", field="Node")
    if not node.address and not registration.skip_node_update:
        raise BadRequest("Must provide address if SkipNodeUpdate is not set", field="Address")
    check_name(node.name, "Node")
    check_name(node.address, "Address")
    check_node_id(node)
    check_locality(node.locality, "Locality")
    _check_node_meta(node)
    check_service_and_checks(node.name, registration.service, registration.checks)


def are_valid_weights(weights: Weights) -> bool:
    """Whether the weights are within Consul's limits. If not, the default weights apply."""
    return 1 <= weights.passing <= MAX_WEIGHT and 0 <= weights.warning <= MAX_WEIGHT


def check_service_and_checks(node: str, service: Service | None, checks: Iterable[Check]) -> None:
    """Checks a service of that node, and health checks of the node or its services."""
    if service is not None:
        _check_service(node, service)
    for check in checks:
        _check_check(node, check)


def has_foreign_id(check: Check) -> bool:
    """Whether a check of a service has an ID that is reserved for its node, or for the maintenance of another service."""
    check_id = (check.check_id or check.name).lower()
    if check_id.startswith(SERVICE_MAINTENANCE):
        return bool(check.service_id) and check_id != SERVICE_MAINTENANCE + check.service_id.lower()
    return bool(check.service_id) and check_id in (SERF_HEALTH.lower(), NODE_MAINTENANCE)


def check_deregistration(removal: Deregistration) -> None:
    """Checks a deregistration. The node needs a name, but need not exist."""
    if not removal.node:
        raise BadRequest("Must provide node", field="Node")


def check_autopilot_change(change: AutopilotChange) -> None:
    """Checks that the durations are within their limits."""
    _check_duration(change.configuration.last_contact_threshold_s, "LastContactThreshold")
    _check_duration(change.configuration.server_stabilization_time_s, "ServerStabilizationTime")


def check_coordinate_update(update: CoordinateUpdate) -> None:
    """Checks a coordinate update. The coordinate needs eight dimensions, and all its numbers must be finite. The node needs a name, but
    need not exist."""
    if not update.node:
        raise BadRequest("Must provide node", field="Node")
    check_name(update.node, "Node")
    coordinate = update.coordinate
    if len(coordinate.vector) != DIMENSIONS:
        raise BadRequest(f"incompatible coordinate: Vec has {len(coordinate.vector)} dimensions, expected {DIMENSIONS}", field="Coord.Vec")
    if not all(map(math.isfinite, (*coordinate.vector, coordinate.error, coordinate.adjustment, coordinate.height))):
        raise BadRequest("incompatible coordinate: all values must be finite", field="Coord")


def check_node_id(node: Node) -> None:
    """Checks that the node ID is empty, or a UUID with dashes. Upper and lower case are allowed."""
    if not node.id:
        return
    letters = node.id.encode()
    if len(letters) != UUID_LENGTH:
        raise BadRequest("Bad node ID: uuid string is wrong length", field="ID")
    if any(letters[position] != ord("-") for position in _DASHES):
        raise BadRequest("Bad node ID: uuid is improperly formatted", field="ID")
    for position, letter in enumerate(letters):
        if position not in _DASHES and letter not in b"0123456789abcdefABCDEF":
            raise BadRequest(f"Bad node ID: encoding/hex: invalid byte: U+{letter:04X} {chr(letter)!r}", field="ID")


def check_service_meta(meta: Mapping[str, str], error_prefix: str) -> None:
    """Checks the metadata of a service. ``error_prefix`` starts the error text."""
    _check_meta(meta, error_prefix, "Service.Meta", reserved="consul-")


def _check_node_meta(node: Node) -> None:
    error_prefix = f"Invalid Node Meta for node {node.name}"
    if len(node.meta) > MAX_NODE_META_PAIRS:
        raise BadRequest(f"{error_prefix}: Node metadata cannot contain more than {MAX_NODE_META_PAIRS} key/value pairs", field="NodeMeta")
    for key, value in node.meta.items():
        if not 0 < len(key) <= MAX_NAME_LENGTH:
            raise BadRequest(f"{error_prefix}: Key is blank or too long (limit: {MAX_NAME_LENGTH} characters)", field="NodeMeta")
        if len(value) > MAX_NODE_META_VALUE_LENGTH:
            raise BadRequest(
                f"{error_prefix}: Value of '{key}' is too long (limit: {MAX_NODE_META_VALUE_LENGTH} characters)", field="NodeMeta"
            )


def _check_service(node: str, service: Service) -> None:
    if not service.name:
        raise BadRequest("Must provide service name with ID" if service.id else "Must provide service name", field="Service.Service")
    check_name(service.name, "Service.Service")
    check_name(service.id, "Service.ID")
    if service.address in _ANY_ADDRESSES:
        raise BadRequest("Invalid service address", field="Service.Address")
    _check_port(service.port, "Service.Port")
    if service.ports:
        _check_ports(service)
    check_locality(service.locality, "Service.Locality")
    for tag, address in service.tagged_addresses.items():
        _check_port(address.port, f"Service.TaggedAddresses[{tag}].Port")
    check_service_meta(service.meta, f"failed inserting service: Invalid Service Meta for node {node} and serviceID {service.id}")


def _check_ports(service: Service) -> None:
    ports, field = service.ports, "Service.Ports"
    if len(ports) > MAX_PORTS:
        raise BadRequest(f"{field} exceeds the limit of {MAX_PORTS} entries", field=field)
    for number, each in enumerate(ports):
        check_name(each.name, f"{field}[{number}].Name")
        if not each.name or not 0 < each.port <= MAX_PORT:
            raise BadRequest(f"{field}[{number}] requires a Name, and a Port from 1 to {MAX_PORT}", field=field)
    if len({each.name.lower() for each in ports}) < len(ports):
        raise BadRequest(f"{field} has two ports with the same name", field=field)
    if sum(each.default for each in ports) > 1:
        raise BadRequest(f"{field} has more than one default port", field=field)
    if service.port not in (0, default_port(ports)):  # reads show the default port there, and a client may send back what it read
        raise BadRequest(f"Service.Port and {field} are mutually exclusive: mark one of the ports as the default", field="Service.Port")


def check_locality(locality: Locality | None, field: str) -> None:
    """Checks the length of region and zone."""
    if locality is not None:
        check_name(locality.region, f"{field}.Region")
        check_name(locality.zone, f"{field}.Zone")


def _check_check(node: str, check: Check) -> None:
    if check.node and check.node != node:
        raise BadRequest(f'check node "{check.node}" does not match node "{node}"', field="Check.Node")
    if not check.check_id and not check.name:
        raise BadRequest(f'Must provide a check ID or a name for each check on node "{node}"', field="Check.CheckID")
    check_name(check.check_id, "Check.CheckID")
    check_name(check.name, "Check.Name")
    _check_definition(check.definition)


def _check_definition(definition: CheckDefinition) -> None:
    if definition is NO_DEFINITION:
        return
    _check_duration(definition.ttl_s, "Check.TTL")
    _check_duration(definition.interval_s, "Check.Interval")
    _check_duration(definition.timeout_s, "Check.Timeout")
    _check_duration(definition.deregister_critical_service_after_s, "Check.DeregisterCriticalServiceAfter")


def check_name(name: str, field: str) -> None:
    """Checks the length of a name or ID, which may be empty, and that it has no NUL character."""
    if len(name) > MAX_NAME_LENGTH:
        raise BadRequest(f"{field} is too long (limit: {MAX_NAME_LENGTH} characters)", field=field)
    if SEPARATOR in name:
        raise BadRequest(f"{field} contains a NUL character", field=field)


def check_query_meta(meta: Mapping[str, str], field: str, *, any_key: bool) -> None:
    """Checks the metadata that a prepared query selects by. With ``any_key``, keys may contain any character, or be empty."""
    if not any_key:
        _check_meta(meta, "Invalid prepared query", field)
    elif len(meta) > MAX_META_PAIRS:
        raise BadRequest(f"{field} cannot contain more than {MAX_META_PAIRS} key/value pairs", field=field)


def _check_port(port: int, field: str) -> None:
    if not 0 <= port <= MAX_PORT:
        raise BadRequest(f"{field} {port} is not a port (0 to {MAX_PORT})", field=field)


def _check_duration(seconds: float, field: str) -> None:
    if not 0 <= seconds <= MAX_DURATION_S:
        raise BadRequest(f"{field} must not be negative or longer than ten years", field=field)


def _check_meta(meta: Mapping[str, str], error_prefix: str, field: str, *, reserved: str = "") -> None:
    if len(meta.keys() - NO_SEGMENT.keys()) > MAX_META_PAIRS:
        raise BadRequest(f"{error_prefix}: Node metadata cannot contain more than {MAX_META_PAIRS} key/value pairs", field=field)
    for key, value in meta.items():
        if problem := _meta_problem(key, value, reserved):
            raise BadRequest(f"{error_prefix}: Couldn't load metadata pair ('{key}', '{value}'): {problem}", field=field)


def _meta_problem(key: str, value: str, reserved: str) -> str:
    if not key:
        return "Key cannot be blank"
    if not _META_KEY.fullmatch(key):
        return "Key contains invalid characters"
    if len(key) > MAX_META_KEY_LENGTH:
        return f"Key is too long (limit: {MAX_META_KEY_LENGTH} characters)"
    if reserved and key.startswith(reserved):
        return f"Key prefix '{reserved}' is reserved for internal use"
    if len(value) > MAX_META_VALUE_LENGTH:
        return f"Value is too long (limit: {MAX_META_VALUE_LENGTH} characters)"
    return ""
