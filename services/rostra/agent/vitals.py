"""Judges this process by effects: its changes reach the log, its views are fresh, and its ports are open (docs/reference/status.md).

It needs no knowledge of a cause, so it also notices a fault that no code names. It reads what the parts know already, and sends nothing.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING, Final, TypeAlias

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

if TYPE_CHECKING:
    from rostra.views.hub import Hub

PATIENCE_S: Final = 15.0
"""A lag is a trouble after this time. It is twice the hold time, within which an election or a move to another server ends."""
PORTS_S: Final = 6.0
"""Interval of the looks at open ports. A look takes a few system calls for each port, which an idle process notices."""

_LAG = Gauge(
    "rostra_lag_seconds", "How long an expected effect has been overdue. After 15 s it is reported as a problem of this kind", ["kind"]
)

Measure: TypeAlias = Callable[[], Lag | Mapping[str, Lag] | None]
"""A mapping has a separate lag for each name that the trouble concerns."""


class Vitals(Part):
    """``measures`` has a function for each kind of trouble that this process can have. It returns None while the effect is there."""

    name = "vitals"

    def __init__(self, measures: Mapping[str, Measure]) -> None:
        self._measures = measures
        self._on_time: set[str] = set()
        """The kinds that had no lag in the last round."""
        self._reported: dict[str, set[str]] = {}
        """By kind, the names that the present troubles concern."""

    async def run(self) -> None:
        clock = asyncio.get_running_loop().time
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._look_at_files(clock), name="vitals: files")
            tasks.create_task(watch_ports(), name="vitals: full ports")
            while True:
                for kind, measure in self._measures.items():
                    self._judge(kind, measure(), clock())
                await next_round()

    async def _look_at_files(self, clock: Callable[[], float]) -> None:
        """Looks at the ports, of which some are files, and at the free space. If the disk hangs, only this task waits."""
        self._judge("port_closed", None, clock())
        ports = await on_disk(OwnPorts)
        faults: list[str] = []
        closed = ClosedPorts(lambda: faults, clock)
        while True:
            if closed.is_due():
                faults = await on_disk(ports.faults)
                self._judge("port_closed", closed.lag(), clock())
                await on_disk(measure_disks)
            await next_round()

    def _judge(self, kind: str, found: Lag | Mapping[str, Lag] | None, now: float) -> None:
        if not found and kind in self._on_time:
            return
        (self._on_time.discard if found else self._on_time.add)(kind)
        lags = {"": found} if isinstance(found, Lag) else found or {}
        _LAG.labels(kind).set(max([0.0, *(now - lag.since for lag in lags.values())]))
        overdue = {about: lag for about, lag in lags.items() if now - lag.since >= PATIENCE_S}
        for about, lag in overdue.items():
            details = f"It has lasted {format_duration(int(now - lag.since))}. {lag.details.replace(FOR_CLIENTS, '')}"
            troubles.report(kind, details, about=about, source=about or None)
        for about in self._reported.get(kind, set()) - overdue.keys():
            troubles.clear(kind, source=about or None)
        self._reported[kind] = set(overdue)


class ClosedPorts:
    """Remembers since when ``faults`` has returned any."""

    def __init__(self, faults: Callable[[], list[str]], clock: Callable[[], float]) -> None:
        self._faults = faults
        self._clock = clock
        self._open_at = -math.inf
        self._lag: Lag | None = None

    def is_due(self) -> bool:
        return self._clock() - self._open_at >= PORTS_S

    def lag(self) -> Lag | None:
        now = self._clock()
        if self.is_due():
            if found := self._faults():
                self._lag = Lag(now if self._lag is None else self._lag.since, " ".join(found))
            else:
                self._lag, self._open_at = None, now
        return self._lag


def lag_of_datacenters(hubs: Iterable[tuple[str, Hub]]) -> Lag | None:
    """The longest lag among the views of other datacenters."""
    lags = (Lag(lag.since, f"The datacenter is {name}. {lag.details}") for name, hub in hubs if (lag := hub.lag()) is not None)
    return min(lags, key=lambda lag: lag.since, default=None)
