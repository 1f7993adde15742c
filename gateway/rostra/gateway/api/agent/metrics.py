"""The response of ``/v1/agent/metrics`` (https://developer.hashicorp.com/consul/api-docs/agent#view-metrics).

The JSON form has the metrics of the node's processes since their start, in Consul's layout. Metrics that also exist in Consul use Consul's
names.
"""

import math
import time
from collections.abc import Sequence
from typing import Any

from msgspec import Struct

from rostra.common.telemetry.consul_names import NO_OTHERS, MetricKind, OtherMetrics, named, own_families, readings
from rostra.gateway.http.request import Request, accepted_types


class GaugeRecord(Struct, rename="pascal"):
    """A current value."""

    name: str
    value: float
    labels: dict[str, str]


class CounterRecord(Struct, rename="pascal"):
    """A sum since start."""

    name: str
    count: int
    rate: float
    sum: float
    min: float
    max: float
    mean: float
    stddev: float
    labels: dict[str, str]


class MetricsRecord(Struct, rename="pascal"):
    """``/v1/agent/metrics``."""

    timestamp: str
    gauges: list[GaugeRecord]
    points: list[Any]
    counters: list[CounterRecord]
    samples: list[CounterRecord]


def comes_from_prometheus(request: Request) -> bool:
    """Whether ``Accept`` names a format of Prometheus. Only scrapers do that."""
    return any(each.startswith(("application/openmetrics-text", "text/plain;version=")) for each in accepted_types(request.headers))


def metrics_record(others: OtherMetrics = NO_OTHERS) -> MetricsRecord:
    """Returns the metrics in Consul's layout, including those of the node's ``others`` processes. NaN gauges are omitted, because clients
    would read null as 0."""
    timestamp = time.strftime("%Y-%m-%d %H:%M:%S +0000 UTC", time.gmtime())
    record = MetricsRecord(timestamp, [], [], [], [])
    for name, reading in named([*readings(), *others.readings]):
        if reading.kind is MetricKind.GAUGE:
            record.gauges.append(GaugeRecord(name, reading.value, dict(reading.labels)))
        elif reading.kind is MetricKind.COUNTER:
            record.counters.append(_counter_record(name, int(reading.value), reading.value, dict(reading.labels)))
        else:
            record.samples.append(_counter_record(name, reading.count, reading.value, dict(reading.labels), reading.latest))
    for metric in (*own_families(), *others.families):
        totals: dict[tuple[tuple[str, str], ...], dict[str, float]] = {}
        for sample in metric.samples:
            suffix = sample.name.removeprefix(metric.name)
            if suffix in ("_bucket", "_created"):
                continue
            labels = tuple(sorted(sample.labels.items()))
            if metric.type == "counter" and suffix == "_total":
                record.counters.append(_counter_record(_dotted(metric.name), 1, sample.value, dict(labels)))
            elif metric.type in ("histogram", "summary") and suffix in ("_sum", "_count"):
                totals.setdefault(labels, {})[suffix] = sample.value
            elif metric.type in ("gauge", "unknown"):
                record.gauges.append(GaugeRecord(_dotted(sample.name), sample.value, dict(labels)))
        for labels, found in totals.items():
            record.samples.append(_counter_record(_dotted(metric.name), int(found.get("_count", 0)), found.get("_sum", 0.0), dict(labels)))
    record.gauges = [gauge for gauge in record.gauges if not math.isnan(gauge.value)]
    return record


def _counter_record(name: str, count: int, total: float, labels: dict[str, str], latest: Sequence[float] = ()) -> CounterRecord:
    """Builds a counter or sample record. The minimum, maximum and standard deviation are computed from the ``latest`` samples."""
    mean = sum(latest) / max(1, len(latest))
    deviation = math.sqrt(sum((each - mean) ** 2 for each in latest) / max(1, len(latest) - 1))
    least, most = min(latest, default=0.0), max(latest, default=0.0)
    return CounterRecord(name, count, 0.0, total, least, most, total / count if count else 0.0, deviation, labels)


def _dotted(name: str) -> str:
    return name.replace("_", ".", 2) if name.startswith("rostra_") else name
