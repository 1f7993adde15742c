"""Which nodes, checks and addresses a runner takes. Nothing here opens a connection."""

import pytest

from rostra.common.agent_api.rules import refusal_of
from rostra.common.model.catalog import EXTERNAL_NODE, Check, CheckDefinition, HealthStatus, Node, Service, ServiceInstance
from rostra.common.model.runners import RUNNER_CHECK, RUNNER_CHECK_NAME, RUNNER_SERVICE, runner_of
from rostra.local.external.rules import AllowList
from rostra.local.external.share import Share

EVERYTHING = AllowList(["0.0.0.0/0", "::/0", "126.0.0.0/7", "169.254.0.0/15", "::ffff:0:0/96"])
NODES = [Node(f"ext-{number}", "192.0.2.1", meta=EXTERNAL_NODE) for number in range(300)]


@pytest.mark.parametrize(
    ("address", "entry"),
    [
        ("127.9.9.9", "127.0.0.0/8"),
        ("::ffff:127.0.0.1", "127.0.0.1/32"),
        ("::1", "::1/128"),
        ("169.254.7.7", "169.254.7.0/24"),
        ("::ffff:a9fe:707", "169.254.0.0/16"),
        ("fe80::7%lo", "fe80::/64"),
        ("0.0.0.0", "0.0.0.0/32"),
        ("::", "::/128"),
    ],
)
def test_an_address_of_the_machine_or_its_link_needs_an_entry_inside_its_range(address: str, entry: str) -> None:
    assert not EVERYTHING.permits(address)
    assert AllowList([entry]).permits(address)


def test_other_addresses_need_any_entry_and_names_are_never_permitted() -> None:
    assert all(map(EVERYTHING.permits, ["192.0.2.1", "2001:db8::1"]))
    assert not any(map(AllowList(["192.0.2.0/25"]).permits, ["192.0.2.128", "2001:db8::1"]))
    assert not any(map(EVERYTHING.permits, ["", "db.example", "192.0.2.1%.example", "2001:db8::1%.example", "2130706433"]))


@pytest.mark.parametrize(
    ("definition", "word"),
    [
        (CheckDefinition(args=("true",)), "script"),
        (CheckDefinition(args=("true",), docker_container_id="c"), "docker"),
        (CheckDefinition(args=("true",), tcp="db:1"), "exactly one type"),
        (CheckDefinition(os_service="db"), "os_service"),
        (CheckDefinition(alias_node="n"), "alias"),
        (CheckDefinition(grpc="unix:///db.sock"), "Unix"),
        (CheckDefinition(grpc="unix-abstract:db"), "Unix"),
        (CheckDefinition(http="http+unix://db.sock/"), "Unix"),
        (CheckDefinition(tcp="/db.sock"), "Unix"),
    ],
)
def test_what_acts_on_the_runners_machine_is_refused(definition: CheckDefinition, word: str) -> None:
    assert word in refusal_of(definition)


def runner(name: str, *tags: str, status: HealthStatus = HealthStatus.PASSING) -> ServiceInstance:
    checks = Check(name, "serfHealth", "", status), Check(name, RUNNER_CHECK, RUNNER_CHECK_NAME, HealthStatus.PASSING)
    return ServiceInstance(Node(name, ""), Service(RUNNER_SERVICE, RUNNER_SERVICE, tags=tags), checks)


def shares(*runners: ServiceInstance) -> list[set[str]]:
    return [{node.name for node in NODES if Share(each.node.name, "", runners).has(node)} for each in runners]


def test_each_node_has_one_runner_and_only_those_of_a_failed_one_move() -> None:
    a, b, c = shares(runner("a"), runner("b"), runner("c"))
    assert len(a) + len(b) + len(c) == len(a | b | c) == len(NODES)
    new_a, new_b, new_c = shares(runner("a"), runner("b"), runner("c", status=HealthStatus.CRITICAL))
    assert (new_a > a, new_b > b, new_c, len(new_a) + len(new_b)) == (True, True, set(), len(NODES))


def test_the_choice_is_the_same_in_every_version() -> None:
    assert "".join(runner_of(node, {"": ["a", "b", "c"]}) for node in NODES[:12]) == "bcabcaaccaac"


def test_a_node_belongs_only_to_its_group() -> None:
    runners, grouped = [runner("a"), runner("b", "dmz")], Node("db", "", meta={**EXTERNAL_NODE, "external-group": "dmz"})
    assert list(filter(Share("a", "", runners).has, [*NODES, grouped])) == NODES
    assert list(filter(Share("b", "dmz", runners).has, [*NODES, grouped])) == [grouped]


def test_a_runner_that_may_not_read_the_runners_takes_every_node() -> None:
    assert all(map(Share("a", "", []).has, NODES))
