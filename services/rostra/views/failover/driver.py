"""Runs the hub's failover on asyncio: opens and closes the streams that ``core.Failover`` selects, with one task for each, and one timer.

The hub receives catalog data over a Watch stream from one server. If it suspects that server, it opens streams to others (*attempts*), and
judges each by its first *report*: the heartbeat in which a server says how fresh its state is. A *step* is one evaluation of the failover's
rules. A process on a server has a *home*: that server's own catalog, which it prefers.
"""

import asyncio
import logging
import math
import random
from typing import Protocol

from rostra.common.model.consistency import Contact
from rostra.common.role_clients.catalog_stream import WatchStream
from rostra.common.role_clients.messages import REPORT_S
from rostra.common.rpc.status import drop_tracebacks
from rostra.common.telemetry.logs import TRACE
from rostra.errors import FOR_CLIENTS, NoLeader, NoServers, NotConnected, NotServed, RostraError, Unavailable
from rostra.version import TOO_OLD
from rostra.views import metrics
from rostra.views.failover.causes import FailureCauses
from rostra.views.failover.connection import REASON_TEXTS, Connection
from rostra.views.failover.core import Demand, Failover, Reason
from rostra.views.failover.home import Home
from rostra.views.failover.home_failover import HomeFailover
from rostra.views.failover.upstreams import Upstream, Upstreams
from rostra.views.limits import HubLimits

log = logging.getLogger("rostra.views")


class StreamUser(Protocol):
    """The component that creates the Watch streams, and consumes the one that is chosen."""

    def demand(self, now: float) -> Demand:
        """Returns the hub's current load, which decides how urgently it needs a server."""

    def new_stream(self, upstream: Upstream) -> WatchStream: ...

    def accept(self, upstream: Upstream, stream: WatchStream) -> None:
        """Raises if the server must not be used, judging by the first message of the stream (Hello), in which the server introduces
        itself."""
        ...

    async def first_report(self, stream: WatchStream) -> Contact:
        """Returns the report by which an attempt is judged. Raises if the stream fails."""
        ...

    async def serve(self, upstream: Upstream, stream: WatchStream, report: Contact) -> None:
        """Uses the stream until it fails or is cancelled. ``report`` is its first event."""
        ...

    def connection_changed(self) -> None: ...


class FailoverDriver:
    """Keeps the hub connected to a server.

    ``connection`` is None while there is no usable server. ``lost_at`` is then the time at which the last one was lost, or None if there
    never was one.
    """

    def __init__(self, upstreams: Upstreams, watcher: StreamUser, limits: HubLimits, rng: random.Random, home: Home | None = None) -> None:
        self.failover = Failover(limits, rng) if home is None else HomeFailover(limits, rng, home.upstream.address)
        self._home = home
        self.causes = FailureCauses()
        """Why each server has failed, for the error that requests get."""
        self.too_old: set[str] = set()
        """The addresses of the servers that the last attempt refused for their version. No other call may go to them either."""
        self.connection: Connection | None = None
        self.lost_at: float | None = None
        self.reconnects = 0
        self.stream_errors: type[Exception] = RostraError
        """The errors that close only one stream. Any other error is raised by ``run``."""
        self._steps_on_message = False
        """Whether the next message of the server may change a decision."""
        self._upstreams = upstreams
        self._watcher = watcher
        self._tick_s, self._is_ticking = limits.timeout_s / 2, False
        """The polling interval, and whether a step is already scheduled within it."""
        self._due = asyncio.Event()
        self._due_at = 0.0
        self._connected = asyncio.Event()
        self._last_error = ""
        self._streams: dict[str, tuple[asyncio.Task[None], asyncio.Event]] = {}
        """The task for each server, and the event that lets it use its stream."""
        self._tasks: set[asyncio.Task[None]] = set()
        self._one_at_a_time = asyncio.Lock()
        """Held while a stream is in use, so that the old one has finished before the next one starts."""
        self._active_stream: tuple[Upstream, WatchStream] | None = None

    def wake(self) -> None:
        """Schedules a step of the failover immediately, because something has happened."""
        self._due_at = min(self._due_at, asyncio.get_running_loop().time())
        self._due.set()

    def on_message(self, now: float) -> None:
        """Records the arrival of any message from the server."""
        self.failover.on_message(now)
        if self._steps_on_message:
            self.wake()

    def on_report(self, report: Contact, now: float) -> None:
        """Records a report of the server."""
        if self.failover.on_report(report, now):
            self.wake()

    def step_soon(self) -> None:
        """Schedules a step after a short delay. Most requests complete before then, so a series of requests costs only a few steps."""
        if not self._is_ticking:
            self._is_ticking = True
            asyncio.get_running_loop().call_later(self._tick_s, self.wake)

    async def connected(self) -> Connection:
        while self.connection is None:
            await self._connected.wait()
        return self.connection

    def error(self) -> RostraError:
        """Returns the error that explains why there is no connection."""
        addresses = [candidate.address for candidate in self._upstreams.candidates()]
        return self.causes.error(addresses) if addresses else NoServers(self._upstreams.searched_addresses())

    async def run(self) -> None:
        """Runs until cancelled."""
        loop = asyncio.get_running_loop()
        try:
            while True:
                self._due.clear()
                self.failover.on_stall(self._due_at, loop.time())
                self._due_at = self._step(loop.time()) + 0.001  # a timer may be early by the clock's resolution
                timer = loop.call_at(self._due_at, self._due.set)
                await self._due.wait()
                timer.cancel()
        finally:
            for task in self._tasks:
                task.cancel()
            await asyncio.gather(*self._tasks, return_exceptions=True)

    def _step(self, now: float) -> float:
        """Runs one step of the failover, and opens and closes streams to match it. Returns the time of the next step."""
        failover, demand = self.failover, self._watcher.demand(now)
        candidates = {candidate.address: candidate for candidate in self._upstreams.candidates()}
        next_at = failover.step(now, tuple(candidates), self._upstreams.population(), demand)
        for task in [task for task in self._tasks if task.done()]:
            self._tasks.remove(task)
            if not task.cancelled():
                task.result()  # re-raises a bug, which stops the hub
        for address in self._streams.keys() - {failover.server, *failover.attempts}:
            self._streams.pop(address)[0].cancel()
        for address in failover.attempts.keys() - self._streams.keys():
            task = asyncio.create_task(self._attempt(candidates[address], chosen := asyncio.Event()), name="views: watch stream")
            task.add_done_callback(lambda _: self.wake())
            self._tasks.add(task)
            self._streams[address] = (task, chosen)
            self.causes.record_attempt(address)
        if failover.server:
            self._streams[failover.server][1].set()
        # ``is_lost`` means that the server has been silent for too long. Its stream stays open, but the connection is withdrawn until it
        # responds.
        if (
            self._active_stream is not None
            and self._active_stream[0].address == failover.server
            and failover.is_lost != (self.connection is None)
        ):
            self._set_connection(None if failover.is_lost else self._active_stream, Reason.SILENT)
        self._steps_on_message = bool(failover.attempts) or failover.is_lost
        # Poll in these cases, because neither a change in gossip nor a request that keeps waiting wakes this driver.
        self._is_ticking = demand.is_urgent or not candidates
        return min(next_at, now + (self._tick_s if self._is_ticking else math.inf if demand.is_idle else REPORT_S))

    async def _attempt(self, upstream: Upstream, chosen: asyncio.Event) -> None:
        """Opens a stream, waits until its server is chosen, and lets the watcher use it."""
        address = upstream.address
        try:
            async with self._watcher.new_stream(upstream) as stream:
                self._watcher.accept(upstream, stream)
                report = await self._watcher.first_report(stream)
                self.too_old.discard(address)
                if report.barrier_problem or not report.known_leader:
                    self.causes.record(address, NotServed(report.barrier_problem) if report.barrier_problem else NoLeader())
                self.failover.on_first_report(address, report)
                if self._home is not None and upstream is self._home.upstream:
                    self._home.has_responded, self._home.node = True, stream.server.name
                self.wake()
                await chosen.wait()
                async with self._one_at_a_time:
                    await self._serve(upstream, stream, report)
        except self.stream_errors as failure:
            drop_tracebacks(failure)  # they hold the call, and gRPC neither pings nor closes its connection while that exists
            error = failure if isinstance(failure, RostraError) else Unavailable(f"malformed response ({type(failure).__name__})")
            if self._streams.get(address) == (asyncio.current_task(), chosen):
                del self._streams[address]
                self.failover.on_stream_failed(address, asyncio.get_running_loop().time())
                # Only the first failure is logged at INFO, because further attempts follow too quickly to report each one to an operator.
                is_new, self._last_error = str(error) != self._last_error, str(error)
                quiet = logging.DEBUG if is_new else TRACE
                level, event = (logging.INFO, "lost connection to catalog") if chosen.is_set() else (quiet, "failed to connect to catalog")
                self._count_loss(level, event, {"upstream": address, "error": str(error)})
                self._note_version(address, error)
                refusal = getattr(upstream.channel, "refusal", "")  # a channel with TLS finds out more than gRPC says
                self.causes.record(address, NotConnected(address, refusal) if refusal and isinstance(error, NotConnected) else error)

    def _note_version(self, address: str, error: RostraError) -> None:
        """Records whether an attempt failed because the server is too old, and logs that the first time."""
        if TOO_OLD not in str(error):
            self.too_old.discard(address)
        elif address not in self.too_old:
            self.too_old = (self.too_old & {each.address for each in self._upstreams.candidates()}) | {address}
            log.warning("not using a catalog", extra={"upstream": address, "reason": str(error).removeprefix(FOR_CLIENTS)})

    async def _serve(self, upstream: Upstream, stream: WatchStream, report: Contact) -> None:
        log.info("connected to catalog", extra={"upstream": upstream.address, "cluster_id": stream.cluster_id})
        self._active_stream = (upstream, stream)
        if self._home is not None:
            self._home.use(upstream, self.failover.reason)
        self._set_connection(self._active_stream, Reason.ENDED)
        reason = Reason.ENDED
        try:
            await self._watcher.serve(upstream, stream, report)
        except asyncio.CancelledError:
            if self.failover.server not in ("", upstream.address):
                reason = self.failover.reason
                metrics.MOVES.labels(reason.name.lower()).inc()
                self._count_loss(logging.INFO, "catalog left", {"upstream": upstream.address, "reason": REASON_TEXTS[reason]})
            raise
        finally:
            self._active_stream = None
            self._set_connection(None, reason)

    def _set_connection(self, active: tuple[Upstream, WatchStream] | None, reason: Reason) -> None:
        """Publishes a connection for the given stream. With None, closes the current connection for ``reason``."""
        if active is not None:
            self.connection, self.lost_at = Connection(active[0], active[1].watch_id, active[1].server), None
            self._connected.set()
        elif self.connection is not None:
            if reason is Reason.SILENT:
                self.causes.record(self.connection.upstream.address, Unavailable(REASON_TEXTS[reason]))
            if self._active_stream is not None:
                log.info("lost connection to catalog", extra={"upstream": self.connection.upstream.address, "error": REASON_TEXTS[reason]})
            self.connection.close(reason)
            self.connection, self.lost_at = None, asyncio.get_running_loop().time()
            self._connected.clear()
        self._watcher.connection_changed()

    def _count_loss(self, level: int, event: str, about: dict[str, str]) -> None:
        log.log(level, event, extra=about)
        metrics.RECONNECTS.labels("watch").inc()
        self.reconnects += 1
