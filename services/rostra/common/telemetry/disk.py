"""Metrics of the file system that contains the data directory. A scrape returns the last measurement, so it never waits for the disk."""

import math
import os
import time
from functools import partial
from typing import Final

from prometheus_client import Gauge

FREE: Final = Gauge(
    "rostra_disk_free_bytes", "Free space for the data directory; NaN if unknown, absent without a data directory", ["path"]
)
SIZE: Final = Gauge("rostra_disk_size_bytes", "Size of the file system that contains the data directory", ["path"])
VALID_S: Final = 60.0
"""An older measurement counts as unknown."""

_measured: dict[str, tuple[float, os.statvfs_result | None]] = {}
"""The time and the result of the last measurement, by directory."""


def show_disk(directory: str) -> None:
    """Measures a directory's file system, and starts exporting its gauges."""
    _measure(directory)
    FREE.labels(directory).set_function(partial(_bytes, directory, "f_bavail"))
    SIZE.labels(directory).set_function(partial(_bytes, directory, "f_blocks"))


def measure_disks() -> None:
    """Measures all directories whose gauges are exported. Call it in a thread."""
    for directory in list(_measured):
        _measure(directory)


def _measure(directory: str) -> None:
    try:
        found = os.statvfs(directory)
    except OSError:
        found = None
    _measured[directory] = time.monotonic(), found


def _bytes(directory: str, which: str) -> float:
    measured_at, found = _measured[directory]
    if found is None or time.monotonic() - measured_at > VALID_S:
        return math.nan
    return float(getattr(found, which) * found.f_frsize)
