"""Which instances a prepared query selects, and in which order."""

import pytest

from rostra.catalog.queries.results import by_distance, origin, selects
from rostra.common.model.catalog import Check, HealthStatus, Node, Service, ServiceInstance
from rostra.common.model.coordinates import Coordinate
from rostra.common.model.queries import ServiceQuery

from ..helpers import Book

WARNING, CRITICAL = HealthStatus.WARNING, HealthStatus.CRITICAL


def instance(*states, node="a", node_status=HealthStatus.PASSING):
    checks = [Check(node, "node", "", node_status), *(Check(node, f"c{number}", "", status) for number, status in enumerate(states))]
    web = Service("web", "web", tags=("v1", "Blue"), meta={"a": "b"})
    return ServiceInstance(Node(node, "10.0.0.1", meta={"rack": "1"}), web, tuple(checks))


@pytest.mark.parametrize(
    ("query", "found", "is_selected"),
    [
        ({}, instance(), True),
        ({}, instance(WARNING), True),
        ({}, instance(CRITICAL), False),
        ({}, instance(node_status=CRITICAL), False),
        ({"only_passing": True}, instance(WARNING), False),
        ({"only_passing": True, "ignore_check_ids": ("c0",)}, instance(CRITICAL), True),
        ({"ignore_check_ids": ("c0",)}, instance(CRITICAL, CRITICAL), False),
        ({"tags": ("V1", "blue")}, instance(), True),
        ({"tags": ("v1", "v2")}, instance(), False),
        ({"tags": ("!v2", "!")}, instance(), True),
        ({"tags": ("v1", "!BLUE")}, instance(), False),
        ({"tags": ("",)}, instance(), False),
        ({"node_meta": {"rack": "1"}, "service_meta": {"a": "b"}}, instance(), True),
        ({"node_meta": {"rack": "*"}}, instance(), False),
        ({"service_meta": {"a": "b", "c": ""}}, instance(), False),
        ({"connect": True}, instance(), False),
    ],
)
def test_an_instance_is_selected_by_health_tags_and_metadata(query, found, is_selected):
    assert selects(ServiceQuery("web", **query), found) is is_selected


def test_distances_count_from_a_node_the_agent_or_the_clients_node():
    book = Book()
    book.register("n1", "10.0.0.1")
    book.register("n2", "10.0.0.2")

    def start(near):
        return origin(book.state.store, near, "n1", "10.0.0.2")

    assert [start(near) for near in ("N2", "_agent", "_ip", "unknown", "")] == ["n2", "n1", "n2", "", ""]
    assert origin(book.state.store, "_ip", "", "") == ""


def test_the_node_itself_is_first_and_unknown_distances_keep_their_order():
    found = [instance(node=name) for name in ("x", "far", "near", "y", "me")]
    coordinates = {name: Coordinate(vector=(offset, *[0.0] * 7), height=0.0) for name, offset in {"me": 0, "near": 0.1, "far": 0.2}.items()}
    assert [each.node.name for each in sorted(found, key=by_distance("me", coordinates))] == ["me", "near", "far", "x", "y"]
    assert [each.node.name for each in sorted(found, key=by_distance("me", {}))] == ["me", "x", "far", "near", "y"]
