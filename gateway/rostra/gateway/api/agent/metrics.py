"""The answer of ``/v1/agent/metrics`` (https://developer.hashicorp.com/consul/api-docs/agent#view-metrics).

The JSON form has the metrics of this process since its start, in Consul's layout. Metrics of Raft have Consul's names, all others those of
rostra.
"""

from __future__ import annotations

import time
from typing import Any

from msgspec import Struct
from prometheus_client import REGISTRY

from rostra.common.telemetry.consul_names import DOTTED, MetricKind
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


def metrics_record() -> MetricsRecord:
    """The registry in Consul's layout: one entry per sample of a counter or gauge, and the sums of histograms and summaries."""
    timestamp = time.strftime("%Y-%m-%d %H:%M:%S +0000 UTC", time.gmtime())
    record = MetricsRecord(timestamp, [], [], [], [])
    for metric in REGISTRY.collect():
        totals: dict[tuple[tuple[str, str], ...], dict[str, float]] = {}
        for sample in metric.samples:
            suffix = sample.name.removeprefix(metric.name)
            labels = tuple(sorted((key, value) for key, value in sample.labels.items() if key != "le"))
            if metric.name in DOTTED and DOTTED[metric.name][1] is MetricKind.COUNTER:
                record.counters.append(_sum(metric.name, int(sample.value), sample.value, dict(labels)))
            elif metric.type == "counter" and suffix == "_total":
                record.counters.append(_sum(metric.name, 1, sample.value, dict(labels)))
            elif metric.type in ("histogram", "summary") and suffix in ("_sum", "_count"):
                totals.setdefault(labels, {})[suffix] = sample.value
            elif metric.type in ("gauge", "unknown"):
                record.gauges.append(GaugeRecord(_dotted(sample.name), sample.value, dict(labels)))
        for labels, found in totals.items():
            record.samples.append(_sum(metric.name, int(found.get("_count", 0)), found.get("_sum", 0.0), dict(labels)))
    return record


def _sum(name: str, count: int, total: float, labels: dict[str, str]) -> CounterRecord:
    mean = total / count if count else 0.0
    return CounterRecord(name=_dotted(name), count=count, rate=0.0, sum=total, min=0.0, max=0.0, mean=mean, stddev=0.0, labels=labels)


def _dotted(name: str) -> str:
    if name in DOTTED:
        return DOTTED[name][0]
    return name.replace("_", ".", 2) if name.startswith("rostra_") else name
