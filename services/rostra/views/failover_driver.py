"""The asyncio shell of ``failover``: has a task for each stream that it wants, and one timer."""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import Sequence
from typing import Protocol

from rostra.common.model.consistency import Contact
from rostra.common.role_clients.catalog_stream import WatchStream
from rostra.common.role_clients.messages import WatchEvent
from rostra.errors import NoLeader, NoServers, NotConnected, NotServed, RostraError, Unavailable
from rostra.views import metrics
from rostra.views.causes import Causes
from rostra.views.connection import WHY, Connection
from rostra.views.failover import Demand, Failover, Reason
from rostra.views.limits import HubLimits
from rostra.views.upstreams import Upstream, Upstreams

log = logging.getLogger("rostra.views")


class Watcher(Protocol):
    """What uses the streams."""

    def demand(self, now: float) -> Demand: ...

    def new_stream(self, upstream: Upstream) -> WatchStream: ...

    def accept(self, upstream: Upstream, stream: WatchStream) -> None:
        """Raises if the server, which has said Hello, must not be used."""
        ...

    async def serve(self, upstream: Upstream, stream: WatchStream, first: Sequence[WatchEvent]) -> None:
        """Uses the stream until it fails or is cancelled. ``first`` are the events that were read from it already."""
        ...

    def connection_changed(self) -> None: ...


class FailoverDriver:
    """``connection`` is None while no server can be counted on, which has been so since ``lost_at`` (None: there never was one)."""

    def __init__(self, upstreams: Upstreams, watcher: Watcher, limits: HubLimits, rng: random.Random) -> None:
        self.failover = Failover(limits, rng)
        self.causes = Causes()
        self.connection: Connection | None = None
        self.lost_at: float | None = None
        self.reconnects = 0
        self.is_alarmed = False
        """Whether the next message of the server may change a decision."""
        self._upstreams = upstreams
        self._watcher = watcher
        self._tick_s = limits.timeout_s / 2
        self._due = asyncio.Event()
        self._due_at = 0.0
        self._connected = asyncio.Event()
        self._tasks: dict[str, asyncio.Task[None]] = {}
        self._ending: set[asyncio.Task[None]] = set()
        self._offers: dict[str, asyncio.Event] = {}
        self._one_at_a_time = asyncio.Lock()
        self._served: tuple[Upstream, WatchStream] | None = None
        self._crash: BaseException | None = None

    def wake(self) -> None:
        """Asks for a step, because something has happened."""
        self._due_at = min(self._due_at, asyncio.get_running_loop().time())
        self._due.set()

    async def connected(self) -> Connection:
        while self.connection is None:
            await self._connected.wait()
        return self.connection

    def error(self) -> RostraError:
        """Why there is no connection."""
        addresses = [candidate.address for candidate in self._upstreams.candidates()]
        return self.causes.error(addresses) if addresses else NoServers(self._upstreams.sought())

    async def run(self) -> None:
        """Runs until cancelled."""
        loop = asyncio.get_running_loop()
        try:
            while self._crash is None:
                self._due.clear()
                self.failover.delayed(self._due_at, loop.time())
                self._due_at = self._step(loop.time()) + 0.001  # a timer may be early by the clock's resolution
                timer = loop.call_at(self._due_at, self._due.set)
                try:
                    await self._due.wait()
                finally:
                    timer.cancel()
            raise self._crash
        finally:
            for address in tuple(self._tasks):
                self._cancel(address)
            if self._ending:
                await asyncio.wait(self._ending)

    def _step(self, now: float) -> float:
        failover, demand = self.failover, self._watcher.demand(now)
        candidates = {candidate.address: candidate for candidate in self._upstreams.candidates()}
        next_at = failover.step(now, tuple(candidates), self._upstreams.population(), demand)
        for address in self._tasks.keys() - {failover.server, *failover.attempts}:
            self._cancel(address)
        for address in failover.attempts.keys() - self._tasks.keys():
            task = self._tasks[address] = asyncio.create_task(self._attempt(candidates[address]), name="views: watch stream")
            task.add_done_callback(self._ended)
            self.causes.begin(address)
        if offer := self._offers.pop(failover.server, None):
            offer.set()
        if self._served is not None and self._served[0].address == failover.server and failover.is_lost != (self.connection is None):
            self._connect(None if failover.is_lost else self._served, Reason.SILENT)
        self.is_alarmed = bool(failover.attempts) or failover.is_lost
        # Requests and gossip do not wake this driver, so it ticks. An idle hub that has a server needs neither.
        return next_at if demand.is_idle and not demand.waits and failover.server else min(next_at, now + self._tick_s)

    def _cancel(self, address: str) -> None:
        task = self._tasks.pop(address)
        self._offers.pop(address, None)
        self._ending.add(task)
        task.cancel()

    def _ended(self, task: asyncio.Task[None]) -> None:
        self._ending.discard(task)
        if not task.cancelled() and task.exception() is not None:
            self._crash = task.exception()
            self.wake()

    async def _attempt(self, upstream: Upstream) -> None:
        """Opens a stream, waits until its server is chosen, and lets the watcher use it."""
        address, was_used = upstream.address, False
        try:
            async with self._watcher.new_stream(upstream) as stream:
                self._watcher.accept(upstream, stream)
                first = [await stream.receive()]
                while not isinstance(report := first[-1], Contact):
                    first.append(await stream.receive())
                if stream.hindrance or not report.known_leader:
                    self.causes.note(address, NotServed(stream.hindrance) if stream.hindrance else NoLeader())
                self.failover.answered(address, report, is_hindered=bool(stream.hindrance))
                offer = self._offers[address] = asyncio.Event()
                self.wake()
                await offer.wait()
                async with self._one_at_a_time:
                    was_used = True
                    await self._serve(upstream, stream, first)
        except RostraError as error:
            if self._tasks.get(address) is asyncio.current_task():
                del self._tasks[address]
                self._failed(upstream, error, was_used=was_used)

    async def _serve(self, upstream: Upstream, stream: WatchStream, first: Sequence[WatchEvent]) -> None:
        log.info("catalog found", extra={"upstream": upstream.address, "cluster_id": stream.cluster_id})
        self._served = (upstream, stream)
        self._connect(self._served, Reason.ENDED)
        reason = Reason.ENDED
        try:
            await self._watcher.serve(upstream, stream, first)
        except asyncio.CancelledError:
            if self.failover.server not in ("", upstream.address):
                reason = self.failover.reason
                self._count_loss()
                metrics.MOVES.labels(reason.name.lower()).inc()
                log.info("catalog left", extra={"upstream": upstream.address, "reason": WHY[reason]})
            raise
        finally:
            self._served = None
            self._connect(None, reason)

    def _connect(self, served: tuple[Upstream, WatchStream] | None, reason: Reason) -> None:
        """Begins a connection, or ends the present one for that reason."""
        if served is not None:
            self.connection, self.lost_at = Connection(served[0], served[1].watch_id), None
            self._connected.set()
        elif self.connection is not None:
            if reason is Reason.SILENT:
                self.causes.note(self.connection.upstream.address, Unavailable(WHY[reason]))
            if self._served is not None:
                log.info("catalog lost", extra={"upstream": self.connection.upstream.address, "error": WHY[reason]})
            self.connection.end(reason)
            self.connection, self.lost_at = None, asyncio.get_running_loop().time()
            self._connected.clear()
        self._watcher.connection_changed()

    def _failed(self, upstream: Upstream, error: RostraError, *, was_used: bool) -> None:
        self._count_loss()
        # Only the first failure is logged at INFO, because further attempts follow too quickly to report each one to an operator.
        level, event = (logging.INFO, "catalog lost") if was_used else (logging.DEBUG, "catalog not reached")
        log.log(level, event, extra={"upstream": upstream.address, "error": str(error)})
        refusal = getattr(upstream.channel, "refusal", "")  # a channel with TLS finds out more than gRPC says
        cause = NotConnected(upstream.address, refusal) if refusal and isinstance(error, NotConnected) else error
        self.causes.note(upstream.address, cause)
        self.failover.failed(upstream.address, asyncio.get_running_loop().time())
        self.wake()

    def _count_loss(self) -> None:
        metrics.RECONNECTS.labels("watch").inc()
        self.reconnects += 1
