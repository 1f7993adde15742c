"""A live application is never removed, a dead one is, and a restore revives nothing."""

import asyncio

import pytest

from rostra.catalog.agentless.senders import Senders
from rostra.common.model.authors import LEADER
from rostra.common.model.catalog import Registration, Service
from rostra.common.model.keys import KeyOperation, KeyVerb
from rostra.common.model.virtual_nodes import virtual_node
from rostra.common.role_clients.catalog import ReadOptions
from rostra.errors import Conflict, NotFound
from rostra.gateway.status.runners import agentless_verdict
from rostra.gateway.status.verdicts import State
from rostra.v1.common_pb2 import GATEWAY_PRESENCE_MISSING
from rostra.v1.console_pb2 import ListInstancesRequest
from rostra.v1.maintenance_pb2 import OrderMaintenanceRequest
from rostra.v1.maintenance_pb2_grpc import MaintenanceServiceStub
from tests.support.virtual_time import in_virtual_time

from .leader import active, leading, ttl

pytestmark = pytest.mark.ci

MINUTE = {"deregister_critical_service_after_ms": 60_000}


def starting(seconds=10, check_id=""):
    return {**ttl(seconds, check_id, **MINUTE), "status": "HEALTH_STATUS_CRITICAL"}


def ids(leader):
    return sorted(service.id for service in leader.store.services)


def passing(leader):
    return sorted(each.service.id for each in leader.store.instances("web") if each.status.value == "passing")


async def agentless_status(leader):
    return agentless_verdict((await leader.console.count_unrun_checks(ReadOptions())).agentless)


@pytest.mark.parametrize("ttl_s", [30, 100])
@in_virtual_time
async def test_a_registration_has_its_ttl_and_the_whole_removal_time(ttl_s):
    async with leading() as leader:
        for _ in range(2):
            await leader.register("a", starting(ttl_s))
            await asyncio.sleep(ttl_s + 58)
            assert ids(leader) == ["a"]
        await asyncio.sleep(4)
        assert ids(leader) == []


@in_virtual_time
async def test_a_registration_restarts_the_time_that_a_runner_counts():
    async with leading() as leader:
        times = []
        for _ in range(2):
            await leader.register("a", active(tcp="10.0.0.1:80", **MINUTE))
            times += [check.status_since_ns for check in leader.store.checks]
            await asyncio.sleep(55)
        assert times[1] - times[0] >= 55e9


@in_virtual_time
async def test_elections_do_not_postpone_a_removal():
    async with leading() as leader:
        await leader.register("a", ttl(10, deregister_critical_service_after_ms=200_000))
        for _ in range(4):
            await asyncio.sleep(49)
            await leader.elect()
        assert ids(leader) == ["a"]
        await asyncio.sleep(40)
        assert ids(leader) == []


@in_virtual_time
async def test_without_a_gateway_replica_checks_expire_and_status_warns_but_nothing_is_removed():
    async with leading() as leader:
        for name in ("dead", "live"):
            await leader.register(name, ttl(20, **MINUTE))
        assert (await agentless_status(leader)).state is State.PASSING
        leader.replica.cancel()
        leader.start_replica(is_gateway=False)
        await leader.elect()
        assert (await agentless_status(leader)).state is State.UNKNOWN
        await asyncio.sleep(300)
        assert leader.statuses() == ["critical", "critical"]
        assert LEADER in [each.author for each in leader.role.driver.state.changes.of_check("agentless", "service:dead", 0)]
        assert (await agentless_status(leader)).state is State.WARNING
        assert (await leader.console.list_instances(ListInstancesRequest(node="agentless", id="dead"))).gateways == GATEWAY_PRESENCE_MISSING
        leader.replica.cancel()
        leader.start_replica()
        for _ in range(3):
            await asyncio.sleep(20)
            await leader.beat("live")
        assert ids(leader) == ["live"]


@pytest.mark.parametrize("setting", ["max_instances", "max_nodes"])
@in_virtual_time
async def test_status_warns_at_a_limit(setting):
    async with leading(**{setting: 2}) as leader:
        await leader.register("a", client="10.0.0.1")
        assert (await agentless_status(leader)).state is State.PASSING
        await leader.register("a", client="10.0.0.2")
        found = await agentless_status(leader)
        assert (found.state, f"agentless.{setting} (2)" in found.text) == (State.WARNING, True)


@in_virtual_time
async def test_a_successor_takes_the_check_id_of_a_dead_instance_even_at_the_limit():
    async with leading(max_instances=1) as leader:
        await leader.register("old", ttl(10, "beat"))
        with pytest.raises(Conflict):
            await leader.register("new", ttl(10, "beat"))
        await asyncio.sleep(16)
        await leader.register("new", ttl(10, "beat"))
        assert ids(leader) == passing(leader) == ["new"]


@pytest.mark.parametrize("new_id", ["old", "new"])
@pytest.mark.parametrize("kind", ["silent", "reports a failure", "probed"])
@in_virtual_time
async def test_only_the_same_service_replaces_an_instance_and_only_after_it_had_time_to_report(new_id, kind):
    check = {**active(tcp="10.0.0.1:80", interval_ms=30_000), "check_id": "health"} if kind == "probed" else starting(30, "health")
    async with leading() as leader:
        await leader.register("old", check)
        if kind == "reports a failure":
            for status in ("HEALTH_STATUS_PASSING", "HEALTH_STATUS_CRITICAL"):
                await leader.call("update_ttl", check_id="health", status=status)
        for wait_s, name in ((0, "web"), (0, "mail"), (25, "web"), (6, "mail")):
            await asyncio.sleep(wait_s)
            with pytest.raises(Conflict):
                await leader.register(new_id, check, name=name, address="10.0.0.2")
        await leader.elect()
        await leader.register(new_id, check, address="10.0.0.2")
        assert [(each.id, each.address) for each in leader.store.services] == [(new_id, "10.0.0.2")]


@pytest.mark.parametrize("is_alive", [False, True])
@in_virtual_time
async def test_the_heartbeats_of_a_refused_successor_do_not_keep_its_predecessor_passing(is_alive):
    async with leading() as leader:

        async def beat(sender):
            request = {"check_id": "service:a", "status": "HEALTH_STATUS_PASSING"}
            await leader.replica.heartbeat(sender=sender, **request)

        await leader.register("a", ttl(10))
        for _ in range(2):
            await asyncio.sleep(6)
            with pytest.raises(Conflict):
                await leader.register("a", ttl(10), address="10.0.0.2")
            with pytest.raises(NotFound):
                await beat("10.0.0.2")
            if is_alive:
                await beat("10.0.0.1")
        await asyncio.sleep(6)
        assert passing(leader) == ["a"] * is_alive
        if not is_alive:
            await leader.register("a", ttl(10), address="10.0.0.2")
            await beat("10.0.0.2")


@in_virtual_time
async def test_nodes_have_stable_and_distinct_ids_also_if_version_0_7_stored_them():
    async with leading() as leader:
        for client in ("", "10.0.0.1", "10.0.0.2"):
            await leader.register("a", client=client)
        before = [node.id for node in leader.store.nodes]
        assert len(set(filter(None, before))) == 3
        leader.consensus.do(Registration(virtual_node("10.0.0.1"), service=Service("old", "web")))
        await asyncio.sleep(25)
        assert ([node.id for node in leader.store.nodes], len(ids(leader))) == (before, 4)


@in_virtual_time
async def test_the_check_of_steeltoe_registers():
    async with leading() as leader:
        await leader.register("a", active(http="http://10.0.0.1/", header={"X-Use-Status-Code-From-Response": {"values": ["true"]}}))
        assert ids(leader) == ["a"]


@pytest.mark.parametrize("target", [{"http": "http://localhost:80/"}, {"tcp": "[::1]:80"}, {"tcp": ":80"}, {"grpc": "127.0.0.1:80/a"}])
@in_virtual_time
async def test_a_loopback_check_names_the_mistake_and_does_not_fail_the_status(target):
    async with leading() as leader:
        await leader.register("a", active(**target))
        assert ["network address" in check.output for check in leader.store.checks] == [True]
        counted = await leader.console.count_unrun_checks(ReadOptions())
        assert (counted.count, counted.agentless.refused_checks, (await agentless_status(leader)).state) == (0, 1, State.PASSING)


@in_virtual_time
async def test_an_instance_that_only_the_backup_has_waits_for_a_confirmation():
    gone = ["beats", "dead", "moved", "operator", "registers", "resting"]
    async with leading() as leader:
        for name in (*gone, "stays"):
            await leader.register(name, ttl(10 if name == "dead" else 600, **MINUTE))
        await leader.call("set_maintenance", service_id="resting", enable=True)
        file = leader.backup()
        for name in gone:
            await leader.call("deregister_service", service_id=name)
        assert "only in the backup: 5." in (await leader.restore(file)).warnings[0]
        assert (ids(leader), passing(leader)) == ([*gone, "stays"], ["stays"])
        assert "until confirmed: 5." in (await agentless_status(leader)).text
        assert (await agentless_status(leader)).state is State.WARNING
        await leader.beat("beats")
        await leader.beat("resting")
        await leader.register("registers", ttl(600))
        await leader.register("moved", ttl(600), address="10.0.0.2")
        await MaintenanceServiceStub(leader.channel).OrderMaintenance(OrderMaintenanceRequest(node="agentless", service_id="operator"))
        assert passing(leader) == ["beats", "moved", "operator", "registers", "stays"]
        await asyncio.sleep(100)
        assert "dead" not in ids(leader)


@pytest.mark.parametrize("is_recovery", [False, True])
@in_virtual_time
async def test_a_released_lock_does_not_return_and_a_recovery_serves_its_instances(is_recovery):
    async with leading() as leader, leading() as other:
        await leader.register("a", ttl(600))
        sessions = {}
        for name, fields in {
            "held": {},
            "released": {},
            "checked": {"service_checks": [{"id": "service:a"}]},
            "timed": {"ttl": "60s"},
        }.items():
            sessions[name] = (await leader.call("create_session", session=fields)).id
            await leader.keys.write(KeyOperation(KeyVerb.LOCK, name.encode(), session=sessions[name]))
        file = leader.backup("lost" if is_recovery else "")
        for name in ("released", "checked"):
            await leader.sessions.destroy(sessions[name])
        target = other if is_recovery else leader
        assert not (await target.restore(file)).warnings
        locked = [name for name in sessions if target.store.keys.get(name.encode()).session]
        assert (locked, passing(target)) == (["timed"] if is_recovery else ["held", "timed"], ["a"])


@pytest.mark.parametrize("has_new_leader", [False, True])
@in_virtual_time
async def test_a_refusal_does_not_lock_out_the_instance_behind_the_same_proxy(has_new_leader):
    async with leading() as leader:

        async def register(address):
            request = {"service": {"id": "a", "name": "web", "address": address}, "checks": [ttl(10)]}
            await leader.replica.client.call("", "register_service", request, sender="10.0.0.99")

        await register("10.0.0.1")
        if has_new_leader:
            leader.role.agentless._senders = Senders()
        with pytest.raises(Conflict):
            await register("10.0.0.2")
        await leader.replica.beat("a", sender="10.0.0.99")
        await leader.replica.client.call("", "deregister_service", {"service_id": "a"}, sender="10.0.0.99")
        assert passing(leader) == []
