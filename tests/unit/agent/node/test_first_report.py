"""What a new gossip reports to the servers until the node's health checker has reported."""

import asyncio
import socket
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from rostra.agent.node.link import Link
from rostra.agent.node.relay import Relay
from rostra.common.model.identity import Identity
from rostra.common.model.members import Member, MemberStatus
from rostra.common.telemetry import troubles
from rostra.v1.processes_pb2 import GetListRequest
from rostra.v1.processes_pb2_grpc import add_ProcessServiceServicer_to_server
from tests.support.virtual_time import in_virtual_time

from .small_node import Tags, World, own

AWAITS, OUTDATED, DOWN = {"awaits": "local"}, {"awaits": "local,results"}, {"down": "local"}
UNKNOWN, LIKELY = {"local": "unknown"}, {"local": "likely"}


@pytest.fixture
def directory(monkeypatch):
    async def inline(function, *arguments):
        return function(*arguments)

    monkeypatch.setattr("rostra.agent.node.relay.on_disk", inline)
    monkeypatch.setattr("rostra.agent.node.relay.PROBE_INTERVAL_S", 3600)
    with TemporaryDirectory(dir="/tmp") as name:  # short enough for a socket
        yield Path(name)


@asynccontextmanager
async def gossip(directory, address="10.0.0.1:8511", **options):
    async with AsyncExitStack() as stack:
        world, tags, process = World(stack), Tags(), own("gossip")
        process._address = address
        relay = Relay(process, tags, directory, Identity("n1", "id", "dc1"), **options)
        tags.tags = relay.first_tags["lan"]
        world.handlers.add(add_ProcessServiceServicer_to_server, relay)
        await world.run(relay)
        yield world, relay, tags


async def first_run(directory, *roles):
    async with gossip(directory) as (world, _, tags):
        assert tags.tags == AWAITS | UNKNOWN
        for role in roles:
            await world.node(own(role))
        await asyncio.sleep(5)


@pytest.mark.parametrize(
    ("is_shared", "boot", "host", "after_s", "announced"),
    [
        (False, "first", 2, 45, AWAITS),
        (False, "second", 2, 45, AWAITS),
        (False, "first", 2, 65, DOWN),
        (False, "first", 1, 15, AWAITS),
        (False, "first", 1, 25, OUTDATED),
        (False, "first", 1, 55, OUTDATED),
        (False, "first", 1, 65, DOWN),
        (True, "first", 2, 15, AWAITS),
        (True, "first", 2, 25, DOWN),
        (True, "second", 1, 0, OUTDATED),
        (True, "second", 1, 15, OUTDATED),
        (True, "second", 1, 25, DOWN),
    ],
)
@in_virtual_time
async def test_old_results_count_longer_only_for_a_cached_address(directory, monkeypatch, is_shared, boot, host, after_s, announced):
    monkeypatch.setattr("rostra.agent.node.relay.boot_id", lambda: "first")
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(directory / ("local.sock" if is_shared else "other.sock")))
    await first_run(directory, "local")
    monkeypatch.setattr("rostra.agent.node.relay.boot_id", lambda: boot)
    async with gossip(directory, f"10.0.0.{host}:8511") as (world, _, tags):
        await asyncio.sleep(after_s)
        assert tags.tags == announced
        await world.node(own("local"))
        await asyncio.sleep(5)
        assert tags.tags == {}
    async with gossip(directory) as (_, _, tags):
        assert tags.tags == AWAITS


@pytest.mark.parametrize(("started_after_s", "announced"), [(5, AWAITS), (25, OUTDATED)])
@in_virtual_time
async def test_outdated_results_do_not_count_until_the_checker_has_synced_or_for_a_minute(directory, started_after_s, announced):
    await first_run(directory, "local")
    async with gossip(directory) as (world, _, tags):
        await asyncio.sleep(started_after_s)
        (checker := own("local")).waits_for = "its first sync"
        await world.node(checker)
        await asyncio.sleep(30)
        assert tags.tags == announced
        await asyncio.sleep(32)
        assert tags.tags == {}


@in_virtual_time
async def test_the_report_of_the_first_sync_is_announced_without_waiting_for_a_tick(directory):
    await first_run(directory, "local")
    async with gossip(directory) as (world, relay, tags):
        await asyncio.sleep(25)
        (checker := own("local")).waits_for = "its first sync"
        await world.node(checker)
        await asyncio.sleep(2)
        checker.waits_for = ""
        while any(each.name == "local" and each.state != "running" for each in relay.processes()):
            assert tags.tags == OUTDATED
            await asyncio.sleep(0.1)
        await asyncio.sleep(0.1)
        assert tags.tags == {}


@pytest.mark.parametrize("syncs", [True, False])
@in_virtual_time
async def test_a_critical_node_stays_critical_until_its_checker_has_synced_or_for_a_minute(directory, syncs):
    async with gossip(directory) as (world, _, tags):
        link = Link(own("local"), world.channel)
        await link.start()
        await asyncio.sleep(5)
        await link.stop()
        await asyncio.sleep(25)
        (checker := own("local")).waits_for = "its first sync"
        await world.node(checker)
        for _ in range(100):
            assert tags.tags in (DOWN, AWAITS)
            await asyncio.sleep(0.5)
        if syncs:
            checker.waits_for = ""
        await asyncio.sleep(3 if syncs else 15)
        assert tags.tags == {}


@pytest.mark.parametrize(("awaits_cluster", "roles"), [(False, ["gossip", "local", "dns"]), (True, ["gossip", "local"])])
@in_virtual_time
async def test_a_new_cluster_has_had_no_dns(directory, awaits_cluster, roles):
    await first_run(directory, "local", "dns")
    async with gossip(directory, awaits_cluster=awaits_cluster) as (_, relay, _):
        assert [each.name for each in relay.processes()] == roles


@in_virtual_time
async def test_a_frozen_disk_hides_neither_the_loss_nor_the_return_of_the_checker(directory, monkeypatch):
    thawed = asyncio.Event()

    async def frozen(function, *arguments):
        await thawed.wait()
        return function(*arguments)

    async with gossip(directory) as (world, _, tags):
        link = Link(own("local"), world.channel)
        await link.start()
        await asyncio.sleep(5)
        monkeypatch.setattr("rostra.agent.node.relay.on_disk", frozen)
        await link.stop()
        await asyncio.sleep(25)
        assert tags.tags == DOWN
        await world.node(own("local"))
        await asyncio.sleep(5)
        assert tags.tags == {}
        thawed.set()
        await asyncio.sleep(5)
    async with gossip(directory) as (_, _, tags):
        assert tags.tags == AWAITS


@in_virtual_time
async def test_a_gossip_without_a_cluster_reports_its_age(directory):
    async with gossip(directory, awaits_cluster=True) as (_, relay, _):
        relay._started_at -= 3600
        assert (await relay.GetList(GetListRequest(), None)).new_for_ms // 3_600_000 == 1


@pytest.mark.parametrize("has_full_gateway", [False, True])
@in_virtual_time
async def test_a_local_that_is_added_has_time_to_start(directory, has_full_gateway):
    async with gossip(directory, has_full_gateway=has_full_gateway) as (world, _, tags):
        await asyncio.sleep(100)
        (checker := own("local")).started.clear()
        await world.node(checker)
        for _ in range(15):
            assert "down" not in tags.tags
            await asyncio.sleep(1)
        checker.started.set()
        await asyncio.sleep(5)
        assert tags.tags == {}


@pytest.mark.parametrize(
    ("has_full_gateway", "files", "sign"), [(False, [], UNKNOWN), (True, [], LIKELY), (False, ["gossip/lan.peers", "local/state"], LIKELY)]
)
@in_virtual_time
async def test_a_gossip_says_that_it_knows_no_local_until_one_reports(directory, has_full_gateway, files, sign):
    for name in files:
        create(directory / name)
    for _ in range(2):  # a restart changes nothing
        async with gossip(directory, has_full_gateway=has_full_gateway) as (world, _, tags):
            await world.node(own("dns"))
            await asyncio.sleep(55)
            assert tags.tags == AWAITS | sign
            await asyncio.sleep(10)
            assert tags.tags == sign
        create(directory / "gossip/lan.peers")
    async with gossip(directory, has_full_gateway=has_full_gateway) as (world, _, tags):
        await world.node(own("local"))
        await asyncio.sleep(5)
        assert tags.tags == {}
    async with gossip(directory, has_full_gateway=has_full_gateway) as (_, _, tags):
        assert tags.tags == AWAITS


def create(file):
    file.parent.mkdir(exist_ok=True)
    file.touch()


@in_virtual_time
async def test_a_local_that_an_operator_has_removed_is_not_recalled_for_its_leftover_checks(directory):
    create(directory / "gossip/lan.peers")
    async with gossip(directory) as (_, _, tags):
        await asyncio.sleep(100)
        assert tags.tags == {}


@pytest.mark.parametrize("servers_are_up", [True, False])
@in_virtual_time
async def test_an_unsent_failure_is_announced_from_the_isolation_until_it_is_sent(directory, request, servers_are_up):
    async def list_members(*_):
        server = Member("s", "10.0.0.2", 8301, {"role": "rostra", "dc": "dc1", "port": "8300"}, MemberStatus.ALIVE, incarnation=0)
        return [server] * servers_are_up, True

    request.addfinalizer(troubles.forget_all)
    async with gossip(directory) as (world, _, tags):
        tags.list_members = list_members
        (checker := own("local")).has_unsent_failure = lambda: True
        await world.node(checker)
        await asyncio.sleep(30)
        assert tags.tags == {}
        troubles.report("stale_views", "")
        await asyncio.sleep(30)
        assert tags.tags == ({"awaits": "server", "trouble": "no_server"} if servers_are_up else {})
        troubles.clear("stale_views")
        await asyncio.sleep(5)
        assert tags.tags == ({"awaits": "server"} if servers_are_up else {})
    async with gossip(directory) as (world, _, tags):
        (checker := own("local")).waits_for = "its first sync"
        await world.node(checker)
        await asyncio.sleep(100)
        assert tags.tags == ({"awaits": "server"} if servers_are_up else {})
        checker.waits_for = ""
        await asyncio.sleep(5)
        assert tags.tags == {}
