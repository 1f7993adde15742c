"""Parts of a process that are not roles but have the same interface: the shared views and the search for servers."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from rostra.agent.process import Part
from rostra.errors import RostraError

if TYPE_CHECKING:
    from rostra.agent.upstream.members import ServersByGossip
    from rostra.views.hub import Hub


class ViewsPart(Part):
    """Runs the hub."""

    name = "views"

    def __init__(self, hub: Hub) -> None:
        self._hub = hub

    @property
    def ready(self) -> bool:
        return self._hub.ready

    async def run(self) -> None:
        await self._hub.run()
        raise RostraError("the views ended unexpectedly")

    def stats(self) -> Mapping[str, Mapping[str, str]]:
        return self._hub.stats()


class ServersPart(Part):
    """Runs a client agent's search for servers."""

    name = "servers"

    def __init__(self, servers: ServersByGossip) -> None:
        self._servers = servers

    @property
    def ready(self) -> bool:
        return bool(self._servers.candidates())

    async def run(self) -> None:
        await self._servers.run()

    def stats(self) -> Mapping[str, Mapping[str, str]]:
        return {"consul": {"known_servers": str(len(self._servers.candidates()))}}
