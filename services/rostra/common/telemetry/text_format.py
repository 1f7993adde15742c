"""Writes metrics in version 0.0.4 of Prometheus' text format (https://prometheus.io/docs/instrumenting/exposition_formats/).

The writer of ``prometheus_client`` checks and escapes every name and label in each scrape, which is two thirds of the scrape's cost. This
writer caches that text, and produces the same bytes for the types that rostra has. Each scrape reads all values anew.
"""

import re
from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import Final

from msgspec import Struct
from prometheus_client import Metric
from prometheus_client.utils import floatToGoString

CACHE_SIZE: Final = 8192
"""The size of each text cache. It exceeds the number of series of a node with six processes."""
_NOT_IN_NAME: Final = re.compile(r"^[0-9]|[^a-zA-Z0-9_:]")


class Sample(Struct):
    """The value of one series."""

    name: str
    labels: Mapping[str, str]
    value: float


class Family(Struct):
    """The fields of ``prometheus_client.Metric`` that rostra uses. That class takes several times as long to build."""

    name: str
    documentation: str
    type: str
    samples: list[Sample] = []


def as_text(families: Iterable[Metric | Family]) -> bytes:
    """Returns the text of the families. Those with the same name and type share one heading."""
    groups: dict[tuple[str, str], list[Metric | Family]] = {}
    for family in families:
        groups.setdefault((family.name, family.type), []).append(family)
    return "".join(map(_group_text, groups.values())).encode()


def _group_text(group: list[Metric | Family]) -> str:
    """Returns the text of one metric. The times of creation follow it as a gauge, because the format has no field for them."""
    first = group[0]
    lines = [_heading(first.name, first.type, first.documentation)]
    created_name = f"{first.name}_created"
    created: list[str] = []
    for family in group:
        for sample in family.samples:
            line = f"{_series(sample.name, *sample.labels.items())} {_number(sample.value)}\n"
            (created if sample.name == created_name else lines).append(line)
    if created:
        lines += (_heading(created_name, "gauge", first.documentation), *created)
    return "".join(lines)


@lru_cache(CACHE_SIZE)
def _heading(name: str, kind: str, description: str) -> str:
    name = _NOT_IN_NAME.sub("_", f"{name}_total" if kind == "counter" else name)
    return f"# HELP {name} {_escaped(description)}\n# TYPE {name} {'untyped' if kind == 'unknown' else kind}\n"


@lru_cache(CACHE_SIZE)
def _series(name: str, *labels: tuple[str, str]) -> str:
    name = _NOT_IN_NAME.sub("_", name)
    pairs = ",".join(f"{key}={quoted(value)}" for key, value in sorted(labels))
    return f"{name}{{{pairs}}}" if labels else name


@lru_cache(1024)
def _number(value: float) -> str:
    return str(floatToGoString(value))  # type: ignore[no-untyped-call]


def quoted(text: str) -> str:
    """Returns a label's value, escaped and in quotes."""
    return '"' + _escaped(text).replace('"', r"\"") + '"'


def _escaped(text: str) -> str:
    return text.replace("\\", r"\\").replace("\n", r"\n")
