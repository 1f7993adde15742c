"""Metrics of the hub, which keeps this process's copies (views) of catalog data. A process has one hub, so they have no label for it."""

from typing import Final

from prometheus_client import Counter, Gauge

from rostra.common.hints import SAVED_READS
from rostra.common.listener.rates import exceeded
from rostra.common.telemetry.consul_names import ConsulMetrics, MetricKind
from rostra.errors import Busy, Timeout, Unavailable

RECONNECTS = Counter("rostra_views_reconnects", "Streams to a catalog that broke or could not be opened", ["stream"])
MOVES = Counter(
    "rostra_views_moves", "Switches to another catalog, because the previous one was silent, behind or late, or by choice", ["reason"]
)
LIVE_TOPICS = Gauge("rostra_views_live_topics", "Topics kept up to date by a catalog")
BYTES = Gauge("rostra_views_bytes", "Estimated memory of the views of this datacenter: of keys and sessions, or of the catalog", ["of"])
TOO_LARGE = Counter("rostra_views_refused_topics", "Topics that were dropped because of limits.max_view_bytes")
TOPICS_CAME_LIVE = Counter("rostra_views_topics_came_live", "Topics that went live: by a snapshot, or resumed", ["how"])
BARRIERS = Counter("rostra_views_barriers", "Barriers sent", ["consistency"])
BARRIER_READS = Counter("rostra_views_barrier_reads", "Reads that these barriers served", ["consistency"])
QUEUE_DEPTH = Gauge("rostra_views_queue_depth", "Waiting requests: reads for a barrier, writes for their result, blocking reads", ["queue"])

CLIENT: Final = ConsulMetrics(
    {
        "client.rpc": (MetricKind.COUNTER, "Requests of this process to the servers. Reads that arrive together may share one"),
        "client.rpc.exceeded": (MetricKind.COUNTER, "Requests that were refused because of limits.rpc_rate"),
        "client.rpc.failed": (MetricKind.COUNTER, "Requests to the servers that failed: no server, no leader, an overload or a timeout"),
    }
)
CLIENT.watch("client.rpc.exceeded", lambda: exceeded("rpc_rate"))


def count_request(outcome: object = None) -> None:
    """Counts a request to the servers with its result or error. A refusal of its content or its token is a response, not a failure."""
    CLIENT.count("client.rpc")
    if isinstance(outcome, (Unavailable, Busy, Timeout)):
        CLIENT.count("client.rpc.failed")


class BarrierTally:
    """Counts the read barriers of one consistency, and the reads that they served. Every read updates the counts, so they are plain
    numbers; ``flush`` adds them to the metrics periodically."""

    __slots__ = ("_consistency", "barriers", "reads", "saved_reads")

    def __init__(self, consistency: str) -> None:
        self._consistency: Final = consistency
        self.barriers = 0
        self.reads = 0
        self.saved_reads = 0

    def flush(self) -> None:
        """Adds the counts since the last call to the metrics."""
        BARRIERS.labels(self._consistency).inc(self.barriers)
        BARRIER_READS.labels(self._consistency).inc(self.reads)
        SAVED_READS.labels("barrier").inc(self.saved_reads)
        self.barriers = self.reads = self.saved_reads = 0
