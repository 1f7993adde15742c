"""A leader that makes no progress hands over, with both engines: real drivers in virtual time, whose disks and catalogs can hang."""

import asyncio
import math
import threading
from collections.abc import Callable
from pathlib import Path

import pytest

from rostra.common.model.consensus import Committed
from rostra.common.telemetry import troubles
from rostra.consensus.core.model import PeerId
from rostra.consensus.raft.driver import Consensus
from rostra.consensus.service import stalls
from rostra.consensus.service.succession import Status, Succession
from rostra.consensus.storage.snapshot_files import SnapshotFiles
from rostra.consensus.storage.snapshots import FileSnapshots, MemorySnapshots
from rostra.consensus.storage.storage import StorageFull
from rostra.errors import Busy
from tests.support.virtual_time import in_virtual_time
from tests.support.waiting import until
from tests.unit.consensus.etcd.servers import Cluster
from tests.unit.consensus.raft.network import leader_of, status_of
from tests.unit.consensus.storage.stored import snapshot

from .servers import WITHIN_S, Catalog, Servers, raft

type Fault = Callable[[Servers, Consensus, bool], None]


def hanging_log(network: Servers, server: Consensus, lasts: bool) -> None:
    network.disks[server].takes_s = math.inf if lasts else 0.0


def full_disk(network: Servers, server: Consensus, lasts: bool) -> None:
    hanging_log(network, server, lasts)
    server._on_full(StorageFull("the disk is full") if lasts else None)


def hanging_snapshot(network: Servers, server: Consensus, lasts: bool) -> None:
    server.state_machines._snapshots.running = object() if lasts else None
    network.catalogs[server].runs = not lasts  # its reports wait behind the snapshot


def catalog_that(name: str) -> Fault:
    return lambda network, server, lasts: setattr(network.catalogs[server], name, not lasts)


def killed_catalog(network: Servers, server: Consensus, lasts: bool) -> None:
    if lasts:
        network.catalogs[server].attachment.detach()
    else:
        network.catalogs[server] = Catalog(server)
        server.spawn(network.catalogs[server].run(), "catalog")


FAULTS: dict[str, tuple[Fault, bool, str]] = {
    "log": (hanging_log, True, "A write to the Raft log is stalled on the server's disk."),
    "full": (full_disk, True, "The server's disk is full."),
    "snapshot": (hanging_snapshot, False, "A snapshot operation is stalled on the server's disk."),
    "stopped": (catalog_that("runs"), True, "The server's catalog process is not responding."),
    "stopped while idle": (catalog_that("runs"), False, "The server's catalog process is not responding."),
    "unapplied": (catalog_that("applies"), True, "The server's catalog is not applying log entries."),
    "killed": (killed_catalog, False, "No catalog is attached to the server's Raft log."),
    "gossip": (catalog_that("has_gossip"), False, ""),
}
each_fault = pytest.mark.parametrize(
    ("fault", "writes", "details"),
    [pytest.param(*case, id=name, marks=() if name == "stopped while idle" else pytest.mark.ci) for name, case in FAULTS.items()],
)


def reported() -> list[str]:
    return [each.details for each in troubles.active() if each.kind == "not_applying"]


@each_fault
@in_virtual_time
async def test_a_stalled_leader_hands_over_once_to_the_server_that_is_well(fault: Fault, details: str, *, writes: bool) -> None:
    async with raft(writes=writes) as (network, leader):
        term, (well, unwell) = leader.core.term, network.others(leader)
        network.catalogs[unwell].has_gossip = False
        fault(network, leader, True)
        await asyncio.sleep(WITHIN_S)
        assert (well.leadership.is_leader, well.core.term) == (True, term + 1)
        assert isinstance((await well.propose([b"after"]))[0], Committed)
        await asyncio.sleep(25)
        assert reported() == ([details] if details else [])
        fault(network, leader, False)
        await asyncio.sleep(3)
        assert (reported(), well.core.term, leader.state_machines.stalls.fault) == ([], term + 1, None)


@pytest.mark.parametrize(("behind_s", "has_choice"), [(2.0, True), pytest.param(5.0, False, marks=pytest.mark.ci)])
@in_virtual_time
async def test_a_follower_that_cannot_catch_up_is_no_successor(behind_s: float, *, has_choice: bool) -> None:
    async with raft(writes=True) as (network, leader):
        lagging, other = network.others(leader)
        deliver, targets = lagging.deliver, set()
        lagging.deliver = lambda batch: deliver([each for each in batch if not getattr(each, "entries", ())])
        network.catalogs[other].has_gossip = has_choice
        network.disks[other].takes_s = 0.7  # so the lagging one has the shorter waits
        await asyncio.sleep(behind_s)
        network.disks[other].takes_s = 0.0
        full_disk(network, leader, lasts=True)
        for _ in range(round(WITHIN_S * 10)):
            targets.add(leader.core.transfer_target)
            await asyncio.sleep(0.1)
        assert lagging.core.id not in targets
        assert (other if has_choice else leader).state == "leader"


@pytest.mark.ci
@each_fault
@pytest.mark.parametrize("count", [1, 3])
@in_virtual_time
async def test_the_leader_stays_if_no_server_is_better(fault: Fault, details: str, count: int, *, writes: bool) -> None:
    async with raft(count, writes=writes) as (network, leader):
        term = leader.core.term
        for server in network.servers.values():
            fault(network, server, True)
        await asyncio.sleep(32)
        assert (leader.state, leader.core.term) == ("leader", term)
        assert details in reported() or not details


@pytest.mark.ci
@pytest.mark.parametrize(("least_s", "most_s"), [(3.2, 5.2), (5, 8)])
@in_virtual_time
async def test_servers_that_are_all_slow_keep_their_leader_and_report_nothing(least_s: float, most_s: float) -> None:
    async with raft(writes=True) as (network, leader):
        term = leader.core.term
        for _ in range(8):
            for server, disk in network.disks.items():
                disk.takes_s = most_s if server is leader else network.rng.uniform(least_s, most_s)
            await asyncio.sleep(8)
            assert (leader.core.term, reported()) == (term, [])


@pytest.mark.ci
@in_virtual_time
async def test_a_step_that_holds_up_every_catalog_and_the_leaders_longest_moves_no_office() -> None:
    async with raft() as (network, leader):
        term = leader.core.term
        for catalog in network.catalogs.values():
            catalog.runs = False
        await asyncio.sleep(3.5)
        for server in network.others(leader):
            network.catalogs[server].runs = True
        await asyncio.sleep(2)
        assert leader.state_machines.stalls.stalled is stalls.SILENT_CATALOG
        network.catalogs[leader].runs = True
        await asyncio.sleep(WITHIN_S)
        assert leader.core.term == term


@pytest.mark.ci
@in_virtual_time
async def test_a_leader_that_cannot_store_its_vote_stays_if_the_election_would_need_it() -> None:
    async with raft(writes=True) as (network, leader):
        term = leader.core.term
        await network.stop(network.others(leader)[0])
        hanging_log(network, leader, lasts=True)
        await asyncio.sleep(2 * WITHIN_S)
        assert (leader.state, leader.core.term) == ("leader", term)
        with pytest.raises(Busy, match="write to the Raft log is stalled"):
            await leader.propose([b"refused"])
        assert "disk_hangs" in leader.stats()


@pytest.mark.ci
@pytest.mark.parametrize("seed", range(6))
@in_virtual_time
async def test_a_stalled_follower_reports_it_and_does_not_win_the_next_election(seed: int) -> None:
    async with raft(seed=seed) as (network, leader):
        term, (stalled, well) = leader.core.term, network.others(leader)
        network.catalogs[stalled].runs = False
        await asyncio.sleep(WITHIN_S + 1)
        assert len(reported()) == 1
        await network.stop(leader)
        assert await leader_of(network, lambda leadership: leadership.term > term) is well


@pytest.mark.ci
@pytest.mark.parametrize("name", ["runs", "has_gossip"])
@in_virtual_time
async def test_with_the_log_in_etcd_the_office_goes_to_the_server_that_is_well(name: str) -> None:
    async def ask(peer: PeerId, timeout_s: float) -> Status:
        return await status_of(cluster.servers[peer.node_id].consensus)

    async with Cluster() as cluster, asyncio.TaskGroup() as tasks:
        cluster.start("a", "b", "c")
        leader, catalogs, work = await cluster.leader(), {}, []
        for server in cluster.servers.values():
            engine = server.consensus
            server._tasks[1].cancel()
            await until(lambda engine=engine: not engine.state_machines.has_primary)
            catalogs[server] = Catalog(engine)
            succession = Succession(engine, ask, lambda _, engine=engine: engine.transfer_leadership(), elects=False)
            work += [tasks.create_task(catalogs[server].run()), tasks.create_task(succession.run())]
        await asyncio.sleep(2)
        term, (unwell, well) = leader.consensus.leadership.term, [each for each in catalogs if each is not leader]
        for server in (leader, unwell):
            setattr(catalogs[server], name, False)
        for _ in range(2):
            await asyncio.sleep(WITHIN_S)
            assert (well.consensus.leadership.is_leader, well.consensus.leadership.term) == (True, term + 1)
        for task in work:
            task.cancel()


@pytest.mark.ci
def test_the_time_in_which_the_process_itself_stood_still_is_no_stall() -> None:
    seen = stalls.Stalls()
    for now in (0.0, 0.5, 60.0):
        seen.update({stalls.SILENT_CATALOG: 1}, now)
    assert (seen.stalled, seen.trouble) == (None, None)


@pytest.mark.ci
def test_a_large_snapshot_is_synced_in_steps(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    synced: list[int] = []
    monkeypatch.setattr("rostra.consensus.storage.snapshots.SYNC_BYTES", 1000)
    monkeypatch.setattr("os.fdatasync", lambda _: synced.append(writer.offset))
    writer = FileSnapshots(tmp_path).create(snapshot(1))
    for _ in range(8):
        writer.write(bytes(300))
    writer.finish()
    assert synced == [900, 1800]


@pytest.mark.ci
async def test_a_snapshot_file_is_awaited_while_the_thread_works_on_it() -> None:
    store, may_end = MemorySnapshots(), threading.Event()
    store.discard_but = lambda *_: may_end.wait()
    files = SnapshotFiles(store)
    work = asyncio.create_task(files.discard_but(None, keeps_previous=False))
    await until(lambda: files.running is not None)
    may_end.set()
    await work
    assert files.running is None
    files.close()
