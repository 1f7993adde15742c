"""Passes metrics between the processes of a node, so that one endpoint can export them all.

``own_metrics`` packs this process's metrics into a message, and ``metrics_of`` merges the messages from the other processes.
"""

import math
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from rostra.common.model.processes import ProcessState
from rostra.common.telemetry.consul_names import MetricKind, OtherMetrics, Reading, own_families, readings
from rostra.common.telemetry.text_format import Family, Sample
from rostra.v1.processes_pb2 import MetricSeries, NodeProcess, OrderOutcome

UP: Final = "role.up"
UP_DESCRIPTION: Final = "Whether a role in another process of this node has reported its metrics (1) or not (0); Consul has no such gauge"


def own_metrics(*, without_buckets: bool = False) -> OrderOutcome:
    outcome = OrderOutcome()
    for each in readings():
        series = outcome.series.add(
            name=each.name, kind=each.kind.value, description=each.what, value=each.value, count=each.count, latest=each.latest
        )
        _set_labels(series, each.labels)
    omitted = ("_created", "_bucket") if without_buckets else ("_created",)
    for metric in own_families():
        family = outcome.families.add(name=metric.name, kind=metric.type, description=metric.documentation)
        for sample in metric.samples:
            if not sample.name.endswith(omitted):
                _set_labels(family.series.add(name=sample.name, value=sample.value), sample.labels.items())
    return outcome


def metrics_of(outcomes: Mapping[str, OrderOutcome], others: Sequence[NodeProcess]) -> OtherMetrics:
    """Merges the metrics that the other processes returned, and labels each series with ``process``.

    Adds ``role.up`` for each role: 1 if a process with that role has responded, NaN if their state is unknown, and otherwise 0.
    """
    found, families = [], []
    for role in sorted({role for process in others for role in process.roles}):
        having = [process for process in others if role in process.roles]
        is_unknown = all(process.state == ProcessState.UNKNOWN.value for process in having)
        value = 1.0 if any(process.name in outcomes for process in having) else math.nan if is_unknown else 0.0
        found.append(Reading(UP, MetricKind.GAUGE, UP_DESCRIPTION, (("role", role),), value))
    for name, outcome in sorted(outcomes.items()):
        for each in outcome.series:
            labels = (*sorted(_labels(each).items()), ("process", name))
            found.append(Reading(each.name, MetricKind(each.kind), each.description, labels, each.value, each.count, each.latest[:]))
        for family in outcome.families:
            samples = [Sample(each.name, _labels(each) | {"process": name}, each.value) for each in family.series]
            families.append(Family(family.name, family.description, family.kind, samples))
    return OtherMetrics(found, families)


# A protobuf map implements ``update`` and ``items`` in Python. For a thousand series, they take twice as long as these loops.


def _set_labels(series: MetricSeries, labels: Iterable[tuple[str, str]]) -> None:
    for key, value in labels:
        series.labels[key] = value


def _labels(series: MetricSeries) -> dict[str, str]:
    labels = series.labels
    return {key: labels[key] for key in labels}
