"""Large entries: what is read and kept is limited by their bytes, not by their number."""

import asyncio
import contextlib
import os
import resource
import shutil
from pathlib import Path

import pytest

from rostra.common.model.consensus import Committed
from rostra.consensus.core.log import size_of
from rostra.consensus.core.messages import SnapshotInstalled
from rostra.consensus.core.model import Write
from rostra.consensus.core.ready import Options
from rostra.consensus.raft.driver import Consensus, Limits
from rostra.consensus.service.attachment import Entries, SnapshotWanted
from rostra.consensus.storage.check import check_here
from rostra.consensus.storage.disk_store import DiskStore
from rostra.consensus.storage.lmdb_store import LOG_FILE, LmdbStore
from rostra.consensus.storage.snapshots import FileSnapshots
from rostra.consensus.storage.storage import StorageFull
from rostra.errors import Unavailable
from tests.support.waiting import until

from ..helpers import CLUSTER, Cluster, Server
from ..storage.stored import entry, snapshot
from .single_server import Open, chunks, commands_until, leading, open_stores, running  # noqa: F401

SIZES = [10_000, 100_000, 500_000]
MB = 1_000_000
TOTAL = 10 * MB


def count_reads(store) -> list[int]:
    """The bytes of each read from the store, from now on."""
    reads, entries = [], store.entries

    def counting(low, high):
        found = entries(low, high)
        reads.append(size_of(found))
        return found

    store.entries = counting
    return reads


def write(leader: Server, size: int, total: int = TOTAL) -> None:
    for _ in range(total // size):
        leader.propose(bytes(size))
        leader.cluster.deliver()


@pytest.mark.ci
@pytest.mark.parametrize("size", SIZES)
async def test_a_restart_reads_each_entry_once(open_stores: Open, size: int) -> None:  # noqa: F811
    async with leading(open_stores) as consensus:
        await consensus.propose([bytes(size)] * (TOTAL // size))
    async with leading(open_stores) as consensus:
        reads = count_reads(consensus._store)
        attachment = consensus.state_machines.attach(cluster_id="", applied_index=0, applied_term=0, primary=False)
        assert len(await commands_until(attachment, consensus.core.commit_index)) == TOTAL // size
        assert TOTAL <= sum(reads) < TOTAL * 1.1
        assert max(reads) < 512 * 1024


@pytest.mark.ci
@pytest.mark.parametrize("size", SIZES)
def test_a_follower_that_returns_costs_the_leader_reads_in_proportion_to_the_bytes(size: int) -> None:
    cluster = Cluster(3, Options(cached_bytes=0))
    leader = cluster.elect("n1")
    cluster.cut.add("n3")
    write(leader, size)
    cluster["n3"].start()
    reads = count_reads(leader.store)
    cluster.cut.clear()
    cluster.advance(0.5)
    assert cluster["n3"].core.log.last_index == leader.core.log.last_index
    assert sum(reads) < TOTAL * 4, "an entry is also read for its term"


# -- what stays after a snapshot -------------------------------------------------------------------------------------


def take_snapshot(server: Server, size: int = 0):
    meta = server.core.describe_snapshot(server.core.commit_index, f"s{server.core.commit_index}")
    server.core.snapshot_saved(meta, size)
    server.pump()
    return meta


@pytest.mark.ci
@pytest.mark.parametrize(("snapshot_bytes", "kept"), [(0, 4), (4 * MB, 19)])
def test_trailing_entries_are_limited_by_the_size_of_the_state(snapshot_bytes: int, kept: int) -> None:
    leader = Cluster(3, Options(log_bytes=MB)).elect("n1")
    write(leader, 100_000)
    take_snapshot(leader, snapshot_bytes)
    assert leader.core.log.last_index - leader.store.recover().base_index == kept


def sending_a_snapshot():
    """A leader that has begun to send a snapshot to n3."""
    cluster = Cluster(3, Options(log_bytes=MB, trailing_logs=2))
    leader = cluster.elect("n1")
    cluster.cut.add("n3")
    write(leader, 100_000, MB)
    meta = take_snapshot(leader)
    cluster.cut.clear()
    cluster.advance(0.5)
    assert leader.snapshots == [cluster["n3"].id]
    return cluster, leader, meta


def install(cluster: Cluster, leader: Server, meta) -> None:
    follower = cluster["n3"]
    follower.core.step(SnapshotInstalled(CLUSTER, leader.id, follower.id, leader.core.term, meta=meta), cluster.now)
    follower.pump()
    leader.core.snapshot_sent(follower.id, delivered=True)


def test_the_receiver_of_a_snapshot_needs_no_second_one_although_the_leader_takes_others() -> None:
    cluster, leader, meta = sending_a_snapshot()
    write(leader, 100_000, MB)
    take_snapshot(leader)
    cluster.cut.add("n3")
    install(cluster, leader, meta)
    write(leader, 100_000, MB // 2)
    take_snapshot(leader)
    cluster.cut.clear()
    cluster.advance(0.5)
    assert cluster["n3"].core.log.last_index == leader.core.log.last_index
    assert len(leader.snapshots) == 1
    write(leader, 100_000, MB // 2)
    assert take_snapshot(leader).index - 2 == leader.core.log.base_index, "it has caught up"


@pytest.mark.parametrize("reason", ["too much", "failed", "room"])
def test_the_entries_for_a_receiver_do_not_stay_at_any_price(reason: str) -> None:
    cluster, leader, _ = sending_a_snapshot()
    cluster.cut.add("n3")
    write(leader, 100_000, 3 * MB if reason == "too much" else MB)
    if reason == "failed":
        leader.core.snapshot_sent(cluster["n3"].id, delivered=False)
    latest = take_snapshot(leader)
    if reason == "room":
        leader.core.make_room()
    assert leader.core.log.base_index >= latest.index - 2


# -- when a snapshot is taken ----------------------------------------------------------------------------------------


@contextlib.asynccontextmanager
async def state_machine(consensus: Consensus, size: int):
    """A primary whose snapshots have ``size`` bytes. Yields their indexes."""
    attachment = consensus.state_machines.attach(cluster_id="", applied_index=0, applied_term=0, primary=True)
    saved: list[int] = []

    async def run() -> None:
        wanted = 0
        async for delivery in attachment:
            if isinstance(delivery, Entries):
                attachment.applied(delivery.entries[-1].index)
            elif isinstance(delivery, SnapshotWanted):
                wanted = delivery.minimum_index
            if 0 < wanted <= attachment.applied_index:
                wanted = 0
                saved.append((await attachment.offer_snapshot(attachment.applied_index, chunks(bytes(size)))).index)

    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(run())
        yield saved
        attachment.detach()


@pytest.mark.ci
@pytest.mark.parametrize(("state_bytes", "entries_between"), [(1000, 20), (5 * MB, 50)])
async def test_a_snapshot_follows_as_many_bytes_as_the_last_one_had(open_stores: Open, state_bytes, entries_between) -> None:  # noqa: F811
    settings = {"options": Options(log_bytes=2 * MB), "limits": Limits(snapshot_interval_s=3600.0)}
    async with leading(open_stores, **settings) as consensus, state_machine(consensus, state_bytes) as saved:
        for count, due in enumerate((20, entries_between, entries_between), 1):
            for _ in range(due):
                await consensus.propose([bytes(100_000)])
            await until(lambda count=count: len(saved) == count)
            assert saved[-1] == consensus.core.log.last_index


# -- room on the disk ------------------------------------------------------------------------------------------------


def used_bytes(directory: Path) -> int:
    total = 0
    for path in directory.rglob("*"):
        with contextlib.suppress(FileNotFoundError):
            total += path.stat().st_blocks * 512
    return total


async def test_a_server_gets_out_of_a_disk_that_its_log_has_filled(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Without a state machine there are no snapshots, as in versions that only counted entries."""
    volume = 40 * MB
    monkeypatch.setattr("rostra.consensus.storage.storage_thread.FULL_RETRY_S", 0.01)
    monkeypatch.setattr(LmdbStore, "free_bytes", lambda _: volume - used_bytes(tmp_path))

    def stores():
        return DiskStore(tmp_path), FileSnapshots(tmp_path / "snapshots")

    async with leading(stores) as consensus:
        while not consensus.core.cannot_write:
            await consensus.propose([bytes(200_000)], timeout_s=0.2)
        end = consensus.core.commit_index
    volume -= 4 * MB  # not even the vote fits
    async with running(*stores()) as consensus, state_machine(consensus, 200_000):
        await until(lambda: consensus.leadership.is_leader)
        (outcome,) = await consensus.propose([b"after"], timeout_s=60)
        assert isinstance(outcome, Committed)
        assert outcome.index > end
        assert used_bytes(tmp_path) < 5 * MB
    assert check_here(tmp_path) >= 2


def filled(directory: Path) -> DiskStore:
    store = DiskStore(directory)
    store.perform([Write(1, entries=[entry(index, data=bytes(500_000)) for index in range(1, 61)])])
    store.perform([Write(2, entries=[entry(61)])])  # in the journal
    return store


SHRINK = Write(3, snapshot=snapshot(59), compact_to=59, shrink=True)


@pytest.mark.ci
def test_a_shrunk_log_has_everything_also_after_a_crash(tmp_path: Path) -> None:
    store = filled(tmp_path / "raft")
    kept = store.entries(60, 62)
    store.perform([SHRINK])
    store.perform([Write(4, entries=[entry(62)])])
    assert used_bytes(tmp_path) < 3 * MB
    assert (tmp_path / "raft" / LOG_FILE).stat().st_mode & 0o077 == 0
    shutil.copytree(tmp_path / "raft", tmp_path / "killed")
    (tmp_path / "killed" / f"copy-{'1' * 32}").write_bytes(b"half")
    for each in (store, DiskStore(tmp_path / "killed")):
        assert each.entries(60, 63) == [*kept, entry(62)]
        assert each.latest_snapshot == snapshot(59)
        each.close()
    assert sorted(os.listdir(tmp_path / "killed")) == sorted(os.listdir(tmp_path / "raft"))


@pytest.mark.ci
def test_a_compaction_does_not_overtake_a_restore(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    store = filled(tmp_path)
    monkeypatch.setattr(LmdbStore, "free_bytes", lambda _: 5 * MB)
    too_large = Write(3, restore=True, snapshot=snapshot(90), entries=[entry(91, data=bytes(3 * MB))])
    with pytest.raises(StorageFull):
        store.perform([too_large, Write(4, snapshot=snapshot(90), shrink=True)])
    assert store.recover().snapshot is None
    store.close()


@pytest.mark.ci
def test_without_a_free_descriptor_the_log_is_written_and_snapshots_wait(tmp_path: Path) -> None:
    store, snapshots = filled(tmp_path), FileSnapshots(tmp_path / "snapshots")
    snapshots.create(snapshot(59)).finish()
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (0, limits[1]))
    try:
        store.perform([SHRINK])
        store.perform([Write(4, entries=[entry(62, data=bytes(40 * MB))])])
        with pytest.raises(Unavailable, match="Too many open files"):
            snapshots.measure(snapshot(59))
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)
    assert store.recover().last_index == 62
    store.close()


def test_a_new_snapshot_removes_the_parts_of_those_that_end_no_later(tmp_path: Path) -> None:
    snapshots = FileSnapshots(tmp_path)
    for index in (9, 4, 5):
        snapshots.create(snapshot(index)).pause()
    assert sorted(int(name.partition("-")[0]) for name in os.listdir(tmp_path)) == [5, 9]
