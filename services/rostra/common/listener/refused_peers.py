"""Logs peers that connect to the server port without speaking gRPC, once for each peer."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import Final

from prometheus_client import Counter

from rostra.common.listener.closed_connections import ClosedConnection, find_closed_connections
from rostra.common.part import Part

_log = logging.getLogger("rostra.rpc")

_REFUSED = Counter("rostra_server_port_refused", "Connections to the server port that did not use gRPC, or whose TLS handshake failed")

_INTERVAL_S: Final = 5.0
"""The polling interval. It is much shorter than the minute for which the kernel remembers closed connections."""

_MAX_LOGGED_HOSTS: Final = 1024
"""Maximum number of peers in the log. Further ones are only counted."""


class RefusedPeers(Part):
    """A background component that polls for refused connections to the server port. ``find_closed`` returns the connections to a port and
    host that this side closed first."""

    name = "strangers"  # also the label of the metric rostra_role_ready, so it stays

    def __init__(
        self,
        port: int,
        host: str = "",
        find_closed: Callable[[int, str], set[ClosedConnection]] = find_closed_connections,
        sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
    ) -> None:
        self._port = port
        self._host = host
        self._find_closed = find_closed
        self._sleep = sleep
        self._seen: set[ClosedConnection] = set()
        self._logged_hosts: set[str] = set()
        self._initial_scan: asyncio.Task[set[ClosedConnection]] | None = None

    async def start(self) -> None:
        """Starts to record the connections that an earlier process on this port closed, so that they are not logged. Does not wait for the
        result, so as not to delay other components."""
        self._initial_scan = asyncio.create_task(self._scan(), name="earlier connections to the server port")

    async def run(self) -> None:
        """Logs new refused connections until cancelled."""
        assert self._initial_scan is not None
        self._seen = await self._initial_scan
        while True:
            await self._sleep(_INTERVAL_S)
            found = await self._scan()
            for connection in sorted(found - self._seen):
                self._report(connection)
            self._seen = found

    async def stop(self) -> None:
        if self._initial_scan is not None:
            self._initial_scan.cancel()

    async def _scan(self) -> set[ClosedConnection]:
        try:
            return await asyncio.to_thread(self._find_closed, self._port, self._host)
        except OSError:  # this system does not support the query; the connections are refused anyway, but not logged
            return set()

    def _report(self, connection: ClosedConnection) -> None:
        _REFUSED.inc()
        if connection.host in self._logged_hosts or len(self._logged_hosts) >= _MAX_LOGGED_HOSTS:
            return
        self._logged_hosts.add(connection.host)
        _log.warning(
            "refused a connection to the server port: not gRPC, or TLS failed (Consul agents cannot use this port)",
            extra={"peer": connection.host},
        )
