"""The requests of a fleet, beside Consul: how many one server answers, and what one costs all agents together. ``report.py`` runs them.

Both programs hold the same data (``fleet_data``), and get the same requests (``fleet_operations``) in turn.
"""

from __future__ import annotations

import asyncio
import itertools
import json
import time
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager, nullcontext
from dataclasses import dataclass, field
from functools import partial
from typing import Final

import fleet_data as data
from fleet_cluster import Fleet
from fleet_load import Connection, Door, Http, Request, send_all, watch
from fleet_operations import Draw, Names, Traffic, unasked_names, watched

REST_S: Final = 3.0
CHANGES_A_SECOND: Final = 50
CONNECTIONS: Final = 16
ROUNDS: Final = 3
"""The unasked names last for so many, and DNS from cold needs a server for each."""
WARM_AFTER: Final = 3
"""Requests for a name."""


@dataclass
class Side:
    """A fleet, and what it was asked so far. ``rest`` is the share of a core that it uses without requests."""

    fleet: Fleet
    sessions: list[str] = field(default_factory=list)
    rest: float = 0.0
    unasked: Names = field(default_factory=unasked_names)
    dns_passes: Counter[str] = field(default_factory=Counter)
    seeds: Iterator[int] = field(default_factory=lambda: itertools.count(2))

    def traffic(self, names: Names | None = None, *, uniform: bool = False) -> Traffic:
        return Traffic(next(self.seeds), self.sessions, uniform=uniform, tokens=self.fleet.access, names=names)


async def prepare(side: Side) -> None:
    """Creates a session for each 100 keys, uses each token once, and measures the rest."""
    fleet, traffic = side.fleet, side.traffic()
    creations = (traffic.create_session() for _ in range(data.KEYS // 100))
    await send_all(fleet.door(), creations, CONNECTIONS, lambda answer: side.sessions.append(json.loads(answer.body)["ID"]))
    if fleet.access:  # the agents of a fleet have seen its tokens before
        for door in (fleet.door(), fleet.door(of_leader=True)):
            await send_all(door, (traffic.read_key(token % data.TEAMS, token=token) for token in range(data.TOKENS)), CONNECTIONS)
    shares = []
    for _ in range(3):
        before = fleet.processor_s()
        await asyncio.sleep(REST_S / 3)
        shares.append((fleet.processor_s() - before) / (REST_S / 3))
    side.rest = min(shares)


@asynccontextmanager
async def watchers(side: Side, door: Door) -> AsyncIterator[None]:
    """The blocking queries of the mix. At the end, a change of each watched name answers them. Closing their connections is not enough:
    Consul keeps such queries for minutes, and the writes of later rounds would pay for their answers."""
    traffic, starting, ending = side.traffic(), asyncio.Semaphore(CONNECTIONS), asyncio.Event()
    services, keys = watched()
    async with asyncio.TaskGroup() as group:
        for read, numbers in zip((traffic.health, traffic.read_key), (services, keys), strict=True):
            for number in numbers:
                token = traffic.draw(data.TOKENS // data.TEAMS) * data.TEAMS + number % data.TEAMS
                after = partial(lambda read, number, token, index: read(number, f"?index={index}", token), read, number, token)
                await starting.acquire()
                group.create_task(watch(door, after, starting.release, ending))
        for _ in range(CONNECTIONS):  # until the last ones have their first answer
            await starting.acquire()
        yield
        ending.set()
        writes = [traffic.change_instance(number=number) for number in set(services)] + [traffic.write_key(key) for key in set(keys)]
        await send_all(door, iter(writes), CONNECTIONS)


@asynccontextmanager
async def changes(side: Side, door: Door) -> AsyncIterator[None]:
    """The changes of the large service."""
    async with asyncio.TaskGroup() as group:
        task = group.create_task(_keep_changing(door, side.traffic()))
        yield
        task.cancel()


async def _keep_changing(door: Door, traffic: Traffic) -> None:
    connection, next_at = await Connection.open(door), time.monotonic()
    try:
        while True:
            await connection.ask(traffic.change_instance("changing"))
            next_at += 1 / CHANGES_A_SECOND
            await asyncio.sleep(next_at - time.monotonic())
    finally:
        connection.transport.close()


@dataclass(frozen=True)
class Case:
    """A row. The figure is processor time, or with ``rate`` requests a second. A rate asks the leader, and all else by default the
    client agent."""

    name: str
    draw: Draw
    rate: bool = False
    at_leader: bool = False
    uniform: bool = False
    connections: int = CONNECTIONS
    background: Callable[[Side, Door], AbstractAsyncContextManager[None]] = lambda side, door: nullcontext()

    @property
    def unit(self) -> str:
        return "requests/s" if self.rate else "µs"

    async def warm_up(self, side: Side, seconds: float) -> None:
        """A short round that does not count."""
        await self.sample(side, 0, seconds / 3)

    async def sample(self, side: Side, round_number: int, seconds: float) -> float:
        return await self._measure(side, _for_seconds(seconds, partial(self.draw, self._traffic(side))))

    def _traffic(self, side: Side) -> Traffic:
        return side.traffic(uniform=self.uniform or self.rate)

    async def _measure(self, side: Side, requests: Iterator[Request], door: Door | None = None) -> float:
        door = door or side.fleet.door(of_leader=self.rate or self.at_leader)
        async with self.background(side, door):
            began, used_s = time.monotonic(), side.fleet.processor_s()
            count = await send_all(door, requests, self.connections)
            took_s, used_s = time.monotonic() - began, side.fleet.processor_s() - used_s
        return count / took_s if self.rate else (used_s - side.rest * took_s) / count * 1e6


@dataclass(frozen=True, kw_only=True)
class Cold(Case):
    """Each request has a name that no agent was asked for. A round has ``share`` times as many requests as there are keys."""

    share: float

    async def warm_up(self, side: Side, seconds: float) -> None:
        pass

    async def sample(self, side: Side, round_number: int, seconds: float) -> float:
        return await self._measure(side, iter(self.requests(side)))

    def requests(self, side: Side) -> list[Request]:
        traffic = side.traffic(side.unasked, uniform=self.rate)
        return [self.draw(traffic) for _ in range(round(self.share * data.KEYS))]


@dataclass(frozen=True, kw_only=True)
class EarlyDns(Case):
    """Asks a server for every service of the first set, ``passes`` times, after it was asked ``before`` times. Each round has its own."""

    before: int
    passes: int

    async def warm_up(self, side: Side, seconds: float) -> None:
        pass

    async def sample(self, side: Side, round_number: int, seconds: float) -> float:
        door, traffic = side.fleet.door_at(side.fleet.agents[round_number].host), side.traffic()
        questions = [traffic.dns(number) for number in traffic.rng.sample(range(data.SERVICES), data.SERVICES)]
        await send_all(door, iter(questions * (self.before - side.dns_passes[door.host])), self.connections)
        side.dns_passes[door.host] = self.before + self.passes
        return await self._measure(side, iter(questions * self.passes), door)


@dataclass(frozen=True, kw_only=True)
class Warm(Case):
    """The agent was asked for the known names before, with each of ``reads``. A rate asks only for these; the mix follows Zipf's law."""

    reads: Sequence[Draw]

    async def warm_up(self, side: Side, seconds: float) -> None:
        door = side.fleet.door(of_leader=self.rate)
        for read in self.reads:
            known = _known()
            traffic = side.traffic(Names(*(itertools.cycle(range(count)) for count in known)), uniform=True)
            count = known[0] if read in (Traffic.dns, Traffic.health) else known[1]
            await send_all(door, map(read, itertools.repeat(traffic, WARM_AFTER * count)), self.connections)
        await super().warm_up(side, seconds)

    def _traffic(self, side: Side) -> Traffic:
        traffic = super()._traffic(side)
        if self.rate:
            traffic.names = traffic.drawn_names(*_known())
        return traffic


def _known() -> tuple[int, int, int]:
    """The numbers of services, keys and folders."""
    return data.SERVICES, data.KEYS // 100, data.KEYS // 100


def _for_seconds(seconds: float, draw: Callable[[], Request]) -> Iterator[Request]:
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        yield draw()


def _alone(request: Http, *, secure: bool = False) -> Http:
    return request._replace(alone=True, secure=secure)


def _on_new_connection(traffic: Traffic) -> Http:
    return _alone(traffic.read_key())


CASES: Final[Sequence[Case]] = (  # the cold ones first: the others ask for any name
    EarlyDns("DNS of 3,000 services, cold", Traffic.dns, rate=True, before=0, passes=1),
    EarlyDns("DNS of 3,000 services, second and third time", Traffic.dns, rate=True, before=1, passes=2),
    Cold("a first DNS question at a server", Traffic.dns, at_leader=True, share=0.008),
    Cold("a first DNS question through a client", Traffic.dns, share=0.008),
    Cold("a first read of health at a server", Traffic.health, at_leader=True, share=0.004),
    Cold("keys, cold", Traffic.read_key, rate=True, share=0.035),
    Cold("lists, cold", Traffic.list_folder, rate=True, share=0.012),
    Cold("keys on new connections, cold", _on_new_connection, rate=True, share=0.014),
    Cold("puts, cold", Traffic.write_key, rate=True, share=0.01),
    Cold("health, cold", Traffic.health, rate=True, share=0.004),
    Cold("the mix, cold", Traffic.mix, background=watchers, share=0.009),
    Case("a lone read", Traffic.read_key, connections=1),
    Case("a lone write", Traffic.write_key, connections=1),
    Case("status", Traffic.status, rate=True),
    Warm("keys, warm", Traffic.read_key, rate=True, reads=[Traffic.read_key]),
    Warm("lists, warm", Traffic.list_folder, rate=True, reads=[Traffic.list_folder]),
    Warm("keys on new connections, warm", _on_new_connection, rate=True, reads=[Traffic.read_key]),
    Warm("puts, warm", Traffic.write_key, rate=True, reads=[Traffic.read_key]),
    Warm("DNS of 3,000 services, warm", Traffic.dns, rate=True, reads=[Traffic.dns]),
    Warm("health, warm", Traffic.health, rate=True, reads=[Traffic.health]),
    Case("DNS of a popular service", lambda traffic: traffic.dns(0), rate=True),
    Case("health of 500 changing instances", Traffic.health_under_change, rate=True, background=changes),
    Warm("the mix, warm", Traffic.mix, background=watchers, reads=[Traffic.read_key, Traffic.list_folder, Traffic.health, Traffic.dns]),
)
MORE: Final[Sequence[Case]] = (
    Case("health of 300, new filters", Traffic.new_filter),
    Case("prepared query", Traffic.query),
    Case("change an instance", Traffic.change_instance),
    Case("pass a TTL check", Traffic.pass_check),
    Case("read a key", Traffic.read_key, uniform=True),
    Case("read a key, new HTTPS connections", lambda traffic: _alone(traffic.read_key(), secure=True)),
    Case("`?recurse`, 1,000 keys", lambda traffic: traffic.list_team("recurse")),
    Case("`?keys`, 1,000 names", lambda traffic: traffic.list_team("keys")),
    Case("write a key", Traffic.write_key),
    Case("transaction, one read", Traffic.read_in_transaction),
    Case("transaction, one write", Traffic.write_in_transaction),
    Case("transaction, 32 writes", lambda traffic: traffic.write_in_transaction(32)),
    Case("renew a session", Traffic.renew),
    Case("create a session", Traffic.create_session),
)
"""Further kinds of requests, without a target."""


async def compare(case: Case, sides: Sequence[Side], seconds: float) -> list[list[float]]:
    """Returns the samples of each side. The sides take turns, and go first in turn."""
    samples: list[list[float]] = [[] for _ in sides]
    await asyncio.gather(*(case.warm_up(side, seconds) for side in sides))
    for number in range(ROUNDS):
        for which in range(len(sides))[:: -1 if number % 2 else 1]:
            samples[which].append(await case.sample(sides[which], number, seconds))
    return samples
