"""The JSON objects of catalog and health responses, and their conversion from domain values. Order and spelling of the fields are Consul's.

https://developer.hashicorp.com/consul/api-docs/catalog and …/health show each object. Whether a missing value is null, empty or left out
follows the responses of a real Consul 1.8.7.

A list may have 100,000 records. For speed, the builders therefore pass arguments by position, call nothing for a field that is not set, and
share the maps of the domain values, which must not be changed.
"""

from collections.abc import Mapping
from typing import Final, cast

from msgspec import UNSET, Raw, Struct, UnsetType, field, json

from rostra.common.model.catalog import NO_DEFINITION, Check, CheckDefinition, Locality, Node, Service, ServiceAddress, ServiceInstance
from rostra.common.model.proxies import proxy_fields
from rostra.common.text.durations import format_go_duration
from rostra.gateway.api.discovery.check_fields import copier, with_check_kind_fields

_NO_PROXY: Final = Raw(b'{"MeshGateway":{},"Expose":{}}')
"""The value of ``Proxy`` for a service without one. Consul's clients expect this object."""


class LocalityRecord(Struct, rename="pascal"):
    """Where a node or an instance runs."""

    region: str
    zone: str


class NodeRecord(Struct, rename="pascal", gc=False):
    """An item of ``/v1/catalog/nodes``. Maps without entries are null."""

    id: str = field(name="ID")
    node: str
    address: str
    datacenter: str
    tagged_addresses: Mapping[str, str] | None
    meta: Mapping[str, str] | None
    locality: LocalityRecord | UnsetType
    create_index: int
    modify_index: int


class AddressRecord(Struct, rename="pascal"):
    """A tagged address of a service."""

    address: str
    port: int


class WeightsRecord(Struct, rename="pascal", frozen=True, gc=False):
    """DNS weights of an instance while it is passing and while it is warning."""

    passing: int
    warning: int


class PortRecord(Struct, rename="pascal"):
    """One of several ports of a service."""

    name: str
    port: int
    default: bool


class CatalogServiceRecord(Struct, rename="pascal", gc=False):
    """An item of ``/v1/catalog/service/NAME``."""

    id: str = field(name="ID")
    node: str
    address: str
    datacenter: str
    tagged_addresses: Mapping[str, str] | None
    node_meta: Mapping[str, str] | None
    service_kind: str
    service_id: str = field(name="ServiceID")
    service_name: str
    service_tags: tuple[str, ...]
    service_address: str
    service_tagged_addresses: dict[str, AddressRecord] | UnsetType
    service_weights: WeightsRecord
    service_meta: Mapping[str, str]
    service_port: int
    service_ports: list[PortRecord] | UnsetType
    service_socket_path: str | UnsetType
    service_enable_tag_override: bool
    service_proxy: Raw
    service_connect: dict[str, bool]
    service_locality: LocalityRecord | UnsetType
    create_index: int
    modify_index: int


class ServiceRecord(Struct, rename="pascal", gc=False):
    """The ``Service`` of a health response, and an item of ``/v1/catalog/node/NAME``."""

    kind: str | UnsetType
    id: str = field(name="ID")
    service: str
    tags: tuple[str, ...] | None
    address: str
    tagged_addresses: dict[str, AddressRecord] | UnsetType
    meta: Mapping[str, str] | None
    port: int
    ports: list[PortRecord] | UnsetType
    socket_path: str | UnsetType
    weights: WeightsRecord
    enable_tag_override: bool
    proxy: Raw
    connect: dict[str, bool]
    locality: LocalityRecord | UnsetType
    create_index: int
    modify_index: int


class AgentServiceRecord(Struct, rename="pascal"):
    """An item of ``/v1/agent/services``. Unlike a ``ServiceRecord`` it has another order, no indexes, and the datacenter of the agent."""

    kind: str | UnsetType
    id: str = field(name="ID")
    service: str
    tags: tuple[str, ...]
    meta: Mapping[str, str]
    port: int
    ports: list[PortRecord] | UnsetType
    address: str
    socket_path: str | UnsetType
    tagged_addresses: dict[str, AddressRecord] | UnsetType
    weights: WeightsRecord
    enable_tag_override: bool
    proxy: Raw | UnsetType
    connect: dict[str, bool] | UnsetType
    locality: LocalityRecord | UnsetType
    datacenter: str
    content_hash: str | UnsetType = UNSET


@with_check_kind_fields
class DefinitionRecord(Struct, rename="pascal", omit_defaults=True):
    """The definition of a check. Fields without a value are left out."""

    interval: str = ""
    output_max_size: int = 0
    timeout: str = ""
    deregister_critical_service_after: str = ""
    http: str = field(name="HTTP", default="")
    tls_server_name: str = field(name="TLSServerName", default="")
    tls_skip_verify: bool = field(name="TLSSkipVerify", default=False)
    header: Mapping[str, tuple[str, ...]] = {}
    method: str = ""
    body: str = ""
    disable_redirects: bool = False
    tcp: str = field(name="TCP", default="")
    tcp_use_tls: bool = field(name="TCPUseTLS", default=False)
    script_args: tuple[str, ...] = ()
    docker_container_id: str = field(name="DockerContainerID", default="")
    shell: str = ""
    udp: str = field(name="UDP", default="")
    grpc: str = field(name="GRPC", default="")
    grpc_use_tls: bool = field(name="GRPCUseTLS", default=False)
    h2ping: str = field(name="H2PING", default="")
    os_service: str = field(name="OSService", default="")
    alias_node: str = ""
    alias_service: str = ""
    ttl: int = field(name="TTL", default=0)
    """In nanoseconds; Consul shows only this duration as a number."""
    h2ping_use_tls: bool = field(name="H2PingUseTLS", default=True)
    success_before_passing: int = 0
    failures_before_critical: int = 0
    failures_before_warning: int = 0


class CheckRecord(Struct, rename="pascal", gc=False):
    """A check in a health response."""

    node: str
    check_id: str = field(name="CheckID")
    name: str
    status: str
    notes: str
    output: str
    service_id: str = field(name="ServiceID")
    service_name: str
    service_tags: tuple[str, ...] | None
    type: str
    definition: DefinitionRecord
    create_index: int
    modify_index: int


class AgentCheckRecord(CheckRecord):
    """An item of ``/v1/agent/checks``. The exposed port is always 0, because no proxy exposes checks here."""

    interval: str
    timeout: str
    exposed_port: int = 0


class ZeroDefinitionRecord(Struct, rename="pascal", frozen=True):
    """The definition of each check in ``/v1/agent/health/…``, always empty."""

    interval: str = "0s"
    timeout: str = "0s"
    deregister_critical_service_after: str = "0s"
    http: str = field(name="HTTP", default="")
    header: None = None
    method: str = ""
    body: str = ""
    tls_skip_verify: bool = field(name="TLSSkipVerify", default=False)
    tcp: str = field(name="TCP", default="")


class AgentHealthCheckRecord(Struct, rename="pascal"):
    """A check in ``/v1/agent/health/…``. Type and definition are always empty; the tags are null if there are none."""

    node: str
    check_id: str = field(name="CheckID")
    name: str
    status: str
    notes: str
    output: str
    service_id: str = field(name="ServiceID")
    service_name: str
    service_tags: tuple[str, ...] | None
    type: str = ""
    definition: ZeroDefinitionRecord = ZeroDefinitionRecord()
    create_index: int = 0
    modify_index: int = 0


class InstanceRecord(Struct, rename="pascal", gc=False):
    """An item of ``/v1/health/service/NAME``."""

    node: NodeRecord
    service: ServiceRecord
    checks: list[CheckRecord]


_EMPTY_DEFINITION: Final = cast("DefinitionRecord", Raw(b"{}"))
"""Encoded already, because the encoder would compare each field with its default."""


def node_record(node: Node, datacenter: str) -> NodeRecord:
    return NodeRecord(
        node.id,
        node.name,
        node.address,
        datacenter,
        node.tagged_addresses or None,
        node.meta or None,
        _locality(node.locality) if node.locality else UNSET,
        node.create_index,
        node.modify_index,
    )


def catalog_service_record(node: Node, service: Service, datacenter: str) -> CatalogServiceRecord:
    return CatalogServiceRecord(
        node.id,
        node.name,
        node.address,
        datacenter,
        node.tagged_addresses or None,
        node.meta or None,
        service.kind,
        service.id,
        service.name,
        service.tags,
        service.address,
        _addresses(service.tagged_addresses) if service.tagged_addresses else UNSET,
        WeightsRecord(service.weights.passing, service.weights.warning),
        service.meta,
        service.port,
        _ports(service) if service.ports else UNSET,
        service.socket_path or UNSET,
        service.enable_tag_override,
        _proxy(service) if service.proxy else _NO_PROXY,
        _connect(service) if service.connect_native else {},
        _locality(service.locality) if service.locality else UNSET,
        service.create_index,
        service.modify_index,
    )


def service_record(service: Service) -> ServiceRecord:
    return ServiceRecord(
        service.kind or UNSET,
        service.id,
        service.name,
        service.tags,
        service.address,
        _addresses(service.tagged_addresses) if service.tagged_addresses else UNSET,
        service.meta or None,
        service.port,
        _ports(service) if service.ports else UNSET,
        service.socket_path or UNSET,
        WeightsRecord(service.weights.passing, service.weights.warning),
        service.enable_tag_override,
        _proxy(service) if service.proxy else _NO_PROXY,
        _connect(service) if service.connect_native else {},
        _locality(service.locality) if service.locality else UNSET,
        service.create_index,
        service.modify_index,
    )


def instance_record(instance: ServiceInstance, datacenter: str) -> InstanceRecord:
    return InstanceRecord(node_record(instance.node, datacenter), service_record(instance.service), [*map(check_record, instance.checks)])


def agent_service_record(service: Service, datacenter: str) -> AgentServiceRecord:
    return AgentServiceRecord(
        kind=service.kind or UNSET,
        id=service.id,
        service=service.name,
        tags=service.tags,
        meta=dict(service.meta),
        port=service.port,
        address=service.address,
        socket_path=service.socket_path or UNSET,
        tagged_addresses=_addresses(service.tagged_addresses),
        weights=_weights(service),
        enable_tag_override=service.enable_tag_override,
        ports=_ports(service),
        proxy=_proxy(service) if service.proxy or service.kind else UNSET,
        connect=_connect(service) or UNSET,
        locality=_locality(service.locality),
        datacenter=datacenter,
    )


def check_record(check: Check) -> CheckRecord:
    return CheckRecord(
        check.node,
        check.check_id,
        check.name,
        check.status._value_,  # ``value`` is a property, which costs as much as the rest
        check.notes,
        check.output,
        check.service_id,
        check.service_name,
        check.service_tags,
        check.type,
        _EMPTY_DEFINITION if check.definition is NO_DEFINITION else definition_record(check.definition),
        check.create_index,
        check.modify_index,
    )


def agent_check_record(check: Check) -> AgentCheckRecord:
    return AgentCheckRecord(
        node=check.node,
        check_id=check.check_id,
        name=check.name,
        status=check.status.value,
        notes=check.notes,
        output=check.output,
        service_id=check.service_id,
        service_name=check.service_name,
        service_tags=check.service_tags,
        type=check.type,
        definition=DefinitionRecord(),
        create_index=check.create_index,
        modify_index=check.modify_index,
        interval=_duration(check.definition.interval_s),
        timeout=_duration(check.definition.timeout_s),
    )


def agent_health_check_record(check: Check) -> AgentHealthCheckRecord:
    return AgentHealthCheckRecord(
        node=check.node,
        check_id=check.check_id,
        name=check.name,
        status=check.status.value,
        notes=check.notes,
        output=check.output,
        service_id=check.service_id,
        service_name=check.service_name,
        service_tags=check.service_tags or None,
    )


_same_fields = copier(CheckDefinition, DefinitionRecord)
"""Yields the name and value of each field that both classes have and that is set."""


def definition_record(definition: CheckDefinition) -> DefinitionRecord:
    if definition == NO_DEFINITION:
        return DefinitionRecord()
    record = DefinitionRecord(
        interval=_duration(definition.interval_s),
        timeout=_duration(definition.timeout_s),
        deregister_critical_service_after=_duration(definition.deregister_critical_service_after_s),
        header=definition.header,
        script_args=definition.args,
        h2ping_use_tls=not definition.h2ping_plaintext,
        ttl=round(definition.ttl_s * 1e9),
    )
    for name, value in _same_fields(definition):
        setattr(record, name, value)
    return record


def _addresses(addresses: Mapping[str, ServiceAddress]) -> dict[str, AddressRecord] | UnsetType:
    return {tag: AddressRecord(address.address, address.port) for tag, address in addresses.items()} if addresses else UNSET


def _ports(service: Service) -> list[PortRecord] | UnsetType:
    return [PortRecord(each.name, each.port, each.default) for each in service.ports] if service.ports else UNSET


def _proxy(service: Service) -> Raw:
    return Raw(json.encode(proxy_fields(service))) if service.proxy else _NO_PROXY


def _connect(service: Service) -> dict[str, bool]:
    return {"Native": True} if service.connect_native else {}


def _locality(locality: Locality | None) -> LocalityRecord | UnsetType:
    return UNSET if locality is None else LocalityRecord(locality.region, locality.zone)


def _weights(service: Service) -> WeightsRecord:
    return WeightsRecord(service.weights.passing, service.weights.warning)


def _duration(seconds: float) -> str:
    return format_go_duration(seconds) if seconds else ""
