"""Maps Services and EndpointSlices of Kubernetes to the instances of one machine (docs/guides/use/pods.md). The result has one ``Group``
for each Service: its instances, or the problem that prevents them.

The types have only the fields that matter here, so nothing else of an object is decoded or kept
(https://kubernetes.io/docs/reference/kubernetes-api/service-resources/).
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from msgspec import Struct, field
from msgspec.structs import replace

from rostra.common.model.catalog import Check, HealthStatus, Service, ServiceAddress, ServicePort, Weights
from rostra.common.model.rules import MAX_META_PAIRS, MAX_PORT, MAX_PORTS, MAX_WEIGHT
from rostra.errors import BadRequest
from rostra.local.sources.feed import Group, stated_check

ANNOTATION: Final = "consul.hashicorp.com/service-"
"""The prefix of all annotations that are read."""
CONTROLLER: Final = "endpointslice-controller.k8s.io"
"""Writes the slices of each Service that has a selector, and copies the Service's labels to them."""
_BOOLS: Final = {"true": True, "t": True, "1": True, "false": False, "f": False, "0": False}


class _Object(Struct, frozen=True, rename="camel"):
    pass


class Name(_Object, frozen=True):
    name: str = ""
    namespace: str = ""

    @property
    def key(self) -> str:
        return f"{self.namespace}/{self.name}"


class Port(_Object, frozen=True):
    """A port of a Service or of a slice; both use the same name for it. In a slice, ``port`` is that of the pod."""

    name: str = ""
    port: int = 0
    node_port: int = 0


class ServiceName(Name, frozen=True):
    annotations: dict[str, str] = {}


class Spec(_Object, frozen=True):
    type: str = "ClusterIP"
    ports: tuple[Port, ...] = ()
    ip_families: tuple[str, ...] = ()
    selector: dict[str, str] = {}


class KubeService(_Object, frozen=True):
    metadata: ServiceName
    spec: Spec = Spec()

    def reduced(self) -> KubeService:
        """Returns a copy with only the annotations that rostra reads. The annotation of ``kubectl apply`` repeats the whole object."""
        ours = {key: value for key, value in self.metadata.annotations.items() if key.startswith(ANNOTATION)}
        return replace(self, metadata=replace(self.metadata, annotations=ours))


class Conditions(_Object, frozen=True):
    """The API defines a missing ``ready`` as true. With ``publishNotReadyAddresses`` it is always true, and only ``serving`` follows
    the pod's readiness."""

    ready: bool = True
    serving: bool = True
    terminating: bool = False


class Endpoint(_Object, frozen=True):
    addresses: tuple[str, ...]
    conditions: Conditions = Conditions()
    node_name: str = ""
    target_ref: Name = Name()

    @property
    def state(self) -> str:
        if self.conditions.terminating:
            return "terminating"
        return "ready" if self.conditions.ready and self.conditions.serving else "not ready"


class SliceLabels(_Object, frozen=True):
    service: str = field(default="", name="kubernetes.io/service-name")
    writer: str = field(default="", name="endpointslice.kubernetes.io/managed-by")


class SliceName(Name, frozen=True):
    labels: SliceLabels = SliceLabels()


class Slice(_Object, frozen=True):
    metadata: SliceName
    address_type: str
    endpoints: tuple[Endpoint, ...] | None = None
    ports: tuple[Port, ...] | None = None

    def for_machine(self, node: str) -> Slice | None:
        """Returns the slice with only the endpoints of that machine, or None if it has none.

        If the Kubernetes controller did not write the slice, an empty slice is returned instead of None. Its presence shows that its writer
        has set the label ``rostra-sync``, without which the agent would not receive it.
        """
        own = tuple(each for each in self.endpoints or () if each.node_name == node and each.addresses)
        if own and self.address_type in ("IPv4", "IPv6"):
            return replace(self, endpoints=own)
        return None if self.metadata.labels.writer == CONTROLLER else replace(self, endpoints=None, ports=None)


class _Pod(Struct):
    """What all slices of a Service say about one pod. It is in one slice for each IP version, and in two while it moves between slices."""

    addresses: dict[str, str] = {}
    ports: dict[str, int] = {}
    state: str = "ready"


def groups_of(services: Mapping[str, KubeService], slices: Iterable[Slice]) -> list[Group]:
    """Returns one group for each Service with endpoints in the slices, or whose slices cannot be seen. ``services`` are by ``Name.key``."""
    by_service: dict[str, list[Slice]] = {}
    for each in sorted(slices, key=lambda each: each.metadata.name):
        by_service.setdefault(Name(each.metadata.labels.service, each.metadata.namespace).key, []).append(each)
    groups = []
    for key, service in sorted(services.items()):
        pods = _pods(by_service[key]) if key in by_service else {}
        lacks_slices = not service.spec.selector and service.spec.type != "ExternalName" and key not in by_service
        try:
            if pods and _is_synced(service):
                groups.append(Group(f"Service {key}", _instances(service, pods)))
            elif lacks_slices and _is_synced(service):
                raise BadRequest("it has no selector, so its EndpointSlices need the label rostra-sync=true too")
        except BadRequest as error:
            groups.append(Group(f"Service {key}", problem=str(error)))
    return groups


def _is_synced(service: KubeService) -> bool:
    text = service.metadata.annotations.get(f"{ANNOTATION}sync", "").strip() or "true"
    if text.lower() not in _BOOLS:
        raise BadRequest(f"{ANNOTATION}sync: expected true or false, got {text!r}")
    return _BOOLS[text.lower()]


def _pods(slices: Iterable[Slice]) -> Mapping[str, _Pod]:
    pods: dict[str, _Pod] = {}
    for each in slices:
        for endpoint in each.endpoints or ():
            pod = pods.setdefault(endpoint.target_ref.name or endpoint.addresses[0], _Pod())
            pod.addresses.setdefault(each.address_type, endpoint.addresses[0])
            pod.ports |= {port.name: port.port for port in each.ports or () if port.port}
            if endpoint.state != "ready":  # if slices disagree, it is not known which one is newer
                pod.state = endpoint.state
    return pods


def _instances(service: KubeService, pods: Mapping[str, _Pod]) -> list[tuple[Service, list[Check]]]:
    spec, common = service.spec, _common(service)
    chosen, number = _chosen_port(service)
    if chosen is not None:  # a pod lacks a port if the Service names a target port that its containers do not have
        pods = {name: pod for name, pod in pods.items() if chosen.name in pod.ports}
        if not pods:
            raise BadRequest(f"no pod on this machine has the target port for port {chosen.name or chosen.port}")
    node_ports = {port.name: port.node_port for port in spec.ports if port.node_port}
    if node_ports and spec.type in ("NodePort", "LoadBalancer"):  # a load balancer may have no node ports
        ready = sum(pod.state == "ready" for pod in pods.values())
        instance = _with_ports(common, node_ports, chosen, number)
        return [_checked(instance, f"{ready} of {len(pods)} pods on this machine are ready.", is_ready=ready > 0)]
    found = []
    for name, pod in sorted(pods.items()):
        instance = _with_ports(replace(common, id=f"{common.id}:{name}"), pod.ports, chosen, number)
        address = next(pod.addresses[family] for family in (*spec.ip_families, "IPv4", "IPv6") if family in pod.addresses)
        tagged = {
            f"{network}_{family.lower()}": ServiceAddress(each, instance.port)
            for family, each in pod.addresses.items()
            for network in ("lan", "wan")
        }
        instance = replace(instance, address=address, tagged_addresses=tagged)
        found.append(_checked(instance, f"{name} is {pod.state}.", is_ready=pod.state == "ready"))
    return found


def _common(service: KubeService) -> Service:
    """Returns the fields that all instances of a Service share."""
    name, namespace = service.metadata.name, service.metadata.namespace
    given = {key.removeprefix(ANNOTATION): value for key, value in service.metadata.annotations.items() if key.startswith(ANNOTATION)}
    tags = [each.strip().replace("\\,", ",") for each in re.split(r"(?<!\\),", given.get("tags", ""))]
    meta = {key.removeprefix("meta-"): value for key, value in given.items() if key.startswith("meta-")}
    weight = _number(given.get("weight", "1"), MAX_WEIGHT)
    if not weight:
        raise BadRequest(f"{ANNOTATION}weight: expected a number from 1 to {MAX_WEIGHT}, got {given['weight']!r}")
    return Service(
        id=f"k8s:{namespace}:{name}",
        name=given.get("name", "").strip() or f"{name}-{namespace}",
        tags=tuple(dict.fromkeys(filter(None, ("k8s", *tags)))),
        meta={**meta, "external-k8s-ns": namespace},
        weights=Weights(passing=weight),
    )


def _chosen_port(service: KubeService) -> tuple[Port | None, int]:
    """Returns the port to register, according to the annotation ``port``: either a port of the Service (by default the first) and 0, or
    None and the number in the annotation. Returns None and 0 for a headless Service without ports."""
    ports, text = service.spec.ports, service.metadata.annotations.get(f"{ANNOTATION}port", "").strip()
    if number := _number(text, MAX_PORT):
        return None, number
    chosen = next((port for port in ports if text in ("", port.name)), None)
    if text and chosen is None:
        raise BadRequest(f"{ANNOTATION}port: {text!r} is neither the name of a port of the Service nor a number from 1 to {MAX_PORT}")
    return chosen, 0


def _with_ports(instance: Service, ports: Mapping[str, int], chosen: Port | None, number: int) -> Service:
    meta = {f"port-{name}": str(port) for name, port in sorted(ports.items()) if name} | dict(instance.meta)
    if len(meta) < MAX_META_PAIRS:  # the pair ``external-source`` is added at registration
        instance = replace(instance, meta=meta)
    if chosen is None:
        return replace(instance, port=number)
    if chosen.name not in ports:
        raise BadRequest(f"the port {chosen.name} has no node port")
    named: Sequence[ServicePort] = ()
    if 1 < len(ports) <= MAX_PORTS:
        named = [ServicePort(name, port, name == chosen.name) for name, port in sorted(ports.items()) if name]
    return replace(instance, port=ports[chosen.name], ports=tuple(named) if chosen.name else ())


def _checked(instance: Service, output: str, *, is_ready: bool) -> tuple[Service, list[Check]]:
    status = HealthStatus.PASSING if is_ready else HealthStatus.CRITICAL
    return instance, [stated_check(f"service:{instance.id}", "kubernetes", status, output)]


def _number(text: str, maximum: int) -> int:
    """Returns the number in the text if it is from 1 to ``maximum``, otherwise 0."""
    return int(text) if re.fullmatch(r"\s*[0-9]{1,5}\s*", text, re.ASCII) and int(text) <= maximum else 0
