"""The HTTP door: the state that all connections share, and their orderly end."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections import Counter
from collections.abc import Coroutine, Mapping
from contextvars import Context
from typing import Any, Final, Literal, Protocol

from uvicorn.config import Config
from uvicorn.protocols.http.flow_control import FlowControl
from uvicorn.server import ServerState

from rostra.common.model.consistency import Consistency
from rostra.common.role_clients.keys import KeyValueClient
from rostra.common.rpc.rates import Rates
from rostra.common.views.barriers import Barrier
from rostra.common.views.callers import Rights
from rostra.common.views.reader import BatchWriter
from rostra.gateway import metrics
from rostra.gateway.api.base.commands import CommandBatch
from rostra.gateway.api.base.route import Table
from rostra.gateway.http.answer import Date
from rostra.gateway.http.body_limits import BodyLimit
from rostra.gateway.reads.batches import Batch
from rostra.gateway.reads.key_get import KeyGet
from rostra.gateway.reads.parking import Parking
from rostra.gateway.reads.read import Read
from rostra.gateway.reads.reads import Reads
from rostra.gateway.server.app import Application, Rules
from rostra.gateway.server.busy_poll import BusyPoll
from rostra.gateway.server.guard import Guard
from rostra.gateway.server.key_gets import KeyBatch, Known
from rostra.gateway.server.known_writes import KnownWrites
from rostra.gateway.server.request_log import RequestLog
from rostra.gateway.settings import GatewaySettings, Limits

log = logging.getLogger("rostra.gateway.http")

MEMO_HEADS: Final = 1024
"""Entries in the memo of request heads, and in the table of prepared URLs. A full table is emptied."""
SWEEP_S: Final = 1.0
STOP_S: Final = 5.0
"""How long answers in progress may take when the door closes."""


class Connection(Protocol):
    """The part of a connection that the door and the requests use. ``client`` is address and port."""

    door: Door
    transport: asyncio.Transport
    flow: FlowControl
    client: tuple[str, int] | None
    peer: str
    scheme: Literal["http", "https"] | None
    sent_ahead: int
    """Bytes of the current answer that were sent before it was known."""

    def on_answered(self, head: bytes) -> None: ...

    def sweep(self, now: float) -> None: ...

    def finish(self) -> asyncio.Future[None] | None: ...


class Door:
    """All connections and their shared state. ``stop`` lets answers in progress finish within ``STOP_S``."""

    def __init__(
        self,
        table: Table,
        reads: Reads,
        keys: KeyValueClient,
        writer: BatchWriter,
        settings: GatewaySettings,
        guard: Guard | None = None,
        rates: Rates | None = None,
    ) -> None:
        self.guard = guard or Guard(settings.node_name)
        self.rates = rates or Rates()
        self.table = table
        self.reads = reads
        self.change_limits(settings.limits)
        self.rules = Rules(settings, table)
        self.date = Date()
        self.prepared: dict[tuple[bytes, bytes, tuple[str, ...]], Read | KeyGet] = {}
        self.state = ServerState()
        self.batches = {each: Batch(reads.reader, self.cached_response, each) for each in (Consistency.DEFAULT, Consistency.CONSISTENT)}
        self.keys = keys
        self._key_batches: dict[tuple[Consistency, tuple[str, ...]], KeyBatch] = {}
        self.commands = CommandBatch(writer, self.spawn)
        self.parking = Parking(reads, self.spawn)
        self.busy_poll = BusyPoll(settings.busy_poll_s)
        self.request_log = RequestLog()
        self.from_memo = 0
        self.from_view = 0
        self.from_catalog = 0
        self.from_route = 0
        """Requests answered in each way since the last sweep, which adds them to the metrics."""
        self._settings = settings
        self.application = Application(table, reads, self.rules, self.guard, settings)
        self.config = Config(
            self.application,
            http="httptools",
            ws="none",
            lifespan="off",
            log_config=None,
            access_log=False,
            proxy_headers=False,
        )
        self.config.load()
        self.is_closing = False
        """Whether each further answer closes its connection."""
        self._all_gone = asyncio.Event()
        self._connections: set[Connection] = set()
        self._by_peer: Counter[str] = Counter()
        self._tasks: set[asyncio.Task[Any]] = set()
        self._sweeper: asyncio.TimerHandle | None = None

    @property
    def connections(self) -> int:
        """Number of open connections."""
        return len(self._connections)

    def change_limits(self, limits: Limits) -> None:
        """Applies limits, also to open connections. Empties the memos, because their requests pass no check."""
        self.limits = limits
        self.memo: dict[bytes, Known] = {}
        self.known_writes = KnownWrites(min(limits.body_bytes, limits.value_bytes, limits.transaction_bytes))

    def body_limit(self, method: bytes, path: str) -> BodyLimit | None:
        """The limit for the body of a request to ``path``, which is decoded. None if the handler reads the body as a stream, so that its
        length needs no limit."""
        if method != b"PUT":
            return BodyLimit(self.limits.body_bytes)
        route = self.table.route("PUT", path)
        if route is None:
            return BodyLimit(self.limits.body_bytes)
        return None if route.streams_body else route.body_limit(self.limits)

    def cached_response(self, read: Read, barrier: Barrier | None = None) -> bytes:
        """The whole response, for a connection that stays open, if it needs no waiting; else empty bytes."""
        return self.reads.cached_response(read, barrier, self.date.now(), self.rules.headers)

    def key_batch(self, consistency: Consistency, rights: Rights) -> KeyBatch:
        """The batch for gets of keys by tokens that see the same."""
        batch = self._key_batches.get((consistency, rights.scope))
        if batch is None:
            if len(self._key_batches) >= MEMO_HEADS:
                self._key_batches = {place: batch for place, batch in self._key_batches.items() if batch.is_busy}
            batch = self._key_batches[consistency, rights.scope] = KeyBatch(self.keys, consistency, self.spawn, self.date)
        return batch

    def spawn(self, work: Coroutine[Any, Any, Any], context: Context | None = None) -> asyncio.Task[Any]:
        """Starts a task that the door owns. It is cancelled when the door closes."""
        task = asyncio.get_running_loop().create_task(work, name="gateway request", context=context)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    def remember(self, head: bytes, read: Known) -> None:
        """Adds a complete request head to the memo. Does nothing while the door closes, because answers from the memo keep the
        connection, and while there are rate limits, because only parsed requests are counted."""
        if self.is_closing or self.rates.is_on:
            return
        if len(self.memo) >= MEMO_HEADS:
            self.memo.clear()
        self.memo[head] = read

    def remember_write(self, data: bytes, headers: Mapping[str, str]) -> None:
        """Adds the headers of a whole write to their memo, under the same conditions."""
        if not self.is_closing and not self.rates.is_on:
            self.known_writes.remember(data, headers)

    def keep(self, url: bytes, accepted: bytes, rights: Rights, read: Read | KeyGet) -> None:
        """Keeps the read of a URL and an ``Accept-Encoding``, for all requests that have both and see the same."""
        if len(self.prepared) >= MEMO_HEADS:
            self.prepared.clear()
        self.prepared[url, accepted, rights.scope] = read

    def enter(self, connection: Connection) -> bool:
        """Adds a connection. Returns False if its client has too many."""
        self._connections.add(connection)
        metrics.CONNECTIONS.set(len(self._connections))
        if self._sweeper is None:
            self._sweeper = asyncio.get_running_loop().call_later(SWEEP_S, self._sweep)
        if connection.peer:
            self._by_peer[connection.peer] += 1
            limit = self.limits.connections_per_client
            return not limit or self._by_peer[connection.peer] <= limit
        return True

    def leave(self, connection: Connection) -> None:
        """Removes a closed connection."""
        if connection not in self._connections:
            return
        self._connections.discard(connection)
        if not self._connections:
            self._all_gone.set()
        metrics.CONNECTIONS.set(len(self._connections))
        if connection.peer:
            self._by_peer[connection.peer] -= 1
            if not self._by_peer[connection.peer]:
                del self._by_peer[connection.peer]

    def sweep(self) -> None:
        """Ends connections that were too long in one state. Called about once a second while there are connections."""
        now = asyncio.get_running_loop().time()
        for connection in tuple(self._connections):
            connection.sweep(now)

    def _sweep(self) -> None:
        self._sweeper = None
        self._count()
        if self._connections:
            self.sweep()
            self._sweeper = asyncio.get_running_loop().call_later(SWEEP_S, self._sweep)

    def _count(self) -> None:
        metrics.BLOCKED.set(self.reads.query_slots.taken)
        metrics.FROM_MEMO.inc(self.from_memo)
        metrics.FROM_VIEW.inc(self.from_view)
        metrics.FROM_CATALOG.inc(self.from_catalog)
        metrics.FROM_ROUTE.inc(self.from_route)
        self.from_memo = self.from_view = self.from_catalog = self.from_route = 0

    async def stop(self) -> None:
        """Closes all connections. For ``drain_s``, requests on keep-alive connections are still answered, with ``Connection: close``,
        because a request that is on its way would otherwise be lost. Then answers in progress may finish within ``STOP_S``."""
        self.is_closing = True
        self.memo.clear()
        self.known_writes.clear()
        if self._connections:
            self._all_gone.clear()
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._all_gone.wait(), self._settings.drain_s)
        under_way = [end for connection in tuple(self._connections) if (end := connection.finish()) is not None]
        if under_way:
            await asyncio.wait(under_way, timeout=STOP_S)
        for connection in tuple(self._connections):
            connection.transport.close()
        for task in tuple(self._tasks):
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        if self._sweeper is not None:
            self._sweeper.cancel()
            self._sweeper = None
