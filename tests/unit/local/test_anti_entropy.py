"""What is sent to the catalog about this node, and when."""

import itertools

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from rostra.common.model.catalog import NO_DEFINITION, Check, CheckDefinition, HealthStatus, Registration, Service
from rostra.common.model.commands import command_to_proto
from rostra.common.model.topics import node_check_key, node_service_key
from rostra.consensus.service.limits import Limits
from rostra.local.anti_entropy import MAX_CHECKS_PER_COMMAND, AntiEntropy
from rostra.local.core import LocalState
from tests.support.work import counted_lines

from .synced_state import NODE, WEB, Pair, ttl


def test_an_empty_catalog_receives_the_node_and_what_is_its_own() -> None:
    pair = Pair(own=(Service("consul", "consul", port=8300),))
    assert pair.compare() == ["node info", "service 'consul'"]
    assert pair.compare() == []


def test_a_built_in_service_does_not_count_as_refused() -> None:
    pair = Pair(own=(Service("consul", "consul"),))
    pair.state.register_service(WEB, [], now=0.0)
    pair.entropy.compare(pair.catalog.values(), 0.0)
    node, *services = pair.steps(0.0)
    pair.entropy.done(node, 0.0)
    for step in services:
        pair.entropy.refused(step, 0.0)
    assert (len(services), pair.entropy.refused_entries) == (2, 1)


def test_a_service_is_sent_with_its_checks_in_one_command() -> None:
    pair = Pair()
    pair.compare()
    pair.state.register_service(WEB, [ttl(), ttl()], now=0.0)
    assert pair.push(0.0) == ["service 'web'"]
    assert sorted(pair.catalog.checks) == ["service:web:1", "service:web:2"]
    pair.state.deregister_service("web", 0.0)
    assert pair.push(0.0) == ["removal of service 'web'"]
    assert (pair.catalog.services, pair.catalog.checks) == ({}, {})


def test_a_check_that_is_asked_for_before_its_service_goes_with_it() -> None:
    """Callers wait for keys in any order, and the catalog refuses a check whose service it does not have."""
    pair = Pair()
    pair.compare()
    pair.state.register_service(WEB, [ttl()], now=0.0)
    pair.entropy.on_local_change(pair.state.take_changes(), 0.0)
    steps = pair.entropy.steps([node_check_key("service:web"), node_service_key("web")])
    assert [(step.action, len(step.expected)) for step in steps] == [("service 'web'", 2)]


def test_a_service_with_more_checks_than_go_at_once_is_sent_with_all_of_them() -> None:
    pair = Pair()
    pair.compare()
    pair.state.register_service(WEB, [ttl() for _ in range(100)], now=0.0)
    pair.push(0.0)
    assert len(pair.catalog.checks) == 100
    assert pair.compare() == []


@pytest.mark.parametrize(
    "service", [WEB, replace(WEB, tags=tuple(f"{number} {'t' * 1000}" for number in range(400)))], ids=["small", "large"]
)
def test_long_outputs_are_sent_in_commands_that_consensus_takes(service: Service) -> None:
    """Else the catalog would refuse the service with all its checks, again and again."""
    pair = Pair()
    pair.state = LocalState(NODE, output_max_size=1 << 30)
    pair.entropy = AntiEntropy(pair.state, check_update_interval_s=300.0)
    pair.compare()
    pair.state.register_service(service, [replace(ttl(), notes="n" * 5000) for _ in range(MAX_CHECKS_PER_COMMAND)], now=0.0)
    for check_id in pair.state.checks():
        pair.state.update_ttl(check_id, HealthStatus.CRITICAL, "x" * (1 << 21), 0.0)
    pair.entropy.on_local_change(pair.state.take_changes(), 0.0)
    steps = pair.steps(0.0)
    for step in steps:
        assert len(command_to_proto(step.command).SerializeToString()) < Limits().max_command_bytes
        pair.catalog.take(step.command)
        pair.entropy.done(step, 0.0)
    assert pair.entropy.due(0.0) == []
    assert {check.status for check in pair.catalog.checks.values()} == {HealthStatus.CRITICAL}


def test_what_the_agent_does_not_know_is_removed_but_never_a_check_of_the_leader() -> None:
    pair = Pair()
    pair.compare()
    pair.catalog.services["stray"] = Service("stray", "stray")
    pair.catalog.checks |= {
        "serfHealth": Check("n1", "serfHealth", "Serf Health Status", HealthStatus.PASSING),
        "_node_unchecked": Check("n1", "_node_unchecked", "Health Checker", HealthStatus.CRITICAL),
        "old": Check("n1", "old", "old"),
        "of stray": Check("n1", "of stray", "x", service_id="stray"),
    }
    assert pair.compare() == ["removal of service 'stray'", "removal of check 'old'"]
    assert list(pair.catalog.checks) == ["serfHealth", "_node_unchecked"]


def test_what_others_changed_is_put_right() -> None:
    pair = Pair()
    pair.state.register_service(WEB, [ttl()], now=0.0)
    pair.compare()
    assert pair.catalog.node is not None
    pair.catalog.node = replace(pair.catalog.node, address="10.9.9.9")
    pair.catalog.services["web"] = replace(WEB, port=1)
    pair.catalog.checks["service:web"] = replace(pair.catalog.checks["service:web"], status=HealthStatus.PASSING)
    assert pair.compare() == ["node info", "service 'web'"]
    assert pair.compare() == []


def test_a_check_that_changes_is_sent_immediately_but_its_output_alone_is_held_back() -> None:
    pair = Pair(hold_back_s=300.0)
    pair.state.register_service(WEB, [ttl()], now=0.0)
    pair.compare()
    assert pair.heartbeat(HealthStatus.PASSING, "well", 1.0) == ["check 'service:web'"]
    assert pair.heartbeat(HealthStatus.PASSING, "very well", 2.0) == []
    assert pair.heartbeat(HealthStatus.PASSING, "splendid", 200.0) == []
    assert (pair.entropy.deadline, pair.push(301.9), pair.compare(301.9)) == (302.0, [], [])
    assert pair.push(302.0) == ["check 'service:web'"]
    assert pair.catalog.checks["service:web"].output == "splendid"
    assert (pair.entropy.deadline, pair.push(999.0)) == (None, [])


def test_a_status_that_changes_takes_the_output_along() -> None:
    pair = Pair()
    pair.state.register_service(WEB, [ttl()], now=0.0)
    pair.compare()
    pair.heartbeat(HealthStatus.PASSING, "well", 1.0)
    pair.heartbeat(HealthStatus.PASSING, "unwell", 2.0)
    pair.heartbeat(HealthStatus.CRITICAL, "dead", 3.0)
    assert (pair.catalog.checks["service:web"].output, pair.entropy.deadline) == ("dead", None)


def test_an_output_that_returns_to_what_was_sent_is_not_sent_again() -> None:
    pair = Pair()
    pair.state.register_service(WEB, [ttl()], now=0.0)
    pair.compare()
    for output, now in (("one", 1.0), ("two", 2.0), ("one", 3.0)):
        pair.heartbeat(HealthStatus.PASSING, output, now)
    assert (pair.entropy.deadline, pair.push(1000.0)) == (None, [])


def test_how_a_check_is_run_stays_with_the_agent() -> None:
    pair = Pair()
    secret = CheckDefinition(http="http://127.0.0.1", header={"Authorization": ("secret",)}, interval_s=1.0)
    pair.state.register_service(WEB, [Check("", "", "", definition=secret)], now=0.0)
    pair.compare()
    assert pair.catalog.checks["service:web"].definition == NO_DEFINITION
    assert pair.catalog.checks["service:web"].type == "http"


def test_tags_of_a_service_are_sent_once_and_not_with_each_check() -> None:
    pair = Pair()
    pair.state.register_service(WEB, [Check("", name, name, definition=CheckDefinition(ttl_s=1.0)) for name in "ab"], now=0.0)
    pair.entropy.compare([], 0.0)
    commands = [step.command for step in pair.steps(0.0)]
    sent = [check for command in commands if isinstance(command, Registration) for check in command.checks]
    assert [(check.check_id, check.service_tags) for check in sent] == [("a", ()), ("b", ())]


def test_checks_are_sent_again_when_their_service_gets_other_tags() -> None:
    pair = Pair()
    pair.state.register_service(WEB, [ttl()], now=0.0)
    pair.compare()
    pair.state.register_service(replace(WEB, tags=("b",)), now=0.0)
    assert pair.push(0.0) == ["service 'web'"]
    assert pair.catalog.checks["service:web"].service_tags == ("b",)
    assert pair.compare() == []


def test_tags_that_others_may_override_are_taken_from_them_and_not_sent_back() -> None:
    pair = Pair()
    pair.state.register_service(replace(WEB, enable_tag_override=True), now=0.0)
    pair.compare()
    pair.catalog.services["web"] = replace(pair.catalog.services["web"], tags=("theirs",))
    assert pair.compare() == []
    assert pair.state.services()["web"].tags == ("theirs",)
    assert isinstance(kept := pair.state.registered()["service\0web"].entry, Service)
    assert kept.tags == ("a",)
    pair.state.set_maintenance("web", enable=True, reason="", now=1.0)
    pair.push(1.0)
    assert pair.catalog.services["web"].tags == ("theirs",)


def test_tags_of_other_services_are_put_right() -> None:
    pair = Pair()
    pair.state.register_service(WEB, now=0.0)
    pair.compare()
    pair.catalog.services["web"] = replace(pair.catalog.services["web"], tags=("theirs",))
    assert pair.compare() == ["service 'web'"]


def test_what_changes_while_it_is_sent_is_sent_again() -> None:
    pair = Pair()
    pair.state.register_service(WEB, now=0.0)
    pair.compare()
    pair.state.register_service(replace(WEB, port=81), now=1.0)
    pair.entropy.on_local_change(pair.state.take_changes(), 1.0)
    (step,) = pair.steps(1.0)
    pair.state.register_service(replace(WEB, port=82), now=1.0)
    pair.entropy.on_local_change(pair.state.take_changes(), 1.0)
    pair.catalog.take(step.command)
    pair.entropy.done(step, 1.0)
    assert pair.push(1.0) == ["service 'web'"]
    assert pair.catalog.services["web"].port == 82


def test_what_was_refused_is_sent_again_when_it_has_changed_and_after_a_pause() -> None:
    pair = Pair()
    pair.compare()
    pair.state.register_service(WEB, [ttl()], now=0.0)
    pair.entropy.on_local_change(pair.state.take_changes(), 0.0)
    (step,) = pair.steps(0.0)
    pair.entropy.refused(step, 0.0)
    assert pair.push(0.0) == []
    assert pair.steps(0.0) == []
    pair.entropy.compare(pair.catalog.values(), 0.0)
    assert pair.steps(0.5) == []
    assert pair.entropy.deadline == 1.0
    (step,) = pair.steps(1.0)
    pair.state.register_service(replace(WEB, port=81), now=1.0)
    pair.entropy.on_local_change(pair.state.take_changes(), 1.0)
    pair.entropy.refused(step, 1.0)
    assert pair.push(1.0) == ["service 'web'"]


def test_a_command_of_unknown_fate_is_sent_again_even_when_the_change_is_undone() -> None:
    pair = Pair()
    pair.state.register_service(WEB, now=0.0)
    pair.compare()
    pair.state.register_service(replace(WEB, port=81), now=1.0)
    pair.entropy.on_local_change(pair.state.take_changes(), 1.0)
    (step,) = pair.steps(1.0)
    pair.catalog.take(step.command)
    pair.entropy.failed(step, 1.0)
    pair.state.register_service(WEB, now=2.0)
    assert pair.push(2.0) == ["service 'web'"]
    assert pair.catalog.services["web"].port == 80


def test_of_ids_that_differ_only_in_case_the_catalog_has_the_last_one_and_gets_the_other_back() -> None:
    pair = Pair()
    pair.compare()
    pair.state.register_service(Service("Pay-1", "pay", port=1), [ttl()], now=0.0)
    pair.push(0.0)
    pair.state.register_service(Service("pay-1", "pay", port=2), [replace(ttl(), check_id="second")], now=0.0)
    assert pair.push(0.0) == ["service 'pay-1'", "removal of check 'service:Pay-1'"]
    assert pair.compare() == []
    pair.state.deregister_service("pay-1", 0.0)
    assert pair.push(0.0) == ["service 'Pay-1'", "removal of check 'second'"]
    assert (pair.catalog.services["pay-1"].id, list(pair.catalog.checks)) == ("Pay-1", ["service:pay-1"])
    assert pair.compare() == []
    pair.state.deregister_service("Pay-1", 0.0)
    assert pair.push(0.0) == ["removal of service 'Pay-1'"]
    assert (pair.catalog.services, pair.catalog.checks) == ({}, {})


def test_the_one_that_the_catalog_does_not_have_goes_without_a_word_to_it() -> None:
    pair = Pair(own=(Service("consul", "consul"),))
    for service_id in ("Pay-1", "pay-1", "Consul"):
        pair.state.register_service(Service(service_id, "pay"), [ttl()], now=0.0)
    pair.compare()
    assert {service.id for service in pair.catalog.services.values()} == {"consul", "pay-1"}
    for service_id in ("Pay-1", "Consul"):
        pair.state.update_ttl(f"service:{service_id}", HealthStatus.PASSING, "", 0.0)
        pair.state.deregister_service(service_id, 0.0)
    assert pair.push(0.0) == []
    assert pair.compare() == []


OPERATIONS = st.lists(
    st.tuples(
        st.sampled_from(["add", "remove", "pass", "warn", "maintain", "heal", "stray", "push", "lose", "take and lose", "compare"]),
        st.sampled_from(["a", "b", "c"]),
    ),
    max_size=40,
)


@given(OPERATIONS)
def test_whatever_happens_the_catalog_ends_equal_to_the_node_without_another_comparison(operations: list[tuple[str, str]]) -> None:
    pair = Pair(hold_back_s=0.0)
    pair.compare()
    local, catalog, now = pair.state, pair.catalog, 0.0
    strays = False
    for operation, name in operations:
        now += 1.0
        known = name in local.services()
        match operation:
            case "add":
                local.register_service(Service(name, name), [ttl()], now=now)
            case "remove" if known:
                local.deregister_service(name, now)
            case "pass" | "warn" if known:
                local.update_ttl(f"service:{name}", HealthStatus.PASSING if operation == "pass" else HealthStatus.WARNING, operation, now)
            case "maintain" | "heal" if known:
                local.set_maintenance(name, enable=operation == "maintain", reason="", now=now)
            case "stray":
                catalog.checks[f"stray {name}"] = Check("n1", f"stray {name}", "stray")
                strays = True
            case "push":
                pair.push(now)
            case "lose" | "take and lose":
                pair.entropy.on_local_change(local.take_changes(), now)
                for step in pair.steps(now):
                    if operation != "lose":
                        catalog.take(step.command)
                    pair.entropy.failed(step, now)
            case "compare":
                pair.compare(now)
                strays = False
    pair.compare(now) if strays else pair.push(now)
    assert pair.push(now) == []
    assert set(catalog.services) == set(local.services())
    facts = {check_id: (check.status, check.output) for check_id, check in catalog.checks.items()}
    assert facts == {check_id: (check.status, check.output) for check_id, check in local.checks().items()}


def test_the_node_is_sent_first() -> None:
    pair = Pair()
    pair.state.register_service(WEB, [ttl()], now=0.0)
    pair.entropy.compare([], 0.0)
    first, *rest = pair.steps(0.0)
    assert isinstance(first.command, Registration)
    assert not first.command.skip_node_update
    assert all(isinstance(step.command, Registration) and step.command.skip_node_update for step in rest)


@pytest.mark.ci
def test_what_an_output_costs_does_not_grow_with_how_many_are_held_back() -> None:
    """An agent with thousands of checks, each of which says something else each time, has thousands of outputs held back."""

    def lines_for_a_heartbeat(checks: int) -> float:
        pair = Pair()
        for number in range(checks):
            pair.state.register_check(replace(ttl(), check_id=f"c{number}", name="c"), 0.0)
        pair.compare()
        with counted_lines() as lines:
            for turn, number in itertools.product(range(2), range(checks)):
                pair.state.update_ttl(f"c{number}", HealthStatus.CRITICAL, f"turn {turn}", 1.0)
                pair.push(1.0)
                _ = pair.entropy.deadline, pair.state.deadline
        assert pair.entropy.deadline == 301.0
        return lines() / checks

    assert lines_for_a_heartbeat(500) < 1.2 * lines_for_a_heartbeat(50)


@pytest.mark.parametrize("check_id", ["serfHealth", "SERFHEALTH", "_node_unchecked"])
def test_the_check_of_the_leader_is_not_removed_with_a_stored_check_that_has_its_id(check_id: str) -> None:
    pair = Pair()
    pair.compare()
    assert pair.state.restore([WEB], [replace(ttl(), check_id=check_id, name="own", service_id="web")], 0.0) == []
    assert pair.push(0.0) == ["service 'web'"]
    pair.state.deregister_check(check_id, 0.0)
    assert pair.push(0.0) == pair.compare() == []


def test_in_a_move_a_check_has_the_status_of_the_catalog_until_its_first_result() -> None:
    pair = Pair()
    run = Check("n1", "run", "run", definition=CheckDefinition(tcp="127.0.0.1:1", interval_s=60))
    for check in (run, Check("n1", "ttl", "ttl", definition=CheckDefinition(ttl_s=60))):
        pair.state.register_check(check, 0.0)
        pair.catalog.take(Registration(NODE, checks=(replace(check, status=HealthStatus.PASSING, definition=NO_DEFINITION, type="tcp"),)))
    pair.state.await_results()
    assert pair.compare() == ["check 'ttl'"]
    pair.state.record_result("run", HealthStatus.CRITICAL, "refused", 1.0)
    assert pair.compare(1.0) == ["check 'run'"]


def test_in_a_move_an_agent_that_cannot_read_the_catalog_sends_a_service_after_the_first_results() -> None:
    pair = Pair()
    pair.state.register_service(WEB, [Check("", "run", "run", definition=CheckDefinition(tcp="127.0.0.1:1", interval_s=60))], now=0.0)
    pair.entropy.on_local_change(pair.state.take_changes(), 0.0)
    pair.state.await_results()
    pair.entropy.compare((), 0.0, is_unreadable=True)
    assert pair.push(0.0) == ["node info"]
    pair.state.record_result("run", HealthStatus.CRITICAL, "", 1.0)
    assert pair.push(1.0) == ["service 'web'"]


def test_in_a_move_a_local_alias_holds_its_service_back_only_until_its_target_has_a_result() -> None:
    pair = Pair()
    run = Check("", "run", "run", definition=CheckDefinition(tcp="127.0.0.1:1", interval_s=60))
    pair.state.register_service(WEB, [run], now=0.0)
    pair.state.register_service(Service("proxy", "proxy"), [Check("", "", "", definition=CheckDefinition(alias_service="web"))], now=0.0)
    pair.state.await_results()
    pair.entropy.compare((), 0.0, is_unreadable=True)
    pair.state.tick(0.0)
    assert pair.push(0.0) == ["node info"]
    pair.state.record_result("run", HealthStatus.CRITICAL, "", 1.0)
    assert sorted(pair.push(1.0)) == ["service 'proxy'", "service 'web'"]


def test_a_failed_check_with_a_huge_output_is_written_with_its_service() -> None:
    pair = Pair()
    pair.state.register_service(WEB, [Check("", "", "", definition=CheckDefinition(http="http://web", interval_s=1.0))], now=0.0)
    pair.state.record_result("service:web", HealthStatus.CRITICAL, "HTTP GET http://web: 500 " + "\U0001f525" * 250_000, 0.0)
    assert pair.compare() == ["node info", "service 'web'"]
    assert pair.catalog.checks["service:web"].output.startswith("HTTP GET http://web: 500 ")
