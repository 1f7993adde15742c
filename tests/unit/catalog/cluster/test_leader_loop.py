"""The leader's duties, against a fake gossip."""

import asyncio
import logging

import pytest

from rostra.common.model.catalog import HealthStatus, Service
from rostra.common.model.members import MemberStatus

from ..conftest import World
from ..helpers import ID_1, ID_2, ID_3, check, member, registration, service
from .reconciled import a_server, book, health


@pytest.mark.ci
async def test_a_member_that_joins_gets_its_node_health_and_service(in_process_world: World, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO, "rostra.catalog")
    in_process_world.gossip.change(a_server())
    in_process_world.gossip.change(member("c"))
    in_process_world.consensus.lead(1, here=True)
    await in_process_world.until(
        lambda: health(in_process_world, "s") is HealthStatus.PASSING and health(in_process_world, "c") is HealthStatus.PASSING
    )
    node, serf_health = book(in_process_world).node("s"), book(in_process_world).check("s", "serfHealth")
    assert node is not None
    assert (node.id, node.address) == (ID_3, "10.0.0.1")
    assert node.tagged_addresses == {"lan": "10.0.0.1", "lan_ipv4": "10.0.0.1", "wan": "10.0.0.1", "wan_ipv4": "10.0.0.1"}
    assert serf_health is not None
    assert (serf_health.name, serf_health.output) == ("Serf Health Status", "Agent alive and reachable")
    consul = book(in_process_world).service("s", "consul")
    assert consul is not None
    assert (consul.name, consul.port) == ("consul", 8300)
    assert book(in_process_world).service("c", "consul") is None
    await in_process_world.until(
        lambda: "member 'c' joined, marking health alive" in caplog.messages
    )  # written a moment after the change is applied


@pytest.mark.ci
async def test_one_that_fails_turns_critical_and_keeps_its_services_and_returns_by_itself(in_process_world: World) -> None:
    in_process_world.consensus.lead(1, here=True)
    in_process_world.gossip.change(member("c"))
    await in_process_world.until(lambda: health(in_process_world, "c") is HealthStatus.PASSING)
    await in_process_world.client.register(registration("c", node_id=ID_1, skip=True, service=service()))
    in_process_world.gossip.change(member("c", MemberStatus.FAILED))
    await in_process_world.until(lambda: health(in_process_world, "c") is HealthStatus.CRITICAL)
    assert book(in_process_world).check("c", "serfHealth").output == "Agent not live or unreachable"
    assert isinstance(book(in_process_world).service("c", "web"), Service)
    in_process_world.gossip.change(member("c"))
    await in_process_world.until(lambda: health(in_process_world, "c") is HealthStatus.PASSING)


async def test_a_full_comparison_removes_the_check_of_a_reboot_that_another_writer_has_added(in_process_world: World) -> None:
    world, members = in_process_world, in_process_world.role.members
    world.consensus.lead(1, here=True)
    world.gossip.change(member("c"))
    await world.until(lambda: health(world, "c") is HealthStatus.PASSING)
    members.compare_all()  # it finds no difference, so the leader skips further ones until an input changes
    await world.until(lambda: not members.changed.is_set())
    await world.client.register(registration("c", node_id=ID_1, skip=True, checks=(check("_node_unchecked", HealthStatus.CRITICAL),)))
    members.compare_all()
    await world.until(lambda: book(world).check("c", "_node_unchecked") is None)


@pytest.mark.ci
@pytest.mark.parametrize("how", ["leaves", "is reaped"])
async def test_one_that_goes_is_removed_with_everything(in_process_world: World, how: str) -> None:
    in_process_world.consensus.lead(1, here=True)
    in_process_world.gossip.change(member("c"))
    await in_process_world.until(lambda: health(in_process_world, "c") is HealthStatus.PASSING)
    if how == "leaves":
        in_process_world.gossip.change(member("c", MemberStatus.LEFT))
    else:
        in_process_world.gossip.reap("c")
    await in_process_world.until(lambda: book(in_process_world).node("c") is None)


@pytest.mark.ci
async def test_a_follower_does_nothing_until_it_leads(in_process_world: World) -> None:
    in_process_world.gossip.change(member("c"))
    await in_process_world.client.register(registration("x"))
    assert book(in_process_world).node("c") is None
    in_process_world.consensus.lead(2, here=True)
    await in_process_world.until(lambda: book(in_process_world).node("c") is not None)
    assert in_process_world.consensus.proposals[-1].only_in_term == 2


@pytest.mark.ci
async def test_one_that_was_reaped_before_this_server_led_is_removed_when_it_does(in_process_world: World) -> None:
    await in_process_world.client.register(registration("c", node_id=ID_1))
    in_process_world.gossip.change(member("c"))
    in_process_world.gossip.reap("c")
    await in_process_world.until(lambda: "c" in in_process_world.role.members.reaped)
    in_process_world.consensus.lead(2, here=True)
    await in_process_world.until(lambda: book(in_process_world).node("c") is None)


@pytest.mark.ci
async def test_a_gossip_that_was_restarted_and_knows_nobody_costs_no_registration(in_process_world: World) -> None:
    in_process_world.consensus.lead(1, here=True)
    for name, node_id in (("a", ID_1), ("b", ID_2)):
        in_process_world.gossip.change(member(name, id=node_id))
    await in_process_world.until(lambda: health(in_process_world, "a") is health(in_process_world, "b") is HealthStatus.PASSING)
    in_process_world.gossip.restart(a_server(), settled=False)
    await in_process_world.until(lambda: book(in_process_world).node("s") is not None)
    in_process_world.gossip.change(member("a", MemberStatus.LEFT))
    in_process_world.gossip.change(member("new", id="44444444-4444-4444-4444-444444444444"))
    await in_process_world.until(lambda: book(in_process_world).node("new") is not None)
    assert book(in_process_world).node("a") is not None, "before gossip has settled nothing is removed"
    in_process_world.gossip.settle()
    await in_process_world.until(lambda: book(in_process_world).node("a") is None)
    assert book(in_process_world).node("b") is not None, "absence is no reason for a removal"


@pytest.mark.ci
async def test_what_another_term_decided_is_refused(in_process_world: World) -> None:
    in_process_world.consensus.lead(1, here=True)
    in_process_world.gossip.change(member("a"))
    await in_process_world.until(lambda: book(in_process_world).node("a") is not None)
    in_process_world.consensus.silent = True
    in_process_world.consensus.term = 2  # and this server has not heard yet
    in_process_world.gossip.change(member("a", MemberStatus.FAILED))
    await in_process_world.until(lambda: len(in_process_world.consensus.proposals) > 1)
    assert in_process_world.consensus.proposals[1].only_in_term == 1
    assert health(in_process_world, "a") is HealthStatus.PASSING


@pytest.mark.ci
async def test_a_member_whose_name_a_living_node_has_is_reported_and_the_others_go_on(
    in_process_world: World, caplog: pytest.LogCaptureFixture
) -> None:
    in_process_world.consensus.lead(1, here=True)
    in_process_world.gossip.change(member("a", id=ID_1))
    await in_process_world.until(lambda: health(in_process_world, "a") is HealthStatus.PASSING)
    in_process_world.gossip.change(member("a", id=ID_2))
    in_process_world.gossip.change(member("b", id=ID_3))
    await in_process_world.until(lambda: health(in_process_world, "b") is HealthStatus.PASSING)
    assert book(in_process_world).node("a").id == ID_1
    await in_process_world.until(lambda: "failed to reconcile member" in caplog.messages)


@pytest.mark.ci
async def test_one_that_was_reaped_and_came_back_stays(in_process_world: World) -> None:
    in_process_world.consensus.lead(1, here=True)
    in_process_world.gossip.change(member("c"))
    await in_process_world.until(lambda: health(in_process_world, "c") is HealthStatus.PASSING)
    in_process_world.consensus.lead(2)
    in_process_world.gossip.reap("c")
    await in_process_world.until(lambda: "c" in in_process_world.role.members.reaped)
    in_process_world.gossip.restart(member("c"), settled=True)
    await in_process_world.until(lambda: "c" in in_process_world.role.members.members)
    in_process_world.consensus.lead(3, here=True)
    in_process_world.gossip.change(member("d", id=ID_2))
    await in_process_world.until(lambda: book(in_process_world).node("d") is not None)
    assert book(in_process_world).node("c") is not None


@pytest.mark.ci
async def test_a_disputed_failure_reaches_the_catalog_only_after_the_other_servers_confirm_it(in_process_world: World) -> None:
    in_process_world.consensus.lead(1, here=True)
    in_process_world.gossip.change(member("c"))
    in_process_world.gossip.change(member("d", id=ID_2))
    await in_process_world.until(lambda: health(in_process_world, "c") is health(in_process_world, "d") is HealthStatus.PASSING)
    in_process_world.consensus.disputed = {"c"}
    in_process_world.gossip.change(member("c", MemberStatus.FAILED))
    in_process_world.gossip.change(member("d", MemberStatus.FAILED, id=ID_2))
    await in_process_world.until(lambda: health(in_process_world, "d") is HealthStatus.CRITICAL)
    assert health(in_process_world, "c") is HealthStatus.PASSING
    in_process_world.consensus.disputed.clear()
    await in_process_world.until(lambda: health(in_process_world, "c") is HealthStatus.CRITICAL)


@pytest.mark.ci
async def test_members_that_return_while_their_disputed_failures_are_compared_never_turn_critical(in_process_world: World) -> None:
    ids = {f"c{number}": f"{number:08}{ID_1[8:]}" for number in range(8)}
    in_process_world.consensus.lead(1, here=True)
    for name, node_id in ids.items():
        in_process_world.gossip.change(member(name, id=node_id))
    await in_process_world.until(lambda: all(health(in_process_world, name) is HealthStatus.PASSING for name in ids))
    checks = [book(in_process_world).check(name, "serfHealth") for name in ids]
    in_process_world.consensus.disputed = set(ids)
    for status, last in ((MemberStatus.FAILED, member("x", id=ID_2)), (MemberStatus.ALIVE, member("y", id=ID_3))):
        for name, node_id in ids.items():
            in_process_world.gossip.change(member(name, status, id=node_id))
            await asyncio.sleep(0)
        in_process_world.gossip.change(last)
        await in_process_world.until(lambda name=last.name: health(in_process_world, name) is HealthStatus.PASSING)
    assert [book(in_process_world).check(name, "serfHealth") for name in ids] == checks


async def test_a_member_that_rejoins_while_another_failure_is_confirmed_keeps_its_services(in_process_world: World) -> None:
    async def rejoin(names: object) -> set[str]:
        in_process_world.gossip.change(member("c"))
        await in_process_world.until(lambda: in_process_world.role.members.members["c"].status is MemberStatus.ALIVE)
        return set()

    in_process_world.consensus.lead(1, here=True)
    in_process_world.gossip.change(member("c"))
    in_process_world.gossip.change(member("d", id=ID_2))
    await in_process_world.until(lambda: health(in_process_world, "c") is health(in_process_world, "d") is HealthStatus.PASSING)
    await in_process_world.client.register(registration("c", node_id=ID_1, skip=True, service=service()))
    in_process_world.consensus.lead(0)
    await in_process_world.until(lambda: not in_process_world.role.leadership.current.is_leader)
    in_process_world.gossip.change(member("c", MemberStatus.LEFT))
    in_process_world.gossip.change(member("d", MemberStatus.FAILED, id=ID_2))
    await in_process_world.until(lambda: in_process_world.role.members.members["d"].status is MemberStatus.FAILED)
    in_process_world.role.leader_loop._disputed = rejoin
    in_process_world.consensus.lead(2, here=True)
    await in_process_world.until(lambda: health(in_process_world, "d") is HealthStatus.CRITICAL)
    assert book(in_process_world).service("c", "web") is not None
