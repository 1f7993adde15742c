"""Keeps a replica admitted: sends its reports and heartbeats to the servers' admission ports.

A replica (an "edge") runs DNS or the gateway without gossip, so only these messages show that it is alive. A *report* renews its record in
the replicated log and fetches its credentials. A *heartbeat* between reports is tracked only in the leader's memory.

A replica exits if its record is missing, unless the servers have started a new cluster. It cannot distinguish expiry from removal. On
restart, the invitation determines whether it is readmitted.
"""

import asyncio
import logging
import math
from typing import Final

from rostra.agent.admission.exchange import CONNECTED, DISCONNECTED, STOPPED, AdmissionResponse
from rostra.agent.admission.outcomes import FAILURE_GRACE_S
from rostra.agent.admission.reporter import Reporter
from rostra.common.model.admission import CLUSTER_RECREATED, EDGE_REPORT_S, HEARTBEAT_S
from rostra.errors import PermissionDenied, RostraError

log = logging.getLogger("rostra.agent")

SIGN_OFF_TIMEOUT_S: Final = 4.0
"""Long enough to skip one unreachable server. Together with the drain time, it stays below the 10 s that Docker allows for a stop."""
ADVICE: Final = (
    "The record of a replica also expires after an hour without a report, and may be missing in a restored cluster. "
    "Start the replica again: it needs only a valid invitation"
)


class ReplicaReporter(Reporter):
    """Reports every minute, and whenever the member stream from its server breaks, which may mean a removal or a missed CA rotation.

    ``step`` raises ``RostraError`` if the cluster has no record of the replica, so that the process exits. If the cluster is waiting for a
    restore, the replica keeps running, like a client.
    """

    _next_report_at = 0.0
    _next_heartbeat_at = 0.0
    _lost_at = math.inf
    """The time since which no server port has responded, or infinity while one does."""
    _state = CONNECTED

    async def step(self) -> bool:
        now = asyncio.get_running_loop().time()
        self._lost_at = min(self._lost_at, now) if self._view.is_lost else math.inf
        before = self._state
        self._state = DISCONNECTED if now - self._lost_at >= FAILURE_GRACE_S else CONNECTED
        if now < self._next_report_at and (now >= self._next_heartbeat_at or self._state != before):
            await self._send_heartbeat(now)
        return await super().step()

    async def sign_off(self) -> None:
        """Asks the cluster to remove the record of this replica. A failure is only logged."""
        self._state = STOPPED
        try:
            async with asyncio.timeout(SIGN_OFF_TIMEOUT_S):
                await self._send_report(is_heartbeat=True)
        except (RostraError, OSError) as error:
            log.warning("failed to deregister this replica; its record expires after an hour", extra={"reason": str(error) or "timeout"})

    async def _send_heartbeat(self, now: float) -> None:
        self._next_heartbeat_at = now + HEARTBEAT_S
        try:
            await self._send_report(is_heartbeat=True)
        except RostraError, OSError:
            self._next_report_at = now  # a report is retried, and logs its failures

    def _replica_state(self) -> str:
        return self._state

    def _needs_report(self) -> bool:
        return self._view.is_lost or self._is_certificate_due() or asyncio.get_running_loop().time() >= self._next_report_at

    def _spreads_reports(self) -> bool:
        """Returns False. A CA rotation does not wait for replicas, so they must report as promptly as servers."""
        return False

    async def _store(self, response: AdmissionResponse) -> None:
        await super()._store(response)
        now = asyncio.get_running_loop().time()
        self._next_report_at = now + EDGE_REPORT_S
        self._next_heartbeat_at = now + HEARTBEAT_S

    async def _on_failure(self, error: Exception) -> None:
        if isinstance(error, PermissionDenied) and CLUSTER_RECREATED not in str(error):
            raise RostraError(f"{error}. {ADVICE}") from None
        await super()._on_failure(error)
