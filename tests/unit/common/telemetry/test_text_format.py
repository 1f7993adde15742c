"""The text of metrics is that of Prometheus' own library."""

import math
from types import SimpleNamespace

import pytest
from prometheus_client import REGISTRY, CollectorRegistry, Counter, Gauge, Histogram, Metric, generate_latest

from rostra.common.telemetry.text_format import as_text

pytestmark = pytest.mark.ci


def test_every_type_label_and_value_is_written_as_by_the_library():
    registry = CollectorRegistry()
    counter = Counter("calls", 'a "text" with \\ and\na break', ["z", "a"], registry=registry)
    gauge = Gauge("level", "", registry=registry)
    histogram = Histogram("seconds", "Time", ["method"], registry=registry)
    prefixed = Metric("1st site/ü_applies", "With an operator's prefix", "unknown")
    prefixed.add_sample(prefixed.name, {}, 3)
    for value in (0, 1, -2.5, 1e-9, 123456789, 1e30, math.inf, -math.inf, math.nan):
        counter.labels('"a\\b"\nü', "").inc()
        gauge.set(value)
        histogram.labels("Get").observe(value)
        families = [*registry.collect(), prefixed, *REGISTRY.collect()]
        assert as_text(families) == generate_latest(SimpleNamespace(collect=families.copy))
