"""Exports the health of the routes (connections) to other datacenters as metrics, and supplies the warning ``datacenter_unreachable``."""

import math
from collections.abc import Mapping

from prometheus_client import Gauge

from rostra.catalog.federation.datacenters import DatacenterRouter
from rostra.common.model.lag import Lag

_UP = Gauge("rostra_datacenter_up", "Whether this server can reach another datacenter, and that datacenter has a leader", ["datacenter"])
_ROUND_TRIP = Gauge(
    "rostra_datacenter_round_trip_seconds",
    "Round trip time to the leader of another datacenter; NaN while it is unreachable",
    ["datacenter"],
)


class DatacenterMonitor:
    """Reads the health that the routes already track, and sends nothing itself."""

    def __init__(self, router: DatacenterRouter) -> None:
        self._router = router
        self._measured: set[str] = set()
        """The datacenters that have metrics."""

    def measure(self) -> Mapping[str, Lag]:
        """Updates the metrics, and returns the outage of each unreachable datacenter."""
        measured, outages = set(), {}
        for name, route in self._router.kept_routes().items():
            health = self._router.health(name) or route.health()
            measured.add(name)
            _UP.labels(name).set(health.is_up)
            _ROUND_TRIP.labels(name).set(health.round_trip_s if health.is_up else math.nan)
            if not health.is_up:
                outages[name] = Lag(route.due_at, f"Last error for {name}: {health.error.rstrip('.')}.")
        for name in self._measured - measured:
            _UP.remove(name)
            _ROUND_TRIP.remove(name)
        self._measured = measured
        return outages
