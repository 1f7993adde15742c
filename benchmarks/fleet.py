"""The requests of a fleet, beside Consul: how many one server answers, and what one costs all agents together. ``report.py`` runs them.

Both programs hold the same data (``fleet_data``), and get the same requests (``fleet_operations``) in turn.

- ACLs deny by default, with 5,000 tokens and 100 policies. Each token reads a key and a service before any measurement. The run with ACLs
  covers a subset of the rows.
- Samples last about 0.15 s, or 40 to 700 requests, on 16 established connections. Each HTTP request has a unique trace header. The median
  of short samples excludes infrequent work such as garbage collection, which shows in the ratio's range.
- Throughput (requests/s) is measured at the leader. The rows for the first three DNS queries per name rotate through all servers.
- Server selection. In a cluster this small, rostra's client agent connects to the leader. Consul's picks any server, and a follower adds
  about 50 % to its cost, so it is restarted before each row until it uses the leader. The environment table counts the rows where this
  failed. It can still switch servers during a row.
- Consul's caches are disabled, as by default, except in rows marked ``?cached`` or ``use_cache`` (``dns_config.use_cache``). Cached
  responses can be stale.
- cold, first: Each request names a service, key or prefix that the agent has not served before. The services have one to three instances,
  except for 100 of the 3,000 in the DNS rows.
- warm: The agent has served each of 3,000 services, 1,000 keys and 1,000 ten-key prefixes three times. Throughput rows choose uniformly
  among them.
- KV read, KV prefix read: Concurrent CPU time rows choose uniformly among all keys or prefixes.
- sequential: One request at a time, on one connection. Keys follow a Zipf distribution, so rare keys are still cold.
- isolated: Each write is followed by a 60 ms pause, whose CPU time is included. At higher rates, rostra's leader batches its messages.
- gzip: Requests have ``Accept-Encoding: gzip``, the default of most HTTP clients. Consul then compresses every response.
- repeated health read: Ten services with one to three instances each.
- changing instances: The service receives 50 updates per second.
"""

import asyncio
import itertools
import json
import time
from collections import Counter
from collections.abc import AsyncGenerator, Callable, Iterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager, nullcontext
from dataclasses import dataclass, field
from functools import partial
from typing import Final

import fleet_data as data
from fleet_cluster import Fleet, processor_s
from fleet_load import Connection, Http, Listener, Request, Sender, send_all, senders, watch
from fleet_operations import Draw, Names, Traffic, unasked_names, watched, with_gzip

REST_S: Final = 3.0
MOST_REST: Final = 0.05
"""A fleet that uses a larger share of a core still works on the data that were stored. That must not be taken from its rows."""
SETTLE_S: Final = 60.0
CHANGES_A_SECOND: Final = 50
CONNECTIONS: Final = 16
ROUNDS: Final = 15
"""Pairs of samples in a row. The unasked names last for so many."""
SERVERS: Final = 3
PAUSE_S: Final = 0.06
"""After a lone write. It is longer than the ``max_delay_s`` of rostra's leader, which batches the messages of a quicker series."""
RESTARTS: Final = 12
"""Of Consul's client, until it uses the leader."""
DNS_CACHE: Final = {"dns_config": {"use_cache": True}}
WARM_AFTER: Final = 3
"""Requests for a name."""
_GREETING: Final = data.http("GET", "/v1/status/leader", token="")


@dataclass
class Side:
    """A fleet, and what it was asked so far. ``rest`` is the share of a core that it uses without requests."""

    fleet: Fleet
    sessions: list[str] = field(default_factory=list)
    rest: float = 0.0
    unasked: Names = field(default_factory=unasked_names)
    dns_passes: Counter[int] = field(default_factory=Counter)
    """By round."""
    rows_at_follower: int = 0
    """Rows at whose start the client used a follower."""
    seeds: Iterator[int] = field(default_factory=lambda: itertools.count(2))

    @property
    def is_consul(self) -> bool:
        return self.fleet.name == "consul"

    def traffic(self, names: Names | None = None, *, uniform: bool = False) -> Traffic:
        return Traffic(next(self.seeds), self.sessions, uniform=uniform, tokens=self.fleet.access, names=names)


async def prepare(side: Side) -> None:
    """Creates a session for each 100 keys, passes each TTL check, uses each token, and measures the rest."""
    fleet, traffic = side.fleet, side.traffic()
    creations = (traffic.create_session() for _ in range(data.KEYS // 100))
    await send_all(fleet.listener(), creations, CONNECTIONS, lambda response: side.sessions.append(json.loads(response.body)["ID"]))
    passes = (traffic.http("PUT", f"/v1/agent/check/pass/service:local-{number}") for number in range(data.TTL_CHECKS))
    await send_all(fleet.listener(), passes, CONNECTIONS)  # after a restart, Consul's client has only such checks as passing
    if fleet.access:  # the agents of a fleet have seen its tokens before
        for listener in (fleet.listener(), fleet.listener(of_leader=True)):
            await send_all(listener, (traffic.read_key(token % data.TEAMS, token=token) for token in range(data.TOKENS)), CONNECTIONS)
            reads = (traffic.http("GET", "/v1/health/service/consul", token=token) for token in range(data.TOKENS))
            await send_all(listener, reads, CONNECTIONS)  # at rostra's servers, a key does not introduce its token to the gateway
    await wait_until_idle(side)


async def wait_until_idle(side: Side) -> None:
    """Waits for background work to finish, and records the idle CPU usage."""
    fleet, shares = side.fleet, list[float]()
    while len(shares) < 3 or (min(shares) > MOST_REST and len(shares) < SETTLE_S * 3 / REST_S):
        before = fleet.processor_s()
        await asyncio.sleep(REST_S / 3)
        shares.append((fleet.processor_s() - before) / (REST_S / 3))
    side.rest = min(shares)
    print(f"{fleet.name}: idle after {len(shares)} windows, with {side.rest:.1%} of a core", flush=True)


async def keep_at_leader(side: Side, settings: Mapping[str, object] | None = None) -> None:
    """Restarts Consul's client until it has ``settings`` and uses the leader, as rostra's does in so small a cluster.

    Consul's client takes any server, and another one every few minutes. A follower passes each read on, which costs half as much again.
    """
    if not side.is_consul:
        return
    for _ in range(RESTARTS):
        if side.fleet.client_settings == (settings or {}) and await _uses_leader(side):
            return
        await asyncio.to_thread(side.fleet.restart_client, settings or {})
    side.rows_at_follower += not await _uses_leader(side)


async def _uses_leader(side: Side) -> bool:
    """The server that the client uses answers stale reads itself, so it takes the most CPU time for them."""
    fleet = side.fleet
    read = data.http("GET", f"/v1/kv/{data.key(0)}?stale", token=fleet.agents[0].token)
    before = {agent.host: processor_s(agent) for agent in fleet.agents[:SERVERS]}
    await send_all(fleet.listener(), itertools.repeat(read, 100), 1)
    busiest = max(fleet.agents[:SERVERS], key=lambda agent: processor_s(agent) - before[agent.host])
    return busiest.host == fleet.listener(of_leader=True).host


def turns(count: int, rounds: int = ROUNDS) -> Iterator[tuple[int, int]]:
    """The round and the side of each sample. The sides take turns, and go first in turn."""
    return ((number, which) for number in range(rounds) for which in range(count)[:: -1 if number % 2 else 1])


@asynccontextmanager
async def watchers(side: Side, listener: Listener) -> AsyncGenerator[None]:
    """The blocking queries of the mix. At the end, a change of each watched name answers them. Closing their connections is not enough:
    Consul keeps such queries for minutes, and the writes of later rows would pay for their responses."""
    traffic, starting, ending = side.traffic(), asyncio.Semaphore(CONNECTIONS), asyncio.Event()
    services, keys = watched()
    async with asyncio.TaskGroup() as group:
        for read, numbers in zip((traffic.health, traffic.read_key), (services, keys), strict=True):
            for number in numbers:
                token = traffic.draw(data.TOKENS // data.TEAMS) * data.TEAMS + number % data.TEAMS
                after = partial(lambda read, number, token, index: read(number, f"?index={index}", token), read, number, token)
                await starting.acquire()
                group.create_task(watch(listener, after, starting.release, ending))
        for _ in range(CONNECTIONS):  # until the last ones have their first response
            await starting.acquire()
        yield
        ending.set()
        writes = [traffic.change_instance(number=number) for number in set(services)] + [traffic.write_key(key) for key in set(keys)]
        await send_all(listener, iter(writes), CONNECTIONS)


@asynccontextmanager
async def changes(side: Side, listener: Listener) -> AsyncGenerator[None]:
    """The changes of the large service."""
    async with asyncio.TaskGroup() as group:
        task = group.create_task(_keep_changing(listener, side.traffic()))
        yield
        task.cancel()


async def _keep_changing(listener: Listener, traffic: Traffic) -> None:
    connection, next_at = await Connection.open(listener), time.monotonic()
    try:
        while True:
            await connection.ask(traffic.change_instance("changing"))
            next_at += 1 / CHANGES_A_SECOND
            await asyncio.sleep(next_at - time.monotonic())
    finally:
        connection.transport.close()


@dataclass(frozen=True)
class Case:
    """A row. The figure is CPU time, or with ``rate`` requests a second. A rate asks the leader, and all else by default the
    client agent."""

    name: str
    draw: Draw
    rate: bool = False
    at_leader: bool = False
    uniform: bool = False
    connections: int = CONNECTIONS
    background: Callable[[Side, Listener], AbstractAsyncContextManager[None]] = lambda side, listener: nullcontext()
    """Runs during each sample."""
    is_watched: bool = False
    """Whether the blocking queries of the mix are open during the row."""
    consul_settings: Mapping[str, object] | None = None
    """For Consul's client."""

    @property
    def unit(self) -> str:
        return "requests/s" if self.rate else "µs"

    async def warm_up(self, side: Side, seconds: float) -> None:
        """A short round that does not count."""
        await self.sample(side, 0, seconds)

    async def sample(self, side: Side, round_number: int, seconds: float) -> float:
        return await self._measure(side, _for_seconds(seconds, partial(self.draw, self._traffic(side))))

    def _traffic(self, side: Side) -> Traffic:
        return side.traffic(uniform=self.uniform or self.rate)

    async def _measure(self, side: Side, requests: Iterator[Request], listener: Listener | None = None) -> float:
        listener = listener or side.fleet.listener(of_leader=self.rate or self.at_leader)
        async with self.background(side, listener), senders(listener, self.connections) as opened:
            await asyncio.gather(*(sender.ask(_GREETING) for sender in opened))  # the agent has accepted each connection
            began, used_s = time.monotonic(), side.fleet.processor_s()
            count = sum(await asyncio.gather(*(self._send(sender, requests) for sender in opened)))
            took_s, used_s = time.monotonic() - began, side.fleet.processor_s() - used_s
        return count / took_s if self.rate else (used_s - side.rest * took_s) / count * 1e6

    async def _send(self, sender: Sender, requests: Iterator[Request]) -> int:
        return await sender.send(requests)


@dataclass(frozen=True)
class Paused(Case):
    """A pause follows each request, and belongs to its CPU time."""

    async def _send(self, sender: Sender, requests: Iterator[Request]) -> int:
        count = 0
        for request in requests:
            count += 1
            await sender.ask(request)
            await asyncio.sleep(PAUSE_S)
        return count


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
    """Asks a server for services of the first set, ``passes`` times, after it was asked ``before`` times.

    The rounds take the servers in turn, and divide the services so that each server is asked for all.
    """

    before: int
    passes: int

    async def warm_up(self, side: Side, seconds: float) -> None:
        pass

    async def sample(self, side: Side, round_number: int, seconds: float) -> float:
        part, server = divmod(round_number, SERVERS)
        listener, traffic = side.fleet.listener_at(side.fleet.agents[server].host), side.traffic()
        questions = [traffic.dns(number) for number in range(part, data.SERVICES, ROUNDS // SERVERS)]
        traffic.rng.shuffle(questions)
        await send_all(listener, iter(questions * (self.before - side.dns_passes[round_number])), self.connections)
        side.dns_passes[round_number] = self.before + self.passes
        return await self._measure(side, iter(questions * self.passes), listener)


@dataclass(frozen=True, kw_only=True)
class Warm(Case):
    """The agent was asked for the known names before, with each of ``reads``. A rate asks only for these; the mix follows Zipf's law."""

    reads: Sequence[Draw]

    async def warm_up(self, side: Side, seconds: float) -> None:
        listener = side.fleet.listener(of_leader=self.rate)
        for read in self.reads:
            known = _known()
            traffic = side.traffic(Names(*(itertools.cycle(range(count)) for count in known)), uniform=True)
            count = known[0] if read in (Traffic.dns, Traffic.health) else known[1]
            await send_all(listener, map(read, itertools.repeat(traffic, WARM_AFTER * count)), self.connections)
        await super().warm_up(side, seconds)

    def _traffic(self, side: Side) -> Traffic:
        traffic = super()._traffic(side)
        if self.rate:
            traffic.names = traffic.drawn_names(*_known())
        return traffic


def _known() -> tuple[int, int, int]:
    """The numbers of services, keys and directories."""
    return data.SERVICES, data.KEYS // 100, data.KEYS // 100


def _for_seconds(seconds: float, draw: Callable[[], Request]) -> Iterator[Request]:
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        yield draw()


def _alone(request: Http, *, secure: bool = False) -> Http:
    return request._replace(alone=True, secure=secure)


def _on_new_connection(traffic: Traffic) -> Http:
    return _alone(traffic.read_key())


def _repeated_health(traffic: Traffic) -> Http:
    """Ten services with one to three instances, as in the rows of first reads."""
    return traffic.health(100 + traffic.rng.randrange(10))


CASES: Final[Sequence[Case]] = (  # the cold ones first: the others ask for any name
    EarlyDns("DNS, 3,000 services, cold", Traffic.dns, rate=True, before=0, passes=1),
    EarlyDns("DNS, 3,000 services, second and third query", Traffic.dns, rate=True, before=1, passes=2),
    Cold("first DNS query, server", Traffic.dns, at_leader=True, share=0.0013),
    Cold("first DNS query, via client", Traffic.dns, share=0.0012),
    Cold("first health read, server", Traffic.health, at_leader=True, share=0.0014),
    Cold("first health read, server, gzip", with_gzip(Traffic.health), at_leader=True, share=0.001),
    Cold("first health read, via client", Traffic.health, share=0.0012),
    Cold("first health read, via client, sequential", Traffic.health, connections=1, share=0.0004),
    Cold("KV reads, cold", Traffic.read_key, rate=True, share=0.007),
    Cold("KV prefix reads, cold", Traffic.list_directory, rate=True, share=0.0028),
    Cold("KV reads, new connections, cold", _on_new_connection, rate=True, share=0.003),
    Cold("KV writes, cold", Traffic.write_key, rate=True, share=0.0015),
    Cold("mixed workload, cold", Traffic.mix, is_watched=True, share=0.002),
    Case("KV read, server", Traffic.read_key, at_leader=True, uniform=True),
    Case("KV read, server, gzip", with_gzip(Traffic.read_key), at_leader=True, uniform=True),
    Case("KV prefix read, server", Traffic.list_directory, at_leader=True, uniform=True),
    Case("KV prefix read, server, gzip", with_gzip(Traffic.list_directory), at_leader=True, uniform=True),
    Case("KV read, via client", Traffic.read_key, uniform=True),
    Case("KV read, via client, gzip", with_gzip(Traffic.read_key), uniform=True),
    Case("repeated health read, server", _repeated_health, at_leader=True),
    Case("KV read, via client, sequential", Traffic.read_key, connections=1),
    Paused("KV write, via client, isolated", Traffic.write_key, connections=1),
    Case("KV write, via client, sequential", Traffic.write_key, connections=1),
    Case("health, hot service, via client", lambda traffic: traffic.health(0, token=0)),
    Case("health, hot service, via client, `?cached`", lambda traffic: traffic.health(0, "?cached", token=0)),
    Case("DNS, hot service, via client", lambda traffic: traffic.dns(0)),
    Case("DNS, hot service, via client, `use_cache`", lambda traffic: traffic.dns(0), consul_settings=DNS_CACHE),
    Case("leader status", Traffic.status, rate=True),
    Warm("KV reads, warm", Traffic.read_key, rate=True, reads=[Traffic.read_key]),
    Warm("KV prefix reads, warm", Traffic.list_directory, rate=True, reads=[Traffic.list_directory]),
    Warm("KV reads, new connections, warm", _on_new_connection, rate=True, reads=[Traffic.read_key]),
    Warm("KV writes, warm", Traffic.write_key, rate=True, reads=[Traffic.read_key]),
    Warm("DNS, 3,000 services, warm", Traffic.dns, rate=True, reads=[Traffic.dns]),
    Warm("health reads, warm", Traffic.health, rate=True, reads=[Traffic.health]),
    Case("DNS, hot service", lambda traffic: traffic.dns(0), rate=True),
    Case("health, 500 changing instances", Traffic.health_under_change, rate=True, background=changes),
    Warm(
        "mixed workload, warm", Traffic.mix, is_watched=True, reads=[Traffic.read_key, Traffic.list_directory, Traffic.health, Traffic.dns]
    ),
)
MORE: Final[Sequence[Case]] = (
    Case("health, 300 instances, unique filters", Traffic.new_filter),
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
    """Returns the samples of each side."""
    samples: list[list[float]] = [[] for _ in sides]
    async with AsyncExitStack() as stack:
        for side in sides:
            if not (case.rate or case.at_leader):
                await keep_at_leader(side, case.consul_settings)
        await asyncio.gather(*(case.warm_up(side, seconds) for side in sides))
        for side in sides if case.is_watched else ():
            await stack.enter_async_context(watchers(side, side.fleet.listener()))
        for number, which in turns(len(sides)):
            samples[which].append(await case.sample(sides[which], number, seconds))
    return samples
