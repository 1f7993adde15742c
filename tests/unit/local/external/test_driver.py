"""A runner whose views are behind the catalog, in virtual time. Its check has no port, so it fails without a connection."""

import asyncio
import contextlib
import random
from collections.abc import AsyncGenerator, Callable, Sequence
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

import pytest
from msgspec.structs import replace

from rostra.catalog.core import transactions
from rostra.catalog.core.registrations import deregister, register
from rostra.catalog.store.moment import Moment
from rostra.catalog.store.store import Store
from rostra.common.model.catalog import EXTERNAL_NODE, Check, CheckDefinition, Deregistration, HealthStatus, Node, Registration, Service
from rostra.common.model.consistency import Consistency
from rostra.common.model.keys import Transaction
from rostra.common.model.runners import RUNNER_CHECK, RUNNER_CHECK_NAME, RUNNER_SERVICE, RUNNERS
from rostra.common.model.topics import NODES, Entry, Topic, TopicKind
from rostra.common.telemetry import troubles
from rostra.errors import NoLeader
from rostra.local.core import Definitions, LocalState
from rostra.local.driver import LocalDriver
from rostra.local.external.core import ExternalState
from rostra.local.external.driver import ExternalDriver, RunnerSettings
from rostra.local.external.share import Share
from rostra.local.sources.feed import Feed
from rostra.local.storage import LocalStore
from rostra.local.ttl_states import TtlStates
from rostra.v1.common_pb2 import GATEWAY_PRESENCE_CONNECTED, GATEWAY_PRESENCE_MISSING
from rostra.v1.console_pb2 import ListInstancesResponse
from rostra.views.view import View
from tests.support.virtual_time import in_virtual_time
from tests.unit.local.push_bench import Cluster

PASSING, _, CRITICAL = HealthStatus
DB = Topic(TopicKind.NODE, "db")
PORT = Check("db", "port", "port", PASSING, service_id="db", definition=CheckDefinition(tcp="no-port", interval_s=1e6))


class Servers:
    """A real store behind the interfaces of a runner. The views change only with ``publish``."""

    def __init__(self, *checks: Check) -> None:
        self.store, self.index, self.has_leader, self.age_ms = Store(), 0, True, 0
        self.gateways = 0
        self.views = {topic: View(topic) for topic in (RUNNERS, NODES, DB)}
        self.set_gossip(PASSING)
        self.register(*checks)
        self.publish()

    @property
    def statuses(self) -> list[HealthStatus]:
        return [check.status for check in self.store.checks_of("db", "db")]

    def moment(self) -> Moment:
        self.index += 1
        return Moment(self.index, 0)

    def register(self, *checks: Check) -> None:
        register(self.store, self.moment(), Registration(Node("db", "", meta=EXTERNAL_NODE), service=Service("db", "db"), checks=checks))

    def set_gossip(self, status: HealthStatus) -> None:
        service, check = Service(RUNNER_SERVICE, RUNNER_SERVICE), Check("", "serfHealth", "", status)
        own = Check("", RUNNER_CHECK, RUNNER_CHECK_NAME, PASSING, service_id=RUNNER_SERVICE)
        register(self.store, self.moment(), Registration(Node("runner", ""), service=service, checks=(check, own)))

    def publish(self) -> None:
        node = self.store.node("db")
        for topic, values in {
            RUNNERS: self.store.instances(RUNNER_SERVICE),
            NODES: [node],
            DB: [node, *self.store.checks_on("db")],
        }.items():
            self.views[topic].load(
                "log", self.index, [Entry(value.name if topic is NODES else str(number), 0, value) for number, value in enumerate(values)]
            )

    async def read(self, topics: Sequence[Topic], consistency: object) -> Any:
        if not self.has_leader:
            raise NoLeader
        return SimpleNamespace(views=[self.views[topic] for topic in topics])

    async def wait(self, topics: Sequence[Topic], consistency: Consistency, changed: Callable[[Any], bool], *, timeout_s: float) -> Any:
        reading = SimpleNamespace(views=[self.views[topic] for topic in topics])
        while not changed(reading):  # noqa: ASYNC110 - a watch may wake late
            await asyncio.sleep(2)
        return reading

    async def write(self, transaction: Transaction) -> int:
        self.store.commit()
        if (result := transactions.run(self.store, self.moment(), transaction)).errors:
            self.store.rollback()
            raise transactions.rolled_back(result)
        self.publish()
        return self.index

    async def list_instances(self, request: object) -> ListInstancesResponse:
        return ListInstancesResponse(
            gateways=self.gateways, summary={"now_ms": 1 + self.age_ms}, rows=[{"checks": [{"id": "port", "since_ms": 1}]}]
        )


@contextlib.asynccontextmanager
async def running(servers: Any, **limits: int) -> AsyncGenerator[ExternalState]:
    state = ExternalState(300.0, 4096, **limits)
    driver = ExternalDriver(RunnerSettings("runner", "", [], str), state, servers, servers, servers, random.Random(1))
    async with asyncio.TaskGroup() as group:
        task = group.create_task(driver.run(SimpleNamespace(deliver=list)))
        yield state
        task.cancel()
    troubles.forget_all()


@contextlib.asynccontextmanager
async def outage(servers: Servers) -> AsyncGenerator[None]:
    """In the block, a failure waits for the leader. Then the leader is back for a while."""
    servers.has_leader = False
    async with running(servers) as state:
        await asyncio.sleep(10.1)
        assert [each.has_new_status for each in state.checks.values()] == [True]
        yield
        servers.has_leader = True
        await asyncio.sleep(10)


@in_virtual_time
async def test_the_last_result_is_written_to_the_check_as_it_is_after_an_outage() -> None:
    async with outage(servers := Servers(PORT)):
        servers.register(replace(PORT, notes="new"))
        servers.publish()
    assert [(check.status, check.notes) for check in servers.store.checks_on("db")] == [(CRITICAL, "new")]


@in_virtual_time
async def test_a_late_result_does_not_bring_back_a_deleted_check() -> None:
    async with outage(servers := Servers(PORT)):
        deregister(servers.store, Deregistration("db", check_id="port"))
    assert servers.statuses == []


@pytest.mark.ci
@in_virtual_time
async def test_a_runner_that_gossip_had_failed_writes_no_result_from_that_time() -> None:
    servers = Servers(replace(PORT, definition=replace(PORT.definition, interval_s=5, failures_before_critical=100)))
    servers.has_leader = False
    async with running(servers):
        await asyncio.sleep(600.1)
        servers.set_gossip(CRITICAL)
        servers.set_gossip(PASSING)
        servers.publish()
        servers.has_leader = True
        await asyncio.sleep(10)
        assert servers.statuses == [PASSING]
        await asyncio.sleep(600)
        assert servers.statuses == [CRITICAL]


@in_virtual_time
async def test_a_node_with_an_agent_is_not_checked() -> None:
    async with running(servers := Servers(PORT, Check("db", "serfHealth", ""))):
        await asyncio.sleep(10)
    assert servers.statuses == [PASSING]


@in_virtual_time
async def test_the_time_until_a_removal_includes_that_before_the_runner_got_the_check() -> None:
    servers = Servers(replace(PORT, status=CRITICAL, definition=replace(PORT.definition, deregister_critical_service_after_s=600)))
    servers.age_ms = 570_000
    async with running(servers):
        await asyncio.sleep(29)
        assert servers.store.services_on("db")
        await asyncio.sleep(6)
        assert not servers.store.services_on("db")


@in_virtual_time
async def test_a_check_that_is_left_out_is_a_trouble_and_removes_no_service() -> None:
    servers = Servers(replace(PORT, status=CRITICAL, definition=replace(PORT.definition, deregister_critical_service_after_s=1)))
    async with running(servers, max_checks=0):
        await asyncio.sleep(10)
        assert "runner_full" in [each.kind for each in troubles.active()]
    assert servers.store.services_on("db")


@in_virtual_time
async def test_a_check_runs_at_once_after_each_registration_that_changes_its_status() -> None:
    async with running(servers := Servers(PORT)):
        for _ in range(3):
            await asyncio.sleep(10)
            assert servers.statuses == [CRITICAL]
            servers.register(PORT)
            servers.publish()


@in_virtual_time
async def test_the_result_of_another_runner_is_disputed_once_in_an_interval() -> None:
    async with running(servers := Servers(PORT)):
        for expected in (CRITICAL, CRITICAL, PASSING):
            await asyncio.sleep(10)
            assert servers.statuses == [expected]
            servers.register(replace(PORT, output="it answers me"))
            servers.publish()


@in_virtual_time
async def test_nothing_is_removed_while_no_gateway_replica_is_connected() -> None:
    servers = Servers(replace(PORT, definition=replace(PORT.definition, deregister_critical_service_after_s=60)))
    servers.gateways, servers.age_ms = GATEWAY_PRESENCE_MISSING, 600_000
    async with running(servers):
        await asyncio.sleep(30)
        assert servers.statuses == [CRITICAL]
        servers.gateways = GATEWAY_PRESENCE_CONNECTED
        await asyncio.sleep(10)
        assert servers.statuses == []


@in_virtual_time
async def test_a_change_of_one_node_assigns_only_that_node() -> None:
    servers = Servers(replace(PORT, definition=CheckDefinition(args=("refused",), interval_s=1)))
    servers.has_leader, nodes = False, servers.views[NODES]
    db = nodes.get("db")
    nodes.apply(100, [Entry(f"n{number}", 0, Node(f"n{number}", "")) for number in range(50)])
    async with running(servers) as state:
        await asyncio.sleep(5)
        with patch.object(Share, "has", autospec=True, side_effect=Share.has) as has:
            for index, entry in enumerate((Entry("db", 0, None), db), 101):
                nodes.apply(index, [entry])
                await asyncio.sleep(5)
                assert bool(state.checks) == (entry is db)
        assert has.call_count == 1


@pytest.mark.parametrize("own", ["", "of-runner"])
def test_the_service_of_a_runner_is_not_bound_to_a_token_of_the_agent(own: str) -> None:
    servers: Any = Servers()
    settings = RunnerSettings("runner", "", [], lambda: own or "of-agent", own_token=own)
    assert ExternalDriver(settings, ExternalState(300.0, 4096), servers, servers, servers, random.Random(1)).token == own


@in_virtual_time
async def test_a_runner_restores_its_check_when_the_leader_fails_it_after_a_sync() -> None:
    servers, cluster, rng = Servers(), Cluster(), random.Random(1)
    local = LocalDriver(
        state=LocalState(Node("runner", "")),
        store=LocalStore(None),
        ttl_states=TtlStates(None),
        reader=cluster,
        writer=cluster,
        rng=rng,
        check_update_interval_s=300.0,
    )
    feed = Feed(ExternalDriver(RunnerSettings("runner", "", [], str), ExternalState(300.0, 4096), servers, servers, servers, rng), local)
    local.load(Definitions(), with_scripts=False)

    def show(check: Check) -> None:
        register(servers.store, servers.moment(), Registration(Node("runner", ""), checks=(check,)))
        servers.publish()

    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(local.run()), group.create_task(feed.run())]
        await asyncio.sleep(5)
        failed = replace(cluster.catalog.checks[RUNNER_CHECK], status=CRITICAL, output="This runner gossips, but reaches no server.")
        cluster.catalog.take(Registration(Node("runner", ""), skip_node_update=True, checks=(failed,)))
        show(failed)
        await asyncio.sleep(5)
        restored = cluster.catalog.checks[RUNNER_CHECK]
        show(restored)
        await asyncio.sleep(5)
        writes = cluster.writes
        await asyncio.sleep(20)
        for task in tasks:
            task.cancel()
    local.close()
    troubles.forget_all()
    assert (restored.status, cluster.writes) == (PASSING, writes)
