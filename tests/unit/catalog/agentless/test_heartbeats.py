"""The leader's timers for TTL checks and empty nodes."""

import asyncio
from unittest.mock import patch

import pytest

from rostra.catalog.agentless import timers
from rostra.catalog.agentless.expiry import MAX_WRITES, result_command
from rostra.common.model.catalog import Check, CheckDefinition, HealthStatus, Node, Registration
from rostra.errors import Busy, NotFound, NoTtl
from tests.support.virtual_time import in_virtual_time

from ..conftest import stop
from .leader import active, leading, ttl


@in_virtual_time
async def test_a_silent_instance_expires_and_is_removed_with_its_node() -> None:
    async with leading() as world:
        await world.register("a", ttl(deregister_critical_service_after_ms=60_000))
        await world.beat("a", output="last")
        await asyncio.sleep(14.8)
        assert world.statuses() == ["passing"]
        await asyncio.sleep(0.4)
        assert [check.output for check in world.store.checks] == ["TTL expired (last output before timeout follows): last"]
        await asyncio.sleep(59)
        await world.beat("a", "CRITICAL")
        await asyncio.sleep(2)
        assert not world.store.services
        with pytest.raises(NotFound, match="Unknown check ID"):
            await world.beat("a")
        await asyncio.sleep(timers.SWEEP_S + 1)
        assert not world.store.nodes


@pytest.mark.ci
@in_virtual_time
async def test_heartbeats_write_only_a_new_status_or_an_overdue_output() -> None:
    async with leading(check_update_interval_s=30) as world:
        await world.register("a", ttl())
        index = world.consensus.last_index
        for number in range(5):
            await world.beat("a", output=str(number))
            await asyncio.sleep(5)
        assert world.consensus.last_index == index
        assert (await world.call("list_checks")).checks[0].output == "4"
        for _ in range(6):
            await world.beat("a", output="steady")
            await asyncio.sleep(5)
        assert [check.output for check in world.store.checks] == ["steady"]
        await world.beat("a", "WARNING")
        assert world.statuses() == ["warning"]


@in_virtual_time
async def test_a_new_leader_restarts_all_timers_and_answers_a_waiting_heartbeat(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(timers, "STEP", 2)
    async with leading() as world:
        for name in "abcde":
            await world.register(name, ttl())
        await asyncio.sleep(14)
        world.consensus.lead(0)
        await asyncio.sleep(1)
        heartbeat = asyncio.create_task(world.beat("a"))
        await asyncio.sleep(3)
        world.consensus.lead(2, here=True)
        await heartbeat
        await asyncio.sleep(21)
        assert world.statuses() == ["critical", *["passing"] * 4]
        await asyncio.sleep(2)
        assert world.statuses() == ["critical"] * 5


@pytest.mark.parametrize("outage_s", [4, pytest.param(30, marks=pytest.mark.ci)])
@in_virtual_time
async def test_an_outage_of_the_leader_does_not_count(outage_s: int) -> None:
    async with leading() as world:
        await world.register("a", ttl())
        await asyncio.sleep(13)
        applied = world.role.driver.applied
        applied.index, applied.is_unconfirmed = 0, True
        await asyncio.sleep(outage_s)
        applied.advance(world.role.driver.state.applied_index)
        await asyncio.sleep(1)
        assert world.statuses() == ["passing"]
        await asyncio.sleep(24)
        assert world.statuses() == ["critical"]


@in_virtual_time
async def test_a_refused_expiry_is_repeated_unless_a_heartbeat_arrives() -> None:
    async with leading() as world:
        await world.register("a", ttl())
        await world.register("b", ttl())
        with patch.object(world.role.writes, "start", side_effect=Busy("too many writes")):
            await asyncio.sleep(17)
            await world.beat("a")
        await asyncio.sleep(2)
        assert world.statuses() == ["passing", "critical"]


@in_virtual_time
async def test_a_pending_expiry_does_not_overtake_a_heartbeat() -> None:
    async with leading() as world:
        await world.register("a", ttl())
        with patch.object(world.role.writes, "_enqueue") as held:
            await asyncio.sleep(16)
            heartbeat = asyncio.create_task(world.beat("a"))
            await asyncio.sleep(0.5)
        world.role.writes._enqueue(*held.call_args.args)
        await heartbeat
        await asyncio.sleep(1)
        assert world.statuses() == ["passing"]


@in_virtual_time
async def test_a_heartbeat_is_repeated_if_another_writer_changes_the_check() -> None:
    async with leading() as world:
        await world.register("a", ttl())
        with patch.object(world.role.writes, "_enqueue") as held:
            heartbeat = asyncio.create_task(world.beat("a", "WARNING"))
            await asyncio.sleep(0.5)
        world.consensus.do(result_command(*world.store.checks, HealthStatus.CRITICAL, "by an operator"))
        world.role.writes._enqueue(*held.call_args.args)
        await heartbeat
        assert world.statuses() == ["warning"]


@in_virtual_time
async def test_a_mass_expiry_has_few_pending_writes() -> None:
    async with leading() as world:
        await asyncio.gather(*(world.register(str(number), ttl()) for number in range(2 * MAX_WRITES)))
        with patch.object(world.role.writes, "_enqueue"):
            await asyncio.sleep(17)
            assert len(world.role.writes) == MAX_WRITES
        await asyncio.sleep(10)
        assert set(world.statuses()) == {"critical"}


@in_virtual_time
async def test_only_ttl_checks_on_virtual_nodes_have_timers() -> None:
    async with leading() as world:
        check = Check("", "ttl", "ttl", HealthStatus.PASSING, definition=CheckDefinition(ttl_s=1))
        await world.client.register(Registration(Node("agentless-printer", "10.0.0.9"), checks=(check,)))
        await world.register("a", active(tcp="10.0.0.1:80", deregister_critical_service_after_ms=60_000))
        world.consensus.lead(2, here=True)
        await asyncio.sleep(80)
        assert world.statuses() == ["critical", "passing"]
        with pytest.raises(NoTtl):
            await world.beat("a")


@in_virtual_time
async def test_checks_from_a_snapshot_get_timers() -> None:
    async with leading() as world:
        await world.register("a", ttl())
        world.consensus.want_snapshot()
        await world.until(lambda: world.consensus.handed_over is not None)
        await asyncio.sleep(10)
        old = world.store
        world.consensus.truncate(world.consensus.handed_over)
    world.start(world.channel)
    await asyncio.sleep(20)
    assert world.store is not old
    assert (world.store.virtual.instances, world.statuses()) == (1, ["passing"])
    await asyncio.sleep(5)
    assert world.statuses() == ["critical"]
    await stop(world.task)
