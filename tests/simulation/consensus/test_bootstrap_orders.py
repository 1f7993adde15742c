"""Seeded orders of starts, joins, crashes and lost disks, under the assumptions of docs/design/consensus.md#assumptions.

The bootstrapper, the promises and the servicer are real. Gossip, the network, the disks and the leader's addition of servers are models.
"""

import asyncio
import contextlib
import random
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from rostra.common.model.identity import Identity
from rostra.common.rpc.hello import make_hello
from rostra.consensus.core.configuration import Configuration
from rostra.consensus.core.timing import scaled_timing
from rostra.consensus.raft.bootstrap import Bootstrapper, Promises
from rostra.consensus.raft.driver import Consensus
from rostra.consensus.raft.servers import Server
from rostra.consensus.raft.servicer import RaftServicer
from rostra.consensus.service.convert import peer_to_proto
from rostra.consensus.storage.snapshots import MemorySnapshots
from rostra.consensus.storage.storage import MemoryStore
from rostra.errors import Unavailable
from rostra.v1.consensus_pb2 import ConsensusServiceGetStatusResponse as Status
from rostra.version import COMMAND_LEVEL
from tests.support.virtual_time import in_virtual_time, run

SEEDS = range(100)
STEPS = 60


class Machine:
    """A server. Its ``consensus`` and ``promises`` stand for the disk: they survive a crash."""

    def __init__(self, world: World, name: str, expect: int) -> None:
        self.world = world
        self.name = name
        self.expect = expect
        self.level = COMMAND_LEVEL
        self.sees: list[Machine] = []
        self.task: asyncio.Task[None] | None = None
        self.lose_disk()

    @property
    def cluster(self) -> str:
        return self.consensus.core.cluster_id

    def lose_disk(self) -> None:
        self.crash()
        node_id = f"{self.world.rng.getrandbits(64):016x}"
        self.identity = Identity(self.name, node_id, "dc1", "127.0.0.1", "127.0.0.1", server=True)
        self.consensus = Consensus(node_id=node_id, store=MemoryStore(node_id), snapshots=MemorySnapshots(), timing=scaled_timing(1))
        self.promises = Promises(self.consensus, None, self.expect)
        self.servicer = RaftServicer(self.consensus, self.identity, self.promises, AsyncMock())
        self.world.disks.append(self.consensus)

    def crash(self) -> None:
        if self.task is not None:
            if self.task.done():
                self.task.result()
            self.task.cancel()
        self.task = None

    def start(self) -> None:
        if self.task is not None:
            return
        surroundings: Any = SimpleNamespace(
            identity=self.identity,
            hello=partial(make_hello, self.identity, "consensus"),
            get_status_at=partial(self.world.call, method=Machine.status),
            connector=SimpleNamespace(connect=partial(Channel, self.world)),
            with_ticket=lambda channel, node_id: contextlib.nullcontext(channel),
            others=self.others,
            is_current=True,
        )
        self.gossip = surroundings
        bootstrapper = Bootstrapper(
            consensus=self.consensus,
            promises=self.promises,
            peers=surroundings,
            expect=self.expect,
            first_index=1,
            own_address=self.name,
            servers=surroundings,
            rng=self.world.rng,
        )
        self.task = asyncio.create_task(bootstrapper.start_alone_unless_cluster_exists() if self.expect == 1 else bootstrapper.run())

    def others(self) -> list[Server]:
        seen = {each for each in self.sees if each is not self and each.task is not None}
        return sorted(Server(each.identity.id, each.name, each.name, each.expect if each.expect > 1 else 0) for each in seen)

    async def status(self) -> Status:
        return Status(cluster_id=self.cluster, id=peer_to_proto(self.consensus.core.id), command_level=self.level)


class Channel:
    """Carries the unary calls of a gRPC stub."""

    def __init__(self, world: World, address: str) -> None:
        self._call = partial(world.call, address)

    def unary_unary(self, path: str, **_: object) -> Callable[..., Awaitable[Any]]:
        method = path.rpartition("/")[2]
        return lambda request, timeout: self._call(lambda machine: getattr(machine.servicer, method)(request, None))

    stream_stream = stream_unary = unary_stream = unary_unary


class World:
    """Machines with the given values of ``-bootstrap-expect``. ``disks`` includes the lost ones."""

    def __init__(self, rng: random.Random, expects: Sequence[int]) -> None:
        self.rng = rng
        self.loss = 0.0
        self.disks: list[Consensus] = []
        self.machines = [Machine(self, f"s{number}", expect) for number, expect in enumerate(expects)]

    @property
    def clusters(self) -> dict[str, Configuration]:
        """Every cluster that has ever started."""
        return {each.core.cluster_id: each.core.configuration for each in self.disks if each.core.cluster_id}

    async def call(self, address: str, method: Callable[[Machine], Awaitable[Any]]) -> Any:
        machine = next(each for each in self.machines if each.name == address)
        await self._travel(machine)
        response = await method(machine)
        await self._travel(machine)
        return response

    async def _travel(self, machine: Machine) -> None:
        await asyncio.sleep(self.rng.expovariate(50))
        if machine.task is None or self.rng.random() < self.loss:
            raise Unavailable("no response")

    def add_to_cluster(self, machine: Machine) -> None:
        for configuration in self.clusters.values():
            if machine.task is not None and not machine.cluster and machine.consensus.core.id not in configuration.voters:
                machine.consensus.bootstrap_as(configuration)

    async def disturb(self, may_lose_disk: Callable[[Machine], bool], may_crash: Callable[[Machine], bool], seen: list[Machine]) -> None:
        """Runs random events. Every member list includes the running machines of ``seen``."""
        self.loss = self.rng.choice((0.0, 0.03))
        for _ in range(STEPS):
            machine = self.rng.choice(self.machines)
            machine.sees = seen + [each for each in self.machines if self.rng.random() < 0.7]
            match self.rng.choices(("start", "crash", "lose", "add"), (12, 1, 2, 1))[0]:
                case "crash" if may_crash(machine):
                    machine.crash()
                case "lose" if may_lose_disk(machine):
                    machine.lose_disk()
                case "add":
                    self.add_to_cluster(machine)
                case _:
                    machine.start()
            await asyncio.sleep(self.rng.expovariate(5))
        await self.connect(self.machines)

    async def connect(self, group: list[Machine]) -> None:
        """Runs the group without faults, and then stops it."""
        self.loss = 0.0
        for machine in group:
            machine.sees = group
            machine.start()
        await asyncio.sleep(6.0)
        for machine in group:
            machine.crash()


def fleet(seed: int, *, is_large: bool = False) -> World:
    """The first machine has the flag, and so does any subset of the others."""
    rng = random.Random(seed)
    expect = rng.choice((2, 3, 3, 4))
    count = 2 * expect + 1 if is_large else rng.randrange(expect, 2 * expect)
    return World(rng, [expect, *(rng.choice((0, expect)) for _ in range(count - 1))])


async def no_disk_is_lost(seed: int) -> World:
    world = fleet(seed)
    await world.disturb(lambda _: False, lambda _: True, [])
    assert len(world.clusters) == 1, f"seed {seed}"
    (first,) = world.clusters.values()
    assert len(first.voters) >= world.machines[0].expect
    assert all(each.cluster for each in world.machines if each.consensus.core.id in first.voters), f"seed {seed}"
    return world


async def few_servers_are_outside(seed: int) -> World:
    world = fleet(seed)

    def outside(first: Configuration) -> set[Machine]:
        return {each for each in world.machines if each.cluster != first.cluster_id and each.consensus.core.id not in first.voters}

    def may_lose_disk(machine: Machine) -> bool:
        possible = list(world.clusters.values()) or [each.promises.promised for each in world.machines if each.promises.promised]
        return all(len(outside(first) | {machine}) < world.machines[0].expect for first in possible)

    await world.disturb(may_lose_disk, lambda _: True, [])
    return world


async def all_see_one_server(seed: int) -> World:
    world = fleet(seed, is_large=True)
    anchor = world.machines[0]
    anchor.start()
    await world.disturb(lambda each: each is not anchor, lambda each: each is not anchor, [anchor])
    return world


async def servers_may_start_alone(seed: int) -> World:
    rng = random.Random(seed)
    world = World(rng, [1, *rng.choices((0, 1), k=3)])

    def is_dispensable(machine: Machine) -> bool:
        return not machine.cluster or any(each.cluster and each.task for each in world.machines if each is not machine)

    await world.disturb(is_dispensable, is_dispensable, world.machines)
    assert world.clusters, f"seed {seed}"
    return world


@pytest.mark.parametrize("scenario", [no_disk_is_lost, few_servers_are_outside, all_see_one_server, servers_may_start_alone])
def test_no_order_of_events_starts_two_clusters(scenario: Callable[[int], Any]) -> None:
    counts = {seed: len(run(scenario(seed)).clusters) for seed in SEEDS}
    assert [seed for seed, count in counts.items() if count > 1] == []
    assert sum(counts.values()) > len(SEEDS) / 2  # a disk that is lost during the promises blocks the bootstrap


@in_virtual_time
async def test_two_isolated_groups_violate_the_assumptions_and_start_two_clusters() -> None:
    world = World(random.Random(0), [3, 0, 0, 3, 0, 0])
    await asyncio.gather(world.connect(world.machines[:3]), world.connect(world.machines[3:]))
    assert len(world.clusters) == 2


@pytest.mark.parametrize(
    ("expects", "last_level", "reason"),
    [
        ([3, 0], COMMAND_LEVEL, "found 2 of 3 servers: s0, s1"),
        ([3, 2, 0], COMMAND_LEVEL, "the servers disagree on -bootstrap-expect"),
        ([0, 0, 0], COMMAND_LEVEL, "no known server has a cluster or can start one (s0, s1, s2)"),
        ([3, 0, 0], 8, "server s2 runs a rostra before 0.12"),
        ([2, 2, 0], 8, "server s2 runs a rostra before 0.12"),
    ],
)
@in_virtual_time
async def test_servers_that_cannot_bootstrap_log_the_reason_and_promise_nothing(
    expects: list[int], last_level: int, reason: str, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("INFO", "rostra.consensus")
    world = World(random.Random(0), expects)
    world.machines[-1].level = last_level
    await world.connect(world.machines)
    assert not any(each.promises.promised for each in world.machines)
    assert 1 <= caplog.text.count(reason) <= len(expects)


@pytest.mark.parametrize(("expects", "clusters"), [([2, 0], 0), ([2, 2, 0], 1)])
@in_virtual_time
async def test_an_admitted_server_neither_counts_for_a_bootstrap_nor_blocks_it(expects: list[int], clusters: int) -> None:
    world = World(random.Random(0), expects)
    last = world.machines[-1]
    last.servicer = RaftServicer(last.consensus, last.identity, Promises(last.consensus, None, 0, was_admitted=True), AsyncMock())
    await world.connect(world.machines)
    assert len(world.clusters) == clusters


@pytest.mark.parametrize("seed", range(12))
@pytest.mark.parametrize("has_new_name", [False, True])
@in_virtual_time
async def test_a_server_that_is_re_created_while_gossip_lists_the_former_one_delays_the_bootstrap(seed: int, *, has_new_name: bool) -> None:
    world = World(random.Random(seed), [3, 3, 3])
    first, second, third = world.machines
    former = Server(second.identity.id, "former" if has_new_name else second.name, second.name, 3)
    second.lose_disk()
    group = [first, second] if has_new_name else world.machines
    for machine in group:
        if has_new_name or machine is not second:
            machine.sees = group if has_new_name else [first, third]
            machine.others = lambda machine=machine: sorted([*Machine.others(machine), former])
        machine.start()
    await asyncio.sleep(5)
    assert not any(each.promises.promised for each in world.machines)
    for machine in group:
        machine.gossip.others = partial(Machine.others, machine)
    await world.connect(world.machines)
    (configuration,) = world.clusters.values()
    assert configuration.voters == {each.consensus.core.id for each in world.machines}


@in_virtual_time
async def test_a_server_that_is_re_created_between_its_status_and_the_first_promise_blocks_nothing() -> None:
    world = World(random.Random(0), [3, 3, 3])
    last = max(world.machines, key=lambda each: each.identity.id)

    async def call(address: str, method: Callable[[Machine], Awaitable[Any]]) -> Any:
        response = await World.call(world, address, method)
        if method is Machine.status and address == last.name and len(world.disks) == 3:
            last.lose_disk()
            last.start()
        return response

    world.call = call
    await world.connect(world.machines)
    assert len(world.clusters) == 1


@in_virtual_time
async def test_a_single_server_starts_no_cluster_while_its_gossip_is_silent():
    world = World(random.Random(0), [1])
    [server] = world.machines
    server.start()
    server.gossip.is_current = False
    await asyncio.sleep(60)
    assert not server.consensus.core.cluster_id
    server.gossip.is_current = True
    await server.task
    assert server.consensus.core.cluster_id
