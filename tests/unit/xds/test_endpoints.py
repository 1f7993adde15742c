"""Which instances clients get. A client refuses the whole list for one bad entry, so there must never be one."""

from collections.abc import Sequence
from ipaddress import ip_address

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rostra.common.model.catalog import Check, HealthStatus, Node, Service, ServiceInstance, Weights
from rostra.common.model.topics import Entry
from rostra.envoy.v3.discovery_pb2 import ClusterLoadAssignment
from rostra.xds.endpoints import DRAINING, HEALTHY, any_instance, assign, passing_instance

PASSING, WARNING, CRITICAL = HealthStatus
EVEN = Weights()


def entry(
    address: str = "10.0.0.1",
    *,
    port: int = 80,
    zone: str = "",
    weights: Weights = EVEN,
    tags: Sequence[str] = (),
    **checks: HealthStatus,
) -> Entry:
    """An instance "web". The checks are named by their ID."""
    service = Service("web", "web", port=port, weights=weights, tags=tuple(tags))
    found = tuple(Check("n", check_id, "", status) for check_id, status in checks.items())
    return Entry(f"{address}:{port}", 1, ServiceInstance(Node("n", address, meta={"zone": zone}), service, found))


def endpoints(*entries: Entry, tag: str = "", zone: str = "", render=any_instance) -> ClusterLoadAssignment:
    return assign("web", list(map(render, entries)), tag, zone).resource


def hosts(assignment: ClusterLoadAssignment, health: int = HEALTHY, priority: int | None = None) -> list[str]:
    return [
        endpoint.endpoint.address.socket_address.address
        for locality in assignment.endpoints
        for endpoint in locality.lb_endpoints
        if endpoint.health_status == health and priority in (None, locality.priority)
    ]


def test_critical_instances_are_left_out_and_those_in_maintenance_drain() -> None:
    found = endpoints(
        entry("10.0.0.1", up=PASSING),
        entry("10.0.0.2", up=CRITICAL),
        entry("10.0.0.3", up=PASSING, _node_maintenance=CRITICAL),
        entry("10.0.0.4", **{"_service_maintenance:web": CRITICAL}),
        entry("10.0.0.5", up=CRITICAL, _node_maintenance=CRITICAL),
    )
    assert hosts(found) == ["10.0.0.1"]
    assert hosts(found, DRAINING) == ["10.0.0.3", "10.0.0.4"]


def test_an_instance_in_the_warning_state_has_its_weight_for_that_or_is_left_out() -> None:
    warned = entry(up=WARNING, weights=Weights(passing=10, warning=2))
    (locality,) = endpoints(warned).endpoints
    assert (locality.load_balancing_weight.value, locality.lb_endpoints[0].load_balancing_weight.value) == (2, 2)
    assert not endpoints(warned, render=passing_instance).endpoints
    assert not endpoints(entry(weights=Weights(passing=0))).endpoints


def test_each_zone_and_weight_is_a_locality_since_round_robin_knows_no_other_weights() -> None:
    heavy = Weights(passing=5)
    found = endpoints(entry("10.0.0.1"), entry("10.0.0.2"), entry("10.0.0.3", weights=heavy), entry("10.0.0.4", zone="a"))
    weights = {(group.locality.zone, group.locality.sub_zone): group.load_balancing_weight.value for group in found.endpoints}
    assert weights == {("", "1"): 2, ("", "5"): 5, ("a", "1"): 1}


def test_a_tag_selects_in_any_case() -> None:
    assert hosts(endpoints(entry("10.0.0.1", tags=["V1"]), entry("10.0.0.2"), tag="v1")) == ["10.0.0.1"]


@pytest.mark.parametrize(
    "bad",
    [
        entry("web.example.com"),
        entry("", port=80),
        entry("10.0.0.9", port=0),
        entry("10.0.0.9", port=70_000),
        entry("fe80::1%eth0"),
        entry("::ffff:10.0.0.1"),
    ],
    ids=["host name", "no address", "no port", "port too high", "IPv6 zone", "same address"],
)
def test_a_bad_instance_is_left_out_alone_and_reported(bad: Entry) -> None:
    found = assign("web", list(map(any_instance, (entry("10.0.0.1"), bad))), "", "")
    assert hosts(found.resource) == ["10.0.0.1"]
    assert len(found.unusable) == 1


def test_of_two_instances_with_one_address_the_healthy_one_counts() -> None:
    found = endpoints(entry(_node_maintenance=CRITICAL), entry())
    assert (hosts(found), hosts(found, DRAINING)) == (["10.0.0.1"], [])


def test_the_zone_of_the_client_comes_first_while_half_of_it_is_healthy() -> None:
    same_zone = [entry("10.0.0.1", zone="a"), entry("10.0.0.2", zone="a", up=CRITICAL)]
    far = entry("10.0.0.3", zone="b")
    assert [hosts(endpoints(*same_zone, far, zone="a"), priority=number) for number in (0, 1)] == [["10.0.0.1"], ["10.0.0.3"]]
    fewer = entry("10.0.0.4", zone="a", up=CRITICAL)
    assert hosts(endpoints(*same_zone, fewer, far, zone="a"), priority=0) == ["10.0.0.1", "10.0.0.3"]
    assert hosts(endpoints(far, zone="a"), priority=0) == ["10.0.0.3"]


ENTRIES = st.builds(
    entry,
    st.sampled_from(["10.0.0.1", "10.0.0.2", "::ffff:10.0.0.2", "2001:db8::1", "2001:DB8:0::1", "web", ""]),
    port=st.sampled_from([-1, 0, 80, 81, 65_536]),
    zone=st.sampled_from(["", "a", "b"]),
    weights=st.builds(Weights, st.sampled_from([-1, 0, 1, 5, 2**40]), st.sampled_from([0, 1, 2**40])),
    up=st.sampled_from(HealthStatus),
    _node_maintenance=st.sampled_from(HealthStatus),
)


@given(st.lists(ENTRIES, max_size=12), st.sampled_from(["", "a", "c"]))
def test_whatever_is_registered_no_client_refuses_the_list(entries: Sequence[Entry], zone: str) -> None:
    """The rules of C-core, Go and Java."""
    found = endpoints(*entries, zone=zone).endpoints
    sockets = [endpoint.endpoint.address.socket_address for group in found for endpoint in group.lb_endpoints]
    assert len({(ip_address(socket.address), socket.port_value) for socket in sockets}) == len(sockets)
    assert all(0 < socket.port_value < 2**16 for socket in sockets)
    assert all(endpoint.load_balancing_weight.value for group in found for endpoint in group.lb_endpoints)
    assert all(group.load_balancing_weight.value for group in found)
    assert len({(group.locality.zone, group.locality.sub_zone) for group in found}) == len(found)
    priorities = {group.priority for group in found}
    assert priorities == set(range(len(priorities)))
    for priority in priorities:
        assert sum(group.load_balancing_weight.value for group in found if group.priority == priority) < 2**32


def test_instances_above_the_limit_are_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("rostra.xds.endpoints.MAX_ENDPOINTS", 2)
    found = assign("web", [any_instance(entry(f"10.0.0.{number}")) for number in range(3)], "", "")
    assert len(hosts(found.resource)) == 2
    assert [reason for _, reason in found.unusable] == ["the service exceeds the limit of 2 endpoints"]
