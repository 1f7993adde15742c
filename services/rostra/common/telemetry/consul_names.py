"""Metrics under Consul's names, for existing dashboards and alerts (https://developer.hashicorp.com/consul/docs/reference/agent/telemetry):
counters, gauges, and durations in milliseconds with quantiles. Every output format is built from ``readings``.
"""

import math
import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextvars import ContextVar
from enum import Enum
from typing import Final

from msgspec import Struct
from prometheus_client import Metric
from prometheus_client.registry import REGISTRY, Collector

from rostra.common.telemetry.text_format import Family, Sample, as_text

PREFIX: Final = "consul"
QUANTILES: Final = (0.5, 0.9, 0.99)
MAX_SAMPLES: Final = 512
MAX_SAMPLE_AGE_S: Final = 60.0
"""Quantiles are calculated from the last ``MAX_SAMPLES`` durations, but not from any that is older than ``MAX_SAMPLE_AGE_S``."""

type Labels = tuple[tuple[str, str], ...]


class MetricKind(Enum):
    """The type of a metric."""

    COUNTER = "counter"
    GAUGE = "gauge"
    SAMPLE = "sample"


_TYPES: Final = {MetricKind.COUNTER: "unknown", MetricKind.GAUGE: "gauge", MetricKind.SAMPLE: "summary"}
"""The Prometheus type of each kind. A Prometheus counter would get the suffix "_total", which Consul's names lack."""


class Reading(Struct, frozen=True):
    """The current value of one series. ``name`` is dotted and has no prefix, and ``what`` is its description.

    For a sample (a summary of observed values, usually durations), ``value`` is the sum of all ``count`` values, and ``latest`` holds the
    most recent ones, oldest first.
    """

    name: str
    kind: MetricKind
    what: str
    labels: Labels
    value: float
    count: int = 0
    latest: Sequence[float] = ()


class _Samples:
    def __init__(self) -> None:
        self.count = 0
        self.sum = 0.0
        self.latest: deque[tuple[float, float]] = deque(maxlen=MAX_SAMPLES)


class ConsulMetrics:
    """A group of metrics. ``described`` maps each dotted name, without ``consul.``, to its type and description. A metric in ``labels``
    has the labels named there, and is absent until it gets a value; the others start at 0. May be used from any thread."""

    def __init__(self, described: Mapping[str, tuple[MetricKind, str]], labels: Mapping[str, Sequence[str]] = {}) -> None:
        self.described = described
        self.labels = labels
        self._numbers: dict[str, dict[Labels, float]] = {}
        self._samples: dict[str, dict[Labels, _Samples]] = {}
        self._watched: dict[str, dict[Labels, Callable[[], float | None]]] = {}
        for name, (kind, _) in described.items():
            if kind is MetricKind.SAMPLE:
                self._samples[name] = {} if name in labels else {(): _Samples()}
            else:
                self._numbers[name] = {} if name in labels else {(): 0.0}
        GROUPS.append(self)

    def count(self, name: str, by: float = 1, **labels: str) -> None:
        """Adds to a counter."""
        numbers, key = self._numbers[name], tuple(labels.items()) if labels else ()
        numbers[key] = numbers.get(key, 0.0) + by

    def set(self, name: str, value: float, **labels: str) -> None:
        """Sets a gauge. NaN means that the value is unknown."""
        self._numbers[name][tuple(labels.items())] = value

    def watch(self, name: str, value: Callable[[], float | None], **labels: str) -> None:
        """Sets a function that returns the value of a gauge or counter each time the metrics are read. If it returns None, the series is
        omitted."""
        self._watched.setdefault(name, {})[tuple(labels.items())] = value

    def observe(self, name: str, seconds: float, **labels: str) -> None:
        """Adds a duration to a sample."""
        self.add(name, seconds * 1000, tuple(labels.items()) if labels else ())

    def add(self, name: str, value: float, labels: Labels = ()) -> None:
        """Adds any value to a sample."""
        samples = self._samples[name].get(labels)
        if samples is None:
            samples = self._samples[name][labels] = _Samples()
        samples.count += 1
        samples.sum += value
        samples.latest.append((time.monotonic(), value))

    def readings(self) -> Iterator[Reading]:
        since = time.monotonic() - MAX_SAMPLE_AGE_S
        for name, (kind, what) in self.described.items():
            for labels, samples in tuple(self._samples.get(name, {}).items()):
                latest = [value for at, value in tuple(samples.latest) if at >= since]
                yield Reading(name, kind, what, labels, samples.sum, samples.count, latest)
            watched = {labels: read() for labels, read in self._watched.get(name, {}).items()}
            for labels, number in {**self._numbers.get(name, {}), **watched}.items():
                if number is not None:
                    yield Reading(name, kind, what, labels, number)


GROUPS: Final[list[ConsulMetrics]] = []
"""The metric groups of all modules that this process has loaded."""
_prefixes: tuple[str, ...] = (PREFIX,)
_ONLY_OWN: Final = ContextVar("only own metrics", default=False)
"""While True, the collector skips the metrics with Consul's names. The registry itself cannot leave out a collector."""


def set_prefix(prefix: str) -> None:
    """Exports each metric under this prefix too. The name with the prefix ``consul`` always remains, whatever the setting."""
    global _prefixes
    _prefixes = tuple(dict.fromkeys((PREFIX, prefix)))


def readings() -> list[Reading]:
    """Returns the series of this process."""
    return [reading for group in tuple(GROUPS) for reading in group.readings()]


def named(series: Sequence[Reading]) -> Iterator[tuple[str, Reading]]:
    """Yields each series once for each of its full names, such as ``consul.raft.commitTime``."""
    return ((f"{prefix}.{each.name}".removeprefix("."), each) for prefix in _prefixes for each in series)


def prometheus_name(dotted: str) -> str:
    return dotted.replace(".", "_").replace("-", "_")


def own_families() -> list[Metric]:
    """Returns the metrics of the process other than those with Consul's names."""
    before = _ONLY_OWN.set(True)
    try:
        return list(REGISTRY.collect())
    finally:
        _ONLY_OWN.reset(before)


class OtherMetrics(Struct, frozen=True):
    """The metrics of the node's other processes: those with Consul's names, and rostra's own."""

    readings: Sequence[Reading] = ()
    families: Sequence[Family] = ()


NO_OTHERS: Final = OtherMetrics()


def exposition(others: OtherMetrics) -> bytes:
    """Returns all metrics of this process in Prometheus' text format, together with those of other processes."""
    return as_text([*own_families(), *others.families, *_families([*readings(), *others.readings])])


def _families(series: Sequence[Reading]) -> Iterator[Family]:
    """Yields a family for each reading and each of its names."""
    for dotted, reading in named(series):
        name, labels = prometheus_name(dotted), dict(reading.labels)
        samples = _summary(name, labels, reading) if reading.kind is MetricKind.SAMPLE else [Sample(name, labels, reading.value)]
        yield Family(name, reading.what, _TYPES[reading.kind], samples)


def _summary(name: str, labels: Mapping[str, str], reading: Reading) -> list[Sample]:
    samples = [Sample(f"{name}_count", labels, reading.count), Sample(f"{name}_sum", labels, reading.value)]
    ordered = sorted(reading.latest)
    for quantile in QUANTILES:
        value = ordered[int(len(ordered) * quantile)] if ordered else math.nan
        samples.append(Sample(name, {**labels, "quantile": str(quantile)}, value))
    return samples


class _Collector(Collector):
    def collect(self) -> Iterable[Metric]:
        metrics: dict[str, Metric] = {}
        for family in () if _ONLY_OWN.get() else _families(readings()):
            metric = metrics.setdefault(family.name, Metric(family.name, family.documentation, family.type))
            for sample in family.samples:
                metric.add_sample(sample.name, dict(sample.labels), sample.value)
        return metrics.values()


REGISTRY.register(_Collector())
