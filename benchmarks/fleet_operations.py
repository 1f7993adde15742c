"""What the fleet asks: one kind of request for each row, and the mix.

- mixed workload: 40 % DNS, 15 % health reads, 20 % KV reads, 5 % prefix reads, 6 % session renewals, 2 % instance updates, and 4 % each
  of TTL updates, KV writes and transactions. 400 blocking queries are open. Unmeasured writes release them afterwards, because Consul
  retains the queries of disconnected clients.
- mixed workload, warm: 811 µs | 1,410 µs | 0.58 (0.18 to 0.74) | 15
"""

import base64
import bisect
import itertools
import random
from collections.abc import Callable, Iterator, Sequence
from functools import cache
from typing import Any, Final, NamedTuple

import fleet_data as data
from fleet_data import NODES, TEAMS, TTL_CHECKS
from fleet_load import Dns, Http, Request

AGENTS: Final = ("Go-http-client/1.1", "python-requests/2.32.3", "okhttp/4.12.0", "curl/8.5.0")


@cache
def _zipf_sums(count: int) -> list[float]:
    return list(itertools.accumulate(1 / rank for rank in range(1, count + 1)))


class Names(NamedTuple):
    """The numbers of the services, keys and directories that the next requests ask for. A directory has the number of its first key."""

    services: Iterator[int]
    keys: Iterator[int]
    directories: Iterator[int]


class Traffic:
    """Draws requests, each with its own trace header. ``sessions`` exist in the cluster.

    Tokens, and names unless ``names`` gives them, follow Zipf's law. With ``uniform``, all are equally likely.
    """

    def __init__(
        self, seed: int, sessions: Sequence[str], *, uniform: bool = False, tokens: bool = True, names: Names | None = None
    ) -> None:
        self.rng = random.Random(seed)
        self._sessions = sessions
        self._uniform = uniform
        self._tokens = tokens
        self._version = itertools.count(seed * 1_000_000 + 1)
        self.names = names or self.drawn_names(data.SERVICES, data.KEYS, data.KEYS // 10)

    def draw(self, count: int) -> int:
        if self._uniform:
            return self.rng.randrange(count)
        sums = _zipf_sums(count)
        return bisect.bisect(sums, self.rng.random() * sums[-1])

    def drawn_names(self, services: int, keys: int, directories: int) -> Names:
        """Endless draws among the first so many of each kind."""
        return Names(*(map(self.draw, itertools.repeat(count)) for count in (services, keys, directories)))

    def http(self, method: str, target: str, body: Any = b"", *expected: bytes, team: int | None = None, token: int | None = None) -> Http:
        """With the number of a token, or with any token of ``team``."""
        if token is None:
            token = self.draw(data.TOKENS) if team is None else self.draw(data.TOKENS // TEAMS) * TEAMS + team
        trace = f"00-{self.rng.getrandbits(128):032x}-{self.rng.getrandbits(64):016x}-01"
        headers = f"User-Agent: {self.rng.choice(AGENTS)}\r\ntraceparent: {trace}\r\n"
        return data.http(method, target, body, *expected, token=data.token(token) if self._tokens else "", headers=headers)

    def dns(self, number: int | None = None) -> Dns:
        number = next(self.names.services) if number is None else number
        return Dns(f"{data.service(number)}.service.consul", data.addresses_of(number))

    def health(self, number: int | None = None, query: str = "", token: int | None = None) -> Http:
        number = next(self.names.services) if number is None else number
        nodes = data.nodes_of(number)
        expected = (f'"Service":"{data.service(number)}"', f'"node-{nodes[0]}"', f'"node-{nodes[-1]}"')
        return self.http("GET", f"/v1/health/service/{data.service(number)}{query}", b"", *map(str.encode, expected), token=token)

    def health_under_change(self) -> Http:
        return self.http("GET", "/v1/health/service/changing", b"", b'"node-99"')

    def new_filter(self) -> Http:
        node = self.rng.randrange(data.LARGE["wide"])
        wanted = f"Service.Meta.number+%3D%3D+%22{node}%22+and+Service.Port+%21%3D+{next(self._version)}"
        return self.http("GET", f"/v1/health/service/wide?filter={wanted}", b"", b'"node-%d"' % node)

    def change_instance(self, name: str = "", number: int | None = None) -> Http:
        """Its check changes between passing and warning, so it stays in all answers."""
        number = next(self.names.services) if number is None else number
        node = self.rng.randrange(data.LARGE[name]) if name else self.rng.choice(data.nodes_of(number))
        check = data.check(name or data.service(number), node, self.rng.choice(("passing", "warning")))["Check"]["Check"]
        body = {"Node": f"node-{node}", "SkipNodeUpdate": True, "Check": check | {"Output": str(next(self._version))}}
        return data.http("PUT", "/v1/catalog/register", body, b"true", token=data.MANAGEMENT if self._tokens else "")

    def read_key(self, number: int | None = None, query: str = "", token: int | None = None) -> Http:
        number = next(self.names.keys) if number is None else number
        name = data.key(number)
        begins = b'"Value":"' + base64.b64encode(name.encode())
        return self.http("GET", f"/v1/kv/{name}{query}", b"", begins, team=number % TEAMS, token=token)

    def list_directory(self) -> Http:
        """Ten keys."""
        number = next(self.names.directories)
        name = data.key(number)
        return self.http("GET", f"/v1/kv/{name.rpartition('/')[0]}/?recurse", b"", name.encode(), team=number % TEAMS)

    def list_team(self, query: str) -> Http:
        """A thousand keys."""
        team = self.draw(TEAMS)
        return self.http("GET", f"/v1/kv/team-{team:02}/?{query}", b"", data.key(data.KEYS - TEAMS + team).encode(), team=team)

    def write_key(self, number: int | None = None) -> Http:
        number = next(self.names.keys) if number is None else number
        return self.http("PUT", f"/v1/kv/{data.key(number)}", data.value(number, next(self._version)), b"true", team=number % TEAMS)

    def read_in_transaction(self) -> Http:
        number = next(self.names.keys)
        name = data.key(number)
        return self.http("PUT", "/v1/txn", [{"KV": {"Verb": "get", "Key": name}}], base64.b64encode(name.encode()), team=number % TEAMS)

    def write_in_transaction(self, count: int = 1) -> Http:
        first = next(self.names.keys)
        team = first % TEAMS
        numbers = [first, *(self.draw(data.KEYS // TEAMS) * TEAMS + team for _ in range(count - 1))]
        operations = [data.set_key(number, next(self._version)) for number in numbers]
        return self.http("PUT", "/v1/txn", operations, data.key(numbers[-1]).encode(), team=team)

    def create_session(self, ttl: str = "24h") -> Http:
        body = {"Node": f"node-{self.rng.randrange(NODES)}", "TTL": ttl, "NodeChecks": [], "Checks": []}
        return self.http("PUT", "/v1/session/create", body, b'"ID"')

    def renew(self) -> Http:
        session = self.rng.choice(self._sessions)
        return self.http("PUT", f"/v1/session/renew/{session}", b"", session.encode())

    def pass_check(self) -> Http:
        return self.http("PUT", f"/v1/agent/check/pass/service:local-{self.rng.randrange(TTL_CHECKS)}")

    def query(self) -> Http:
        number = self.draw(data.QUERIES)
        node = data.nodes_of(data.SERVICES - 3 - 3 * number)[0]
        return self.http("GET", f"/v1/query/query-{number}/execute", b"", b'"node-%d"' % node)

    def status(self) -> Http:
        return self.http("GET", "/v1/status/leader", b"", b'"127.')

    def mix(self) -> Request:
        return self.rng.choices(_KINDS, cum_weights=_SUMS)[0](self)


type Draw = Callable[[Traffic], Request]

MIX: Final[dict[Draw, int]] = {
    Traffic.dns: 40,
    Traffic.health: 15,
    Traffic.read_key: 20,
    Traffic.list_directory: 5,
    Traffic.renew: 6,
    Traffic.pass_check: 4,
    Traffic.write_key: 4,
    Traffic.write_in_transaction: 4,
    Traffic.change_instance: 2,
}
"""Shares in per cent. They are not tuned: a change of them makes all earlier figures incomparable."""
WATCHERS: Final = 200
"""Blocking queries during the mix: this many of services, and as many of keys. The writes of the mix wake them."""
_KINDS: Final = list(MIX)
_SUMS: Final = list(itertools.accumulate(MIX.values()))


def with_gzip(read: Callable[[Traffic], Http]) -> Draw:
    """The same read from a client that accepts a compressed answer, as most do by default."""

    def draw(traffic: Traffic) -> Http:
        request = read(traffic)
        return request._replace(data=request.data.replace(b"\r\n", b"\r\nAccept-Encoding: gzip\r\n", 1))

    return draw


def watched() -> tuple[list[int], list[int]]:
    """The services and the keys of the blocking queries. Popular ones have several."""
    names = Traffic(1, ()).names
    return list(itertools.islice(names.services, WATCHERS)), list(itertools.islice(names.keys, WATCHERS))


def unasked_names() -> Names:
    """Each name once, in a fixed order, for the cold rows of one cluster.

    The services are those after the first set. No key is in one of the directories, is watched, or was read to introduce a token.
    """
    directories, taken = data.KEYS // 10, {*range(TEAMS), *watched()[1]}
    listed = set(range(directories // 2, directories)) - {key % directories for key in taken}
    kinds = (
        list(range(data.SERVICES, data.SERVICE_SETS * data.SERVICES)),
        [key for key in range(data.KEYS) if key % directories < directories // 2 and key not in taken],
        sorted(listed),
    )
    for numbers in kinds:
        random.Random(1).shuffle(numbers)
    return Names(*map(iter, kinds))
