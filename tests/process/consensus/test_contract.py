"""What every engine of the replicated log must do, as its clients see it. Nothing here knows what is behind ``ConsensusService``."""

import asyncio
import contextlib
import os
import random
from collections.abc import AsyncIterator

import pytest
import pytest_asyncio

from rostra.common.model.consistency import Consistency
from rostra.common.role_clients.consensus import SnapshotStart
from rostra.errors import Conflict, NotLeader, RostraError, Unavailable, UnknownOutcome, Unsupported
from rostra.version import COMMAND_LEVEL

from ..etcd.cluster import LONG_LEASES
from .engines import Cluster, Server, follow, running

pytestmark = [pytest.mark.process, pytest.mark.timeout(180), pytest.mark.asyncio(loop_scope="module")]
SEED = int(os.environ.get("ROSTRA_CHAOS_SEED", random.randrange(10**6)))


@pytest_asyncio.fixture(
    scope="module", loop_scope="module", params=["raft", pytest.param("etcd", marks=pytest.mark.interop("etcd", "etcdctl"))]
)
async def cluster(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Cluster]:
    with running(request.param, tmp_path_factory.mktemp(request.param), LONG_LEASES) as cluster:
        await cluster.wait_for_leader()
        yield cluster


async def certain_index(server: Server) -> int:
    """An index that covers every write acknowledged before."""
    async with server.client() as client, client.read_index() as stream:
        await stream.send(1, Consistency.CONSISTENT, 7.0)
        result = await stream.receive()
    assert result.error is None
    return result.index


async def test_commands_of_every_server_are_in_one_log_at_their_reported_positions(cluster: Cluster) -> None:
    batches = [[f"{server.name}-{number}".encode() for number in range(20)] for server in cluster.servers]
    responses = await asyncio.gather(*(server.propose(*batch) for server, batch in zip(cluster.servers, batches, strict=True)))
    reported = {}
    for batch, results in zip(batches, responses, strict=True):
        assert [result.error for result in results] == [None] * len(batch)
        indexes = [result.index for result in results]
        assert indexes == sorted(indexes), "a batch is committed in order"
        reported |= {(result.index, result.term): data for data, result in zip(batch, results, strict=True)}
    end = max(index for index, _ in reported)
    logs = [(await server.read(end)).entries for server in cluster.servers]
    for log in logs:
        assert [entry.index for entry in log] == list(range(log[0].index, log[-1].index + 1))
        assert [entry.time_ns for entry in log] == sorted(entry.time_ns for entry in log)
        assert {(entry.index, entry.term): entry.data for entry in log if (entry.index, entry.term) in reported} == reported
        assert log[:end] == logs[0][:end]


async def test_a_command_for_another_term_is_refused_for_certain(cluster: Cluster) -> None:
    leader = await cluster.wait_for_leader()
    term = (await leader.leadership()).term
    (accepted,) = await leader.propose(b"of this term", only_in_term=term)
    (refused,) = await leader.propose(b"of another term", only_in_term=term + 1)
    assert (accepted.error, accepted.term) == (None, term)
    assert isinstance(refused.error, NotLeader)
    (last,) = await leader.propose(b"after it")
    assert b"of another term" not in {entry.data for entry in (await leader.read(last.index)).entries}


async def test_a_command_that_not_every_server_understands_is_refused(cluster: Cluster) -> None:
    (result,) = await cluster.servers[0].propose(b"from the future", level=10_000)
    assert isinstance(result.error, Unsupported)


@pytest.mark.parametrize("consistency", [Consistency.DEFAULT, Consistency.CONSISTENT])
async def test_a_read_anywhere_covers_each_write_acknowledged_before(cluster: Cluster, consistency: Consistency) -> None:
    async with asyncio.timeout(60):
        for number in range(10):
            writer, reader = random.Random(number).sample(cluster.servers, 2)
            (written,) = await writer.propose(b"w%d" % number)
            async with reader.client() as client, client.read_index() as stream:
                await stream.send(number, consistency, 7.0)
                assert (await stream.receive()).index >= written.index


async def test_a_state_machine_continues_where_it_was(cluster: Cluster) -> None:
    server = cluster.servers[1]
    results = await server.propose(b"a", b"b", b"c")
    async with server.client() as client:
        cluster_id = (await client.get_status()).cluster_id
    first, last = results[0], results[-1]
    seen = await server.read(last.index, cluster_id=cluster_id, applied_index=first.index, applied_term=first.term)
    assert seen.start is None
    assert [entry.data for entry in seen.entries[:2]] == [b"b", b"c"]
    elsewhere = await server.read(last.index, cluster_id=cluster_id, applied_index=first.index, applied_term=first.term + 1)
    assert elsewhere.start is not None, "it has applied another log, and begins anew"
    with pytest.raises(Conflict, match="cluster"):
        await refused(server, "another")


async def refused(server: Server, cluster_id: str) -> None:
    """Attaches a state machine of another cluster. Again if gRPC forgets the reason, as the stream ended while the client sent."""
    while True:
        with contextlib.suppress(Unavailable):
            await server.read(1, cluster_id=cluster_id)


async def test_a_snapshot_takes_the_place_of_the_entries_that_it_covers(cluster: Cluster) -> None:
    leader = await cluster.wait_for_leader()
    data = os.urandom(700_000)
    commands = [b"%d" % number for number in range(300)]
    await leader.propose(*commands)
    async with leader.client() as client:
        status = await client.get_status()
        async with client.attach(primary=True, command_level=COMMAND_LEVEL) as stream:
            applied = (await follow(stream, status.leadership.commit_index)).entries[-1]
            with pytest.raises(Conflict, match="primary"):
                async with client.attach(primary=True, command_level=COMMAND_LEVEL) as second:
                    await second.receive()
            await stream.send_snapshot_start(SnapshotStart(status.cluster_id, applied.index, applied.term, applied.time_ns))
            for offset in range(0, len(data), 250_000):
                await stream.send_snapshot_data(offset, data[offset : offset + 250_000], last=offset + 250_000 >= len(data))
            async with asyncio.timeout(30):
                while int((await client.get_status()).stats["last_snapshot_index"]) < applied.index:  # noqa: ASYNC110
                    await asyncio.sleep(0.02)
    (after,) = await leader.propose(b"after it")
    async with asyncio.timeout(30):
        # The old entries go a little later.
        while (seen := await leader.read(after.index)).start is None or seen.start.last_index < applied.index:  # noqa: ASYNC110
            await asyncio.sleep(0.05)
    assert (seen.start.cluster_id, seen.start.last_index, seen.start.last_term) == (status.cluster_id, applied.index, applied.term)
    assert seen.snapshot == data
    assert seen.entries[0].index == applied.index + 1
    assert seen.entries[-1].data == b"after it"


async def test_leadership_moves_on_request_and_every_server_says_so(cluster: Cluster) -> None:
    former = await cluster.wait_for_leader()
    term = (await former.leadership()).term
    asked = next(server for server in cluster.servers if server is not former)
    async with asked.client() as client:
        watched = aiter(client.watch_leadership())
        assert (await anext(watched)).leader == former.name
        await client.transfer_leadership()
        async with asyncio.timeout(20):
            async for leadership in watched:
                if leadership.leader not in ("", former.name):
                    break
    leader = await cluster.wait_for_leader()
    assert leader is not former
    assert (await leader.leadership()).term > term


AFTER_FAILURE_S = 0.02


class Load:
    """Writers and readers that go on while servers die."""

    def __init__(self, cluster: Cluster) -> None:
        self.acknowledged: dict[bytes, tuple[int, int]] = {}
        self.refused: set[bytes] = set()
        self.reads = 0
        self._servers = cluster.servers
        self._rng = random.Random(SEED)
        self._certain = 0

    async def write(self, name: str) -> None:
        number = 0
        while True:
            number += 1
            data = f"{name}-{number}".encode()
            try:
                (result,) = await self._rng.choice(self._servers).propose(data, timeout_s=3.0)
            except RostraError:  # whether it was sent is not known
                await asyncio.sleep(AFTER_FAILURE_S)
                continue
            if result.error is None:
                self.acknowledged[data] = result.index, result.term
                self._certain = max(self._certain, result.index)
            elif not isinstance(result.error, UnknownOutcome):
                self.refused.add(data)

    async def read(self) -> None:
        while True:
            certain = self._certain
            try:
                index = await certain_index(self._rng.choice(self._servers))
            except RostraError, AssertionError:
                await asyncio.sleep(AFTER_FAILURE_S)
                continue
            assert index >= certain, f"a read at {index} goes back behind a write at {certain}"
            self.reads += 1


async def test_no_kill_loses_or_repeats_a_command(cluster: Cluster) -> None:
    load = Load(cluster)
    tasks = [asyncio.ensure_future(load.write(f"load-{number}")) for number in range(4)]
    tasks += [asyncio.ensure_future(load.read()) for _ in range(2)]
    try:
        for round_number in range(4):
            leader = await cluster.wait_for_leader()
            victim = leader if round_number % 2 == 0 else next(server for server in cluster.servers if server is not leader)
            victim.kill()
            await more(load, 20)
            victim.start()
            await more(load, 20)
        for task in tasks:
            assert not task.done(), task
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
    end = await end_of_log(cluster)
    for server in cluster.servers:
        entries = (await server.read(end)).entries
        positions: dict[bytes, tuple[int, int]] = {}
        for entry in entries:
            if entry.data.startswith(b"load"):
                assert entry.data not in positions, f"seed {SEED}: {entry.data!r} is there twice"
                positions[entry.data] = entry.index, entry.term
        lost = {data: (position, positions.get(data)) for data, position in load.acknowledged.items() if positions.get(data) != position}
        assert lost == {}, f"seed {SEED}: on {server.name}, commands are missing, or not where they were told to be"
        assert not load.refused & positions.keys(), f"seed {SEED}: a refused command was committed"


async def end_of_log(cluster: Cluster) -> int:
    """The index of a further command. It is sent again if a busy machine changes its leader just then."""
    async with asyncio.timeout(60):
        while True:
            await cluster.wait_for_leader()
            with contextlib.suppress(RostraError):
                (last,) = await cluster.servers[0].propose(b"the end")
                if last.error is None:
                    return last.index


async def more(load: Load, count: int) -> None:
    """Until so many further writes and reads have been answered."""
    writes, reads = len(load.acknowledged) + count, load.reads + count
    async with asyncio.timeout(60):
        while len(load.acknowledged) < writes or load.reads < reads:  # noqa: ASYNC110
            await asyncio.sleep(0.02)
