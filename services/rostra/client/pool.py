"""Connections that are kept after a response and used again. A pool belongs to one event loop."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Final

from rostra.client.connection import Connection

CONNECTIONS_MAX: Final = 16
"""For requests that are answered at once; further ones wait for their turn. By default, an agent accepts 200 connections from one address,
which all programs of a machine share, and each blocking query needs one."""
IDLE_S: Final = 50.0
"""Below the minute after which common proxies drop a silent connection."""


class Pool:
    """``connect`` opens a connection."""

    def __init__(self, connect: Callable[[], Awaitable[Connection]]) -> None:
        self.loop = asyncio.get_running_loop()
        self._connect = connect
        self._turns = asyncio.Semaphore(CONNECTIONS_MAX)
        self._idle: list[Connection] = []
        self._busy: set[Connection] = set()

    @asynccontextmanager
    async def connection(self, *, is_blocking: bool) -> AsyncIterator[Connection]:
        """A connection for one exchange. It is closed if the exchange fails or is cancelled."""
        async with AsyncExitStack() as turn:
            if not is_blocking:
                await turn.enter_async_context(self._turns)
            connection = self._take() or await self._connect()
            self._busy.add(connection)
            try:
                yield connection
            except BaseException:
                connection.close()
                raise
            finally:
                self._busy.discard(connection)
                self._keep(connection)

    def close(self) -> None:
        """Closes all connections, also under their exchanges."""
        for connection in (*self._idle, *self._busy):
            connection.close()
        self._idle.clear()

    def _take(self) -> Connection | None:
        """The one that was used last, so that the others become old and are closed."""
        oldest = self.loop.time() - IDLE_S
        idle, self._idle = self._idle, []
        for connection in idle:
            if connection.is_reusable and connection.idle_since >= oldest:
                self._idle.append(connection)
            else:
                connection.close()
        return self._idle.pop() if self._idle else None

    def _keep(self, connection: Connection) -> None:
        if connection.is_reusable:
            connection.idle_since = self.loop.time()
            self._idle.append(connection)
        else:
            connection.close()
