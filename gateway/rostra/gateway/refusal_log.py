"""Logs refused registrations and heartbeats.

Some clients, such as Spring Cloud Consul 5, ignore the error. The agent log is then the only place that says why an instance is missing.
"""

import logging
import time
from collections.abc import Callable, Mapping
from typing import Final

from rostra.common.log_limit import LogLimit
from rostra.hidden import HIDDEN, without_credentials

log = logging.getLogger("rostra.gateway")

REGISTRATION: Final = "registration refused"
HEARTBEAT: Final = "heartbeat refused"
MAX_LINES: Final = 100
"""Maximum number of lines for each of these events within one ``LogLimit`` interval."""
MAX_ID_LENGTH: Final = 256
MAX_REASON_LENGTH: Final = 1024


class RefusalLog:
    """The rate-limited log of one listener's refused writes. Each event has its own limit, because heartbeats are far more frequent."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._limits = {event: LogLimit(MAX_LINES) for event in (REGISTRATION, HEARTBEAT)}

    def is_limit_reached(self, event: str) -> bool:
        """Whether ``write`` would drop the line, so that the caller need not decode the request."""
        return self._limits[event].is_reached(self._clock())

    def write(self, event: str, ids: Mapping[str, str], client: str, status: int | str, reason: str) -> None:
        """Logs a refusal, unless the same one was logged recently. ``ids`` has the ``node``, ``service`` or ``check`` of the request."""
        fields: dict[str, object] = {kind: each[:MAX_ID_LENGTH] for kind, each in ids.items() if each}
        fields |= {"from": client or "unix", "status": status, "reason": _without_secrets(reason)}
        if not self._limits[event].allows(tuple(fields.items()), self._clock()):
            return
        log.warning(event, extra=fields)
        if self.is_limit_reached(event):
            log.warning("log rate limit reached", extra={"omitted": event})


def _without_secrets(reason: str) -> str:
    """Hides the credentials of URLs, and the value that Consul's error for invalid metadata quotes."""
    if "metadata pair ('" in reason:
        up_to_key, problem = reason.partition("', '")[0], reason.rpartition("'): ")[2]
        reason = f"{up_to_key}', '{HIDDEN}'): {problem}"
    return without_credentials(reason)[:MAX_REASON_LENGTH]
