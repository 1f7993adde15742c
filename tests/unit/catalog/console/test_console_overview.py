"""What counts as a problem, and which is the worst."""

import asyncio

from rostra.catalog.console.messages import problem_to_proto
from rostra.catalog.console.overview import GONE_MS, MAX_NAMES, MAX_PROBLEMS, Overview, gone_services, healthy_since_ms
from rostra.catalog.store.health_summary import State
from rostra.common.access.caller import unrestricted
from rostra.common.model.catalog import HealthStatus

from .instances import Fleet, overview

PASSING, WARNING, CRITICAL = HealthStatus


def names(found: Overview) -> list[str]:
    return [problem.service or f"node {problem.node}" for problem in found.problems]


def test_without_a_problem_it_says_since_when_all_is_well() -> None:
    fleet = Fleet()
    assert not overview(fleet).is_healthy, "there is nothing"
    fleet.instance("a", at=5)
    found = overview(fleet)
    assert (found.is_healthy, found.services, found.nodes) == (True, {State.PASSING: 1}, {State.PASSING: 1})
    assert healthy_since_ms(fleet.state.changes, unrestricted(), 9000) == 5000, "since the server remembers"
    fleet.instance("a", WARNING, at=6)
    assert not overview(fleet).is_healthy
    fleet.instance("a", at=7)
    fleet.instance("b", CRITICAL, at=8)
    fleet.later_s = 9
    fleet.deregister("b")
    fleet.instance("c", at=10)
    assert overview(fleet).is_healthy
    assert healthy_since_ms(fleet.state.changes, unrestricted(), 20_000) == 9000, "since the last fault was removed"


def test_the_worst_is_first() -> None:
    fleet = Fleet()
    for node in "abc":
        for name in ("warned", "reduced", "well"):
            fleet.instance(node, name=name)
    fleet.instance("x", name="lost")
    fleet.instance("x", CRITICAL, name="lost", output="refused")
    fleet.instance("a", WARNING, name="warned")
    fleet.instance("a", CRITICAL, name="reduced")
    fleet.node_check("d", CRITICAL)
    found = overview(fleet)
    assert names(found) == ["lost", "node d", "reduced", "warned"]
    assert (found.problems[0].usable, found.problems[0].instances, found.problems[0].reason) == (0, 1, "refused")


def test_a_failed_node_is_one_problem_with_the_services_that_it_took() -> None:
    fleet = Fleet()
    for name in ("web", "api", "only"):
        fleet.instance("a", name=name, at=1)
    for name in ("web", "api"):
        fleet.instance("b", name=name, at=1)
    fleet.instance("a", CRITICAL, name="dead", at=2)
    fleet.node_check("a", CRITICAL, at=3)
    found = overview(fleet)
    assert names(found) == ["only", "dead", "node a"]
    assert found.problems[2].lost_services == ["only"], "dead had nothing left before"
    assert found.problems[2].reduced_services == ["api", "web"]
    assert found.services == {State.WARNING: 2, State.CRITICAL: 2}
    fleet.instance("b", CRITICAL, name="web", at=4)
    fleet.instance("c", name="web", at=4)
    assert names(overview(fleet)) == ["only", "dead", "node a", "web"], "web lost an instance of its own too"
    assert overview(fleet).problems[2].reduced_services == ["api"], "web has a line of its own now"


def test_the_services_of_a_node_that_are_not_named_are_counted() -> None:
    fleet = Fleet()
    for number in range(MAX_NAMES + 2):
        fleet.instance("a", name=f"s{number}")
    fleet.node_check("a", WARNING, "disk")
    (problem,) = overview(fleet).problems
    assert (len(problem.reduced_services), problem.reduced_count) == (MAX_NAMES, MAX_NAMES + 2)


def test_a_service_that_was_removed_with_a_dead_node_is_gone_for_a_day_or_until_it_is_back() -> None:
    fleet = Fleet()

    def gone(now_ms: int = 6000) -> list[tuple[str, str, int]]:
        present = {row.key for row in asyncio.run(fleet.rows.services())}
        return [(each.service, each.node, each.since_ms) for each in gone_services(fleet.state.changes, present, unrestricted(), now_ms)]

    for node, name in (("dead", "Only"), ("dead", "web"), ("living", "web"), ("retired", "old")):
        fleet.instance(node, name=name, at=1)
    fleet.node_check("dead", CRITICAL, at=2)
    fleet.later_s = 5
    fleet.deregister("dead")
    fleet.deregister("retired")
    assert gone() == gone(5000 + GONE_MS) == [("Only", "dead", 5000)]
    assert gone(5001 + GONE_MS) == []
    fleet.instance("new", name="only")
    assert gone() == []
    fleet.deregister("new")
    assert gone() == [], "its last instance was removed on purpose"


def test_maintenance_is_no_problem_unless_nothing_is_left() -> None:
    fleet = Fleet()
    fleet.instance("a")
    fleet.instance("b")
    fleet.node_check("a", CRITICAL, "_node_maintenance")
    assert names(overview(fleet)) == []
    fleet.node_check("b", CRITICAL, "_node_maintenance")
    assert names(overview(fleet)) == ["web"]


def test_a_node_in_maintenance_says_whether_it_has_failed() -> None:
    fleet = Fleet()
    for node, status in (("a", PASSING), ("b", CRITICAL)):
        fleet.node_check(node, status)
        fleet.node_check(node, CRITICAL, "_node_maintenance")
    found = overview(fleet)
    assert (names(found), {each.node: each.failed for each in map(problem_to_proto, found.maintenance)}) == ([], {"a": False, "b": True})


def test_more_problems_than_are_shown_are_counted() -> None:
    fleet = Fleet()
    for number in range(MAX_PROBLEMS + 3):
        fleet.instance("a", CRITICAL, name=f"s{number}")
    found = overview(fleet)
    assert (len(found.problems), found.problem_count) == (MAX_PROBLEMS, MAX_PROBLEMS + 3)
