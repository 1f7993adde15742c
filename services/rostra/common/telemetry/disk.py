"""Metrics of the file system that has the data folder. They are read at each request."""

from __future__ import annotations

import math
import os
from functools import partial
from typing import Final

from prometheus_client import Gauge

FREE: Final = Gauge("rostra_disk_free_bytes", "Free space for the data folder; NaN if unknown, absent without a data folder", ["path"])
SIZE: Final = Gauge("rostra_disk_size_bytes", "Size of the file system that has the data folder", ["path"])


def show_disk(folder: str) -> None:
    FREE.labels(folder).set_function(partial(_bytes, folder, "f_bavail"))
    SIZE.labels(folder).set_function(partial(_bytes, folder, "f_blocks"))


def _bytes(folder: str, which: str) -> float:
    try:
        found = os.statvfs(folder)
        return float(getattr(found, which) * found.f_frsize)
    except OSError:
        return math.nan
