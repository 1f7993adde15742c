"""Selects the instances of a service that gRPC clients can use, with their weights and zones.

A client rejects the whole list if one entry is invalid: a host name for an address, port 0, the same address twice, a gap in
the priorities. Anyone may register such an instance, so each instance is checked here, and omitted if invalid.

gRPC's round robin ignores the weights of endpoints, but not those of localities. So each zone and weight is a locality of its own.
"""

from collections.abc import Mapping, Sequence
from ipaddress import IPv6Address, ip_address
from typing import Final

from google.protobuf.wrappers_pb2 import UInt32Value
from msgspec import Struct

from rostra.common.model.address_parsing import endpoint_of
from rostra.common.model.catalog import NODE_MAINTENANCE, SERVICE_MAINTENANCE, HealthStatus, ServiceInstance
from rostra.common.model.conditions import Conditions
from rostra.common.model.topics import Entry
from rostra.envoy.v3 import discovery_pb2 as envoy

ZONE: Final = "zone"
"""The key for the zone in a node's metadata."""
MAX_WEIGHT: Final = 0xFFFF
MAX_ENDPOINTS: Final = 0xFFFF
"""Clients refuse weights whose sum exceeds 32 bits. This many endpoints also fit into a message."""

HEALTHY: Final = envoy.HEALTH_STATUS_HEALTHY
DRAINING: Final = envoy.HEALTH_STATUS_DRAINING


class Instance(Struct, frozen=True):
    """An instance as clients see it. ``health`` is None if it is omitted from their list. ``problem`` says why its address is unusable, or
    is empty. ``encoded`` is a serialized ``LocalityLbEndpoints`` with only this endpoint; concatenating several gives one with all their
    endpoints."""

    node: str
    service_id: str
    tags: frozenset[str]
    zone: str
    weight: int
    health: envoy.HealthStatus.ValueType | None
    address: tuple[str, int]
    problem: str
    encoded: bytes


class Assignment(Struct, frozen=True):
    """The response for a name. ``unusable`` are the instances that were omitted for a reason other than their health, each with the
    reason."""

    resource: envoy.ClusterLoadAssignment
    unusable: Sequence[tuple[Instance, str]]


def any_instance(entry: Entry) -> Instance:
    """Returns an instance for clients that get those in the warning state too."""
    return _instance(entry, only_passing=False)


def passing_instance(entry: Entry) -> Instance:
    """Returns an instance for clients that get only passing ones."""
    return _instance(entry, only_passing=True)


def assign(name: str, instances: Sequence[Instance], tag: str, zone: str) -> Assignment:
    """Returns the endpoints for the clients in ``zone`` (empty: unknown). Without a tag, all instances match."""
    admits = Conditions.of([tag]).admits_tags
    matching = [instance for instance in instances if admits(instance.tags)] if tag else instances
    unusable = [(instance, instance.problem) for instance in matching if instance.problem]
    groups: dict[tuple[str, int], list[Instance]] = {}
    taken: set[tuple[str, int]] = set()
    # Of two instances with the same address, the healthy one counts.
    for instance in sorted((instance for instance in matching if instance.health is not None), key=lambda found: found.health != HEALTHY):
        if instance.address in taken:
            unusable.append((instance, "another instance has the same address and port"))
        elif len(taken) < MAX_ENDPOINTS:
            taken.add(instance.address)
            groups.setdefault((instance.zone, instance.weight), []).append(instance)
        else:
            unusable.append((instance, f"the service exceeds the limit of {MAX_ENDPOINTS} endpoints"))
    prefers_own_zone = bool(zone) and _zone_suffices(zone, matching, groups)
    localities = [_locality(group_key, groups[group_key], int(prefers_own_zone and group_key[0] != zone)) for group_key in sorted(groups)]
    return Assignment(envoy.ClusterLoadAssignment(cluster_name=name, endpoints=localities), unusable)


def _zone_suffices(zone: str, matching: Sequence[Instance], groups: Mapping[tuple[str, int], Sequence[Instance]]) -> bool:
    """Whether the instances of a zone can serve its clients alone, which needs at least half of them to be healthy. gRPC sends all calls to
    the first priority as long as any of its endpoints is up, however few there are."""
    healthy = sum(instance.health == HEALTHY for group_key, found in groups.items() if group_key[0] == zone for instance in found)
    return healthy > 0 and 2 * healthy >= sum(instance.zone == zone and not instance.problem for instance in matching)


def _locality(group_key: tuple[str, int], instances: Sequence[Instance], priority: int) -> envoy.LocalityLbEndpoints:
    zone, weight = group_key
    found = envoy.LocalityLbEndpoints.FromString(b"".join(instance.encoded for instance in instances))
    # Java keeps only one of two localities with the same name, also if their priorities differ.
    found.locality.CopyFrom(envoy.Locality(zone=zone, sub_zone=str(weight)))
    healthy = sum(instance.health == HEALTHY for instance in instances)
    found.load_balancing_weight.value = max(1, weight * healthy)  # a locality without weight is dropped, with its draining endpoints
    found.priority = priority
    return found


def _instance(entry: Entry, *, only_passing: bool) -> Instance:
    instance = entry.value
    assert isinstance(instance, ServiceInstance)
    node, service = instance.node, instance.service
    status = _status(instance)
    weight = service.weights.warning if status is HealthStatus.WARNING else service.weights.passing
    health = DRAINING if status is None else HEALTHY
    address, problem = _address(*endpoint_of(instance))
    is_left_out = (status is not None and not Conditions.usable(only_passing=only_passing).admits_status(status)) or weight <= 0
    weight = max(1, min(weight, MAX_WEIGHT))
    return Instance(
        node=node.name,
        service_id=service.id,
        tags=frozenset(tag.lower() for tag in service.tags),
        zone=node.meta.get(ZONE, ""),
        weight=weight,
        health=None if is_left_out or problem else health,
        address=address,
        problem=problem,
        encoded=b"" if is_left_out or problem else _encode(address, health, weight),
    )


def _status(instance: ServiceInstance) -> HealthStatus | None:
    """Returns the state of an instance; None if it would be healthy if it were not in maintenance."""
    maintenance = (NODE_MAINTENANCE, f"{SERVICE_MAINTENANCE}{instance.service.id}")
    critical = [check.check_id for check in instance.checks if check.status is HealthStatus.CRITICAL]
    return None if critical and all(check_id in maintenance for check_id in critical) else instance.status


def _address(text: str, port: int) -> tuple[tuple[str, int], str]:
    """Returns the address in canonical form, so that duplicates are detected, and the reason why it is unusable, if any."""
    try:
        address = ip_address(text)
    except ValueError:
        return (text, port), "the address is not an IP address"
    if isinstance(address, IPv6Address):
        if address.scope_id is not None:
            return (text, port), "the IPv6 address has a zone ID"
        address = address.ipv4_mapped or address
    if not 0 < port <= 0xFFFF:
        return (text, port), "the port must be between 1 and 65535"
    return (str(address), port), ""


def _encode(address: tuple[str, int], health: envoy.HealthStatus.ValueType, weight: int) -> bytes:
    host, port = address
    socket_address = envoy.SocketAddress(address=host, port_value=port)
    endpoint = envoy.LbEndpoint(
        endpoint=envoy.Endpoint(address=envoy.Address(socket_address=socket_address)),
        health_status=health,
        load_balancing_weight=UInt32Value(value=weight),
    )
    return envoy.LocalityLbEndpoints(lb_endpoints=[endpoint]).SerializeToString()
