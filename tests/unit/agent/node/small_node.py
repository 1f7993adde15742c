"""A gossip process and the links of other processes, in one event loop."""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Any

from rostra.agent.node.link import Link
from rostra.agent.node.node import Node
from rostra.agent.node.own import OwnProcess
from rostra.agent.node.relay import Relay
from rostra.common.model.identity import Identity
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.config import load
from rostra.errors import BadRequest
from rostra.v1 import processes_pb2_grpc
from tests.support.builders import own_process


async def reloads() -> tuple[list[str], list[str]]:
    return ["log_level"], ["ports.dns"]


def own(role: str, reload: Any = reloads) -> OwnProcess:
    process = own_process(load(["-data-dir=data", "-bind=127.0.0.1"], {}, role=role).settings, reload=reload)
    process.started.set()
    return process


class Tags:
    """Gossip, with ``room`` for so many tags."""

    def __init__(self, room: int = 9) -> None:
        self.room, self.tags = room, {}

    async def set_tags(self, tags, remove, pool) -> None:
        wanted = {name: value for name, value in self.tags.items() if name not in remove} | tags
        if len(wanted) > self.room:
            raise BadRequest("too long", field="tags")
        self.tags = wanted


class World:
    def __init__(self, stack: AsyncExitStack) -> None:
        self._stack = stack
        self.handlers = Handlers()
        self.channel = InProcessChannel(self.handlers, verify=True)

    async def run(self, part: Relay | Link) -> None:
        await part.start()
        self._stack.push_async_callback(part.stop)
        self._stack.callback(asyncio.create_task(part.run()).cancel)

    async def gossip(self, tags: Any = None) -> Relay:
        relay = Relay(own("gossip"), tags or Tags(), None, Identity("n1", "id", "dc1"))
        self.handlers.add(processes_pb2_grpc.add_ProcessServiceServicer_to_server, relay)
        await self.run(relay)
        return relay

    async def node(self, process: OwnProcess) -> Node:
        link = Link(process, self.channel)
        await self.run(link)
        return Node(process, link.processes, self.channel)


@asynccontextmanager
async def running() -> AsyncGenerator[World]:
    async with AsyncExitStack() as stack:
        yield World(stack)
