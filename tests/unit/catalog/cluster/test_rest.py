"""A server at rest does the same work, however large its catalog and its pool are."""

import asyncio
import uuid
from contextlib import asynccontextmanager

import pytest

from rostra.catalog.cluster.leader_loop import RECONCILE_S
from rostra.common.model.catalog import SERF_HEALTH, Deregistration, HealthStatus
from rostra.common.rpc.inprocess import InProcessChannel
from tests.support.virtual_time import in_virtual_time
from tests.support.work import counted_lines

from ..conftest import World, stop
from ..helpers import alive, check, member, op, registration, service, session
from .reconciled import book, health

pytestmark = pytest.mark.ci


@asynccontextmanager
async def resting_server(size, *, leads=True):
    """With so many agents, external nodes, instances, sessions and keys. It has compared everything since the last change."""
    world = World()
    world.start(InProcessChannel(world.handlers))
    await world.until(lambda: world.role.ready)
    for number in range(size):
        name, its_id = f"agent-{number}", str(uuid.UUID(int=number + 1))
        world.gossip.change(member(name, id=its_id, **({"role": "rostra", "port": "8300"} if number == 0 else {})))
        commands = (
            registration(name, node_id=its_id, service=service(), checks=alive()),
            registration(f"external-{number}", service=service(f"s{number}"), checks=(check("ping", HealthStatus.CRITICAL),)),
            session(its_id, name, ttl="1h"),
            op("lock", name.encode(), session=its_id),
        )
        for command in commands:
            await world.role.writes.write(command)
    world.consensus.lead(2, here=leads)
    await asyncio.sleep(2 * RECONCILE_S + 1.1)  # the leader is established, and between two beats
    try:
        yield world
    finally:
        await stop(world.task)


@pytest.mark.parametrize("leads", [True, False])
@in_virtual_time
async def test_work_at_rest_does_not_grow_with_the_catalog(*, leads):
    async def lines(size):
        async with resting_server(size, leads=leads):
            with counted_lines("rostra.") as count:  # the lines of asyncio depend on the order of equal timers
                await asyncio.sleep(RECONCILE_S)
            return count()

    small, large = await lines(2), await lines(602)  # so many that one more run of a periodic task is no line for each
    assert large - small < 600, "a line for each node"


@pytest.mark.parametrize(
    "damage",
    [
        Deregistration("agent-0"),
        Deregistration("agent-0", service_id="consul"),
        Deregistration("agent-0", check_id=SERF_HEALTH),
        registration("agent-0", "10.9.9.9", node_id=str(uuid.UUID(int=1))),
    ],
    ids=["node", "service", "check", "address"],
)
@in_virtual_time
async def test_a_leader_at_rest_corrects_a_change_of_the_catalog(*, damage):
    async with resting_server(1) as world:
        await world.role.writes.write(damage)
        await asyncio.sleep(RECONCILE_S + 1)
        assert health(world, "agent-0") is HealthStatus.PASSING
        assert book(world).service("agent-0", "consul") is not None
        assert book(world).node("agent-0").address == "10.0.0.1"


@in_virtual_time
async def test_a_server_at_rest_seeks_a_node_that_gets_serf_health():
    async with resting_server(1, leads=False) as world:
        await world.role.writes.write(registration("late", node_id=str(uuid.UUID(int=9))))
        await asyncio.sleep(2)
        await world.role.writes.write(registration("late", skip=True, checks=alive()))
        await asyncio.sleep(2)
        assert world.gossip.sought == {"late"}
