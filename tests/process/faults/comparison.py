"""After the faults have ended: asks every living agent over DNS and HTTP, until all say what really runs and what was really stored."""

import asyncio
import contextlib
import re
from collections.abc import Awaitable, Callable, Generator, Sequence
from typing import Final

from tests.support.pressure import extra_s

from ..harness.http import Json
from . import checks, truth
from .access import SERVICE
from .agent import Agent
from .calls import Calls, Response
from .checks import VALID, WRONG_S
from .fleet import SPARE, Fleet
from .history import History, Kind
from .load import FLOODED, LARGE, PAST, REGISTERS, STATUS_S, TOKEN_USES, Load
from .locks import KEPT, holder_in

NAME_IN_USE: Final = re.compile("is in use by a (live node|node that may still be running)")
"""The servers' refusal of an intruder."""
LIMIT_S: Final = 45.0
WORK_S: Final = 15.0
"""The part of a limit that needs the CPU. A missing node has the other 30 s to become critical."""
AFTER_SPLIT_LIMIT_S: Final = 120.0
"""Members that took each other for dead try again only every 30 s, and each time one at random."""
WELL_LIMIT_S: Final = 90.0
"""A trouble may show for a minute after its cause is gone."""
WATCH_ON_S: Final = 6 * STATUS_S
PAUSE_S: Final = 1.0
SHOWN: Final = 4
"""Differences of each agent in a message."""


class Untrue(AssertionError):
    """An agent still did not respond correctly when the time was over."""


class Comparison:
    """The load goes on meanwhile."""

    def __init__(self, fleet: Fleet, history: History, calls: Calls, load: Load) -> None:
        self._fleet = fleet
        self._history = history
        self._calls = calls
        self._load = load
        self._tokens_since_s = self._began_s = 0.0
        self._disabled: list[Agent] = []
        """Servers that run and cannot do their work. They are not asked, and need no vote."""
        self._unreachable: list[Agent] = []
        """Those of them that the other agents must take for dead."""

    @contextlib.contextmanager
    def without(self, server: Agent, *, is_reachable: bool) -> Generator[None]:
        """The other agents must be right although this server cannot do its work."""
        self._disabled, self._unreachable = [server], [] if is_reachable else [server]
        yield
        self._disabled, self._unreachable = [], []

    @property
    def _asked(self) -> list[Agent]:
        return [agent for agent in self._fleet.everywhere if agent.is_on and agent not in self._disabled]

    async def until_true(self, limit_s: float = LIMIT_S) -> str:
        """Returns the difference that was seen last, if any. Raises ``Untrue`` after ``limit_s``, which is longer on an overrun machine."""
        began, more_s, wanting = self._history.now_s(), 0.0, ""
        self._began_s = began
        for part in (self._what_runs, self._what_is_stored):
            while found := await self._differences(part):
                wanting, more_s = found[0], max(more_s, extra_s(WORK_S))
                if (waited_s := self._history.now_s() - began) > limit_s + more_s:
                    await self._watch_on(part)
                    found += await self._differences(self._what_is_stored) if part == self._what_runs else []
                    off = " ".join(agent.name for agent in self._fleet.all if not agent.is_on) or "none"
                    raise Untrue("\n  ".join([f"not true after {waited_s:.0f} s (limit {limit_s:.0f} s, machines off: {off})", *found]))
                await asyncio.sleep(PAUSE_S)
        if self._asked == self._fleet.everywhere:
            self._tokens_since_s = began
        return wanting

    async def until_well(self) -> None:
        """For a cluster in which nothing is wrong. A status that never says so could not be caught at a false claim. Raises ``Untrue``."""
        began, agents = self._history.now_s(), self._fleet.everywhere
        while True:
            said = await asyncio.gather(*map(self._calls.status, agents))
            if not (found := [f"at {agent.name}: {text}" for agent, text in zip(agents, said, strict=True) if text != truth.WELL]):
                return
            if (waited_s := self._history.now_s() - began) > WELL_LIMIT_S + extra_s(WORK_S):
                raise Untrue("\n  ".join([f"the status is not well after {waited_s:.0f} s, although nothing is wrong", *found]))
            await asyncio.sleep(PAUSE_S)

    async def beside_intruder(self, original: Agent, seconds: float) -> None:
        """Records each moment at which the catalog has other instances than before, for so long after the intruder has begun to answer."""
        fleet, history = self._fleet, self._history
        assert fleet.intruder is not None
        others = {client.node.lower() for client in fleet.clients if client is not original}
        ports = [instance.partition(":") for instance in fleet.services.deployed]
        right = sorted(
            truth.instance_at(original.node, int(port), original.host.address) for name, _, port in ports if name == original.name
        )
        until_s = history.now_s() + seconds + extra_s(WORK_S) + WORK_S
        while (began := history.now_s()) < until_s:
            response = await self._calls.ask(fleet.intruder, "GET", "/v1/agent/members", within_s=PAUSE_S)
            if response.status or NAME_IN_USE.search(fleet.intruder.output):  # a secure cluster lets it wait with closed ports
                until_s = min(until_s, began + seconds)
            if not (response := await self._get(original, f"/v1/health/service/{SERVICE}")).problem:
                seen = truth.instances_in(entry for entry in response.body if entry["Node"]["Node"].lower() not in others)
                found = checks.differences(original.name, {"its instances": {" ".join(right)}}, {"its instances": seen})
                self._calls.note(Kind.INTRUSION, original, SERVICE, began, "".join(found))
            await asyncio.sleep(PAUSE_S / 2)

    async def _watch_on(self, part: Callable[[Agent], Awaitable[Sequence[str]]]) -> None:
        """The run has failed. It goes on until the status had to show that, and was asked some times more."""
        until_s = self._history.now_s() + max(0.0, WRONG_S - LIMIT_S) + WATCH_ON_S
        while await self._differences(part) and self._history.now_s() < until_s:  # noqa: ASYNC110 - nothing to await
            await asyncio.sleep(PAUSE_S)

    async def catalogs(self) -> dict[str, set[str]]:
        """The names of all nodes, as each living agent has them."""
        responses = {agent.name: await self._get(agent, "/v1/catalog/nodes") for agent in self._asked}
        assert not any(response.problem for response in responses.values()), {
            name: response.problem for name, response in responses.items()
        }
        return {name: {node["Node"] for node in response.body} for name, response in responses.items()}

    async def unequal_histories(self) -> list[str]:
        """Compares each server's own history of keys with the leader's. Nobody may write these keys any more."""
        until_s, path = self._history.now_s() + WORK_S + extra_s(WORK_S), f"/v1/kv-history/{PAST}?recurse"
        servers = [server for server in self._fleet.servers if server.is_on]
        while True:
            right, *own = await asyncio.gather(self._get(servers[0], path), *(self._get(each, f"{path}&stale") for each in servers))
            found = [f"{each.name} has {seen}, not {right}" for each, seen in zip(servers, own, strict=True) if seen.body != right.body]
            found += [] if right.body and right.body["Versions"] else [f"there are no versions: {right}"]
            if not found or self._history.now_s() > until_s:
                return found
            await asyncio.sleep(PAUSE_S)

    async def _differences(self, part: Callable[[Agent], Awaitable[Sequence[str]]]) -> list[str]:
        for machine in (*self._fleet.machines, *self._fleet.far):
            machine.supervise()
        began, agents = self._history.now_s(), self._asked
        found = await asyncio.gather(*map(part, agents))
        for agent, lines in zip(agents, found, strict=True):
            self._calls.note(Kind.COMPARISON, agent, agent.name, began, lines[0] if lines else "")
        return [line for lines in found for line in lines[:SHOWN]]

    async def _what_runs(self, agent: Agent) -> list[str]:
        fleet, health = self._fleet, f"/v1/health/service/{SERVICE}"
        addresses = {each.name: each.host.address for each in fleet.all}
        servers = [each.name for each in fleet.servers]
        off = [each.name for each in fleet.all if not each.is_on or each in self._unreachable]
        names = {each.name: each.node for each in fleet.all}
        services = fleet.services
        expected = truth.Truth(addresses, servers, off, services.deployed, services.failing, names, services.orphaned).expected()
        for server in self._disabled:
            expected.pop(f"server {server.name}", None)
        paths = (f"{health}?passing", f"{health}?passing&stale", health, "/v1/catalog/nodes", "/v1/health/state/any", f"/v1/kv/{KEPT}")
        passing, stale, listed, nodes, states, lock, members, raft = await asyncio.gather(
            *(self._get(agent, path) for path in paths),
            self._get(agent, "/v1/agent/members", "operator", is_local=True),
            self._get(agent, "/v1/operator/raft/configuration", "operator"),
        )
        seen = {
            "living members": _shown(members, lambda body: truth.members_in(body, fleet.lan.hosts[SPARE].address)),
            "passing nodes": _shown(states, truth.passing_in),
            "instances in DNS": "".join(await self._calls.look_up(agent, "SRV")),
            "addresses in DNS": "".join(await self._calls.look_up(agent, "A")),
            "passing instances": _shown(passing, truth.instances_in),
            "passing instances, stale": _shown(stale, truth.instances_in),
            "all instances": _shown(listed, truth.names_in),
            "the holder of the lock": lock.problem or holder_in(lock)[0],
        }
        problem = nodes.problem or states.problem
        seen |= {f"node {machine}": problem or truth.state_in(nodes.body, states.body, node) for machine, node in names.items()}
        voters = [] if raft.problem else [server["Node"].lower() for server in raft.body["Servers"] if server["Voter"]]
        seen |= {f"server {each}": raft.problem or ("votes" if names[each].lower() in voters else "has no vote") for each in servers}
        if agent.is_far:
            expected["living members"] = {truth.members_at({each.node: each.host.address for each in fleet.far})}
        return checks.differences(agent.name, expected, seen)

    async def _what_is_stored(self, agent: Agent) -> list[str]:
        """A stale read shows whether the agent's own copy has caught up. Only servers have a copy of the keys."""
        asked_s = self._history.now_s()
        nodes = await self._get(agent, "/v1/catalog/nodes")
        if nodes.problem:
            return checks.differences(agent.name, {"the nodes": {"a list"}}, {"the nodes": nodes.problem})
        seen, subjects, ways = {}, {}, [(Kind.READ, ""), (Kind.STALE_READ, "?stale")]
        for register in (*REGISTERS, *LARGE, *FLOODED):
            for kind, query in ways if register in REGISTERS else [ways[agent in self._fleet.servers]]:
                call, _ = await self._calls.read(kind, agent, register, query)
                subjects[register + query], seen[register + query] = register, call.problem or call.value
        changed = {call.subject for call in self._history.of(Kind.TOKEN) if call.ended_s > self._tokens_since_s}
        for token in sorted(changed | set(self._load.tokens)):
            for path in TOKEN_USES:
                response = await self._get(agent, path, token, is_local=True)
                subjects[f"{token} for {path}"], seen[f"{token} for {path}"] = token, _validity(response)
        seen["a key without a token"] = _validity(await self._get(agent, TOKEN_USES[-1], ""))
        seen["a write"] = (await self._calls.ask(agent, "PUT", f"/v1/kv/written-at/{agent.name}")).problem or "done"
        seen["the lock delay"] = "goes on" if self._load.timers.delayed_since_s < self._began_s else "has ended"
        possible = checks.possible_values(self._history, asked_s)
        expected = {"a write": {"done"}, "a key without a token": {"" if self._fleet.has_acl else VALID}, "the lock delay": {"has ended"}}
        expected |= {label: possible[name] for label, name in subjects.items()}
        lost = checks.nothing_acknowledged_is_lost(self._history, {agent.name: {node["Node"] for node in nodes.body}}, asked_s)
        return checks.differences(agent.name, expected, seen) + lost

    async def _get(self, agent: Agent, path: str, token: str = "load", *, is_local: bool = False) -> Response:
        return await self._calls.ask(agent, "GET", path, token, is_local=is_local)


def _shown(response: Response, show: Callable[[Json], str]) -> str:
    return response.problem or show(response.body)


def _validity(response: Response) -> str:
    """The empty text for a token that is refused."""
    return {200: VALID, 404: VALID, 403: ""}.get(response.status, response.problem)
