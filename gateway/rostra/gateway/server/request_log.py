"""The request log at level debug: one line for each completed request, like that of Consul's agent."""

import asyncio
import logging
import re
import time
from typing import Final, NamedTuple

from rostra.common.model.addresses import host_port
from rostra.common.telemetry.frequent import FrequentEvent
from rostra.common.tracing.traces import log_fields
from rostra.hidden import HIDDEN

FINISHED: Final = FrequentEvent(
    logging.getLogger("rostra.gateway.http"), "request finished", "method", "url", "from", "status", "latency_ms"
)
_SECRET_IN_PATH: Final = re.compile(r"(?i)(/acl/+(?:token|info|destroy|clone)/+)(?!self(?:[?/]|\Z))[^/?]+")
"""Matches a token in a path. Old clients identify a token by its secret, and people confuse the secret with the accessor ID."""
_SECRET_IN_QUERY: Final = re.compile(r"(?i)([?&;](?=[^=&;?]*?(?:token|secret|passw|note|%))[^=&;?]*=|[?&]filter=(?=[^&?]*?secret))[^&]*")
"""Matches secrets in a query, also in misspelled parameters that have no effect. ``note`` is the output of a check."""


class StartedRequest(NamedTuple):
    """A request in progress. ``started_at`` is a time of ``perf_counter``."""

    method: str
    url: bytes
    started_at: float


def started(method: str, url: bytes) -> StartedRequest:
    """Records a request that starts now."""
    return StartedRequest(method, url, time.perf_counter())


class RequestLog:
    """Logs the completed requests of one listener. Responses are sent at the end of an event loop iteration, so their lines are formatted
    in the next one."""

    def __init__(self) -> None:
        self._pending: list[tuple[StartedRequest, bytes, tuple[str, int] | None, float, str]] = []
        self.is_enabled = FINISHED.is_enabled

    def add(self, request: StartedRequest, head: bytes, client: tuple[str, int] | None, trace: str = "") -> None:
        """Logs a request whose response was written. ``head`` is the first bytes of the response."""
        if not self._pending:
            asyncio.get_running_loop().call_soon(self._write)
        self._pending.append((request, head, client, time.perf_counter(), trace))

    def _write(self) -> None:
        pending, self._pending = self._pending, []
        lines = (
            (
                method,
                without_secrets(url.decode("latin-1")),
                host_port(*client) if client else "unix",
                int(head[9:12]),
                round((finished_at - started_at) * 1000, 3),
            )
            for (method, url, started_at), head, client, finished_at, _ in pending
        )
        FINISHED.write(lines, [log_fields(trace) if trace else {} for *_, trace in pending])


def without_secrets(target: str) -> str:
    """Returns the path and query of a request with secrets hidden, for the log."""
    if "=" in target:
        target = _SECRET_IN_QUERY.sub(rf"\1{HIDDEN}", target)
    return _SECRET_IN_PATH.sub(rf"\1{HIDDEN}", target)
