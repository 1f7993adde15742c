"""The HTTP listener: the state that all connections share, the periodic check of their timeouts (the *sweep*), and their graceful
shutdown."""

import asyncio
import contextlib
from collections.abc import Callable, Coroutine, Iterable
from typing import Any, Final, Protocol

from rostra.common.listener.rates import Rates
from rostra.common.loop.time_slices import TurnLimit
from rostra.common.model.consistency import Consistency
from rostra.common.model.small_reads import InProcessReads
from rostra.common.role_clients.keys import KeyValueClient
from rostra.gateway import metrics
from rostra.gateway.api.base.route import Table
from rostra.gateway.http.response import DateHeader
from rostra.gateway.reads.batches import ReadBatch
from rostra.gateway.reads.parking import Parking
from rostra.gateway.reads.read import Read
from rostra.gateway.reads.reads import Reads
from rostra.gateway.refusal_log import RefusalLog
from rostra.gateway.server.clients import ConnectionCounts, ConnectionUse
from rostra.gateway.server.fast_path import FastPath
from rostra.gateway.server.guard import Guard
from rostra.gateway.server.last_responses import LastResponses
from rostra.gateway.server.memo import Memo
from rostra.gateway.server.request_log import RequestLog
from rostra.gateway.server.router import Router
from rostra.gateway.server.rules import Rules
from rostra.gateway.server.small_reads import SmallReads
from rostra.gateway.settings import GatewaySettings
from rostra.gateway.traffic import Traffic
from rostra.views.barriers import Barrier

SWEEP_INTERVAL_S: Final = 1.0
QUERIES_PER_ITERATION: Final = 4
"""Maximum number of blocking queries that start in one iteration of the event loop. Each takes a fraction of a millisecond, and thousands
may arrive together."""
SWEEP_BATCH_SIZE: Final = 1000
HAND_OVER_S: Final = 1.0
"""How long requests on keep-alive connections are still served if another gateway has taken over the port. It replaces ``drain_s``."""
STOP_S: Final = 5.0
"""How long responses in progress may take when the listener closes."""


class ListenerConnection(Protocol):
    """The part of a connection that the listener uses."""

    peer: str
    use: ConnectionUse

    def sweep(self, now: float) -> None: ...

    def has_blocking_query(self) -> bool: ...

    def finish(self) -> bool:
        """Closes the connection. Returns True if it stays open until a running handler has responded."""

    def hand_over(self) -> bool:
        """Like ``finish``, but every request gets a normal response, because another gateway continues on the port."""

    def abort(self) -> None: ...


class HttpListener:
    """All connections and their shared state. ``stop`` lets responses in progress finish within ``STOP_S``."""

    def __init__(
        self,
        table: Table,
        reads: Reads,
        keys: KeyValueClient,
        settings: GatewaySettings,
        guard: Guard | None = None,
        rates: Rates | None = None,
        in_process: InProcessReads | None = None,
        traffic: Traffic | None = None,
        *,
        read_hint: Callable[[], object],
    ) -> None:
        self.guard = guard or Guard(settings.node_name)
        self.rates = rates or Rates()
        self.table = table
        self.reads = reads
        self.limits = settings.limits
        """A new value applies to open connections too."""
        self.client_address_header = settings.client_address_header
        self.clients = ConnectionCounts()
        self.rules = Rules(settings)
        """Refuses blocked endpoints, writes from forbidden addresses, and requests from foreign web pages."""
        self.router = Router(table, reads, self.rules, self.guard, settings, self.rates.writes)
        self.date = DateHeader()
        self.last_responses = LastResponses()
        self.batches = {each: ReadBatch(reads.reader, self.cached_response, each) for each in (Consistency.DEFAULT, Consistency.CONSISTENT)}
        """For each consistency, collects the reads of one loop iteration, so that they share a barrier."""
        self.small_reads = SmallReads(reads, keys, in_process, self.spawn, read_hint)
        """Serves keys, services and nodes directly from the catalog, without views."""
        self.parking = Parking(reads, self.spawn)
        """Holds the waiting blocking queries, without a task for each."""
        self.burst_limit = TurnLimit(QUERIES_PER_ITERATION)
        self.excess_bytes = 0
        """The extra memory of all blocking queries with long heads. ``long_queries`` has its limit."""
        self.request_log = RequestLog()
        self.refusal_log = RefusalLog()
        fast_path = FastPath(self.small_reads, self.router, self.guard, self.rules, self.rates, self.request_log, self.date)
        self.memo = Memo(self.router.head, None if in_process is None else fast_path)
        """Recognizes repeated requests without parsing them."""
        self.served = dict.fromkeys(metrics.REQUESTS_BY_READ_PATH, 0)
        """Requests served on each read path since the last sweep, which adds them to the metrics."""
        self.traffic = traffic or Traffic()
        self.tally = self.traffic.tally
        """The error count and sampled latencies since the last sweep. Connections write to it directly."""
        self._drain_s = settings.drain_s
        self.is_closing = False
        """Whether each further response closes its connection."""
        self._draining: set[ListenerConnection] = set()
        self._drained = asyncio.Event()
        self._connections: set[ListenerConnection] = set()
        self._tasks: set[asyncio.Task[Any]] = set()
        self._sweeper: asyncio.TimerHandle | None = None
        self._deferred: list[Callable[[], None]] = []

    @property
    def connections(self) -> int:
        """Number of open connections."""
        return len(self._connections)

    def cached_response(self, read: Read, barrier: Barrier | None = None) -> bytes:
        """Returns the encoded response for a keep-alive connection if it needs no waiting, and otherwise empty bytes. ``barrier`` is None
        for a stale read."""
        return self.reads.cached_response(read, barrier, self.date.now(), self.rules.headers)

    def defer(self, callback: Callable[[], None]) -> None:
        """Calls ``callback`` after all requests of this event loop iteration have been read. All deferred callbacks share one
        ``call_soon``."""
        if not self._deferred:
            asyncio.get_running_loop().call_soon(self._run_deferred)
        self._deferred.append(callback)

    def _run_deferred(self) -> None:
        callbacks, self._deferred = self._deferred, []
        for callback in callbacks:
            callback()

    def spawn(self, work: Coroutine[Any, Any, Any]) -> asyncio.Task[Any]:
        """Starts a task that the listener owns. It is cancelled when the listener closes."""
        task = asyncio.get_running_loop().create_task(work, name="gateway request")
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    def add_connection(self, connection: ListenerConnection) -> bool:
        """Adds a connection. Returns False if its client has too many."""
        self._connections.add(connection)
        if self._sweeper is None:
            metrics.CONNECTIONS.set_function(self._connections.__len__)
            self._sweeper = asyncio.get_running_loop().call_later(SWEEP_INTERVAL_S, self._sweep)
        return self.clients.add(connection.peer, self.limits)

    def remove_connection(self, connection: ListenerConnection) -> None:
        """Removes a closed connection."""
        if connection not in self._connections:
            return
        self._connections.discard(connection)
        self._draining.discard(connection)
        if self.is_closing and not self._draining:
            self._drained.set()
        self.clients.remove(connection.peer, connection.use)

    def forget_unused(self) -> None:
        """Clears the caches that hold secrets and permissions, because their tokens may have been deleted. Each read that is still in use
        then requests its result set (its cached response) again, which marks that as used."""
        self.memo.clear()
        self.last_responses.clear()
        self.router.clear_caches()
        self.reads.results.forget_unused()

    def sweep(self) -> None:
        """Closes connections that have timed out. Called about once a second while there are connections."""
        self._sweep_batch(list(self._connections))

    def _sweep_batch(self, connections: list[ListenerConnection]) -> None:
        loop = asyncio.get_running_loop()
        now = loop.time()
        for connection in connections[-SWEEP_BATCH_SIZE:]:
            if connection in self._connections:
                connection.sweep(now)
        del connections[-SWEEP_BATCH_SIZE:]
        if connections:
            loop.call_soon(self._sweep_batch, connections)

    def _sweep(self) -> None:
        self._sweeper = None
        self._update_metrics()
        if self._connections:
            self.sweep()
            self._sweeper = asyncio.get_running_loop().call_later(SWEEP_INTERVAL_S, self._sweep)

    def _update_metrics(self) -> None:
        metrics.BLOCKED.set(self.reads.query_slots.taken)
        self.last_responses.report()
        self.traffic.report(sum(self.served.values()))
        for read_path, counter in metrics.REQUESTS_BY_READ_PATH.items():
            counter.inc(self.served[read_path])
            self.served[read_path] = 0

    async def _wait_until_closed(self, connections: Iterable[ListenerConnection], timeout_s: float) -> None:
        self._draining = set(connections)
        if self._draining:
            self._drained.clear()
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._drained.wait(), timeout_s)

    async def stop(self, *, has_successor: bool = False) -> None:
        """Closes all connections. For ``drain_s``, requests on keep-alive connections are still served, with ``Connection: close``, because
        a request in flight would otherwise be lost. Then responses in progress get ``STOP_S`` to finish, and all other requests get an
        error.

        With ``has_successor``, another gateway has taken over the port. Blocking queries then get a normal response too, and their clients
        continue at that gateway.
        """
        self.is_closing = True
        # A client that waits for a blocking query sends no further request, so such connections need no drain time. The port is already
        # closed, so each needless wait prolongs a restart.
        may_send = [each for each in self._connections if not each.has_blocking_query()]
        await self._wait_until_closed(may_send, HAND_OVER_S if has_successor else self._drain_s)
        busy = [each for each in tuple(self._connections) if (each.hand_over() if has_successor else each.finish())]
        await self._wait_until_closed(busy, STOP_S)
        for connection in tuple(self._connections):
            connection.abort()
        for task in tuple(self._tasks):
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        if self._sweeper is not None:
            self._sweeper.cancel()
            self._sweeper = None
