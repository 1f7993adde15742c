"""Sessions, keys and TTL checks as an agent keeps them, on a virtual clock and without sockets. Tests sweep the phase of timers with it."""

import asyncio
import json
import math
import random
from base64 import b64encode
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Any
from urllib.parse import parse_qsl

from rostra.catalog.core.session_commands import MAX_LOCK_DELAY_NS
from rostra.client.connection import RawResponse
from rostra.common.text.durations import parse_duration
from tests.support import virtual_time

WAY_S = 0.002
"""Of a request, and of its response."""
OUTAGES = ("frozen", "refusing")
"""The servers answer only when the outage is over, or the agent refuses connections."""


def sweep[Result](scenario: Callable[[float], Awaitable[Result]], period_s: float, count: int) -> list[Result]:
    """Runs the scenario once for each of ``count`` phases, spread evenly over the period."""
    state = random.getstate()
    random.seed(count)

    async def at(phase: float) -> Result:
        return await scenario(phase)

    try:
        return [virtual_time.run(at(period_s * step / count)) for step in range(count)]
    finally:
        random.setstate(state)


def now() -> float:
    return asyncio.get_running_loop().time()


class Outage:
    """The time in which requests are not served."""

    def __init__(self) -> None:
        self._kind, self._until = "", 0.0

    def begin(self, kind: str, seconds: float) -> None:
        self._kind, self._until = kind, now() + seconds

    async def passed(self) -> None:
        if now() < self._until:
            if self._kind == "refusing":
                raise ConnectionRefusedError
            await asyncio.sleep(self._until - now())


@dataclass
class Session:
    ttl: float
    lock_delay: float
    deletes: bool
    needs_live_node: bool = True
    timer: asyncio.TimerHandle | None = None


class VirtualAgent:
    """A session ends after exactly its time to live, the earliest that a cluster may end it. A request is applied even if its sender has
    gone. ``delay`` says how much longer the way of a request is."""

    def __init__(self) -> None:
        self.keys: dict[str, dict[str, Any]] = {}
        self.sessions: dict[str, Session] = {}
        self.delayed_until: dict[str, float] = {}
        self.heartbeats: list[float] = []
        self.outage = Outage()
        self.delay: Callable[[str], float] = lambda target: 0.0
        self._index = 1
        self._changed = asyncio.Event()
        self._requests: set[asyncio.Task[RawResponse]] = set()

    def hold(self, key: str, flags: int, limit: int = 1) -> Callable[[], None]:
        """Somebody else holds the lock, or all slots of the semaphore, until the returned function is called."""
        names = [key] if limit == 1 else [f"{key.removesuffix('.lock')}other{number}" for number in range(limit)]
        others = [name.rpartition("/")[2] for name in names]
        if limit > 1:
            self._write(key, json.dumps({"Limit": limit, "Holders": dict.fromkeys(others, True)}).encode(), flags, "")
        for name, other in zip(names, others, strict=True):
            self._write(name, b"", flags, other)

        def let_go() -> None:
            for name in names:
                self._remove(name)

        return let_go

    def end_session(self, name: str) -> None:
        if session := self.sessions.pop(name, None):
            for key in [key for key, record in self.keys.items() if record["Session"] == name]:
                if key != f"{key.rpartition('/')[0]}/{name}":  # nobody else asks for the key of a contender
                    self.delayed_until[key] = now() + min(session.lock_delay, MAX_LOCK_DELAY_NS / 1e9)
                self._write(key, b"", self.keys[key]["Flags"], "")
                if session.deletes:
                    self._remove(key)

    async def ask(self, method: str, target: str, body: bytes) -> RawResponse:
        request = asyncio.create_task(self._serve(method, target, body))
        self._requests.add(request)
        request.add_done_callback(lambda done: done.cancelled() or done.exception())
        return await asyncio.shield(request)

    async def _serve(self, method: str, target: str, body: bytes) -> RawResponse:
        await asyncio.sleep(WAY_S + self.delay(target))
        await self.outage.passed()
        path, _, text = target.partition("?")
        query = dict(parse_qsl(text, keep_blank_values=True))
        if int(query.get("index", 0)) >= self._index:
            with suppress(TimeoutError):
                async with asyncio.timeout(parse_duration(query.get("wait", "5m")) * random.uniform(1, 17 / 16)):
                    await self._changed.wait()
            await self.outage.passed()
        status, document = self._apply(method, path, query, body)
        response = RawResponse(status, {"x-consul-index": str(self._index)}, b"" if document is None else json.dumps(document).encode())
        await asyncio.sleep(WAY_S)
        return response

    def _apply(self, method: str, path: str, query: dict[str, str], body: bytes) -> tuple[int, object]:
        match path.split("/")[2:]:
            case ["session", "create"]:
                asked, name = json.loads(body), f"session{random.getrandbits(32)}"
                times = parse_duration(asked["TTL"]), parse_duration(asked.get("LockDelay", "15s"))
                self.sessions[name] = Session(*times, deletes=asked.get("Behavior") == "delete", needs_live_node=asked.get("Checks") != [])
                self._renew(name)
                return 200, {"ID": name}
            case ["session", "renew", name]:
                return (200, []) if self._renew(name) else (404, None)
            case ["session", "destroy", name]:
                self.end_session(name)
                return 200, True
            case ["agent", *_]:
                self.heartbeats.append(now())
                return 200, {}
        key = path.removeprefix("/v1/kv/")
        if method == "GET":
            found = [record for name, record in self.keys.items() if name == key or ("recurse" in query and name.startswith(key))]
            return (200, found) if found else (404, None)
        if query.get("acquire") not in (None, *self.sessions):
            return 500, "invalid session"
        return 200, self._change(method, key, query, body)

    def _change(self, method: str, key: str, query: dict[str, str], body: bytes) -> bool:
        old = self.keys.get(key, {"Session": "", "ModifyIndex": 0})
        holder = old["Session"]
        if int(query.get("cas", old["ModifyIndex"])) != old["ModifyIndex"] or query.get("release", holder) != holder:
            return False
        if "acquire" in query and (holder not in ("", query["acquire"]) or now() < self.delayed_until.get(key, -math.inf)):
            return False
        if method == "DELETE":
            self._remove(key)
        else:
            self._write(key, body, int(query["flags"]), "" if "release" in query else query.get("acquire", holder))
        return True

    def _renew(self, name: str) -> bool:
        if session := self.sessions.get(name):
            if session.timer:
                session.timer.cancel()
            session.timer = asyncio.get_running_loop().call_later(session.ttl, self.end_session, name)
        return session is not None

    def _write(self, key: str, value: bytes, flags: int, session: str) -> None:
        self._remove(key)
        record = {"Key": key, "Value": b64encode(value).decode(), "Flags": flags, "Session": session}
        self.keys[key] = {**record, "LockIndex": 1, "CreateIndex": 1, "ModifyIndex": self._index}

    def _remove(self, key: str) -> None:
        self.keys.pop(key, None)
        self._index += 1
        self._changed.set()
        self._changed = asyncio.Event()


class VirtualConnection:
    """A fake of ``rostra.client.connection.Connection``."""

    is_reusable = False

    def __init__(self, agent: VirtualAgent) -> None:
        self._agent = agent

    async def exchange(self, method: str, target: str, headers: object, body: bytes, size_max: int) -> RawResponse:
        return await self._agent.ask(method, target, body)

    def close(self) -> None:
        pass
