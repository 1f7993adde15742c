"""Decides when a replica (DNS or gateway without a node) reports itself ready to load balancers.

It is ready from the moment that it has caught up until SIGTERM. It stays ready without servers, because an outage would otherwise remove
all replicas from the balancer, although they can still serve stale responses. It is not ready while the cluster waits for a restore,
because no service has instances then.
"""

import asyncio
import contextlib
import logging
from collections.abc import Callable, Sequence
from typing import Final

from rostra.agent.replica.servers import ServersOfReplica
from rostra.common.model.admission import AWAITS_RESTORE
from rostra.common.part import Part
from rostra.errors import RostraError, Unavailable
from rostra.views.failover.connection import Connection
from rostra.views.failover.core import Reason
from rostra.views.hub import Hub

log = logging.getLogger("rostra.agent")

LOG_REASON_AFTER_S: Final = 2.0
"""A replica that is not ready after this time logs why. It repeats that each ``REPEAT_LOG_S``, and if the reason changes."""
REPEAT_LOG_S: Final = 30.0


class Readiness(Part):
    """The replica's readiness, and the logging of why it is not ready.

    ``unready`` returns the parts of the process that are not ready. After SIGTERM, the replica keeps serving for ``drain_s``.
    """

    name = "replica"

    def __init__(self, hub: Hub, servers: ServersOfReplica, unready: Callable[[], Sequence[str]], datacenter: str, drain_s: float) -> None:
        self._hub = hub
        self._servers = servers
        self._unready = unready
        self._datacenter = datacenter
        self._drain_s = drain_s
        self._has_server = False
        self._is_draining = False

    @property
    def ready(self) -> bool:
        return self._has_server and not self._is_draining and not self._servers.awaits_restore

    async def run(self) -> None:
        """Follows the connections to servers until cancelled. Raises ``RostraError`` if a server belongs to another datacenter."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._explain_wait(), name="why the replica waits")
            while True:
                connection = await self._hub.failover.connected()
                self._check_datacenter(connection)
                self._has_server = True
                with contextlib.suppress(Unavailable):  # the views have left this server
                    await connection.await_call(asyncio.Event().wait(), min(Reason))

    async def drain(self, on_drain: Callable[[], None] | None) -> None:
        """Marks the replica as not ready, and returns once a load balancer has had time to notice."""
        self._is_draining = True
        if self._has_server:
            log.info("draining: not ready, but still serving requests", extra={"seconds": self._drain_s})
            if on_drain is not None:
                on_drain()
            await asyncio.sleep(self._drain_s)

    def _check_datacenter(self, connection: Connection) -> None:
        if (theirs := connection.server.datacenter) != self._datacenter:
            where = f"the server at {connection.upstream.address} is in datacenter {theirs}, but this replica is in {self._datacenter}"
            raise RostraError(f"{where}: add -datacenter={theirs}, or change -servers")

    async def _explain_wait(self) -> None:
        clock = asyncio.get_running_loop().time
        logged, logged_at = "", 0.0
        await asyncio.sleep(LOG_REASON_AFTER_S)
        while not self._is_draining and (reason := self._unready_reason()):
            if reason != logged or clock() - logged_at >= REPEAT_LOG_S:
                log.warning("this replica is not ready", extra={"reason": reason})
                logged, logged_at = reason, clock()
            await asyncio.sleep(LOG_REASON_AFTER_S)
        if logged and not self._is_draining:
            log.info("this replica is ready")

    def _unready_reason(self) -> str:
        waiting = self._unready()
        if not waiting:
            return ""
        if self._servers.awaits_restore:
            return AWAITS_RESTORE
        if self._hub.failover.connection is None or not self._hub.contact.caught_up:
            return str(self._hub.stream.no_leader_error())
        token = "; dns requires a valid ACL token" if self._hub.callers.is_on and "dns" in waiting else ""
        return self._servers.unusable_reason or f"waiting for {', '.join(waiting)}{token}"
