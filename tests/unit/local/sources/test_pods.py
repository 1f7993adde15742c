"""Pods in the catalog: the mapping, and the source in virtual time."""

import asyncio
import random
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager
from typing import Any

import msgspec
import pytest

from rostra.common.kubernetes.api import Api, Expired
from rostra.common.model.catalog import HealthStatus, Service, ServiceAddress, ServicePort, Weights
from rostra.common.model.rules import check_service_and_checks
from rostra.config import load
from rostra.errors import Unavailable
from rostra.local.sources.endpoints import ANNOTATION, CONTROLLER, KubeService, Slice, groups_of
from rostra.local.sources.feed import Group
from rostra.local.sources.pods import SERVICES, SLICES, Pods
from tests.support.virtual_time import in_virtual_time

PASSING, CRITICAL = HealthStatus.PASSING, HealthStatus.CRITICAL
TWO_PORTS = [{"name": "http", "port": 80, "nodePort": 30080}, {"name": "admin", "port": 81, "nodePort": 30081}]


def service(annotations: Mapping[str, str] = {}, name: str = "web", **spec: Any) -> KubeService:
    metadata = {"name": name, "namespace": "shop", "annotations": {ANNOTATION + key: value for key, value in annotations.items()}}
    usual = {"ports": [{"name": "http", "port": 80}], "selector": {"app": name}}
    return msgspec.convert({"metadata": metadata, "spec": usual | spec}, KubeService)


def pod(number: int, machine: str = "a", address: str = "", **conditions: bool) -> dict[str, Any]:
    location = {"addresses": [address or f"10.1.0.{number}"], "nodeName": machine}
    return {**location, "targetRef": {"name": f"web-{number}"}, "conditions": conditions}


def part(*pods: dict[str, Any], name: str = "web-x", of: str = "web", namespace: str = "shop", by: str = CONTROLLER, **more: Any) -> Slice:
    labels = {"kubernetes.io/service-name": of, "endpointslice.kubernetes.io/managed-by": by}
    metadata = {"name": name, "namespace": namespace, "labels": labels}
    usual = {"addressType": "IPv4", "endpoints": pods or None, "ports": [{"name": "http", "port": 8080}]}
    return msgspec.convert({"metadata": metadata, **usual, **more}, Slice)


def groups(services: Iterable[KubeService], *slices: Slice) -> list[Group]:
    return groups_of({each.metadata.key: each for each in services}, filter(None, (each.for_machine("a") for each in slices)))


def instances(of: KubeService, *slices: Slice) -> list[tuple[Service, HealthStatus]]:
    (group,) = groups([of], *slices)
    assert not group.problem
    for instance, checks in group.services:
        check_service_and_checks("a", instance, checks)
    return [(instance, check.status) for instance, (check,) in group.services]


def test_each_pod_of_this_machine_is_an_instance_with_its_address_and_port() -> None:
    ((found, status),) = instances(service(), part(pod(1), pod(2, "b")), part(pod(3), namespace="other"))
    assert (found.id, found.name, found.tags) == ("k8s:shop:web:web-1", "web-shop", ("k8s",))
    assert (found.address, found.port, found.ports, status) == ("10.1.0.1", 8080, (), PASSING)


def test_a_service_without_addresses_here_gives_nothing() -> None:
    elsewhere = [part(), part(pod(2, "b")), part(pod(1, ""), name="manual"), part(pod(1, address="db.test"), addressType="FQDN")]
    assert groups([service({"weight": "wrong"})], *elsewhere, part(pod(1), of="unknown")) == []


@pytest.mark.parametrize(
    ("conditions", "status"),
    [
        ({}, PASSING),
        ({"ready": True}, PASSING),
        ({"ready": False}, CRITICAL),
        ({"ready": True, "terminating": True}, CRITICAL),
        ({"ready": True, "serving": False}, CRITICAL),
        ({"ready": False, "serving": True, "terminating": True}, CRITICAL),
    ],
)
def test_a_pod_passes_if_it_is_ready_and_not_terminating(conditions: dict[str, Any], status: HealthStatus) -> None:
    assert [each for _, each in instances(service(), part(pod(1, **conditions)))] == [status]


def test_annotations_give_name_tags_weight_and_metadata() -> None:
    given = {"name": "shop", "tags": r"v1, a\,b,,k8s", "weight": "7", "meta-team": "blue"}
    ((found, _),) = instances(service(given), part(pod(1)))
    assert (found.name, found.tags, found.weights) == ("shop", ("k8s", "v1", "a,b"), Weights(7, 1))
    assert found.meta == {"team": "blue", "external-k8s-ns": "shop", "port-http": "8080"}


@pytest.mark.parametrize(
    ("key", "value"), [("weight", "0"), ("weight", "٣"), ("weight", "9" * 5000), ("port", "65536"), ("port", "htp"), ("sync", "nein")]
)
def test_a_wrong_annotation_costs_only_its_service(key: str, value: str) -> None:
    good, wrong = groups([service({key: value}), service(name="api")], part(pod(1)), part(pod(2), name="api-x", of="api"))
    assert (len(good.services), good.problem) == (1, "")
    assert (wrong.name, wrong.services) == ("Service shop/web", ())
    assert wrong.problem.startswith(ANNOTATION + key)


def test_the_first_port_of_the_service_is_the_default_unless_the_annotation_has_another() -> None:
    both = part(pod(1), ports=[{"name": "admin", "port": 8081}, {"name": "http", "port": 8080}])
    ((found, _),) = instances(service(ports=TWO_PORTS), both)
    assert (found.port, found.ports) == (8080, (ServicePort("admin", 8081), ServicePort("http", 8080, default=True)))
    assert [instances(service({"port": each}, ports=TWO_PORTS), both)[0][0].port for each in ("admin", "9000")] == [8081, 9000]


@pytest.mark.parametrize(("value", "count"), [("true", 1), ("false", 0), ("False", 0)])
def test_an_annotation_keeps_a_labelled_service_out(value: str, count: int) -> None:
    assert [len(each.services) for each in groups([service({"sync": value})], part(pod(1)))] == [1] * count


def test_named_ports_are_metadata_unless_an_annotation_has_the_key_or_they_do_not_fit() -> None:
    ((found, _),) = instances(service({"meta-port-admin": "none"}, type="NodePort", ports=TWO_PORTS), part(pod(1)))
    assert (found.meta["port-http"], found.meta["port-admin"]) == ("30080", "none")
    many = [{"name": f"p{number}", "port": number} for number in range(1, 64)]
    ((found, _),) = instances(service(ports=many), part(pod(1), ports=many))
    assert list(found.meta) == ["external-k8s-ns"]


def test_a_service_without_a_selector_is_named_until_one_of_its_slices_has_the_label() -> None:
    manual = service(selector={})
    assert "need the label rostra-sync=true" in groups([manual])[0].problem
    assert groups([manual], part(pod(1, "b"), by="")) == []
    assert len(instances(manual, part(pod(1), by=""))) == 1
    assert groups([service(selector={}, type="ExternalName"), service({"sync": "false"}, "other", selector={})]) == []


def test_a_pod_without_the_target_port_is_no_instance() -> None:
    lacking = part(pod(2), name="web-y", ports=None)
    assert [each.address for each, _ in instances(service(), part(pod(1)), lacking)] == ["10.1.0.1"]
    assert "target port for port http" in groups([service()], lacking)[0].problem


def test_a_headless_service_needs_no_port() -> None:
    ((found, _),) = instances(service(ports=[], clusterIP="None"), part(pod(1), ports=None))
    assert (found.address, found.port) == ("10.1.0.1", 0)


@pytest.mark.parametrize("kind", ["NodePort", "LoadBalancer"])
@pytest.mark.parametrize(("is_ready", "status"), [(True, PASSING), (False, CRITICAL)])
def test_a_node_port_is_one_instance_that_passes_while_a_pod_here_is_ready(kind: str, is_ready: bool, status: HealthStatus) -> None:
    pods = part(pod(1, ready=False), pod(2, ready=is_ready), pod(3, "b"))
    ((found, state),) = instances(service(type=kind, ports=TWO_PORTS), pods)
    assert (found.id, found.address, found.port, state) == ("k8s:shop:web", "", 30080, status)


def test_a_load_balancer_without_node_ports_gives_the_pods() -> None:
    ((found, _),) = instances(service(type="LoadBalancer"), part(pod(1)))
    assert (found.address, found.port) == ("10.1.0.1", 8080)


def test_a_pod_with_both_versions_of_ip_is_one_instance() -> None:
    six = part(pod(1, address="fd00::1"), name="web-y", addressType="IPv6")
    ((found, _),) = instances(service(ipFamilies=["IPv6", "IPv4"]), part(pod(1)), six)
    assert found.address == "fd00::1"
    assert found.tagged_addresses["lan_ipv4"] == ServiceAddress("10.1.0.1", 8080)


@pytest.mark.parametrize("other", ["web-a", "web-z"])
def test_a_pod_in_two_slices_is_one_instance_that_passes_only_if_both_agree(other: str) -> None:
    assert [status for _, status in instances(service(), part(pod(1)), part(pod(1, ready=False), name=other))] == [CRITICAL]


def test_with_pods_an_agent_does_not_leave_at_sigterm_and_hides_its_token() -> None:
    client = ["-data-dir=/nowhere", "-bind=127.0.0.1", "-kubernetes"]
    settings = load(client, {"ROSTRA_KUBERNETES_TOKEN": "s3cret"}).settings
    assert (settings.join.leave_on_terminate, settings.kubernetes.token) == (False, "s3cret")
    assert "s3cret" not in repr(settings)
    assert load([*client, "-hcl=leave_on_terminate = true"], {}).settings.join.leave_on_terminate


class World(Api):
    """Stands on both sides of the source. An event is an item with whether it exists, an error, or a version that ends the watch."""

    def __init__(self) -> None:
        self.listed: dict[str, list[Any]] = {SERVICES: [service()], SLICES: [part(pod(1)), part(pod(2), name="web-y")]}
        self.events: dict[str, asyncio.Queue[Any]] = {SERVICES: asyncio.Queue(), SLICES: asyncio.Queue()}
        self.is_down = False
        self.lists = 0
        self.versions: list[str] = []
        self.heard: list[list[str] | str] = []

    async def pages(self, path: str, query: Mapping[str, str], kind: type[Any]) -> AsyncIterator[tuple[Sequence[Any], str]]:
        self.lists += path == SERVICES
        for item in self.listed[path]:
            yield [item], "1"
            if self.is_down and path == SLICES:
                raise ConnectionRefusedError("refused")

    async def watch(
        self, path: str, query: Mapping[str, str], kind: type[Any], version: str, on_change: Callable[[Any, bool], None]
    ) -> str:
        self.versions.append(version)
        while not isinstance(event := await self.events[path].get(), str):
            if isinstance(event, Exception):
                raise event
            on_change(*event)
        return event

    def deliver(self, groups: Iterable[Group]) -> None:
        self.heard.append([instance.address for group in groups for instance, _ in group.services])

    def fail(self, reason: str) -> None:
        self.heard.append(reason)

    def amend(self, groups: Iterable[Group]) -> None:
        raise AssertionError("nothing is learned about pods in a silence")

    async def send(self, path: str, *events: object) -> list[list[str] | str]:
        """Returns what the receiver hears after the events."""
        self.heard.clear()
        for event in events:
            self.events[path].put_nowait(event)
        await asyncio.sleep(100)
        return self.heard


@asynccontextmanager
async def followed() -> AsyncGenerator[World]:
    world = World()
    async with asyncio.TaskGroup() as group:
        task = group.create_task(Pods(world, "a", "", random.Random(1)).run(world))
        assert await world.send(SLICES) == [["10.1.0.1", "10.1.0.2"]]  # never a part of a list
        yield world
        task.cancel()


@in_virtual_time
async def test_only_changes_on_this_machine_are_delivered() -> None:
    async with followed() as world:
        assert await world.send(SLICES, (part(pod(1), pod(8, "b")), True), (part(pod(9, "b"), name="web-z"), True)) == []
        assert await world.send(SLICES, (part(pod(8, "b")), True)) == [["10.1.0.2"]]
        assert await world.send(SERVICES, (service(), False)) == [[]]


@in_virtual_time
async def test_a_watch_goes_on_where_the_last_one_ended_and_status_410_causes_a_new_list() -> None:
    async with followed() as world:
        assert await world.send(SLICES, "7") == []
        assert (world.versions, world.lists) == (["1", "1", "7"], 1)
        del world.listed[SLICES][0]
        assert await world.send(SLICES, Expired("410")) == [["10.1.0.2"]]


@in_virtual_time
async def test_a_failure_is_reported_and_removes_nothing_and_lists_become_rare() -> None:
    async with followed() as world:
        world.is_down = True
        first, *others = await world.send(SERVICES, Unavailable("silent"))
        assert first == "Cannot read Kubernetes Services: silent"
        assert others == ["Cannot read Kubernetes Services: refused"] * (world.lists - 1)
        assert world.lists < 20
        world.is_down = False
        assert await world.send(SERVICES) == [["10.1.0.1", "10.1.0.2"]]


@in_virtual_time
async def test_watches_that_end_at_once_are_not_repeated_in_a_busy_loop() -> None:
    async with followed() as world:
        await world.send(SLICES, *["2"] * 1000)
        assert len(world.versions) < 110
