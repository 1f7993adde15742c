"""The response of ``/v1/agent/metrics`` (https://developer.hashicorp.com/consul/api-docs/agent#view-metrics).

The JSON form has the metrics of the node's processes since their start, in Consul's layout. Metrics that also exist in Consul use Consul's
names.
"""

import math
import time
from collections.abc import Mapping, Sequence
from typing import Any

from msgspec import Struct
from prometheus_client import Metric

from rostra.common.telemetry.consul_names import NO_OTHERS, MetricKind, OtherMetrics, named, own_families, readings
from rostra.common.telemetry.text_format import Family
from rostra.gateway.http.request import Request, accepted_types


class GaugeRecord(Struct, rename="pascal"):
    """A current value."""

    name: str
    value: float
    labels: Mapping[str, str]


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
    labels: Mapping[str, str]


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
    families: list[Metric | Family] = [*own_families(), *others.families]
    for metric in families:
        _add_family(record, metric)
    record.gauges = [gauge for gauge in record.gauges if not math.isnan(gauge.value)]
    return record


def _add_family(record: MetricsRecord, metric: Metric | Family) -> None:
    """Adds one of rostra's own metrics. Of a histogram, Consul's layout has only the count and the sum."""
    name = _dotted(metric.name)
    if metric.type in ("gauge", "unknown"):
        record.gauges += [GaugeRecord(_dotted(each.name), each.value, each.labels) for each in metric.samples]
    elif metric.type == "counter":
        record.counters += [_counter_record(name, 1, each.value, each.labels) for each in metric.samples if each.name.endswith("_total")]
    elif metric.type in ("histogram", "summary"):
        sums = {frozenset(each.labels.items()): each.value for each in metric.samples if each.name.endswith("_sum")}
        for each in metric.samples:
            if each.name.endswith("_count"):
                record.samples.append(_counter_record(name, int(each.value), sums.get(frozenset(each.labels.items()), 0.0), each.labels))


def _counter_record(name: str, count: int, total: float, labels: Mapping[str, str], latest: Sequence[float] = ()) -> CounterRecord:
    """Builds a counter or sample record. The minimum, maximum and standard deviation are computed from the ``latest`` samples."""
    least = most = deviation = 0.0
    if latest:
        least, most = min(latest), max(latest)
        deviation = math.dist(latest, [sum(latest) / len(latest)] * len(latest)) / math.sqrt(max(1, len(latest) - 1))
    return CounterRecord(name, count, 0.0, total, least, most, total / count if count else 0.0, deviation, labels)


def _dotted(name: str) -> str:
    return name.replace("_", ".", 2) if name.startswith("rostra_") else name
