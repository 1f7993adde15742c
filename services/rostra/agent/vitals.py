"""Monitors this process by its effects: changes reach the Raft log, views are fresh, and ports are open (docs/reference/status.md).

A *lag* is an expected effect that is overdue. A lag that persists is reported as a *trouble*, a problem that ``rostra status`` shows. This
needs no knowledge of the cause, so it also detects faults that no other code anticipates. It only reads state that the parts of the process
already have, and sends nothing.

Detection has limits. A node without pending changes cannot detect that a write would fail, unless a server reports the cause. A firewall in
front of an open port is detected only by the nodes that it blocks. The processes of ``dns_config.workers`` report only in the agent log.
"""

import asyncio
import math
from collections.abc import Callable, Iterable, Mapping
from typing import Final

from prometheus_client import Gauge

from rostra.agent.full_ports import watch_ports
from rostra.agent.housekeeping import next_round
from rostra.agent.own_ports import OwnPorts
from rostra.common.files.disk_threads import on_disk
from rostra.common.model.lag import Lag
from rostra.common.part import Part
from rostra.common.telemetry import troubles
from rostra.common.telemetry.disk import measure_disks
from rostra.common.text.durations import format_duration
from rostra.errors import FOR_CLIENTS
lazy from rostra.views.hub import Hub

LAG_THRESHOLD_S: Final = 15.0
"""How long a lag must last to become a trouble: twice the default ``rpc_hold_timeout``, which covers an election or a failover."""
PORT_CHECK_INTERVAL_S: Final = 6.0
"""How often the ports are checked. A check takes a few system calls per port, which is noticeable in an idle process."""

_LAG = Gauge(
    "rostra_lag_seconds", "Seconds that an expected update has been overdue. After 15 s, it is reported as a problem of this kind", ["kind"]
)

type Measure = Callable[[], Lag | Mapping[str, Lag] | None]
"""A function that returns the current lag, or None if there is none. It may return a mapping with a separate lag for each affected name."""


class Vitals(Part):
    """Polls ``measures``, which has one function for each kind of trouble, and reports or clears these troubles."""

    name = "vitals"

    def __init__(self, measures: Mapping[str, Measure]) -> None:
        self._measures = measures
        self._on_time: set[str] = set()
        """The kinds that had no lag at the last poll."""
        self._reported: dict[str, set[str]] = {}
        """For each kind, the names that the current troubles concern."""

    async def run(self) -> None:
        clock = asyncio.get_running_loop().time
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._check_ports_and_disks(clock), name="vitals: files")
            tasks.create_task(watch_ports(), name="vitals: full ports")
            while True:
                for kind, measure in self._measures.items():
                    self._update_troubles(kind, measure(), clock())
                await next_round()

    async def _check_ports_and_disks(self, clock: Callable[[], float]) -> None:
        """Periodically checks the ports, including unix socket files, and the free disk space. If the disk hangs, only this task waits."""
        self._update_troubles("port_closed", None, clock())
        ports = await on_disk(OwnPorts)
        faults: list[str] = []
        closed = ClosedPorts(lambda: faults, clock)
        while True:
            if closed.is_due():
                faults = await on_disk(ports.faults)
                self._update_troubles("port_closed", closed.lag(), clock())
                await on_disk(measure_disks)
            await next_round()

    def _update_troubles(self, kind: str, found: Lag | Mapping[str, Lag] | None, now: float) -> None:
        if not found and kind in self._on_time:
            return
        (self._on_time.discard if found else self._on_time.add)(kind)
        lags = {"": found} if isinstance(found, Lag) else found or {}
        _LAG.labels(kind).set(max([0.0, *(now - lag.since for lag in lags.values())]))
        overdue = {about: lag for about, lag in lags.items() if now - lag.since >= LAG_THRESHOLD_S}
        for about, lag in overdue.items():
            details = f"It has lasted {format_duration(int(now - lag.since))}. {lag.details.replace(FOR_CLIENTS, '')}"
            troubles.report(kind, details, about=about, source=about or None)
        for about in self._reported.get(kind, set()) - overdue.keys():
            troubles.clear(kind, source=about or None)
        self._reported[kind] = set(overdue)


class ClosedPorts:
    """Tracks how long ``faults`` has continuously reported closed ports."""

    def __init__(self, faults: Callable[[], list[str]], clock: Callable[[], float]) -> None:
        self._faults = faults
        self._clock = clock
        self._open_at = -math.inf
        """When all ports were last found open."""
        self._lag: Lag | None = None

    def is_due(self) -> bool:
        return self._clock() - self._open_at >= PORT_CHECK_INTERVAL_S

    def lag(self) -> Lag | None:
        now = self._clock()
        if self.is_due():
            if found := self._faults():
                self._lag = Lag(now if self._lag is None else self._lag.since, " ".join(found))
            else:
                self._lag, self._open_at = None, now
        return self._lag


def lag_of_datacenters(hubs: Iterable[tuple[str, Hub]]) -> Lag | None:
    """Returns the longest lag among the views of other datacenters."""
    lags = (Lag(lag.since, f"The datacenter is {name}. {lag.details}") for name, hub in hubs if (lag := hub.health.lag()) is not None)
    return min(lags, key=lambda lag: lag.since, default=None)
