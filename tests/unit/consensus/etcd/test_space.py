"""The limits of etcd, its quota and the size of a request, on an etcd in memory and in virtual time."""

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator

import pytest

from rostra.common.model.consensus import Committed
from rostra.consensus.core.model import ReadMode
from rostra.consensus.etcd import snapshots
from rostra.consensus.etcd.methods import put, transaction
from rostra.consensus.storage.storage import StorageFull
from rostra.errors import BadRequest, Conflict, UnknownOutcome
from rostra.etcd import wire_pb2
from tests.support.virtual_time import in_virtual_time
from tests.support.waiting import until

from .proposals import commands_in, propose, propose_all
from .servers import KEYS, Cluster, OneServer


def names_a_snapshot(request: wire_pb2.TxnRequest) -> bool:
    return any(operation.request_put.key == KEYS.snapshot for operation in request.success)


async def save(server: OneServer) -> None:
    async def state() -> AsyncIterator[bytes]:
        yield json.dumps(server.machine.applied).encode()

    await server.consensus.state_machines.save_snapshot(server.machine.index, state())


async def with_entries(cluster: Cluster) -> OneServer:
    server = cluster.start("a")
    await cluster.leader()
    await propose_all(server, 30)
    await cluster.settled()
    return server


async def assert_a_new_server_gets_everything(cluster: Cluster) -> None:
    joining_node = cluster.start("b")
    await cluster.settled()
    assert joining_node.machine.applied == cluster.servers["a"].machine.applied


@in_virtual_time
async def test_a_write_that_crosses_the_quota_is_committed_once() -> None:
    async with Cluster() as cluster:
        server = cluster.start("a")
        await cluster.leader()
        cluster.store.on_change.clear()  # the watch is late
        cluster.store.crosses = lambda _: True
        assert await propose(server, "x") == [Committed(3, 2)]
        assert commands_in(cluster) == ["x"]


@in_virtual_time
async def test_a_snapshot_whose_name_crosses_the_quota_keeps_its_parts() -> None:
    async with Cluster() as cluster:
        server = await with_entries(cluster)
        cluster.store.crosses = names_a_snapshot
        with pytest.raises(StorageFull):
            await save(server)
        assert min(cluster.batches()) > 1, "the log before the snapshot is gone"
        await assert_a_new_server_gets_everything(cluster)


@pytest.mark.parametrize("is_part_repeated", [False, True])
@in_virtual_time
async def test_a_name_that_arrives_after_the_parts_were_deleted_changes_nothing(is_part_repeated: bool) -> None:
    async with Cluster() as cluster:
        server = await with_entries(cluster)
        txn, delayed = server.link.txn, []

        async def delay_the_name(request: wire_pb2.TxnRequest, **options: float) -> wire_pb2.TxnResponse:
            if not names_a_snapshot(request):
                return await txn(request, **options)
            parts = [put(key, b"") for key in cluster.store.keys if key.startswith(KEYS.parts_start) and is_part_repeated]
            delayed.extend([transaction((), parts), request])
            raise UnknownOutcome

        server.link.txn = delay_the_name
        with pytest.raises(UnknownOutcome):
            await save(server)
        assert not [key for key in cluster.store.keys if key.startswith(KEYS.parts_start)]
        assert [cluster.store.txn(request).succeeded for request in delayed] == [True, False]
        await assert_a_new_server_gets_everything(cluster)


@in_virtual_time
async def test_a_snapshot_does_not_trim_a_log_that_was_restored_meanwhile() -> None:
    async with Cluster() as cluster:
        server = await with_entries(cluster)
        backup, before = cluster.store.backup(), commands_in(cluster)
        await propose_all(server, 30)
        await cluster.settled()
        cluster.store.restore(backup)
        with pytest.raises(Conflict):
            await save(server)
        assert commands_in(cluster) == before


@pytest.mark.ci
@in_virtual_time
async def test_few_large_entries_are_trimmed_too(monkeypatch: pytest.MonkeyPatch) -> None:
    """They compress well, so the snapshot stays small."""
    monkeypatch.setattr(snapshots, "MIN_LOG_BYTES", 20_000)
    async with Cluster(trailing=10_000) as cluster:
        server = cluster.start("a")
        await cluster.leader()
        for _ in range(100):
            await propose(server, "x" * 2000)
            await asyncio.sleep(0.1)
            assert cluster.store.live_bytes < 60_000
        await assert_a_new_server_gets_everything(cluster)


@pytest.mark.parametrize(("snapshot", "log"), [(0, 4), (3, 12), (30, 64), (500, 500)])
def test_the_log_may_grow_with_the_snapshot(snapshot: int, log: int) -> None:
    assert snapshots.allowance(snapshot << 20) == log << 20


@pytest.mark.ci
@in_virtual_time
async def test_a_server_that_starts_on_a_full_etcd_reads_without_a_leader() -> None:
    async with Cluster() as cluster:
        await with_entries(cluster)
        await cluster.stop("a")
        cluster.store.full = True
        server = cluster.start("a")
        await asyncio.sleep(30)
        assert (server.consensus.leadership.leader, server.consensus.leadership.needs_no_leader) == (None, True)
        assert await server.consensus.read_index(ReadMode.LEASE) == cluster.last_index
        server.link.cut = True
        await until(lambda: not server.consensus.leadership.needs_no_leader)


@in_virtual_time
async def test_a_compaction_that_is_forbidden_gives_one_warning(caplog: pytest.LogCaptureFixture) -> None:
    async with Cluster(compact=True) as cluster:
        cluster.store.may_compact = False
        server = await with_entries(cluster)
        for _ in range(4):
            await save(server)
            await propose(server, "x")
            await asyncio.sleep(1)
        assert [each.levelname for each in caplog.records if "not compacted" in each.getMessage()] == ["WARNING"]


@in_virtual_time
async def test_with_a_low_limit_of_requests_only_a_command_that_is_too_large_by_itself_is_refused() -> None:
    async with Cluster() as cluster:
        cluster.store.max_request_bytes = 40_000
        server = cluster.start("a")
        await cluster.leader()
        commands = [cluster.rng.randbytes(size).hex() for size in (15_000, 15_000, 25_000, 15_000, 15_000)]
        first, second = await asyncio.gather(propose(server, *commands[:4]), propose(server, commands[4]))
        assert [type(each) for each in first + second] == [Committed, Committed, BadRequest, Committed, Committed]
        assert commands_in(cluster) == commands[:2] + commands[3:]
        await cluster.settled()
        await save(server)
        await until(lambda: server.state.newest)
        assert server.state.newest.parts > 1
        async with contextlib.aclosing(server.consensus.state_machines.read_snapshot(server.state.snapshot)) as chunks:
            assert b"".join([chunk async for chunk in chunks]) == json.dumps(server.machine.applied).encode()
