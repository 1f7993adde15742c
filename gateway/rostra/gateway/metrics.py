"""The gateway's Prometheus metrics. Label values that every request needs are resolved once, here, so that counting a request costs only an
addition."""

from typing import Final

from prometheus_client import Counter, Gauge

from rostra.common.telemetry.consul_names import ConsulMetrics, MetricKind

CONNECTIONS: Final = Gauge("rostra_gateway_connections", "Open HTTP connections")
BLOCKED: Final = Gauge("rostra_gateway_blocked_queries", "Pending blocking queries")
QUERIES: Final = ConsulMetrics({"rpc.queries_blocking": (MetricKind.GAUGE, "Pending blocking queries on this agent's HTTP API")})
REQUESTS: Final = Counter("rostra_gateway_requests", "HTTP requests, by how they were served: memo, view, catalog or route", ["way"])
CONSOLE_STREAMS: Final = Gauge("rostra_gateway_console_streams", "Open streams of the web console")
REFUSED: Final = Counter("rostra_gateway_refused", "Requests and connections refused because of a limit or invalid HTTP", ["why"])
PAGES: Final = Counter("rostra_gateway_console_pages", "Web console pages served")
LATE_RESPONSES: Final = Counter("rostra_gateway_console_late_answers", "Pages sent without their initial data, because it took too long")

REQUESTS_BY_READ_PATH: Final = {way: REQUESTS.labels(way) for way in ("memo", "view", "catalog", "route")}
"""The request counters by read path: a head recognized without parsing (memo), a view, a small read from the catalog, or the route's
handler."""
