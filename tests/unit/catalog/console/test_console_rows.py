"""The health of services and nodes, calculated from a state, and kept while it does not change."""

import asyncio
from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from rostra.catalog.console.messages import target_of
from rostra.catalog.console.row_cache import IDLE_TIMEOUT_S, MAX_VISIBLE_SETS, HealthRows, RowCache
from rostra.catalog.console.transitions import Transitions
from rostra.catalog.core.state import CatalogState
from rostra.catalog.store.changes import Changes
from rostra.catalog.store.health_summary import State, reason_of
from rostra.common.access.caller import Caller, unrestricted
from rostra.common.access.levels import Level, Resource
from rostra.common.access.permissions import Permissions, Policy
from rostra.common.access.rules import Rule
from rostra.common.loop import time_slices
from rostra.common.model.catalog import Check, CheckDefinition, HealthStatus

from ..helpers import Book, alive, check, service
from .instances import CRITICAL, PASSING, WARNING, Fleet


def test_a_service_is_as_bad_as_what_its_clients_get() -> None:
    fleet = Fleet()
    for node in "abc":
        fleet.instance(node)
    assert fleet.service_row().state is State.PASSING
    fleet.instance("a", WARNING)
    assert (fleet.service_row().state, fleet.service_row().usable) == (State.WARNING, 3)
    fleet.instance("a", CRITICAL)
    assert (fleet.service_row().state, fleet.service_row().usable) == (State.WARNING, 2)
    fleet.instance("b", CRITICAL)
    fleet.node_check("c", CRITICAL)
    row = fleet.service_row()
    assert (row.state, row.usable, row.instances) == (State.CRITICAL, 0, {State.CRITICAL: 3})


def test_maintenance_is_a_state_of_its_own_but_a_service_without_a_usable_instance_is_critical() -> None:
    fleet = Fleet()
    fleet.instance("a")
    fleet.instance("b")
    fleet.node_check("a", CRITICAL, "_node_maintenance", notes="disk swap")
    assert (fleet.service_row().state, fleet.service_row().reason) == (State.MAINTENANCE, "disk swap")
    assert fleet.node_row("a").state is State.MAINTENANCE
    fleet.register("b", checks=(check("_service_maintenance:web", CRITICAL, service_id="web", notes="disk swap"),))
    row = fleet.service_row()
    assert (row.state, row.reason, row.reason_count) == (State.CRITICAL, "disk swap", 2)
    assert fleet.node_row("b").state is State.PASSING


@pytest.mark.parametrize("maintained", ["node", "instance"])
@pytest.mark.parametrize("checked", ["node", "instance"])
@pytest.mark.parametrize("status", HealthStatus)
def test_a_critical_check_during_maintenance_is_counted_but_is_no_fault(maintained: str, checked: str, status: HealthStatus) -> None:
    fleet = Fleet()
    fleet.instance("a")
    if maintained == "node":
        fleet.node_check("a", CRITICAL, "_node_maintenance")
    else:
        fleet.register("a", checks=(check("_service_maintenance:web", CRITICAL, service_id="web"),))
    assert fleet.service_row().failing_in_maintenance == 0
    (fleet.node_check if checked == "node" else fleet.instance)("a", status)
    row = fleet.service_row().with_separate_maintenance()
    assert (row.state, row.failing_in_maintenance) == (State.MAINTENANCE, int(status is CRITICAL))


def test_since_when_nothing_is_usable_when_fewer_are_and_when_all_are() -> None:
    fleet = Fleet()
    for at, node in enumerate("abc", 10):
        fleet.instance(node, at=at)
    assert fleet.service_row().since_ms == 12_000
    fleet.instance("b", CRITICAL, at=20)
    fleet.instance("a", CRITICAL, at=21)
    assert fleet.service_row().since_ms == 20_000, "since the first of those that are missing"
    fleet.node_check("c", CRITICAL, at=22)
    assert fleet.service_row().since_ms == 22_000, "since the last one was lost"
    fleet.node_check("c", PASSING, at=30)
    assert fleet.service_row().since_ms == 20_000
    fleet.instance("a", at=31)
    fleet.instance("b", at=32)
    assert fleet.service_row().since_ms == 32_000


def test_registrations_and_removals_change_since_when() -> None:
    fleet = Fleet()
    fleet.node_check("a", PASSING, at=1)
    fleet.later_s = 5
    fleet.register("a", service=service("web"))
    assert (fleet.service_row().since_ms, fleet.node_row("a").since_ms) == (5000, 1000)
    fleet.instance("b", CRITICAL, at=6)
    fleet.later_s = 7
    fleet.deregister("b")
    assert fleet.service_row().since_ms == 7000, "since the failing instance was removed"


def test_the_age_of_a_node_is_not_taken_for_that_of_an_instance_whose_registration_is_forgotten() -> None:
    fleet = Fleet()
    fleet.node_check("a", PASSING, at=1)
    fleet.register("a", service=service("web"))
    fleet.instance("a", name="checked", at=3)
    fleet.state.changes = Changes(fleet.state.date_ns)
    assert (fleet.service_row().since_ms, fleet.service_row("checked").since_ms) == (0, 3000)


def test_the_commonest_reason_is_the_first_line_of_an_output() -> None:
    fleet = Fleet()
    for node, output in (("a", "\ntimeout\nafter 10 s"), ("b", "timeout"), ("c", "refused"), ("d", "")):
        fleet.instance(node, CRITICAL, output=output)
    assert (fleet.service_row().reason, fleet.service_row().reason_count) == ("timeout", 2)
    assert reason_of(Check("a", "id", "the name")) == "the name"
    assert reason_of(Check("a", "id", "", output="x" * 300)) == "x" * 199 + "…"


def test_a_node_says_whether_gossip_lost_it_and_what_it_is() -> None:
    fleet = Fleet()
    fleet.instance("a")
    assert (fleet.node_row("a").failed, fleet.node_row("a").kind) == (False, "")
    fleet.node_check("a", CRITICAL, output="Agent not live or unreachable")
    row = fleet.node_row("a")
    assert (row.failed, row.kind, row.state, row.reason) == (True, "client", State.CRITICAL, "Agent not live or unreachable")
    fleet.register("s", service=service("consul"), checks=alive())
    assert fleet.node_row("s").kind == "server"


def test_names_that_differ_in_case_are_one_service() -> None:
    fleet = Fleet()
    fleet.register("a", service=service("Web"))
    fleet.register("b", service=service("web"))
    rows = asyncio.run(fleet.rows.services())
    assert [(row.name, row.total) for row in rows] == [("Web", 2)]


NODES, SERVICES = st.sampled_from("abc"), st.sampled_from(["web", "WEB", "api"])
STEPS = st.lists(
    st.one_of(
        st.tuples(st.just("instance"), NODES, SERVICES, st.sampled_from([PASSING, WARNING, CRITICAL])),
        st.tuples(st.just("check"), NODES, st.sampled_from(["serfHealth", "_node_maintenance"]), st.sampled_from([PASSING, CRITICAL])),
        st.tuples(st.just("remove"), NODES, st.sampled_from(["", "web", "api"]), st.none()),
        st.tuples(st.just("look"), st.none(), st.none(), st.none()),
    ),
    max_size=25,
)


@pytest.mark.small_tables
@given(STEPS)
def test_kept_rows_are_always_those_that_a_new_calculation_gives(steps: list[tuple[str, str, str, HealthStatus]]) -> None:
    fleet = Fleet()
    for do, node, name, status in [*steps, ("look", "", "", PASSING)]:
        if do == "instance":
            fleet.instance(node, status, name)
        elif do == "check":
            fleet.node_check(node, status, name)
        elif do == "remove":
            fleet.deregister(node, name)
        else:
            new = HealthRows(lambda: fleet.state, dict, unrestricted(), Transitions())
            for kept, fresh in ((fleet.rows.services, new.services), (fleet.rows.nodes, new.nodes)):
                assert sorted(asyncio.run(kept()), key=lambda row: row.key) == sorted(asyncio.run(fresh()), key=lambda row: row.key)


async def test_a_change_during_the_calculation_is_in_the_next_list(monkeypatch: pytest.MonkeyPatch) -> None:
    """The calculation takes turns with the log. What it read of the node before the change must not be kept."""
    monkeypatch.setattr(time_slices, "SLICE_S", 0.0)
    fleet = Fleet()
    for number in range(100):
        fleet.instance("a", name=f"s{number}")
    await fleet.rows.transitions()

    async def fail() -> None:
        for _ in range(3):  # the calculation has begun, and pauses after every 16 services
            await asyncio.sleep(0)
        fleet.node_check("a", CRITICAL)

    during, _ = await asyncio.gather(fleet.rows.services(), fail())
    assert State.PASSING in {row.state for row in during}, "the change came too early for this test"
    assert Counter(row.state for row in await fleet.rows.services()) == {State.CRITICAL: 100}


async def test_a_list_goes_on_where_a_cancelled_one_stopped(monkeypatch: pytest.MonkeyPatch) -> None:
    """What changed since then is read again, and so are nodes that did not exist."""
    monkeypatch.setattr(time_slices, "SLICE_S", 0.0)
    fleet = Fleet()
    for number in range(100):
        fleet.instance("a", name=f"s{number}")
    await fleet.rows.transitions()
    cancelled = asyncio.create_task(fleet.rows.services())
    for _ in range(5):
        await asyncio.sleep(0)
    cancelled.cancel()
    await asyncio.wait((cancelled,))
    assert cancelled.cancelled(), "it was complete already"
    fleet.instance("a", CRITICAL, "s0")
    fleet.instance("b", CRITICAL, "s99")
    assert {row.name for row in await fleet.rows.services() if row.state is not State.PASSING} == {"s0", "s99"}


async def test_another_state_replaces_all_rows() -> None:
    states = [CatalogState()]
    rows = HealthRows(lambda: states[0], dict, unrestricted(), Transitions())
    Book(states[0]).register("a", service=service("web"))
    assert len(await rows.services()) == 1
    states[0] = CatalogState()
    assert not await rows.services()


async def test_rows_that_nobody_asks_for_are_freed() -> None:
    kept = RowCache(CatalogState, dict)
    rows = kept.of(unrestricted(), 0.0)
    assert kept.of(unrestricted(), 100.0) is rows
    kept.sweep(100.0 + IDLE_TIMEOUT_S - 1)
    assert len(kept) == 1
    kept.sweep(100.0 + IDLE_TIMEOUT_S)
    assert len(kept) == 0
    for number in range(MAX_VISIBLE_SETS + 3):
        permissions = Permissions(
            [Policy("p", [Rule(Resource.SERVICE, f"s{number}", False, Level.READ)])], datacenter="", default=Level.DENY
        )
        kept.of(Caller("", permissions), 0.0)
    assert len(kept) == MAX_VISIBLE_SETS


def test_a_target_says_what_is_checked_and_how_often() -> None:
    http = CheckDefinition(http="http://10.0.3.17:8080/health", interval_s=10.0)
    assert target_of(http) == "GET http://10.0.3.17:8080/health every 10s"
    assert target_of(replace(http, method="PUT")).startswith("PUT http")
    assert target_of(CheckDefinition(ttl_s=30.0)) == "within 30s"
    assert target_of(CheckDefinition(args=("/bin/check", "-password=x"), interval_s=60.0)) == "every 1m0s"
    assert target_of(CheckDefinition()) == ""
