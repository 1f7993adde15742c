"""MaintenanceService at the leader. The test is the agent of the node."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from rostra.catalog.discovery import maintenance_orders
from rostra.common.model.authors import AGENT
from rostra.common.model.catalog import NODE_MAINTENANCE, Check, Node, Registration, Service
from rostra.common.model.maintenance import MaintenanceOrder
from rostra.common.model.members import Member, MemberStatus
from rostra.common.model.virtual_nodes import virtual_node
from rostra.common.role_clients.maintenance import MaintenanceClient
from rostra.common.rpc.caller import acting_for
from rostra.errors import BadRequest, Conflict, NotFound, NotLeader, PermissionDenied, UnknownOutcome

from ..conftest import World, stop
from ..guarded import MANAGEMENT, TOKEN, settings, start, token
from ..helpers import member

NODE_WRITE = 'node "n1" { policy = "write" }'
WEB_WRITE = 'service "web" { policy = "write" }'


@pytest.fixture
async def world(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[World]:
    for limit in ("FETCH_S", "REPORT_S"):
        monkeypatch.setattr(maintenance_orders, limit, 600.0)
    world = await start(settings(tmp_path))
    await join(world, member("n1"))
    await world.until(lambda: world.role.driver.state.store.checks.get(("n1", "serfhealth")))
    yield world
    await stop(world.task)


async def join(world: World, agent: Member) -> None:
    events = world.role.members.events
    world.gossip.change(agent)
    await world.until(lambda: world.role.members.events > events)


def order(world: World, secret: str = MANAGEMENT, node: str = "n1", service_id: str = "", reason: str = "why") -> asyncio.Task[None]:
    with acting_for(secret):
        return asyncio.create_task(MaintenanceClient(world.channel).order(node, service_id, enable=True, reason=reason))


async def fetch(world: World) -> MaintenanceOrder:
    await world.until(lambda: world.gossip.user_events > 0)
    with acting_for(MANAGEMENT):
        (found,) = await MaintenanceClient(world.channel).fetch("n1")
    return found


async def report(world: World, found: MaintenanceOrder, refusal: str = "", node: str = "n1") -> None:
    with acting_for(MANAGEMENT):
        await MaintenanceClient(world.channel).report(node, found.id, refusal)


@pytest.mark.ci
@pytest.mark.parametrize(("rules", "service"), [(NODE_WRITE, ""), (WEB_WRITE, "web")])
async def test_an_order_needs_only_the_permission_that_it_needs_on_the_node(world: World, rules: str, service: str) -> None:
    asked = order(world, await token(world, rules), "N1", service)
    found = await fetch(world)
    assert found == MaintenanceOrder(found.id, service, service, True, "why")
    await report(world, found, node="other")
    assert await fetch(world) == found
    await report(world, found)
    await asked


@pytest.mark.ci
@pytest.mark.parametrize(
    ("rules", "node", "service_id", "error"),
    [
        (WEB_WRITE, "n1", "", PermissionDenied),
        (WEB_WRITE, "unknown", "", PermissionDenied),
        (NODE_WRITE, "n1", "web", PermissionDenied),
        ('node "N1" { policy = "write" }', "N1", "", PermissionDenied),
        (
            'service "db" { policy = "write" } service "web" { policy = "read" } node "n1" { policy = "read" }',
            "n1",
            "web",
            PermissionDenied,
        ),
        ('service "db" { policy = "write" }', "n1", "web", NotFound),
        (WEB_WRITE, "n1", "unknown", NotFound),
        ('node_prefix "" { policy = "write" }', "unknown", "", NotFound),
        (NODE_WRITE, "", "", BadRequest),
    ],
)
async def test_a_refused_order_is_not_announced(world: World, rules: str, node: str, service_id: str, error: type[Exception]) -> None:
    with pytest.raises(error):
        await order(world, await token(world, rules), node, service_id)
    assert not world.gossip.user_events


@pytest.mark.ci
@pytest.mark.parametrize(
    ("agent", "error", "text"),
    [
        (member("n1", MemberStatus.FAILED), Conflict, "its agent is failed"),
        (member("n1", build="0.11.0"), Conflict, "its agent runs rostra 0.11.0, and rostra .* works only with 0.12"),
        (member("n1", role="node"), Conflict, "no running rostra agent"),
    ],
)
async def test_the_answer_says_why_no_order_can_arrive(world: World, agent: Member, error: type[Exception], text: str) -> None:
    await join(world, agent)
    with pytest.raises(error, match=text):
        await order(world)
    assert not world.gossip.user_events


async def test_a_long_reason_is_refused_by_name(world: World) -> None:
    with pytest.raises(BadRequest, match="reason exceeds the limit of 4096 bytes"):
        await order(world, reason="é" * 2049)


async def test_an_order_that_was_not_fetched_in_time_is_gone(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(maintenance_orders, "FETCH_S", 0.001)
    with pytest.raises(Conflict, match="nothing was changed"):
        await order(world)
    with acting_for(MANAGEMENT):
        assert not await MaintenanceClient(world.channel).fetch("n1")


async def test_a_fetched_order_without_a_report_has_an_unknown_outcome(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(maintenance_orders, "REPORT_S", 0.001)
    asked = order(world)
    await fetch(world)
    with pytest.raises(UnknownOutcome, match="may or may not"):
        await asked


async def test_a_deposed_leader_lets_the_caller_try_again(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(maintenance_orders, "NOTICE_EVERY_S", 0.001)
    asked = order(world)
    await world.until(lambda: world.gossip.user_events > 1)
    world.consensus.lead(2, here=False)
    with pytest.raises(NotLeader):
        await asked


async def test_the_caller_gets_the_refusal_of_the_agent(world: World) -> None:
    asked = order(world)
    await report(world, await fetch(world), "the disk is full")
    with pytest.raises(Conflict, match="changed nothing: the disk is full"):
        await asked


async def test_the_caller_becomes_the_author_of_only_the_ordered_change(world: World) -> None:
    asked = order(world)
    found = await fetch(world)
    checks = (Check("n1", NODE_MAINTENANCE, "maintenance"), Check("n1", "other", "other"))
    await world.role.writes.write(Registration(Node("n1", "10.0.0.1"), checks=checks, skip_node_update=True), author=AGENT)
    await report(world, found)
    await asked
    authors = {effect.check_id: effect.author for effect in world.role.driver.state.changes.effects}
    assert (authors[NODE_MAINTENANCE].accessor_id, authors["other"]) == (TOKEN, AGENT)


async def test_the_leader_sets_the_maintenance_of_an_instance_on_a_virtual_node(world: World) -> None:
    await world.role.writes.write(Registration(virtual_node(""), skip_node_update=True, service=Service("Web-1", "web")))
    store, secret = world.role.driver.state.store, await token(world, WEB_WRITE)
    await order(world, secret, "agentless", "web-1")
    assert [(each.check_id, each.notes) for each in store.checks_on("agentless")] == [("_service_maintenance:Web-1", "why")]
    with acting_for(secret):
        await MaintenanceClient(world.channel).order("agentless", "web-1", enable=False, reason="")
    with pytest.raises(Conflict, match="specify a service"):
        await order(world, node="agentless")
    assert (store.checks_on("agentless"), world.gossip.user_events) == ([], 0)
