"""Metrics of the process itself under Consul's names ``consul.runtime.…`` (https://developer.hashicorp.com/consul/docs/agent/telemetry).

They cover what Python has in common with Go; asyncio tasks are reported as goroutines. The values are read at each scrape, except for the
duration of garbage collections, which is measured continuously.
"""

import asyncio
import gc
import resource
import sys
import threading
import time
from pathlib import Path
from typing import Final

from rostra.common.system import MAXRSS_UNIT_BYTES
from rostra.common.telemetry.consul_names import ConsulMetrics, MetricKind
from rostra.version import VERSION

_STATM: Final = Path("/proc/self/statm")

RUNTIME: Final = ConsulMetrics(
    {
        "runtime.alloc_bytes": (MetricKind.GAUGE, "Private memory of the process, in bytes"),
        "runtime.heap_objects": (MetricKind.GAUGE, "Memory blocks allocated by Python"),
        "runtime.num_goroutines": (MetricKind.GAUGE, "asyncio tasks of the process"),
        "runtime.num_threads": (MetricKind.GAUGE, "Python threads; Consul has no such gauge"),
        "runtime.sys_bytes": (MetricKind.GAUGE, "Memory that the process has obtained from the operating system, used or not, in bytes"),
        "runtime.total_gc_pause_ns": (MetricKind.GAUGE, "Total garbage collection time since the process started, in nanoseconds"),
        "runtime.total_gc_runs": (MetricKind.GAUGE, "Garbage collections of all generations since the process started"),
        "raft.thread.main.saturation": (MetricKind.SAMPLE, "Fraction of time that the consensus event loop is busy, from 0 to 1"),
        "raft.thread.fsm.saturation": (MetricKind.SAMPLE, "Fraction of time that the catalog event loop is busy, from 0 to 1"),
        "version": (MetricKind.GAUGE, "Always 1; the label contains the rostra version"),
    },
    labels={"raft.thread.main.saturation": (), "raft.thread.fsm.saturation": (), "version": ("version",)},
)
SATURATIONS: Final = {"consensus": "raft.thread.main.saturation", "catalog": "raft.thread.fsm.saturation"}
"""Consul's saturation metric for each role that does the work of the corresponding Consul thread."""


class _Pauses:
    """Adds up the time that garbage collections block the process."""

    def __init__(self) -> None:
        self.total_ns = 0
        self._started_ns = 0

    def __call__(self, phase: str, _info: dict[str, int]) -> None:
        now = time.perf_counter_ns()
        if phase == "start":
            self._started_ns = now
        else:
            self.total_ns += now - self._started_ns


def _memory() -> tuple[int, int]:
    """Returns the private resident memory, and the reserved memory for data and stacks (proc(5), ``statm``), both in bytes. On systems
    other than Linux, both are the maximum resident memory."""
    try:
        pages = [int(number) for number in _STATM.read_text().split()]
    except OSError:
        most = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * MAXRSS_UNIT_BYTES
        return most, most
    size = resource.getpagesize()
    return (pages[1] - pages[2]) * size, pages[5] * size


def _tasks() -> int:
    try:
        return len(asyncio.all_tasks())
    except RuntimeError:
        return 0  # called from a thread without an event loop


_PAUSES: Final = _Pauses()
gc.callbacks.append(_PAUSES)
RUNTIME.set("version", 1, version=VERSION)
RUNTIME.watch("runtime.alloc_bytes", lambda: _memory()[0])
RUNTIME.watch("runtime.heap_objects", sys.getallocatedblocks)
RUNTIME.watch("runtime.num_goroutines", _tasks)
RUNTIME.watch("runtime.num_threads", threading.active_count)
RUNTIME.watch("runtime.sys_bytes", lambda: _memory()[1])
RUNTIME.watch("runtime.total_gc_pause_ns", lambda: _PAUSES.total_ns)
RUNTIME.watch("runtime.total_gc_runs", lambda: sum(generation["collections"] for generation in gc.get_stats()))
