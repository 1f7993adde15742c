"""The shared slow timer of a process, and its periodic chores: measuring event loop lag, collecting garbage, checking the file limit.

Waking up costs an idle process more than the work that follows. All code that only needs to poll occasionally therefore awaits
``next_round``, and so runs in the same iteration of the event loop.
"""

import asyncio
import contextlib
import errno
import logging
import os
import time
from collections.abc import Callable, Mapping
from typing import Final

from prometheus_client import Gauge, Histogram

from rostra.common.loop.beats import beat_after, next_beat, until_beat_s
from rostra.common.net.port_budgets import open_files_limit
from rostra.common.system import O_PATH
from rostra.common.telemetry.garbage import IDLE, CollectionScheduler
from rostra.common.telemetry.runtime import RUNTIME, SATURATIONS

log = logging.getLogger("rostra.agent")

ROUND_INTERVAL_S: Final = 2.0
LAG_PERIOD_S: Final = 0.5
"""How often event loop lag is sampled in a process that is busy, or that runs consensus or the catalog."""
GAUGE_INTERVAL_S: Final = 10.0
WARNING_INTERVAL_S: Final = 60.0
"""Shortest time between two warnings about open files."""

_LAG = Histogram(
    "rostra_loop_lag_seconds",
    "Event loop lag: how late a timer ran",
    buckets=(0.001, 0.003, 0.01, 0.03, 0.1, 0.3, 1, 3),
)
_READY = Gauge("rostra_role_ready", "Whether the role is ready", ["role"])
_TASKS = Gauge("rostra_tasks", "asyncio tasks of the process")


async def next_round(wake_up: asyncio.Event | None = None) -> None:
    """Waits for the next round, or until ``wake_up`` is set, which it then clears."""
    if wake_up is None:
        await next_beat(ROUND_INTERVAL_S)
        return
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(until_beat_s(ROUND_INTERVAL_S)):
            await wake_up.wait()
    wake_up.clear()


async def run_housekeeping(readiness: Callable[[], Mapping[str, bool]]) -> None:
    """Runs the periodic chores until cancelled. ``readiness`` returns for each part of the process whether it is ready."""
    loop = asyncio.get_running_loop()
    garbage, saturated = CollectionScheduler(loop.time()), SATURATIONS.keys() & readiness().keys()
    busy, gauges_updated_at, warned_at = 1.0, loop.time(), -WARNING_INTERVAL_S
    while True:
        used_s, own_s, started_at = time.process_time(), time.thread_time(), loop.time()
        due = beat_after(started_at, LAG_PERIOD_S if saturated or busy >= IDLE else ROUND_INTERVAL_S)
        await asyncio.sleep(due - started_at)
        now = max(due, loop.time())
        _LAG.observe(now - due)
        for role in saturated:
            RUNTIME.add(SATURATIONS[role], min(1.0, (time.thread_time() - own_s) / (now - started_at)))
        busy = (time.process_time() - used_s) / (now - started_at)
        garbage.collect_due(now, busy)
        if now - gauges_updated_at >= GAUGE_INTERVAL_S:
            gauges_updated_at = now
            for name, is_ready in readiness().items():
                _READY.labels(name).set(is_ready)
            _TASKS.set(len(asyncio.all_tasks()))
        if now - warned_at >= WARNING_INTERVAL_S and is_at_open_files_limit():
            warned_at = now
            log.warning("the limit of open files is reached: new connections are refused",
                        extra={"limit": open_files_limit(), "advice": "raise it with ulimit -n or systemd's LimitNOFILE="})  # fmt: skip


def is_at_open_files_limit() -> bool:
    """Whether this process (EMFILE) or the whole machine (ENFILE) can open no more files. The kernel then refuses new connections, and
    neither the event loop nor gRPC reports that."""
    try:
        os.close(os.open("/", O_PATH | os.O_CLOEXEC))
    except OSError as error:
        return error.errno in (errno.EMFILE, errno.ENFILE)
    return False
