"""The reports of a replica of DNS or the gateway (docs/design/admission.md#replicas)."""

from __future__ import annotations

import asyncio
from typing import Final

from rostra.agent.admission.exchange import Answer
from rostra.agent.admission.reporter import Reporter
from rostra.common.model.admission import EDGE_REPORT_S
from rostra.errors import PermissionDenied, RostraError

ADVICE: Final = (
    "The record of a replica also expires after an hour without a report, and may be missing in a restored cluster. "
    "Start the replica again: it needs only a valid invitation"
)


class ReplicaReporter(Reporter):
    """Reports each minute, and whenever it loses the gossip of its server: a removal and a missed change of the CA both look like that.
    ``step`` raises ``RostraError`` if the cluster has no record of the replica, so that the process exits."""

    _next_report_at = 0.0

    def _has_need(self) -> bool:
        return self._view.is_lost or self._is_certificate_due() or asyncio.get_running_loop().time() >= self._next_report_at

    def _gives_way(self) -> bool:
        """No change of the CA waits for a replica, so it must be as quick as a server."""
        return False

    async def _store(self, answer: Answer) -> None:
        await super()._store(answer)
        self._next_report_at = asyncio.get_running_loop().time() + EDGE_REPORT_S

    async def _failed(self, error: Exception) -> None:
        if isinstance(error, PermissionDenied):
            raise RostraError(f"{error}. {ADVICE}") from None
        await super()._failed(error)
