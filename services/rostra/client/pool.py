"""A pool of keep-alive connections to the agent. A pool belongs to one event loop."""

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Final

from rostra.client.connection import Connection

CONNECTIONS_MAX: Final = 16
"""The maximum number of concurrent non-blocking requests; further ones wait. By default, an agent accepts 200 connections from one address.
All applications on a machine share these, and each blocking query needs one."""
IDLE_S: Final = 50.0
"""How long an idle connection is reused. This is below the minute after which common proxies drop a silent connection."""


class Pool:
    """Lends out connections, and calls ``connect`` to open a new one if none is idle."""

    def __init__(self, connect: Callable[[], Awaitable[Connection]]) -> None:
        self.loop = asyncio.get_running_loop()
        self._connect = connect
        self._request_slots = asyncio.Semaphore(CONNECTIONS_MAX)
        self._idle: list[Connection] = []
        self._busy: set[Connection] = set()

    @asynccontextmanager
    async def connection(self, *, is_blocking: bool) -> AsyncGenerator[Connection]:
        """Yields a connection for one request. The connection is closed if the request fails or is cancelled."""
        async with AsyncExitStack() as turn:
            if not is_blocking:
                await turn.enter_async_context(self._request_slots)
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
        """Closes all connections, including those with a request in progress."""
        for connection in (*self._idle, *self._busy):
            connection.close()
        self._idle.clear()

    def _take(self) -> Connection | None:
        """Returns the most recently used idle connection, so that the others age and are closed, or None if there is none."""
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
