"""Passes metrics between the processes of a node, so that one endpoint can export them all.

``own_metrics`` packs this process's metrics into a message, and ``metrics_of`` merges the messages from the other processes.
"""

import math
from collections.abc import Mapping, Sequence
from typing import Any, Final

from prometheus_client import Metric

from rostra.common.model.processes import ProcessState
from rostra.common.telemetry.consul_names import MetricKind, OtherMetrics, Reading, own_families, readings
from rostra.v1.processes_pb2 import NodeProcess, OrderOutcome

UP: Final = "role.up"
UP_DESCRIPTION: Final = "Whether a role in another process of this node has reported its metrics (1) or not (0); Consul has no such gauge"


def own_metrics() -> OrderOutcome:
    outcome = OrderOutcome()
    for each in readings():
        numbers: dict[str, Any] = {"value": each.value, "count": each.count, "latest": each.latest}
        outcome.series.add(name=each.name, kind=each.kind.value, description=each.what, labels=dict(each.labels), **numbers)
    for metric in own_families():
        family = outcome.families.add(name=metric.name, kind=metric.type, description=metric.documentation)
        for sample in metric.samples:
            if not sample.name.endswith("_created"):
                family.series.add(name=sample.name, labels=sample.labels, value=sample.value)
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
            labels = (*sorted(each.labels.items()), ("process", name))
            found.append(Reading(each.name, MetricKind(each.kind), each.description, labels, each.value, each.count, each.latest))
        for family in outcome.families:
            families.append(Metric(family.name, family.description, family.kind))
            for each in family.series:
                families[-1].add_sample(each.name, {**each.labels, "process": name}, each.value)
    return OtherMetrics(found, families)
