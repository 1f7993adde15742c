"""Converts catalog values to protobuf messages and back. No I/O. Raises ``BadRequest``, which names the field, if a required field is
missing.

Every write is converted several times, so this code is tuned for speed. Only fields with a value are set or read. Nested messages are
filled in place, because protobuf would copy one that is built separately. Names and the status are always set, which marks the nested
message as present.
"""

from collections.abc import Mapping
from functools import lru_cache
from itertools import compress
from typing import Any, Final

from msgspec.structs import astuple

from rostra.common.model.autopilot import AutopilotChange, AutopilotConfiguration, AutopilotServer, AutopilotState
from rostra.common.model.catalog import (
    NO_DEFINITION,
    Check,
    CheckDefinition,
    CoordinateUpdate,
    Deregistration,
    HealthStatus,
    Locality,
    Node,
    Registration,
    Service,
    ServiceAddress,
    ServiceInstance,
    ServicePort,
    ServiceSummary,
    Weights,
    default_port,
    locality_of,
)
from rostra.common.model.consistency import Consistency
from rostra.common.model.events import VERSION, Event
from rostra.common.model.proto_coordinates import coordinate_from_proto, coordinate_to_proto
from rostra.common.model.proxies import checked_proxy
from rostra.common.model.topics import KEY_KINDS, SERVICES_WITH_INSTANCES, Topic, TopicKind, key_names_topic, prefix_and_separator
from rostra.errors import BadRequest
from rostra.v1 import catalog_pb2, catalog_stream_pb2, event_pb2

_STATUS_TO_PROTO = {
    HealthStatus.PASSING: catalog_pb2.HEALTH_STATUS_PASSING,
    HealthStatus.WARNING: catalog_pb2.HEALTH_STATUS_WARNING,
    HealthStatus.CRITICAL: catalog_pb2.HEALTH_STATUS_CRITICAL,
}
_STATUS_FROM_PROTO = {number: status for status, number in _STATUS_TO_PROTO.items()}
_EMPTY: Final[Mapping[str, Any]] = {}
_DEFAULT_WEIGHTS: Final = Weights()
"""Records share these two values, to save memory."""
_MAX_SHARED_TAGS: Final = 256
"""The maximum total length, in characters, of tags that are interned. It bounds the memory of ``_interned``."""


def status_to_proto(status: HealthStatus) -> catalog_pb2.HealthStatus.ValueType:
    return _STATUS_TO_PROTO[status]


def status_from_proto(number: int) -> HealthStatus:
    """Converts a status. Unspecified and unknown numbers become critical, like a check without a state in Consul."""
    return _STATUS_FROM_PROTO.get(catalog_pb2.HealthStatus.ValueType(number), HealthStatus.CRITICAL)


def node_to_proto(node: Node) -> catalog_pb2.Node:
    message = catalog_pb2.Node()
    _fill_node(message, node)
    return message


def _fill_node(message: catalog_pb2.Node, node: Node) -> None:
    message.name = node.name
    message.address = node.address
    if node.id:
        message.id = node.id
    if node.tagged_addresses:
        message.tagged_addresses.update(node.tagged_addresses)
    if node.meta:
        message.meta.update(node.meta)
    if node.create_index:
        message.create_index = node.create_index
    if node.modify_index:
        message.modify_index = node.modify_index
    if node.coordinate is not None:
        message.coordinate.CopyFrom(coordinate_to_proto(node.coordinate))
    if node.locality is not None:
        message.locality.region, message.locality.zone = node.locality.region, node.locality.zone


def _locality(message: catalog_pb2.Node | catalog_pb2.Service) -> Locality | None:
    return locality_of(message.locality.region, message.locality.zone) if message.HasField("locality") else None


def node_from_proto(message: catalog_pb2.Node) -> Node:
    return Node(
        name=message.name,
        address=message.address,
        id=message.id,
        tagged_addresses=dict(addresses) if (addresses := message.tagged_addresses) else _EMPTY,
        meta=dict(meta) if (meta := message.meta) else _EMPTY,
        create_index=message.create_index,
        modify_index=message.modify_index,
        coordinate=coordinate_from_proto(message.coordinate) if message.HasField("coordinate") else None,
        locality=_locality(message),
    )


def _tags(texts: list[str]) -> tuple[str, ...]:
    """Returns the tags as an interned tuple. Instances and their checks repeat the same tags, and a copy for each would take a sixth of a
    view's memory."""
    tags = tuple(texts)
    return _interned(tags) if tags and len(" ".join(tags)) <= _MAX_SHARED_TAGS else tags


@lru_cache(maxsize=1024)
def _interned(tags: tuple[str, ...]) -> tuple[str, ...]:
    return tags


def service_to_proto(service: Service) -> catalog_pb2.Service:
    message = catalog_pb2.Service()
    _fill_service(message, service)
    return message


def _fill_service(message: catalog_pb2.Service, service: Service) -> None:
    message.id = service.id
    message.name = service.name
    if service.kind:
        message.kind = service.kind
    if service.tags:
        message.tags.extend(service.tags)
    if service.address:
        message.address = service.address
    for tag, address in service.tagged_addresses.items():
        tagged = message.tagged_addresses[tag]
        tagged.address, tagged.port = address.address, address.port
    for name, value in service.meta.items():
        message.meta[name] = value
    if service.port:
        message.port = service.port
    if service.socket_path:
        message.socket_path = service.socket_path
    weights = message.weights
    weights.passing, weights.warning = service.weights.passing, service.weights.warning
    if service.enable_tag_override:
        message.enable_tag_override = True
    if service.create_index:
        message.create_index = service.create_index
    if service.modify_index:
        message.modify_index = service.modify_index
    if service.proxy:
        message.proxy_json = service.proxy
    if service.connect_native:
        message.connect_native = True
    for each in service.ports:
        message.ports.add(name=each.name, port=each.port, default=each.default)
    if service.locality is not None:
        message.locality.region, message.locality.zone = service.locality.region, service.locality.zone


def service_from_proto(message: catalog_pb2.Service) -> Service:
    """Converts a service. Without weights, the default weights apply. An empty ID defaults to the name."""
    weights = Weights(message.weights.passing, message.weights.warning) if message.HasField("weights") else _DEFAULT_WEIGHTS
    ports = tuple(ServicePort(each.name, each.port, each.default) for each in named) if (named := message.ports) else ()
    return Service(
        id=message.id or message.name,
        name=message.name,
        kind=message.kind,
        tags=_tags(message.tags[:]),
        address=message.address,
        tagged_addresses={tag: ServiceAddress(address.address, address.port) for tag, address in addresses.items()}
        if (addresses := message.tagged_addresses)
        else _EMPTY,
        meta={name: meta[name] for name in meta} if (meta := message.meta) else _EMPTY,
        port=message.port or default_port(ports),
        socket_path=message.socket_path,
        weights=_DEFAULT_WEIGHTS if weights == _DEFAULT_WEIGHTS else weights,
        enable_tag_override=message.enable_tag_override,
        proxy=checked_proxy(text) if (text := message.proxy_json) else "",
        connect_native=message.connect_native,
        ports=ports,
        locality=_locality(message),
        create_index=message.create_index,
        modify_index=message.modify_index,
    )


_MAX_MS: Final = 2**64 - 1
"""The largest value of a duration field. A conversion to seconds and back rounds it up, so results are capped at it."""
_DEFINITION_NAMES: Final = tuple(name[:-2] + "_ms" if name.endswith("_s") else name for name in CheckDefinition.__struct_fields__)
"""The protobuf field name for each field of ``CheckDefinition``. If the message lacks a field, the conversion fails, so no field is lost
silently. All defaults are empty on both sides, so only the few fields with a value are converted."""


def definition_to_proto(definition: CheckDefinition) -> catalog_pb2.CheckDefinition:
    """Converts a check definition. Durations are rounded to whole milliseconds."""
    message = catalog_pb2.CheckDefinition()
    _fill_definition(message, definition)
    return message


def _fill_definition(message: catalog_pb2.CheckDefinition, definition: CheckDefinition) -> None:
    message.SetInParent()
    values = astuple(definition)
    for name, value in compress(zip(_DEFINITION_NAMES, values, strict=True), values):
        if name == "args":
            message.args.extend(value)
        elif name == "header":
            for header, texts in value.items():
                message.header[header].values.extend(texts)
        else:
            setattr(message, name, min(round(value * 1000), _MAX_MS) if name.endswith("_ms") else value)


def definition_from_proto(message: catalog_pb2.CheckDefinition) -> CheckDefinition:
    fields: dict[str, Any] = {}
    for field, value in message.ListFields():
        name = field.name
        if name == "args":
            fields[name] = tuple(value)
        elif name == "header":
            fields[name] = {header: tuple(texts.values) for header, texts in value.items()}
        elif name.endswith("_ms"):
            fields[name[:-3] + "_s"] = value / 1000
        else:
            fields[name] = value
    return CheckDefinition(**fields)


def check_to_proto(check: Check) -> catalog_pb2.Check:
    message = catalog_pb2.Check()
    _fill_check(message, check)
    return message


def _fill_check(message: catalog_pb2.Check, check: Check) -> None:
    message.node = check.node
    message.check_id = check.check_id
    message.name = check.name
    message.status = _STATUS_TO_PROTO[check.status]
    if check.notes:
        message.notes = check.notes
    if check.output:
        message.output = check.output
    if check.service_id:
        message.service_id = check.service_id
    if check.service_name:
        message.service_name = check.service_name
    if check.service_tags:
        message.service_tags.extend(check.service_tags)
    if check.type:
        message.type = check.type
    if check.definition is not NO_DEFINITION and check.definition != NO_DEFINITION:
        _fill_definition(message.definition, check.definition)
    if check.create_index:
        message.create_index = check.create_index
    if check.modify_index:
        message.modify_index = check.modify_index


def check_from_proto(message: catalog_pb2.Check) -> Check:
    return Check(
        node=message.node,
        check_id=message.check_id or message.name,
        name=message.name,
        status=status_from_proto(message.status),
        notes=message.notes,
        output=message.output,
        service_id=message.service_id,
        service_name=message.service_name,
        service_tags=_tags(message.service_tags[:]),
        type=message.type,
        definition=definition_from_proto(message.definition) if message.HasField("definition") else NO_DEFINITION,
        create_index=message.create_index,
        modify_index=message.modify_index,
    )


def instance_to_proto(instance: ServiceInstance) -> catalog_pb2.ServiceInstance:
    message = catalog_pb2.ServiceInstance()
    _fill_node(message.node, instance.node)
    _fill_service(message.service, instance.service)
    for check in instance.checks:
        _fill_check(message.checks.add(), check)
    return message


def instance_from_proto(message: catalog_pb2.ServiceInstance) -> ServiceInstance:
    return ServiceInstance(
        node_from_proto(message.node), service_from_proto(message.service), tuple(check_from_proto(check) for check in message.checks)
    )


def summary_to_proto(summary: ServiceSummary) -> catalog_pb2.ServiceSummary:
    return catalog_pb2.ServiceSummary(name=summary.name, tags=summary.tags, instances=summary.instances)


def summary_from_proto(message: catalog_pb2.ServiceSummary) -> ServiceSummary:
    return ServiceSummary(message.name, _tags(message.tags[:]), message.instances)


def registration_to_proto(registration: Registration) -> catalog_pb2.Registration:
    message = catalog_pb2.Registration()
    _fill_node(message.node, registration.node)
    if registration.skip_node_update:
        message.skip_node_update = True
    if registration.service is not None:
        _fill_service(message.service, registration.service)
    for check in registration.checks:
        _fill_check(message.checks.add(), check)
    if registration.session:
        message.session = registration.session
    return message


def registration_from_proto(message: catalog_pb2.Registration) -> Registration:
    if not message.HasField("node"):
        raise BadRequest("registration.node is required", field="registration.node")
    return Registration(
        node=node_from_proto(message.node),
        skip_node_update=message.skip_node_update,
        service=service_from_proto(message.service) if message.HasField("service") else None,
        checks=tuple(check_from_proto(check) for check in message.checks),
        session=message.session,
    )


def deregistration_to_proto(removal: Deregistration) -> catalog_pb2.Deregistration:
    return catalog_pb2.Deregistration(node=removal.node, service_id=removal.service_id, check_id=removal.check_id)


def deregistration_from_proto(message: catalog_pb2.Deregistration) -> Deregistration:
    return Deregistration(message.node, message.service_id, message.check_id)


def autopilot_to_proto(settings: AutopilotConfiguration) -> catalog_pb2.AutopilotConfiguration:
    """Converts the autopilot configuration. Durations are rounded to whole milliseconds."""
    return catalog_pb2.AutopilotConfiguration(
        cleanup_dead_servers=settings.cleanup_dead_servers,
        last_contact_threshold_ms=round(settings.last_contact_threshold_s * 1000),
        max_trailing_logs=settings.max_trailing_logs,
        min_quorum=settings.min_quorum,
        server_stabilization_time_ms=round(settings.server_stabilization_time_s * 1000),
        create_index=settings.create_index,
        modify_index=settings.modify_index,
        redundancy_zone_tag=settings.redundancy_zone_tag,
        upgrade_version_tag=settings.upgrade_version_tag,
    )


def autopilot_from_proto(message: catalog_pb2.AutopilotConfiguration) -> AutopilotConfiguration:
    return AutopilotConfiguration(
        cleanup_dead_servers=message.cleanup_dead_servers,
        last_contact_threshold_s=message.last_contact_threshold_ms / 1000,
        max_trailing_logs=message.max_trailing_logs,
        min_quorum=message.min_quorum,
        server_stabilization_time_s=message.server_stabilization_time_ms / 1000,
        create_index=message.create_index,
        modify_index=message.modify_index,
        redundancy_zone_tag=message.redundancy_zone_tag,
        upgrade_version_tag=message.upgrade_version_tag,
    )


def autopilot_change_to_proto(change: AutopilotChange) -> catalog_pb2.AutopilotChange:
    return catalog_pb2.AutopilotChange(configuration=autopilot_to_proto(change.configuration), only_at_index=change.only_at_index)


def autopilot_change_from_proto(message: catalog_pb2.AutopilotChange) -> AutopilotChange:
    if not message.HasField("configuration"):
        raise BadRequest("change.configuration is required", field="change.configuration")
    only_at_index = message.only_at_index if message.HasField("only_at_index") else None
    return AutopilotChange(autopilot_from_proto(message.configuration), only_at_index)


_SERVER_FIELDS = (
    "id", "name", "address", "serf_status", "version", "leader", "voter", "last_term", "last_index", "healthy", "stable_since_ns",
    "reason",
)  # fmt: skip


def autopilot_state_to_proto(state: AutopilotState) -> catalog_pb2.GetAutopilotResponse:
    servers = [
        catalog_pb2.AutopilotServer(**{name: getattr(server, name) for name in _SERVER_FIELDS}, last_contact_ms=server.last_contact_ms)
        for server in state.servers
    ]
    return catalog_pb2.GetAutopilotResponse(
        configuration=autopilot_to_proto(state.configuration), servers=servers, failure_tolerance=state.failure_tolerance
    )


def autopilot_state_from_proto(message: catalog_pb2.GetAutopilotResponse) -> AutopilotState:
    servers = [
        AutopilotServer(
            **{name: getattr(server, name) for name in _SERVER_FIELDS},
            last_contact_ms=server.last_contact_ms if server.HasField("last_contact_ms") else None,
        )
        for server in message.servers
    ]
    return AutopilotState(autopilot_from_proto(message.configuration), servers, message.failure_tolerance)


def coordinate_update_to_proto(update: CoordinateUpdate) -> catalog_pb2.CoordinateUpdate:
    return catalog_pb2.CoordinateUpdate(node=update.node, coordinate=coordinate_to_proto(update.coordinate))


def coordinate_update_from_proto(message: catalog_pb2.CoordinateUpdate) -> CoordinateUpdate:
    if not message.HasField("coordinate"):
        raise BadRequest("update.coordinate is required", field="update.coordinate")
    return CoordinateUpdate(message.node, coordinate_from_proto(message.coordinate))


def consistency_from_proto(number: int) -> Consistency:
    """Converts a consistency. Unspecified means the default. Raises ``BadRequest`` for an unknown number."""
    try:
        return Consistency(number or Consistency.DEFAULT.value)
    except ValueError:
        raise BadRequest(f"consistency {number} is not supported by this version", field="consistency") from None


def topic_to_proto(topic: Topic) -> catalog_stream_pb2.Topic:
    if topic.kind is TopicKind.SERVICES and topic.name:
        return catalog_stream_pb2.Topic(kind=catalog_stream_pb2.TOPIC_KIND_SERVICES, with_instances=True)
    if topic.kind is TopicKind.KEY_NAMES:
        prefix, separator = prefix_and_separator(topic)
        return catalog_stream_pb2.Topic(kind=catalog_stream_pb2.TOPIC_KIND_KEY_NAMES, name=prefix, separator=separator.encode("latin-1"))
    return catalog_stream_pb2.Topic(kind=catalog_stream_pb2.TopicKind.ValueType(topic.kind.value), name=topic.name)


def topic_from_proto(message: catalog_stream_pb2.Topic) -> Topic:
    if message.with_instances and message.kind == catalog_stream_pb2.TOPIC_KIND_SERVICES:
        return SERVICES_WITH_INSTANCES
    try:
        topic = Topic(TopicKind(message.kind), message.name)
    except ValueError:
        raise BadRequest(f"topic.kind {message.kind} is not supported by this version", field="topic.kind") from None
    if topic.kind not in KEY_KINDS:
        return topic
    try:
        prefix = topic.name.encode("latin-1")
    except UnicodeEncodeError:
        raise BadRequest("topic.name must encode each byte of a key as one character from U+0000 to U+00FF", field="topic.name") from None
    return key_names_topic(prefix, message.separator) if topic.kind is TopicKind.KEY_NAMES else topic


def event_to_proto(event: Event) -> event_pb2.Event:
    return event_pb2.Event(
        id=event.id,
        name=event.name,
        payload=event.payload,
        node_filter=event.node_filter,
        service_filter=event.service_filter,
        tag_filter=event.tag_filter,
        version=event.version,
        ltime=event.ltime,
    )


def event_from_proto(message: event_pb2.Event) -> Event:
    return Event(
        id=message.id,
        name=message.name,
        payload=message.payload,
        node_filter=message.node_filter,
        service_filter=message.service_filter,
        tag_filter=message.tag_filter,
        version=message.version or VERSION,
        ltime=message.ltime,
    )
