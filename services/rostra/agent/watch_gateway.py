"""An in-process HTTP API, without a port, for the configured watches of a process that does not run the gateway role."""

import asyncio
from collections.abc import Callable

from rostra.agent.process import Role
from rostra.common.first_use import first_use, load
from rostra.common.part import Part
lazy from rostra.gateway.role import GatewayRole


class WatchGateway(Part):
    """Builds the gateway at the first query, so that a process without watches does not load its modules.

    ``dependency`` is a part that only this gateway uses. It runs once the gateway is built.
    """

    name = "gateway of watches"

    def __init__(self, build: Callable[[], GatewayRole], dependency: Role | None) -> None:
        self._build = build
        self._dependency = dependency
        self._gateway: GatewayRole | None = None
        self._built = asyncio.Event()

    async def connect(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        await load("the HTTP API", "rostra.agent.compose.gateway")
        with first_use("the HTTP API"):
            self._gateway = self._gateway or self._build()
        self._built.set()
        return await self._gateway.connect()

    async def run(self) -> None:
        await self._built.wait()
        await (self._dependency.run() if self._dependency is not None else asyncio.Event().wait())

    async def stop(self) -> None:
        if self._gateway is not None:
            await self._gateway.stop()
