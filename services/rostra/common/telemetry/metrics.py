"""Exports the statistics of a role, which are groups of named values, as Prometheus gauges."""

import re
from collections.abc import Callable, Iterable, Mapping
from typing import Final

from prometheus_client import Metric
from prometheus_client.core import GaugeMetricFamily
from prometheus_client.registry import REGISTRY, Collector

TEXT_FORMAT: Final = "text/plain; version=0.0.4; charset=utf-8"
"""The version of Prometheus' text format that every client supports. Version 1.0.0 differs only in names that rostra does not use."""
_NUMBER: Final = re.compile(r"-?[0-9]+(\.[0-9]+)?(ms)?")


def expose_stats(role: str, stats: Callable[[], Mapping[str, Mapping[str, str]]]) -> Callable[[], None]:
    """Exposes a role's statistics as metrics. Returns a function that removes them."""
    collector = StatsCollector(role, stats)
    REGISTRY.register(collector)
    return lambda: REGISTRY.unregister(collector)


class StatsCollector(Collector):
    """Collects a role's statistics as the metrics ``rostra_<role>_<name>{group="…"}`` at each scrape. Values such as ``1.5ms`` are exported
    in milliseconds."""

    def __init__(self, role: str, stats: Callable[[], Mapping[str, Mapping[str, str]]]) -> None:
        self._role = role
        self._stats = stats

    def collect(self) -> Iterable[Metric]:
        families: dict[str, GaugeMetricFamily] = {}
        for group, numbers in self._stats().items():
            for name, value in numbers.items():
                if not _NUMBER.fullmatch(value):
                    continue
                family = families.setdefault(
                    name, GaugeMetricFamily(f"rostra_{self._role}_{name}", f"{name} of the {self._role} role", labels=["group"])
                )
                family.add_metric([group], float(value.removesuffix("ms")))
        return families.values()
