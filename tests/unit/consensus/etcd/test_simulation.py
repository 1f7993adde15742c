"""Servers on an etcd that delays, loses and repeats transactions, while servers are killed and started. Everything comes from the seed.

``ROSTRA_ETCD_SEEDS=100`` runs more of them.
"""

import asyncio
import contextlib
import itertools
import os
from collections import Counter

import pytest

from rostra.common.model.consensus import Committed
from rostra.consensus.core.model import ReadMode
from rostra.consensus.etcd.methods import delete, transaction
from rostra.errors import RostraError, UnknownOutcome
from tests.support.virtual_time import run

from .link import Faults
from .servers import KEYS, Cluster

pytestmark = pytest.mark.ci

SEEDS = range(int(os.environ.get("ROSTRA_ETCD_SEEDS", "4")))
NAMES = ("a", "b", "c")
FAULTS = Faults(lost_request=0.02, lost_response=0.03, late=0.03, broken_watch=0.02)


class History:
    """The outcomes that the clients received."""

    def __init__(self) -> None:
        self.committed: dict[str, int] = {}
        self.refused: set[str] = set()
        self.unknown = 0
        self.highest = 0
        self.restored = 0


async def write(cluster: Cluster, history: History, client: int) -> None:
    number = 0
    while True:
        await asyncio.sleep(cluster.rng.uniform(0, 0.04))
        server = cluster.servers.get(cluster.rng.choice(NAMES))
        if server is None:
            await asyncio.sleep(0.01)
            continue
        commands = [f"{client}-{number + each}" for each in range(cluster.rng.randint(1, 4))]
        number += len(commands)
        try:
            outcomes = await server.consensus.propose([command.encode() for command in commands])
        except UnknownOutcome:
            history.unknown += len(commands)
            continue
        except RostraError:
            history.refused.update(commands)
            await asyncio.sleep(0.05)
            continue
        for command, outcome in zip(commands, outcomes, strict=True):
            if isinstance(outcome, Committed):
                history.committed[command] = outcome.index
                history.highest = max(history.highest, outcome.index)
            elif isinstance(outcome, UnknownOutcome):
                history.unknown += 1
            else:
                history.refused.add(command)


async def read(cluster: Cluster, history: History) -> None:
    while True:
        await asyncio.sleep(cluster.rng.uniform(0, 0.02))
        server = cluster.servers.get(cluster.rng.choice(NAMES))
        if server is None:
            continue
        before = history.highest
        try:
            index = await server.consensus.read_index(ReadMode.LEASE)
        except RostraError:
            continue
        assert index >= before, f"a stale read: {index} after {before}"


async def trouble(cluster: Cluster) -> None:
    """One fault after the other."""
    rng, store = cluster.rng, cluster.store
    while True:
        await asyncio.sleep(rng.uniform(0.2, 2))
        name = rng.choice(NAMES)
        match rng.choice(("kill", "kill", "stop", "cut", "compact", "revoke", "fill")):
            case "kill" | "stop" as way:
                await cluster.stop(name, kill=way == "kill")
                await asyncio.sleep(rng.uniform(0, 3))
                cluster.start(name)
            case "cut":
                cluster.servers[name].link.cut = True
                await asyncio.sleep(rng.uniform(0, 10))
                cluster.servers[name].link.cut = False
            case "compact" if store.revision > store.compacted:
                store.compact(store.revision)
            case "revoke":
                store.revoke(*tuple(store.leases))
            case "fill":
                store.crosses = lambda _: True
                await asyncio.sleep(rng.uniform(0, 1))
                store.full, store.crosses = False, lambda _: False


async def simulate(seed: int, seconds: float, **options: object) -> tuple[Cluster, History]:
    async with Cluster(seed, FAULTS, **options) as cluster:
        cluster.start(*NAMES)
        history = History()
        async with asyncio.TaskGroup() as tasks:
            works = [write(cluster, history, client) for client in range(4)] + [read(cluster, history) for _ in range(2)]
            running = [tasks.create_task(work) for work in [*works, trouble(cluster)]]
            await asyncio.sleep(seconds)
            for task in running:
                task.cancel()
        for name in NAMES:
            if name not in cluster.servers:
                cluster.start(name)
            cluster.servers[name].link.cut = False
        cluster.store.full, cluster.store.crosses = False, lambda _: False
        cluster.faults.lost_request = cluster.faults.lost_response = cluster.faults.late = cluster.faults.broken_watch = 0
        await asyncio.sleep(25)  # attempts that were delayed have arrived by then
        await cluster.settled()
        check(cluster, history)
        history.restored = sum(server.machine.restored for server in cluster.servers.values())
        return cluster, history


def check(cluster: Cluster, history: History) -> None:
    named = {server.consensus.leadership.leader for server in cluster.servers.values()}
    assert len(named) == 1, "the servers do not agree on the leader"
    assert None not in named
    assert {len(server.state.servers) for server in cluster.servers.values()} == {len(NAMES)}
    applied = [server.machine.applied for server in cluster.servers.values()]
    assert applied[0] == applied[1] == applied[2]
    assert [command for command, count in Counter(command for _, command in applied[0]).items() if count > 1] == []
    indexes = {command: index for index, command in applied[0]}
    wrong = {command: index for command, index in history.committed.items() if indexes.get(command) != index}
    assert wrong == {}, "acknowledged, but missing or elsewhere"
    assert history.refused & indexes.keys() == set(), "refused, but committed"


@pytest.mark.parametrize("seed", SEEDS)
def test_no_command_is_lost_or_doubled_and_no_read_is_stale(seed: int) -> None:
    _, history = run(simulate(seed, 10))
    assert len(history.committed) > 100


@pytest.mark.parametrize("seed", SEEDS)
def test_the_same_with_snapshots_and_trimming(seed: int) -> None:
    cluster, history = run(simulate(seed, 10, snapshot_threshold=200))
    assert len(history.committed) > 100
    assert len(cluster.batches()) < 2000


async def restore_and_go_on(cluster: Cluster) -> None:
    """etcd loses its newest writes. One server is restarted and writes. Another one may sleep through all that, or keep its watch."""
    rng, store = cluster.rng, cluster.store

    async def writes(names: list[str], seconds: float) -> None:
        async def one(client: int) -> None:
            for number in itertools.count():
                with contextlib.suppress(RostraError):
                    commands = [f"{rng.random()}-{client}-{number}".encode() for _ in range(rng.randint(1, 4))]
                    await cluster.servers[rng.choice(names)].consensus.propose(commands, forwarded_by="n9")
                await asyncio.sleep(rng.uniform(0, 0.04))

        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await asyncio.gather(*map(one, range(4)))

    await writes(list(NAMES), 0.3)
    backup = store.backup()
    await writes(list(NAMES), rng.choice((0.01, 0.3)))
    restarted, sleeper, _ = rng.sample(NAMES, 3)
    await cluster.stop(restarted, kill=True)
    cluster.servers[sleeper].link.cut = True
    store.restore(backup, breaks_watches=rng.random() < 0.7)
    cluster.start(restarted)
    await asyncio.sleep(3)
    await writes([restarted], rng.choice((0.1, 0.5, 2)))
    cluster.servers[sleeper].link.cut = False
    await writes(list(NAMES), 1.5)
    await asyncio.sleep(3)


@pytest.mark.parametrize("snapshot_threshold", [1 << 30, 50])
@pytest.mark.parametrize("seed", SEEDS)
def test_after_a_restore_of_etcd_no_two_serving_servers_differ(seed: int, snapshot_threshold: int) -> None:
    async def rounds() -> None:
        async with Cluster(seed, snapshot_threshold=snapshot_threshold) as cluster:
            cluster.start(*NAMES)
            await cluster.leader()
            for _ in range(2):
                await restore_and_go_on(cluster)
                serving = []
                for server in cluster.servers.values():
                    with contextlib.suppress(RostraError):
                        await server.machine.has_applied(await server.consensus.read_index(ReadMode.LEASE))
                        serving.append(server.machine.applied)
                assert serving
                assert all(applied == serving[0] for applied in serving)
                cluster.store.txn(transaction((), [delete(KEYS.cluster)]))
                await asyncio.sleep(5)
                await cluster.settled()
                assert all(server.machine.applied == serving[0] for server in cluster.servers.values())

    run(rounds())
