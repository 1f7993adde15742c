"""Nodes and servers that gossip does not know, and a gossip that does not answer. Time runs fifty times as fast."""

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
async def test_a_node_that_gossip_does_not_know_is_sought_then_critical_and_passing_when_it_returns(
    in_process_world: World, *, settled: bool
) -> None:
    in_process_world.gossip.restart(a_server(), settled=settled)
    await dead(in_process_world)
    await in_process_world.role.writes.write(session(ID_2, "c", node_checks=("serfHealth",)))
    await in_process_world.client.register(registration("external", checks=(check("ping"),)))
    in_process_world.consensus.lead(2, here=True)
    await in_process_world.until(lambda: in_process_world.gossip.sought == {"c"})
    await in_process_world.until(lambda: health(in_process_world, "c") is CRITICAL)
    assert not in_process_world.role.driver.state.store.sessions
    assert book(in_process_world).service("c", "web") is not None
    await is_listed_as_failed(in_process_world, "c")
    assert (health(in_process_world, "external"), "external" in in_process_world.gossip.members) == (None, False)
    in_process_world.gossip.change(member("c"))
    await in_process_world.until(lambda: health(in_process_world, "c") is PASSING)


async def test_a_node_that_rejoins_in_time_is_never_critical(in_process_world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(absences, "REJOIN_S", 600.0)
    await dead(in_process_world)
    index = book(in_process_world).check("c", "serfHealth").modify_index
    in_process_world.consensus.lead(2, here=True)
    await in_process_world.until(lambda: in_process_world.gossip.sought == {"c"})
    in_process_world.gossip.change(member("c"))
    monkeypatch.setattr(absences, "REJOIN_S", 0.1)
    await dead(in_process_world, "d", ID_2)
    await in_process_world.until(lambda: health(in_process_world, "d") is CRITICAL)
    assert book(in_process_world).check("c", "serfHealth").modify_index == index


@pytest.mark.ci
async def test_a_node_and_its_member_may_differ_in_the_case_of_their_names(in_process_world: World) -> None:
    in_process_world.gossip.change(member("Web"))
    await dead(in_process_world, "wEB")
    await dead(in_process_world, "d", ID_2)
    await is_listed_as_failed(in_process_world, "d")
    assert (in_process_world.gossip.sought, set(in_process_world.gossip.members)) == ({"d"}, {"Web", "d"})


@pytest.mark.ci
async def test_a_follower_counts_too_and_acts_when_it_leads(in_process_world: World) -> None:
    in_process_world.gossip.restart(settled=False)
    await dead(in_process_world)
    await is_listed_as_failed(in_process_world, "c")
    assert health(in_process_world, "c") is PASSING
    in_process_world.consensus.lead(2, here=True)
    await in_process_world.until(lambda: health(in_process_world, "c") is CRITICAL)


@pytest.mark.ci
async def test_a_critical_node_is_listed_but_not_sought(in_process_world: World) -> None:
    """It may come from the backup of another cluster."""
    await in_process_world.client.register(registration("c", node_id=ID_1, checks=(check("serfHealth", CRITICAL),)))
    await is_listed_as_failed(in_process_world, "c")
    assert not in_process_world.gossip.sought


@pytest.mark.ci
@pytest.mark.parametrize("how", ["force-leave", "prune or reap"])
async def test_a_listed_node_can_be_removed_on_a_server_that_never_settles(in_process_world: World, how: str) -> None:
    in_process_world.gossip.restart(settled=False)
    await dead(in_process_world)
    in_process_world.consensus.lead(2, here=True)
    await is_listed_as_failed(in_process_world, "c")
    if how == "force-leave":
        in_process_world.gossip.change(replace(in_process_world.gossip.members["c"], status=MemberStatus.LEFT))
    else:
        in_process_world.gossip.reap("c")
    await in_process_world.until(lambda: book(in_process_world).node("c") is None)


async def test_an_external_node_with_the_name_of_a_failed_member_gets_no_serf_health(in_process_world: World) -> None:
    await in_process_world.client.register(registration("c"))
    in_process_world.consensus.lead(2, here=True)
    in_process_world.gossip.change(member("c", MemberStatus.FAILED))
    in_process_world.gossip.change(member("d", id=ID_2))
    await in_process_world.until(lambda: health(in_process_world, "d") is PASSING)
    assert health(in_process_world, "c") is None


@pytest.mark.ci
async def test_a_node_that_returns_with_another_id_gets_its_name_when_the_old_one_is_overdue(in_process_world: World) -> None:
    await dead(in_process_world)
    await in_process_world.role.writes.write(session(ID_3, "c", node_checks=("serfHealth",)))
    in_process_world.gossip.change(member("c", id=ID_2))
    in_process_world.consensus.lead(2, here=True)
    await in_process_world.until(lambda: book(in_process_world).node("c").id == ID_2 and health(in_process_world, "c") is PASSING)
    assert not in_process_world.role.driver.state.store.sessions


@pytest.mark.ci
async def test_nodes_that_left_but_may_not_be_removed_are_critical(in_process_world: World) -> None:
    ids = {"a": ID_1, "b": ID_2}
    for name, node_id in ids.items():
        await dead(in_process_world, name, node_id)
    in_process_world.gossip.restart(*(member(name, MemberStatus.LEFT, id=node_id) for name, node_id in ids.items()), settled=False)
    in_process_world.consensus.lead(2, here=True)
    await in_process_world.until(lambda: health(in_process_world, "a") is health(in_process_world, "b") is CRITICAL)


async def hang(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    await world.until(lambda: world.role.members.is_current)
    monkeypatch.setattr(member_tracker, "GOSSIP_TIMEOUT_S", 0.05)
    world.gossip.hangs = True
    await world.until(lambda: not world.role.members.is_current)


async def test_a_new_leader_revives_no_node_from_an_outdated_list(in_process_world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    servers = Servers(in_process_world, "a")
    in_process_world.gossip.change(member("c"))
    await in_process_world.until(lambda: "c" in in_process_world.role.members.members)
    await hang(in_process_world, monkeypatch)
    await in_process_world.client.register(registration("c", node_id=ID_1, checks=(check("serfHealth", CRITICAL),)))
    in_process_world.consensus.lead(2, here=True)
    asked = len(servers.asked)
    await in_process_world.until(lambda: len(servers.asked) > asked + 10)
    assert health(in_process_world, "c") is CRITICAL


def three_servers(world: World, *more: str) -> Servers:
    for name in "abc":
        world.gossip.change(member(name, server=True, id=f"id-{name}"))
    return Servers(world, *"abc", *more)


@pytest.mark.ci
async def test_a_server_that_neither_gossip_nor_the_catalog_knows_is_removed_from_raft(in_process_world: World) -> None:
    servers = three_servers(in_process_world, "gone")
    servers.lost.add("gone")
    in_process_world.consensus.lead(2, here=True)
    await in_process_world.until(lambda: servers.names == ["a", "b", "c"])


@pytest.mark.ci
async def test_autopilot_and_its_metrics_claim_nothing_without_gossip_or_leadership(
    in_process_world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    def metrics() -> tuple[float, ...]:
        return tuple(REGISTRY.get_sample_value(f"consul_autopilot_{name}") for name in ("healthy", "failure_tolerance"))

    three_servers(in_process_world)
    in_process_world.consensus.lead(2, here=True)
    await in_process_world.until(lambda: metrics() == (1, 1))
    await hang(in_process_world, monkeypatch)
    state = await in_process_world.client.get_autopilot()
    assert (state.healthy, state.failure_tolerance, {each.serf_status for each in state.servers}) == (False, 0, {"none"})
    await in_process_world.until(lambda: metrics() == (0, 0))
    in_process_world.consensus.lead(3)
    await in_process_world.until(lambda: all(map(math.isnan, metrics())))


async def test_the_pulse_notifies_consensus_while_gossip_does_not_answer(in_process_world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    await in_process_world.until(lambda: in_process_world.consensus.lacks_gossip is False)
    await hang(in_process_world, monkeypatch)
    await in_process_world.until(lambda: in_process_world.consensus.lacks_gossip is True)


async def test_a_node_is_sought_also_if_gossip_has_another_under_its_name(in_process_world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(absences, "REJOIN_S", 600.0)
    await dead(in_process_world)
    in_process_world.gossip.change(member("c", id=ID_2))
    in_process_world.consensus.lead(2, here=True)
    await in_process_world.until(lambda: "c" in in_process_world.role.leader_loop.refused)
    in_process_world.gossip.sought.clear()
    await in_process_world.until(lambda: in_process_world.gossip.sought == {"c"})


async def test_a_follower_seeks_a_node_that_gossip_has_at_another_address(in_process_world: World) -> None:
    await dead(in_process_world)
    in_process_world.consensus.lead(2, here=False)
    node = in_process_world.role.driver.state.store.nodes.get("c")
    in_process_world.gossip.change(replace(member("c", id=node.id), address="10.9.9.9"))
    await in_process_world.until(lambda: "c" in in_process_world.role.members.members)
    in_process_world.gossip.sought.clear()
    await in_process_world.until(lambda: in_process_world.gossip.sought == {"c"})


@pytest.mark.parametrize(
    ("stays_out", "has_leader", "is_in_raft", "seeks"),
    [
        pytest.param(False, False, False, True, id="after Ctrl-C"),
        pytest.param(True, True, True, True, id="the only voter"),
        pytest.param(True, False, True, False, id="it has not heard of its removal"),
        pytest.param(True, True, False, False, id="only its gossip has restarted"),
    ],
)
async def test_a_server_that_stays_out_seeks_no_nodes(
    in_process_world: World, monkeypatch, stays_out, has_leader, is_in_raft, seeks
) -> None:
    monkeypatch.setattr(absences, "REJOIN_S", 600.0)
    monkeypatch.setattr(member_tracker, "PROBE_INTERVAL_S", 600.0)
    Servers(in_process_world, "own" if is_in_raft else "other")
    in_process_world.gossip.status.node.id = "id-own"
    in_process_world.gossip.status.stays_out = stays_out
    in_process_world.gossip.change(member("c"))
    await dead(in_process_world)
    in_process_world.consensus.lead(2 if has_leader else 0)
    await in_process_world.until(lambda: bool(in_process_world.role.leadership.current.leader) is has_leader)
    in_process_world.gossip.restart(settled=False)
    calls = in_process_world.gossip.status_calls
    await in_process_world.until(lambda: in_process_world.gossip.status_calls > calls + 3)
    assert bool(in_process_world.gossip.sought) is seeks
