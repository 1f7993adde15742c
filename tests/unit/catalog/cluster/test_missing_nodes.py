"""Nodes and servers that gossip does not know, and a gossip that does not answer. Time runs fifty times as fast."""

from __future__ import annotations

import math

import pytest
from msgspec.structs import replace
from prometheus_client import REGISTRY

from rostra.catalog.cluster import absences, autopilot, member_tracker, missing_nodes
from rostra.catalog.driver import handover
from rostra.common.model.catalog import HealthStatus
from rostra.common.model.members import MemberStatus

from ..conftest import World
from ..discovery.membership import Servers
from ..helpers import ID_1, ID_2, ID_3, alive, check, member, registration, service, session
from .reconciled import a_server, book, health

CRITICAL, PASSING = HealthStatus.CRITICAL, HealthStatus.PASSING


@pytest.fixture(autouse=True)
def hasty(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(absences, "REJOIN_S", 0.4)
    monkeypatch.setattr(member_tracker, "PROBE_INTERVAL_S", 0.02)
    monkeypatch.setattr(handover, "PULSE_S", 0.02)
    for module in (missing_nodes, autopilot):
        monkeypatch.setattr(module, "INTERVAL_S", 0.02)


async def dead(world: World, name: str = "c", node_id: str = ID_1) -> None:
    """A node as a power cut leaves it: passing, with a service, and unknown to gossip."""
    await world.client.register(registration(name, node_id=node_id, service=service(), checks=alive()))


async def is_listed_as_failed(world: World, name: str) -> None:
    await world.until(lambda: name in world.role.members.members and world.role.members.members[name].status is MemberStatus.FAILED)


@pytest.mark.ci
@pytest.mark.parametrize("settled", [True, False])
async def test_a_node_that_gossip_does_not_know_is_sought_then_critical_and_passing_when_it_returns(near: World, *, settled: bool) -> None:
    near.gossip.restart(a_server(), settled=settled)
    await dead(near)
    await near.role.writes.write(session(ID_2, "c", node_checks=("serfHealth",)))
    await near.client.register(registration("external", checks=(check("ping"),)))
    near.consensus.lead(2, here=True)
    await near.until(lambda: near.gossip.sought == {"c"})
    await near.until(lambda: health(near, "c") is CRITICAL)
    assert not near.role.driver.state.store.sessions
    assert book(near).service("c", "web") is not None
    await is_listed_as_failed(near, "c")
    assert (health(near, "external"), "external" in near.gossip.members) == (None, False)
    near.gossip.change(member("c"))
    await near.until(lambda: health(near, "c") is PASSING)


async def test_a_node_that_rejoins_in_time_is_never_critical(near: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(absences, "REJOIN_S", 600.0)
    await dead(near)
    index = book(near).check("c", "serfHealth").modify_index
    near.consensus.lead(2, here=True)
    await near.until(lambda: near.gossip.sought == {"c"})
    near.gossip.change(member("c"))
    monkeypatch.setattr(absences, "REJOIN_S", 0.1)
    await dead(near, "d", ID_2)
    await near.until(lambda: health(near, "d") is CRITICAL)
    assert book(near).check("c", "serfHealth").modify_index == index


@pytest.mark.ci
async def test_a_node_and_its_member_may_differ_in_the_case_of_their_names(near: World) -> None:
    near.gossip.change(member("Web"))
    await dead(near, "wEB")
    await dead(near, "d", ID_2)
    await is_listed_as_failed(near, "d")
    assert (near.gossip.sought, set(near.gossip.members)) == ({"d"}, {"Web", "d"})


@pytest.mark.ci
async def test_a_follower_counts_too_and_acts_when_it_leads(near: World) -> None:
    near.gossip.restart(settled=False)
    await dead(near)
    await is_listed_as_failed(near, "c")
    assert health(near, "c") is PASSING
    near.consensus.lead(2, here=True)
    await near.until(lambda: health(near, "c") is CRITICAL)


@pytest.mark.ci
async def test_a_critical_node_is_listed_but_not_sought(near: World) -> None:
    """It may come from the backup of another cluster."""
    await near.client.register(registration("c", node_id=ID_1, checks=(check("serfHealth", CRITICAL),)))
    await is_listed_as_failed(near, "c")
    assert not near.gossip.sought


@pytest.mark.ci
@pytest.mark.parametrize("how", ["force-leave", "prune or reap"])
async def test_a_listed_node_can_be_removed_on_a_server_that_never_settles(near: World, how: str) -> None:
    near.gossip.restart(settled=False)
    await dead(near)
    near.consensus.lead(2, here=True)
    await is_listed_as_failed(near, "c")
    if how == "force-leave":
        near.gossip.change(replace(near.gossip.members["c"], status=MemberStatus.LEFT))
    else:
        near.gossip.reap("c")
    await near.until(lambda: book(near).node("c") is None)


async def test_an_external_node_with_the_name_of_a_failed_member_gets_no_serf_health(near: World) -> None:
    await near.client.register(registration("c"))
    near.consensus.lead(2, here=True)
    near.gossip.change(member("c", MemberStatus.FAILED))
    near.gossip.change(member("d", id=ID_2))
    await near.until(lambda: health(near, "d") is PASSING)
    assert health(near, "c") is None


@pytest.mark.ci
async def test_a_node_that_returns_with_another_id_gets_its_name_when_the_old_one_is_overdue(near: World) -> None:
    await dead(near)
    await near.role.writes.write(session(ID_3, "c", node_checks=("serfHealth",)))
    near.gossip.change(member("c", id=ID_2))
    near.consensus.lead(2, here=True)
    await near.until(lambda: book(near).node("c").id == ID_2 and health(near, "c") is PASSING)
    assert not near.role.driver.state.store.sessions


@pytest.mark.ci
async def test_nodes_that_left_but_may_not_be_removed_are_critical(near: World) -> None:
    ids = {"a": ID_1, "b": ID_2}
    for name, node_id in ids.items():
        await dead(near, name, node_id)
    near.gossip.restart(*(member(name, MemberStatus.LEFT, id=node_id) for name, node_id in ids.items()), settled=False)
    near.consensus.lead(2, here=True)
    await near.until(lambda: health(near, "a") is health(near, "b") is CRITICAL)


async def hang(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    await world.until(lambda: world.role.members.is_current)
    monkeypatch.setattr(member_tracker, "GOSSIP_TIMEOUT_S", 0.05)
    world.gossip.hangs = True
    await world.until(lambda: not world.role.members.is_current)


async def test_a_new_leader_revives_no_node_from_an_outdated_list(near: World, monkeypatch: pytest.MonkeyPatch) -> None:
    servers = Servers(near, "a")
    near.gossip.change(member("c"))
    await near.until(lambda: "c" in near.role.members.members)
    await hang(near, monkeypatch)
    await near.client.register(registration("c", node_id=ID_1, checks=(check("serfHealth", CRITICAL),)))
    near.consensus.lead(2, here=True)
    asked = len(servers.asked)
    await near.until(lambda: len(servers.asked) > asked + 10)
    assert health(near, "c") is CRITICAL


def three_servers(world: World, *more: str) -> Servers:
    for name in "abc":
        world.gossip.change(member(name, server=True, id=f"id-{name}"))
    return Servers(world, *"abc", *more)


@pytest.mark.ci
async def test_a_server_that_neither_gossip_nor_the_catalog_knows_is_removed_from_raft(near: World) -> None:
    servers = three_servers(near, "gone")
    servers.lost.add("gone")
    near.consensus.lead(2, here=True)
    await near.until(lambda: servers.names == ["a", "b", "c"])


@pytest.mark.ci
async def test_autopilot_and_its_metrics_claim_nothing_without_gossip_or_leadership(near: World, monkeypatch: pytest.MonkeyPatch) -> None:
    def metrics() -> tuple[float, ...]:
        return tuple(REGISTRY.get_sample_value(f"consul_autopilot_{name}") for name in ("healthy", "failure_tolerance"))

    three_servers(near)
    near.consensus.lead(2, here=True)
    await near.until(lambda: metrics() == (1, 1))
    await hang(near, monkeypatch)
    state = await near.client.get_autopilot()
    assert (state.healthy, state.failure_tolerance, {each.serf_status for each in state.servers}) == (False, 0, {"none"})
    await near.until(lambda: metrics() == (0, 0))
    near.consensus.lead(3)
    await near.until(lambda: all(map(math.isnan, metrics())))


async def test_the_pulse_notifies_consensus_while_gossip_does_not_answer(near: World, monkeypatch: pytest.MonkeyPatch) -> None:
    await near.until(lambda: near.consensus.lacks_gossip is False)
    await hang(near, monkeypatch)
    await near.until(lambda: near.consensus.lacks_gossip is True)


async def test_a_node_is_sought_also_if_gossip_has_another_under_its_name(near: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(absences, "REJOIN_S", 600.0)
    await dead(near)
    near.gossip.change(member("c", id=ID_2))
    near.consensus.lead(2, here=True)
    await near.until(lambda: "c" in near.role.leader_loop.refused)
    near.gossip.sought.clear()
    await near.until(lambda: near.gossip.sought == {"c"})


async def test_a_follower_seeks_a_node_that_gossip_has_at_another_address(near: World) -> None:
    await dead(near)
    near.consensus.lead(2, here=False)
    node = near.role.driver.state.store.nodes.get("c")
    near.gossip.change(replace(member("c", id=node.id), address="10.9.9.9"))
    await near.until(lambda: "c" in near.role.members.members)
    near.gossip.sought.clear()
    await near.until(lambda: near.gossip.sought == {"c"})


@pytest.mark.parametrize(
    ("stays_out", "has_leader", "is_in_raft", "seeks"),
    [
        pytest.param(False, False, False, True, id="after Ctrl-C"),
        pytest.param(True, True, True, True, id="the only voter"),
        pytest.param(True, False, True, False, id="it has not heard of its removal"),
        pytest.param(True, True, False, False, id="only its gossip has restarted"),
    ],
)
async def test_a_server_that_stays_out_seeks_no_nodes(near: World, monkeypatch, stays_out, has_leader, is_in_raft, seeks) -> None:
    monkeypatch.setattr(absences, "REJOIN_S", 600.0)
    monkeypatch.setattr(member_tracker, "PROBE_INTERVAL_S", 600.0)
    Servers(near, "own" if is_in_raft else "other")
    near.gossip.status.node.id = "id-own"
    near.gossip.status.stays_out = stays_out
    near.gossip.change(member("c"))
    await dead(near)
    near.consensus.lead(2 if has_leader else 0)
    await near.until(lambda: bool(near.role.leadership.current.leader) is has_leader)
    near.gossip.restart(settled=False)
    calls = near.gossip.status_calls
    await near.until(lambda: near.gossip.status_calls > calls + 3)
    assert bool(near.gossip.sought) is seeks
