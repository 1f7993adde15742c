"""Heartbeats in reports, and the clock that slows while a replica is behind."""

import asyncio
import itertools
import random
from unittest.mock import AsyncMock, Mock, patch

import pytest

from rostra.catalog.agentless import registry
from rostra.catalog.authorization.access_control import AccessSettings
from rostra.common.model.access import ServiceIdentity, SetAccess, Token
from rostra.common.model.catalog import HealthStatus
from rostra.common.model.virtual_nodes import MAX_HEARTBEATS_PER_REPORT
from rostra.common.role_clients import heartbeat_outbox
from rostra.common.role_clients.agent import AgentClient
from rostra.common.role_clients.catalog import ReadOptions
from rostra.common.rpc.caller import acting_for
from rostra.errors import BadRequest, Busy, NoLeader, NotFound, NotLeader, PermissionDenied
from rostra.gateway.status.runners import agentless_verdict
from rostra.gateway.status.verdicts import State
from rostra.v1.agentless_pb2 import CarriedHeartbeat, ReportReplicaRequest, ReportReplicaResponse
from tests.support.virtual_time import in_virtual_time

from ..guarded import settings, token
from ..helpers import ID_1, ID_2
from .leader import leading, ttl
from .replica import Replica


async def register(world, *names, ttl_s=10):
    for name in names:
        await world.register(name, ttl(ttl_s))
    await world.until(lambda: world.replica.reports.outbox.is_paced)
    await asyncio.gather(*map(world.beat, names))


async def abandon(heartbeat):
    """The client disconnects before the response."""
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(heartbeat, 0.1)


async def agentless_status(world):
    return agentless_verdict((await world.console.count_unrun_checks(ReadOptions())).agentless)


@in_virtual_time
async def test_a_backlog_travels_in_few_reports(monkeypatch):
    monkeypatch.setattr(heartbeat_outbox, "MAX_HEARTBEATS_PER_REPORT", 50)
    async with leading() as world:
        await register(world, *(names := [str(number) for number in range(140)]))
        world.replica.link.delay_s, world.replica.link.calls = 1.0, 0
        responses = await asyncio.gather(*map(world.replica.beat, names * 2))
        assert ({each.ttl_ms for each in responses}, world.replica.link.calls) == ({10_000}, 3)


@in_virtual_time
async def test_a_long_report_is_not_slowed_by_a_flood_of_writes(monkeypatch):
    monkeypatch.setattr(registry, "REPORT_SLICE_S", 0)
    async with leading() as world:
        await register(world, *(names := [str(number) for number in range(40)]))
        wait = world.role.agentless._reads.wait

        async def wait_for_the_backlog(consistency):
            return await asyncio.sleep(1, await wait(consistency))

        monkeypatch.setattr(world.role.agentless._reads, "wait", wait_for_the_backlog)
        async with asyncio.timeout(3):
            responses = await asyncio.gather(*map(world.replica.beat, names))
        assert {each.ttl_ms for each in responses} == {10_000}


@in_virtual_time
async def test_a_server_that_stops_leading_during_a_report_does_not_confirm_it(monkeypatch):
    monkeypatch.setattr(registry, "REPORT_SLICE_S", 0)
    async with leading() as world:
        await register(world, "a")
        monkeypatch.setattr(registry, "take_turn", lambda kind: asyncio.sleep(1))
        heartbeat = CarriedHeartbeat(request={"update_ttl": {"check_id": "service:a", "status": "HEALTH_STATUS_PASSING"}})
        report = asyncio.create_task(world.role.agentless.renew_all([heartbeat] * 5))
        await asyncio.sleep(2.5)
        world.consensus.lead(2, here=False)
        with pytest.raises(NotLeader):
            await report


@in_virtual_time
async def test_an_abandoned_heartbeat_only_restarts_its_ttl():
    async with leading() as world:
        await register(world, "a", "b", "c", ttl_s=60)
        world.replica.link.is_broken = True
        await abandon(world.beat("a"))
        await abandon(world.beat("b", "WARNING"))
        with pytest.raises(BadRequest, match="status is required"):
            await world.beat("b", "UNSPECIFIED")
        await asyncio.sleep(50)
        world.replica.link.is_broken = False
        await asyncio.sleep(70)
        assert world.statuses() == ["passing", "passing", "critical"]


@in_virtual_time
async def test_a_refused_write_is_not_repeated():
    async with leading() as world:
        await register(world, "a")
        with patch.object(world.role.writes, "start", side_effect=Busy("too many writes")), pytest.raises(Busy):
            await world.beat("a", "CRITICAL")
        await asyncio.sleep(2)
        assert world.statuses() == ["passing"]


@in_virtual_time
async def test_a_new_instance_passes_although_reports_take_longer_than_clients_wait():
    async with leading() as world:
        await register(world, "a", ttl_s=100)
        await world.beat("a", "CRITICAL")
        report = world.replica.client.report

        async def report_slowly(request):
            return await asyncio.sleep(12, await report(request))

        world.replica.client.report = report_slowly
        with pytest.raises(Busy, match="does not change the check's status"):
            await world.beat("a")
        await world.beat("a")
        assert world.statuses() == ["passing"]


@in_virtual_time
async def test_a_busy_replica_reports_more_often_only_for_a_sequential_sender():
    async def send_from_250_addresses_a_second():
        for number in itertools.count():
            tasks.create_task(world.replica.beat("a", sender=f"fd00::{number}"))
            await asyncio.sleep(1 / 250)

    async with leading() as world, asyncio.TaskGroup() as tasks:
        await register(world, "a", "b")
        others = tasks.create_task(send_from_250_addresses_a_second())
        await asyncio.sleep(0.5)
        second, count = tasks.create_task(asyncio.sleep(1)), 0
        while not second.done():
            await world.replica.beat("b", sender="10.0.0.1")
            count += 1
        assert count >= 50
        await asyncio.sleep(1.5)
        world.replica.link.calls = 0
        await asyncio.sleep(1)
        assert world.replica.link.calls <= 25
        others.cancel()


@pytest.mark.parametrize(("late", "newer"), [("CRITICAL", "PASSING"), ("PASSING", "CRITICAL"), ("PASSING", None)])
@in_virtual_time
async def test_a_late_heartbeat_overwrites_neither_a_newer_one_nor_an_expiry(late, newer):
    async with leading() as world:
        partitioned = Replica(world.channel, "partitioned")
        await register(world, "a", ttl_s=100 if newer else 5)
        await partitioned.beat("a")
        partitioned.link.is_broken = True
        with pytest.raises(NoLeader):
            await partitioned.beat("a", late)
        if newer:
            await world.beat("a", newer)
        await asyncio.sleep(30)
        await world.elect()
        before = list(world.store.checks)
        partitioned.link.is_broken = False
        await asyncio.sleep(10)
        assert list(world.store.checks) == before


@pytest.mark.parametrize("gap_s", [0.5, 1.5, 2.5, 3.5])
@in_virtual_time
async def test_a_reported_heartbeat_does_not_overtake_a_write(gap_s):
    async with leading() as world:
        await register(world, "a")
        world.replica.link.delay_s = 1.0
        send = world.replica.client.send_heartbeat

        async def send_slowly(request):
            await asyncio.sleep(0.5)
            return await send(request)

        world.replica.client.send_heartbeat = send_slowly
        await abandon(asyncio.shield(world.beat("a", "WARNING")))  # an HTTP request continues
        await asyncio.sleep(gap_s)
        await world.beat("a")
        await asyncio.sleep(5)
        assert world.statuses() == ["passing"]


@in_virtual_time
async def test_a_full_outbox_refuses_only_further_checks(monkeypatch):
    async with leading() as world:
        await register(world, "a", "b", "c")
        monkeypatch.setattr(heartbeat_outbox, "MAX_QUEUE_BYTES", 2.5 * heartbeat_outbox.ENTRY_BYTES)
        for _ in range(2):
            results = await asyncio.gather(*map(world.beat, "abca"), return_exceptions=True)
            assert [isinstance(each, Busy) for each in results] == [False, False, True, False]


@in_virtual_time
async def test_an_odd_heartbeat_does_not_fail_its_report():
    async with leading() as world:
        await register(world, *"abcde")
        large = [world.beat(name, output="x" * size) for name, size in zip("bcde", (240_000, 900_000, 240_000, 240_000), strict=True)]
        results = await asyncio.gather(
            world.beat("unknown"), world.beat("a", client=":::"), world.beat("a"), *large, return_exceptions=True
        )
        assert list(map(type, results)) == [NotFound, BadRequest, *[type(None)] * 5]
        with pytest.raises(BadRequest, match="exceeds the limit of 2048"):
            await world.replica.client.report(
                ReportReplicaRequest(replica={"name": "r"}, heartbeats=[{}] * (MAX_HEARTBEATS_PER_REPORT + 1))
            )
        await world.replica.client.report(ReportReplicaRequest(replica={"name": "r"}, keeps_pace=True, delay_ms=2**64 - 1))
        await asyncio.sleep(5)
        assert (await agentless_status(world)).state is State.WARNING


@pytest.mark.parametrize("report", [AsyncMock(return_value=ReportReplicaResponse()), AsyncMock(side_effect=PermissionDenied("no"))])
@in_virtual_time
async def test_without_reports_heartbeats_are_a_limited_number_of_calls(monkeypatch, report):
    monkeypatch.setattr("rostra.common.role_clients.heartbeat_calls.MAX_SINGLE_CALLS", 2)
    monkeypatch.setattr(heartbeat_outbox, "MAX_HEARTBEATS_PER_REPORT", 2)
    async with leading() as world:
        await register(world, *"abcde")
        world.replica.client.report = report
        world.replica.link.delay_s, world.replica.link.calls = 1.0, 0
        heartbeats = asyncio.gather(*(world.beat(name, "WARNING") for name in "abcde"))
        await asyncio.sleep(1)
        assert world.replica.link.calls == 2
        await heartbeats
        assert world.statuses() == ["warning"] * 5


@in_virtual_time
async def test_a_call_that_cannot_start_in_time_is_refused_and_one_in_flight_is_awaited(monkeypatch):
    monkeypatch.setattr("rostra.common.role_clients.heartbeat_calls.MAX_SINGLE_CALLS", 1)
    async with leading() as world:
        await register(world, "a", "b", ttl_s=100)
        world.replica.link.delay_s = 4.0
        agent = AgentClient(Mock(), 10.0, is_replica=True)
        agent._stub.UpdateTtl = lambda request, timeout: asyncio.wait_for(world.replica.beat(request.check_id, "WARNING"), timeout)
        updates = (agent.update_ttl(each, HealthStatus.WARNING, "") for each in "ab")
        assert list(map(type, await asyncio.gather(*updates, return_exceptions=True))) == [type(None), Busy]
        await asyncio.sleep(20)
        assert (world.statuses(), world.replica.reports.outbox._calls._pending) == (["warning", "passing"], {})


@in_virtual_time
async def test_a_superseded_failure_ends_no_session():
    async with leading() as world:
        await register(world, "a")
        await world.call("create_session", session={"checks": ["service:a"]})
        await asyncio.sleep(1)
        await asyncio.gather(world.beat("a", "CRITICAL"), world.beat("a", "WARNING"))
        assert (world.statuses(), len(world.store.sessions)) == (["warning"], 1)


@pytest.mark.parametrize("seed", range(3))
@in_virtual_time
async def test_the_last_of_many_overlapping_heartbeats_wins_although_some_are_cancelled(seed):
    rng = random.Random(seed)
    async with leading() as world:
        await register(world, "a")
        world.replica.link.delay_s = 1.0
        async with asyncio.TaskGroup() as tasks:
            for _ in range(30):
                heartbeat = tasks.create_task(world.beat("a", rng.choice(("PASSING", "WARNING"))))
                asyncio.get_running_loop().call_later(rng.uniform(0, 12), heartbeat.cancel)
                await asyncio.sleep(0.3)
            await world.beat("a", "CRITICAL")
        assert world.statuses() == ["critical"]


@pytest.mark.parametrize(("fault", "expected_s"), [("none", 15), ("stopped", 15), ("killed", 30), ("slow for ever", 74)])
@in_virtual_time
async def test_a_dead_instance_expires_by_the_bound(fault, expected_s):
    async with leading() as world:
        await register(world, "a")
        match fault:
            case "stopped":
                await world.replica.stop()
            case "killed":
                world.replica.cancel()
        for second in range(expected_s + 4):
            if fault == "slow for ever":
                await world.replica.client.report(ReportReplicaRequest(replica={"name": "slow"}, keeps_pace=True, delay_ms=5000))
            assert second >= expected_s or world.statuses() == ["passing"]
            await asyncio.sleep(1)
        assert world.statuses() == ["critical"]


@in_virtual_time
async def test_status_warns_of_a_late_replica_and_only_counts_expiries():
    async with leading() as world:
        await register(world, *map(str, range(20)))
        assert (await agentless_status(world)).state is State.PASSING
        world.replica.link.flows.clear()
        await asyncio.sleep(5)
        assert "Requests from replica are delayed by 5.0 s" in (await agentless_status(world)).text
        world.replica.link.flows.set()
        await asyncio.sleep(20)
        assert (await agentless_status(world)).state is State.PASSING
        assert "TTL expirations in the last five minutes: 20." in (await agentless_status(world)).text
        await asyncio.sleep(300)
        assert "expirations" not in (await agentless_status(world)).text


@in_virtual_time
async def test_a_node_with_instances_has_no_timer():
    async with leading() as world:
        await world.register("a")
        await asyncio.sleep(30)
        assert world.role.agentless._timers.queue.next_deadline is None


async def test_each_heartbeat_needs_its_own_token_and_a_stranger_cannot_slow_the_clock():
    async with leading(AccessSettings(check_rules=lambda rules: ())) as world:
        for accessor, name in ((ID_1, "web"), (ID_2, "db")):
            await world.role.writes.write(SetAccess(Token(accessor, name, service_identities=(ServiceIdentity(name),)), create=True))
        with acting_for("web"):
            await world.register("a", ttl())
        update = {"update_ttl": {"check_id": "service:a", "status": "HEALTH_STATUS_PASSING"}}
        heartbeats = [{"token": token, "request": update} for token in ("db", "web", "", "unknown")]
        for own, is_admitted in (("", False), ("unknown", False), ("web", True)):
            with acting_for(own):
                response = await world.replica.client.report(
                    ReportReplicaRequest(replica={"name": "r"}, keeps_pace=True, heartbeats=heartbeats)
                )
            assert (response.ttl_ms, response.expects_pace) == ([0, 10_000, 0, 0], is_admitted)
        with acting_for("db"), pytest.raises(PermissionDenied):
            await world.beat("a")


async def test_a_report_restarts_a_ttl_although_the_policy_is_too_large_to_read_in_one_turn(tmp_path):
    async with leading(settings(tmp_path)) as world:
        rules = 'service "web" { policy = "write" }'
        with acting_for(await token(world, rules)):
            await world.register("a", ttl())
        update = {"update_ttl": {"check_id": "service:a", "status": "HEALTH_STATUS_PASSING"}}
        heartbeat = {"token": await token(world, f"{rules} # {'x' * 5000}"), "request": update}
        response = await world.replica.client.report(ReportReplicaRequest(replica={"name": "r"}, heartbeats=[heartbeat]))
        assert response.ttl_ms == [10_000]


@in_virtual_time
async def test_the_wait_for_a_registration_does_not_use_up_its_first_ttl():
    """An application sends heartbeats only once it has the response."""
    async with leading() as world:
        await register(world, "a", ttl_s=100)
        register_service = world.role.agentless.register_service

        async def respond_late(call, request):
            return await asyncio.sleep(9, await register_service(call, request))

        world.role.agentless.register_service = respond_late
        await world.replica.client.call("10.0.0.2", "register_service", {"service": {"id": "b", "name": "web"}, "checks": [ttl(5)]})
        await asyncio.sleep(3)
        assert world.statuses() == ["passing", "passing"]
        await asyncio.sleep(4)
        assert world.statuses() == ["passing", "critical"]


@in_virtual_time
async def test_a_backlog_at_the_port_slows_the_clock_only_while_it_lasts():
    async with leading() as world:
        await register(world, "a")
        for _ in range(60):
            world.replica.reports.outbox.note_wait(3.0)
            world.replica.reports.outbox.note_wait(0.0)  # another listener
            await asyncio.sleep(0.5)
        assert world.statuses() == ["passing"]
        await asyncio.sleep(12)
        assert world.statuses() == ["critical"]


@in_virtual_time
async def test_a_killed_replica_delays_the_end_of_a_virtual_session_by_15_s():
    async with leading() as world:
        await register(world, "a")
        await world.call("create_session", session={"ttl": "10s"})
        world.replica.cancel()
        await asyncio.sleep(34)
        assert len(world.store.sessions) == 1
        await asyncio.sleep(2)
        assert len(world.store.sessions) == 0
