"""The health of each service as Prometheus metrics, for the scrapes of a server's HTTP API.

They are the counts of the web console's list of services, which each scrape reads with its own token. They are never in the registry, so
neither another token nor the metrics port can see a name.
"""

import asyncio
import logging
import math
import time
from typing import Final

from prometheus_client import Gauge, Metric

from rostra.common.access.caller import Caller
from rostra.common.access.levels import Level, Resource
from rostra.common.log_limit import LogLimit
from rostra.common.loop.time_slices import in_slices
from rostra.common.model.consistency import Consistency
from rostra.common.role_clients.catalog import ReadOptions
from rostra.common.role_clients.console import ConsoleClient
from rostra.common.telemetry.text_format import as_text, quoted
from rostra.errors import RostraError, Unavailable
from rostra.v1.console_pb2 import ListServiceHealthRequest, ListServiceHealthResponse, ServiceHealth, Window

log = logging.getLogger("rostra.gateway.http")

INSTANCES: Final = Gauge(
    "rostra_service_instances",
    "Instances of each service that the token may read: passing, warning, critical or maintenance. Only in the HTTP API of servers",
    ["service", "status"],
    registry=None,
)
OMITTED: Final = Gauge(
    "rostra_services_omitted",
    "Services that rostra_service_instances lacks because of its limits; NaN if their health is unknown, or the token may read none",
    registry=None,
)
MAX_SERVICES: Final = 10_000 + 1
"""The documented limit, plus the servers' own service."""
MAX_NAME_BYTES: Final = 256
PAGE_ROWS: Final = 1000
"""The page size of a catalog of 0.12, which ignores ``counts_limit``."""
MAX_PAGES: Final = 20
"""The catalog shortens a page whose rows have long names."""
MAX_AGE_MS: Final = 10_000
TIMEOUT_S: Final = 4.0
"""Well below Prometheus' default of 10 s, so that the other metrics arrive while the catalog hangs."""


class ServiceMetrics:
    """Serves one scrape at a time, so that many of them cannot occupy the catalog or the gateway's memory."""

    def __init__(self, console: ConsoleClient) -> None:
        self._console = console
        self._turn = asyncio.Lock()
        self._log_limit = LogLimit(1)

    async def text(self, caller: Caller) -> bytes:
        """Returns both metrics in the text format. If any part of the list is unknown, it has no service."""
        pages: list[bytes] = []
        omitted = math.nan
        if caller.allows_any(Resource.SERVICE, Level.READ) and caller.allows_any(Resource.NODE, Level.READ):
            try:
                async with asyncio.timeout(TIMEOUT_S), self._turn:
                    pages, omitted = await self._read()
            except (RostraError, TimeoutError) as error:
                if self._log_limit.allows("unknown", time.monotonic()):
                    reason = str(error) or f"the catalog did not respond within {TIMEOUT_S:g} s"
                    log.warning("a scrape lacks the health of services", extra={"error": reason})
        gauge = _family(OMITTED)
        gauge.add_sample(gauge.name, {}, omitted)
        return b"".join([as_text([gauge, _family(INSTANCES)]), *pages])

    async def _read(self) -> tuple[list[bytes], int]:
        """Returns the lines of each page, and the number of omitted services. The order by name stays the same between pages."""
        pages: list[bytes] = []
        listed, shown, after = 0, 0, ""
        while True:
            page = await self._page(after, MAX_SERVICES - listed)
            lines = [_lines(row) async for row in in_slices(page.rows) if len(row.name.encode()) <= MAX_NAME_BYTES]
            pages.append("".join(lines).encode())
            listed, shown, after = listed + len(page.rows), shown + len(lines), page.summary.next
            if not after:
                return pages, listed - shown
            if listed >= MAX_SERVICES or len(pages) >= MAX_PAGES:
                return pages, max(1, page.summary.total - shown)

    async def _page(self, after: str, limit: int) -> ListServiceHealthResponse:
        """Reads stale data, because a default read would wait for a leader. Raises ``Unavailable`` if it may be out of date."""
        request = ListServiceHealthRequest(window=Window(sort="name", after=after, limit=min(limit, PAGE_ROWS)), counts_limit=limit)
        page = await self._console.list_service_health(request, ReadOptions(Consistency.STALE))
        if not page.summary.meta.known_leader or page.summary.meta.last_contact_ms > MAX_AGE_MS:
            raise Unavailable("the catalog may be out of date")
        return page


def _family(gauge: Gauge) -> Metric:
    return next(iter(gauge.describe()))


def _lines(row: ServiceHealth) -> str:
    """Returns the four series of a service. They bypass ``as_text``, because so many series would evict all others from its cache."""
    start, counts = f"rostra_service_instances{{service={quoted(row.name)},status=", row.instances
    return (
        f'{start}"passing"}} {counts.passing}\n{start}"warning"}} {counts.warning}\n'
        f'{start}"critical"}} {counts.critical}\n{start}"maintenance"}} {counts.maintenance}\n'
    )
