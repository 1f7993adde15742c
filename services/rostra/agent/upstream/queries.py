"""Prepared queries for the gateway and the dns role."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import TypeVar

from rostra.agent.upstream.current_catalog import CurrentCatalog
from rostra.common.role_clients.queries import QueryClient

Answer = TypeVar("Answer")


class CatalogQueries:
    """Implements the interfaces of both roles."""

    def __init__(self, current: CurrentCatalog) -> None:
        self._current = current

    async def ask(self, call: Callable[[QueryClient], Awaitable[Answer]], datacenter: str = "") -> Answer:
        """Calls one method of the client for the named datacenter; empty: its own. Another catalog is asked if this one stops, so a write
        needs a request ID."""
        return await self._current.ask(lambda channel: call(QueryClient(channel, datacenter)))
