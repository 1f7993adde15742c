"""Writes the metrics of the process to its log on SIGUSR1: one line for each metric, under Consul's name if there is one."""

import math
from typing import Final

from prometheus_client.registry import REGISTRY

from rostra.common.telemetry.consul_names import named, prometheus_name, readings
from rostra.common.telemetry.logs import log_unconditionally

_LEFT_OUT: Final = ("_bucket", "_created")
"""Parts of a histogram that are not useful in a log."""


def log_metrics() -> None:
    """Logs all metrics regardless of the log level, because an operator requested them."""
    dotted = {prometheus_name(name): name for name, _ in named(readings())}
    for metric in REGISTRY.collect():
        name = dotted.get(metric.name, metric.name)
        for sample in metric.samples:
            part = sample.name.removeprefix(metric.name)
            if part not in _LEFT_OUT and not math.isnan(sample.value):
                # A label may have the same name as a standard field of a log record, so all labels go into one field.
                labels = ",".join(f"{key}={value}" for key, value in sample.labels.items())
                log_unconditionally(
                    "rostra.agent", "metric", metric=name + part, value=f"{sample.value:.15g}", **({"of": labels} if labels else {})
                )
