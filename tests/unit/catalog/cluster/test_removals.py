"""Nodes are removed whenever their members end, and only then."""

import pytest
from msgspec.structs import replace

from rostra.catalog.cluster import absences, missing_nodes
from rostra.common.model.catalog import HealthStatus
from rostra.common.model.members import MemberStatus

from ..helpers import ID_1, ID_2, alive, check, member, registration
from .reconciled import a_server, book, health

CLIENTS = {"a": ID_1, "b": ID_2}
CRITICAL = (check("serfHealth", HealthStatus.CRITICAL),)


@pytest.fixture(autouse=True)
def hasty(monkeypatch):
    monkeypatch.setattr(absences, "REJOIN_S", 0.05)
    monkeypatch.setattr(missing_nodes, "INTERVAL_S", 0.01)


async def lead(world):
    """Returns after the first reconciliation, which adds the server last."""
    world.gossip.change(a_server())
    await world.until(lambda: "s" in world.role.members.members)
    world.consensus.lead(2, here=True)
    await world.until(lambda: book(world).node("s") is not None)


async def end_clients(world, status, *, is_reaped):
    await world.until(lambda: world.role.members.is_current)
    for name, node_id in CLIENTS.items():
        world.gossip.change(member(name, status, id=node_id))
        await world.client.register(registration(name, node_id=node_id, checks=alive()))
        if is_reaped:
            world.gossip.reap(name)


@pytest.mark.parametrize(("status", "is_reaped"), [(MemberStatus.LEFT, False), (MemberStatus.LEFT, True), (MemberStatus.FAILED, True)])
async def test_a_new_leader_removes_all_nodes_that_left_or_were_pruned_or_reaped(in_process_world, status, is_reaped):
    await end_clients(in_process_world, status, is_reaped=is_reaped)
    await lead(in_process_world)
    assert book(in_process_world).node("a") is book(in_process_world).node("b") is None


async def test_a_leader_whose_gossip_is_partitioned_removes_no_node(in_process_world):
    in_process_world.consensus.disputed = set(CLIENTS)
    await end_clients(in_process_world, MemberStatus.FAILED, is_reaped=True)
    await lead(in_process_world)
    assert health(in_process_world, "a") is health(in_process_world, "b") is HealthStatus.PASSING


@pytest.mark.parametrize("is_pruned", [False, True])
async def test_a_dead_node_is_removed_if_its_name_left_with_another_id(in_process_world, is_pruned):
    await lead(in_process_world)
    in_process_world.gossip.change(member("a", MemberStatus.LEFT, id=ID_2))
    if is_pruned:
        in_process_world.gossip.reap("a")
    await in_process_world.client.register(registration("a", node_id=ID_1, checks=alive()))
    await in_process_world.until(lambda: book(in_process_world).node("a") is None)


async def test_a_namesake_in_another_case_neither_removes_a_dead_node_nor_hides_it_from_force_leave(in_process_world):
    in_process_world.gossip.change(member("A", MemberStatus.LEFT, id=ID_2))
    await in_process_world.client.register(registration("a", node_id=ID_1, checks=CRITICAL))
    await lead(in_process_world)
    await in_process_world.until(lambda: "a" in in_process_world.gossip.members)
    assert book(in_process_world).node("a") is not None
    in_process_world.gossip.change(replace(in_process_world.gossip.members["a"], status=MemberStatus.LEFT))
    await in_process_world.until(lambda: book(in_process_world).node("a") is None)


async def test_an_unverified_member_removes_only_a_dead_node(in_process_world, monkeypatch):
    """In a secure cluster, a node may die at a new address before it has registered that address."""
    monkeypatch.setattr(absences, "REJOIN_S", 600.0)
    in_process_world.role.members.is_trusted = lambda each: each.name == "s"
    await in_process_world.client.register(registration("a", node_id=ID_1, checks=CRITICAL))
    await in_process_world.client.register(registration("b", node_id=ID_2, checks=alive()))
    for name, node_id in CLIENTS.items():
        in_process_world.gossip.change(member(name, MemberStatus.LEFT, id=node_id))
    await lead(in_process_world)
    assert book(in_process_world).node("a") is None
    assert health(in_process_world, "b") is HealthStatus.PASSING
