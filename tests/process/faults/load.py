"""A steady load on every agent: registrations, writes and reads of a few registers, large values, watches that move between agents,
look-ups in DNS, tokens that come and go, locks, programs that depend on time, and status requests."""

import asyncio
import itertools
import random
from collections.abc import AsyncGenerator, Collection, Sequence
from contextlib import asynccontextmanager
from typing import Final

from . import access
from .agent import Agent
from .calls import AFTER_FAILURE_S, KEYS, Calls
from .checks import VALID
from .fleet import Fleet
from .history import History, Kind
from .locks import HOLDS_S, Contender
from .timers import Timers
from .values import SIZE_MAX, value_of

REGISTERS: Final = tuple(f"register-{number}" for number in range(4))
LARGE: Final = tuple(f"{KEYS}{number}" for number in range(6))
FLOODED: Final = (f"{KEYS}flooded-0", f"{KEYS}flooded-1")
PAST: Final = "past/"
"""The keys with a history."""
SIZES: Final = (10_000, 30_000, 100_000, 200_000, 400_000, SIZE_MAX)
TOKENS: Final = 2
"""So many stay valid; the oldest is deleted when there are more."""
TOKEN_USES: Final = (f"/v1/health/service/{access.SERVICE}", "/v1/kv/none")
"""An agent answers the first from its own view, with the permissions that it remembers. It asks a server for the second."""
WATCH_S: Final = 600
STATUS_S: Final = 4.0


class Load:
    """Whom it asks follows ``favourites``: half of all calls go there, where there are any. ``pause_s`` is between two reads."""

    def __init__(self, fleet: Fleet, history: History, calls: Calls, rng: random.Random, pause_s: float) -> None:
        self._fleet = fleet
        self._history = history
        self._calls = calls
        self._rng = rng
        self._pause_s = pause_s
        self.favourites: Sequence[Agent] = ()
        self.tokens: list[str] = []
        """The names of those that were made and not deleted."""
        self.timers = Timers(calls, history, self._choose)
        self._numbers = itertools.count(1)
        self._watched: dict[str, str] = {}
        self._news = asyncio.Event()

    @asynccontextmanager
    async def running(self) -> AsyncGenerator[Load]:
        """From entering to leaving."""
        writing = [self._register(), self._register(), self._store(), self._renew_tokens(), *map(self._write, REGISTERS)]
        writing += [self._make_history()]
        others = [self._read(), self._read(), self._read(), self._look_up(), self._look_up()]
        others += [Contender(self._calls, self._history, client, lock).run() for client in self._fleet.clients for lock in HOLDS_S]
        others += [self.timers.pass_locks(), self.timers.renew_a_session(self._fleet.serving)]
        others += [self.timers.use_dated_tokens()] if self._fleet.has_acl else []
        others += map(self._ask_for_status, self._fleet.everywhere)
        async with asyncio.TaskGroup() as self._tasks:
            self._writers = [self._tasks.create_task(each) for each in writing]
            self._watchers = [self._tasks.create_task(self._watch(name)) for name in REGISTERS]
            rest = [self._tasks.create_task(each) for each in others]
            try:
                yield self
            finally:
                await _end([*self._writers, *self._watchers, *rest])

    async def watch_anew(self) -> None:
        """Watchers forget their indexes, as they must after storage was put back: a watch with an index of the future waits for it."""
        await _end(self._watchers)
        self._watchers = [self._tasks.create_task(self._watch(name)) for name in REGISTERS]

    async def write_last(self) -> None:
        """Ends all writing with one more acknowledged write to each register, and returns when every watcher has seen it."""
        self.favourites = ()
        await _end(self._writers)
        await self.renew_token()
        for register in REGISTERS:
            while not await self._set(register, f"{register}/last"):
                pass
        while self.unwatched:
            self._news.clear()
            await self._news.wait()

    @property
    def unwatched(self) -> list[str]:
        """The registers whose watchers have not seen the last write."""
        return [register for register in REGISTERS if self._watched.get(register) != f"{register}/last"]

    async def flood(self, size_bytes: int, within_s: float) -> None:
        """Rewrites two keys with large values, without a pause, until so many bytes are acknowledged or the time is over."""
        until = self._history.now_s() + within_s

        async def rewrite(key: str) -> None:
            nonlocal size_bytes
            while size_bytes > 0 and self._history.now_s() < until:
                size = self._rng.choice(SIZES[-2:])
                if await self._put_value(self._rng.choice(self._fleet.living or self._fleet.all), key, size):
                    size_bytes -= size

        await asyncio.gather(*map(rewrite, FLOODED))

    async def register_at(self, agent: Agent) -> bool:
        """Adds a node that is never taken away again. Returns whether that was acknowledged."""
        number = next(self._numbers)
        node = f"kept-{number}"
        body = {"Node": node, "Address": "192.0.2.1", "Service": {"Service": f"service-{number % 7}", "Port": 1 + number % 60_000}}
        return await self._calls.change(Kind.REGISTER, agent, node, node, "/v1/catalog/register", body=body)

    async def renew_token(self) -> None:
        """Makes a token and uses it at every agent, so that each remembers its permissions. Deletes the oldest one."""
        if not self._fleet.has_acl:
            return
        name, change = f"token-{next(self._numbers)}", self._calls.change
        if await change(Kind.TOKEN, self._choose(), name, VALID, "/v1/acl/token", token="operator", body=access.token(name)):
            self.tokens.append(name)
            agents = (*self._fleet.living, *self._fleet.far)
            await asyncio.gather(*(self._calls.ask(agent, "GET", path, name, is_local=True) for agent in agents for path in TOKEN_USES))
        if len(self.tokens) > TOKENS:
            name = self.tokens.pop(0)
            await change(Kind.TOKEN, self._choose(), name, "", f"/v1/acl/token/{access.accessor_of(name)}", "DELETE", token="operator")

    async def churn_tokens(self, agent: Agent, seconds: float) -> None:
        """Tokens with the permissions of the load are used once at the agent and then deleted, while the load reads new names there."""
        until = self._history.now_s() + seconds

        async def come_and_go() -> None:
            while self._history.now_s() < until:
                name, server = f"brief-{next(self._numbers)}", self._rng.choice(self._fleet.servers)
                if (await self._calls.ask(server, "PUT", "/v1/acl/token", "operator", access.token(name))).problem:
                    await asyncio.sleep(AFTER_FAILURE_S)
                    continue
                await self._calls.ask(agent, "GET", TOKEN_USES[0], name)
                await self._calls.ask(server, "DELETE", f"/v1/acl/token/{access.accessor_of(name)}", "operator")

        async def read() -> None:
            while self._history.now_s() < until:
                await self._calls.use(agent, "load", f"/v1/health/service/new-{next(self._numbers)}")
                await asyncio.sleep(0.01)

        await asyncio.gather(come_and_go(), read(), read())

    async def _ask_for_status(self, agent: Agent) -> None:
        while True:
            await asyncio.sleep(STATUS_S)
            if agent.is_on:
                await self._calls.status(agent)

    def _choose(self) -> Agent:
        agents = self.favourites if self.favourites and self._rng.random() < 0.5 else self._fleet.serving
        return self._rng.choice([agent for agent in agents if agent.is_on] or self._fleet.living or agents)

    def _choose_anywhere(self) -> Agent:
        """In either datacenter."""
        agent = self._rng.choice(self._fleet.everywhere)
        return agent if agent.is_far and agent.is_on else self._choose()

    async def _renew_tokens(self) -> None:
        while True:
            await self.renew_token()
            await self._pause(20)

    async def _register(self) -> None:
        while True:
            await self.register_at(self._choose_anywhere())
            await self._pause(4)

    async def _write(self, register: str) -> None:
        """One writer for each register; it reads what it wrote, somewhere else."""
        while True:
            if await self._set(register, f"{register}/{next(self._numbers)}"):
                await self._calls.read(Kind.READ, self._choose_anywhere(), register)
            await self._pause(3)

    async def _set(self, register: str, value: str) -> bool:
        body = {"Node": register, "Address": "192.0.2.2", "NodeMeta": {"value": value}}
        return await self._calls.change(Kind.WRITE, self._choose_anywhere(), register, value, "/v1/catalog/register", body=body)

    async def _store(self) -> None:
        """The one writer of the large values."""
        for key in itertools.cycle(LARGE):
            if await self._put_value(self._choose(), key, self._rng.choice(SIZES)):
                await self._calls.read(Kind.READ, self._choose(), key)
            await self._pause(5)

    async def _make_history(self) -> None:
        """Enables the history again and again, because storage may be put back to a time before it."""
        ask, rng = self._calls.ask, self._rng
        while True:
            await ask(self._choose(), "PUT", f"/v1/operator/kv-history/{PAST}?keep=5", "operator")
            for _ in range(10):
                method, key = rng.choice([*[("PUT", "a"), ("PUT", "b/1"), ("PUT", "b/2")] * 3, ("DELETE", "a"), ("DELETE", "b/?recurse")])
                await ask(self._choose(), method, f"/v1/kv/{PAST}{key}", body=rng.random() if method == "PUT" else b"")
                await self._pause(3)

    async def _put_value(self, agent: Agent, key: str, size: int) -> bool:
        label = f"{key}/{next(self._numbers)}/{size}"
        return await self._calls.change(Kind.WRITE, agent, key, label, f"/v1/kv/{key}", body=value_of(label))

    async def _read(self) -> None:
        while True:
            kind, how = self._rng.choice([(Kind.READ, ""), (Kind.READ, ""), (Kind.READ, "?consistent"), (Kind.STALE_READ, "?stale")])
            await self._calls.read(kind, self._choose_anywhere(), self._rng.choice(REGISTERS), how)
            await self._pause(1)

    async def _watch(self, register: str) -> None:
        """Moves to another agent after every response, and takes its index along."""
        index, limit_s = 0, WATCH_S * 1.2
        while True:
            agent = self._choose_anywhere()
            call, newer = await self._calls.read(Kind.WATCH, agent, register, f"?index={index}&wait={WATCH_S}s", within_s=limit_s)
            if call.is_certain:
                index, self._watched[register] = newer, call.value
                self._news.set()
            else:
                await asyncio.sleep(AFTER_FAILURE_S)

    async def _look_up(self) -> None:
        while True:
            agent, began = self._choose_anywhere(), self._history.now_s()
            found, problem = await self._calls.look_up(agent, "A")
            self._calls.note(Kind.DNS, agent, access.SERVICE, began, found, problem=problem)
            await self._pause(2)

    async def _pause(self, times: int) -> None:
        await asyncio.sleep(self._pause_s * times * self._rng.uniform(0.5, 1.5))


async def _end(tasks: Collection[asyncio.Task[None]]) -> None:
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)
