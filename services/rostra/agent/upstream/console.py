"""The data of the web console for the gateway."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import TypeVar

from rostra.agent.upstream.current_catalog import CurrentCatalog
from rostra.common.role_clients.console import ConsoleClient

Answer = TypeVar("Answer")


class CatalogConsole:
    """Implements the gateway's interface for the console."""

    def __init__(self, current: CurrentCatalog) -> None:
        self._current = current

    async def ask(self, call: Callable[[ConsoleClient], Awaitable[Answer]], datacenter: str = "") -> Answer:
        """Calls one method of the client for the named datacenter; empty: its own. Another catalog is asked if this one stops."""
        return await self._current.ask(lambda channel: call(ConsoleClient(channel, datacenter)))
