"""Logs and counts the outcomes of a node's certificate renewals."""

import asyncio
import logging
from datetime import datetime
from typing import Final

from prometheus_client import Counter

from rostra.agent.tls.certificates import Certificates
from rostra.errors import RostraError

log = logging.getLogger("rostra.agent")

WARNING_INTERVAL_S: Final = 600.0
FAILURE_GRACE_S: Final = 10.0
"""How long failures must last before they are logged. Servers are unknown at startup, and busy during an election."""
NOT_RENEWED: Final = "failed to renew node certificates"

RENEWALS: Final = Counter("rostra_certificate_renewals", "Attempts to renew this node's certificate", ["outcome"])


class FailureLog:
    """Logs the warning ``event`` when failures persist, and repeats it at most every ``WARNING_INTERVAL_S``."""

    def __init__(self, event: str) -> None:
        self._event = event
        self._warn_at: float | None = None

    def record(self, error: Exception) -> bool:
        """Records a failure, and returns whether it was logged."""
        now = asyncio.get_running_loop().time()
        if self._warn_at is None:
            self._warn_at = now + FAILURE_GRACE_S
        if now < self._warn_at:
            return False
        self._warn_at = now + WARNING_INTERVAL_S
        log.warning(self._event, extra={"reason": error})
        return True

    def reset(self) -> None:
        self._warn_at = None


def record_renewal(own: Certificates, date: datetime) -> None:
    """Counts and logs a new certificate. Raises ``RostraError`` if it is already due for renewal, which indicates a wrong clock."""
    lifetime = own.material.lifetimes[0]
    if lifetime.is_due(date):
        raise RostraError("the new certificate is already due for renewal: this host's clock differs from the servers' clocks")
    RENEWALS.labels("renewed").inc()
    log.info("certificate renewed", extra={"until": f"{lifetime.expires_at:%Y-%m-%d %H:%M:%S} UTC"})
