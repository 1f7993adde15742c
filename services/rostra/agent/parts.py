"""Parts of a process that are not roles but have the same interface: the shared views and the search for servers."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from rostra.errors import RostraError

if TYPE_CHECKING:
    from rostra.agent.upstream.members import ServersByGossip
    from rostra.views.hub import Hub


class ViewsPart:
    """Runs the hub."""

    name = "views"

    def __init__(self, hub: Hub) -> None:
        self._hub = hub

    @property
    def ready(self) -> bool:
        return self._hub.ready

    async def start(self) -> None:
        """Does nothing: there is nothing to bind."""

    async def run(self) -> None:
        await self._hub.run()
        raise RostraError("the views ended unexpectedly")

    async def stop(self) -> None:
        """Does nothing: there is nothing to close."""

    def stats(self) -> Mapping[str, Mapping[str, str]]:
        return self._hub.stats()


class ServersPart:
    """Runs a client agent's search for servers."""

    name = "servers"

    def __init__(self, servers: ServersByGossip) -> None:
        self._servers = servers

    @property
    def ready(self) -> bool:
        return bool(self._servers.candidates())

    async def start(self) -> None:
        """Does nothing: there is nothing to bind."""

    async def run(self) -> None:
        await self._servers.run()

    async def stop(self) -> None:
        """Does nothing: the channels close with the process."""

    def stats(self) -> Mapping[str, Mapping[str, str]]:
        return {"consul": {"known_servers": str(len(self._servers.candidates()))}}
