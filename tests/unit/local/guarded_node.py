"""A node with access control: its two services of the local role, some registrations, and tokens."""

import asyncio
import json
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from rostra.common.model.catalog import Service
from rostra.common.model.identity import Identity
from rostra.common.rpc.caller import acting_for
from rostra.common.telemetry.logs import tapped
from rostra.errors import PermissionDenied
from rostra.local.event_servicer import EventServicer
from rostra.local.events import EventLog
from rostra.local.servicer import AgentServicer
from rostra.v1.agent_pb2 import StreamLogsResponse
from tests.unit.views.access.known_tokens import callers_of

from .running_driver import living, ttl

RULES = {
    "web": 'service "web" { policy = "write" }',
    "web-reader": 'service "web" { policy = "read" }',
    "reader": 'service_prefix "" { policy = "read" }',
    "writer": 'service_prefix "" { policy = "write" }',
    "node": 'node "n1" { policy = "write" }',
    "node-reader": 'node "n1" { policy = "read" }',
    "agent": 'agent "n1" { policy = "write" }',
    "agent-reader": 'agent "n1" { policy = "read" }',
    "other-agent": 'agent "n2" { policy = "write" }',
    "operator": 'operator = "write"',
    "operator-reader": 'operator = "read"',
    "deploys": 'event "deploy" { policy = "read" }',
    "none": "",
    "everything": "\n".join(
        [*(f'{each}_prefix "" {{ policy = "write" }}' for each in ("agent", "event", "node", "service")), 'operator = "write"']
    ),
}


class Agent:
    """Counts what it is asked to do."""

    identity, version = Identity("n1", "", "dc1"), "1"

    def __init__(self) -> None:
        self.done: list[str] = []

    def config_json(self) -> str:
        return "{}"

    async def host_json(self) -> str:
        return json.dumps({})

    async def stats(self) -> dict[str, dict[str, str]]:
        return {}

    async def join(self, addresses: Any, *, wan: bool) -> int:
        self.done.append("join")
        return 1

    async def leave(self) -> None:
        self.done.append("leave")

    async def force_leave(self, name: str, *, prune: bool, wan: bool) -> None:
        self.done.append("force_leave")

    async def reload(self) -> tuple[list[str], list[str]]:
        self.done.append("reload")
        return [], []

    async def set_token(self, slot: str, secret: str) -> None:
        self.done.append("set_token")

    async def logs(self, level: str, *, as_json: bool) -> AsyncGenerator[list[StreamLogsResponse]]:
        news = asyncio.Event()
        with tapped(level, as_json=as_json, notify=news.set) as tap:
            await news.wait()
            yield [StreamLogsResponse(line=line) for line in tap.take()[0]]


class Node:
    """A node with the services ``web`` and ``db`` (the IDs are ``w1`` and ``d1``), each with a check, and a check of its own."""

    def __init__(self, driver: Any) -> None:
        self.driver = driver
        self.agent = Agent()
        self.callers, self.tokens = callers_of(RULES)
        own: Any = SimpleNamespace(for_requests="")
        self.servicer = AgentServicer(driver, self.agent, own, self.callers)
        self.log = EventLog(driver.state, None)
        self.events = EventServicer(self.log, self.callers)

    @property
    def state(self) -> Any:
        """What requests can change."""
        return self.driver.state.services(), self.driver.state.checks(), list(self.agent.done)

    async def call(self, secret: str, method: str, request: Any) -> Any:
        with acting_for(secret):
            return await getattr(self.servicer, method)(request, None)

    async def may(self, secret: str, method: str, request: Any) -> bool:
        try:
            await self.call(secret, method, request)
        except PermissionDenied:
            return False
        return True


@asynccontextmanager
async def guarded_node(directory: Path) -> AsyncGenerator[Node]:
    """Started."""
    async with living(directory) as life:
        state, now = life.driver.state, asyncio.get_running_loop().time()
        for name in ("web", "db"):
            state.register_service(Service(f"{name[0]}1", name), [ttl(f"{name}-alive")], now=now)
        state.register_check(ttl("disk"), now)
        yield Node(life.driver)
