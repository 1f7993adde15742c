"""Chooses the server of another datacenter to which this catalog forwards requests (docs/design/views.md#between-datacenters).

A *route* keeps a Watch stream without topics open to that server. The server's heartbeats (``Contact`` reports) and the route's periodic
read barriers show whether it is up to date, and ``Failover`` decides when to switch servers, as it does for a hub. All forwarded calls go
to the route's server, and are aborted when the route switches. Their callers then retry.

An ``Upstream`` is a candidate server with its channel. ``Failover`` is in the state ``STAYING`` while it has a server that it does not
suspect. Its reasons for leaving a server are, from the mildest: the stream ``ENDED``, or the server is ``LATE``, ``BEHIND`` or ``SILENT``.

A route waits 2 s before suspecting its server, so that a single lost WAN packet does not trigger a failover.
"""

import asyncio
import contextlib
import itertools
import math
import random
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterable, AsyncIterator, Callable, Generator, Sequence
from typing import Any, Final

from grpc import aio
from msgspec.structs import replace

from rostra.common.loop.until_first_ends import run_until_first_ends
from rostra.common.model.consistency import Consistency, Contact
from rostra.common.model.identity import Identity
from rostra.common.model.servers import DatacenterHealth
from rostra.common.role_clients.catalog_stream import CatalogStreamClient, WatchStream
from rostra.common.role_clients.messages import IDLE_REPORT_S, BarrierRequest, BarrierResponse, Pace
from rostra.errors import FOR_CLIENTS, NoPath
from rostra.version import too_old_message
from rostra.views.failover.connection import Connection
from rostra.views.failover.core import Demand, Reason, State
from rostra.views.failover.driver import FailoverDriver
from rostra.views.failover.upstreams import Upstream
from rostra.views.limits import HubLimits

LIMITS: Final = HubLimits(election_s=2.0)
"""The election timeout is shorter than a hub's: a barrier may be sent up to a second after the fault, and callers must retry after the
switch."""
BARRIER_INTERVAL_S: Final = 1.0
"""Time between two barriers. Heartbeats alone would not reveal a server whose log hangs."""
UNUSED_S: Final = 60.0
"""A route is unused after this time without a call. It then closes, unless ``is_kept`` is set."""
UNUSED_BARRIER_INTERVAL_S: Final = 5.0
"""Pause between two barriers of an unused route."""
OPEN_TIMEOUT_S: Final = 3.0
"""Time that a new route may take for TCP, TLS, the server's first message and its first barrier."""
_POLL_INTERVAL_S: Final = 0.02


class DatacenterRoute:
    """The route to one datacenter. ``connect`` opens a channel to one of its servers.

    The route implements both interfaces that its ``FailoverDriver`` needs: ``Upstreams`` and ``StreamUser``.
    """

    def __init__(self, identity: Identity, datacenter: str, connect: Callable[[str], aio.Channel], rng: random.Random) -> None:
        self.is_closed = False
        """Whether the route accepts no more calls."""
        self.is_kept = False
        """Whether the route stays open while it is unused."""
        self._identity = identity
        self._datacenter = datacenter
        self._connect = connect
        self._rng = rng
        self._clock = asyncio.get_running_loop().time
        self._driver = FailoverDriver(self, self, LIMITS, rng)
        self._failover = self._driver.failover
        self._upstreams: Sequence[Upstream] = ()
        """The servers that are alive in the WAN pool."""
        self._channels: dict[str, aio.Channel] = {}
        """The channel to each server, by address."""
        self._calls = 0
        """The number of forwarded calls and streams that are open."""
        self._connections: dict[str, Connection] = {}
        """For each server address, the handle that aborts the forwarded calls when the route leaves that server."""
        self._barrier_numbers = itertools.count(1)
        self._used_at = -math.inf
        """When a call or a request on a stream was last seen."""
        self._used = asyncio.Event()
        """Set to cut the long pause of an unused route short."""
        self._is_idle = False
        """Whether the server has been notified that it may send heartbeats less often."""
        self._created_at = self._clock()
        self.due_at = self._created_at
        """When the barrier after the last confirmed one is due. An outage counts from this time."""
        self._round_trips: deque[float] = deque(maxlen=5)
        """The durations of the last confirmed barriers."""
        self._sent_at = 0.0
        """When the last barrier was sent to the chosen server."""
        self._unconfirmed_at = math.inf
        """When the oldest unconfirmed barrier was sent, or infinity if there is none."""

    @property
    def server(self) -> str:
        """The address of the chosen server; empty if there is none."""
        return self._failover.server

    @property
    def is_confirmed(self) -> bool:
        """Whether the remote leader has just confirmed that the chosen server is up to date."""
        return self._driver.connection is not None and self._clock() < self._unconfirmed_at + LIMITS.election_s

    @property
    def round_trip_s(self) -> float:
        """The duration of the fastest recent barrier, because slower ones also waited for the leader. 0 before the first barrier."""
        return min(self._round_trips, default=0.0)

    def health(self) -> DatacenterHealth:
        """Returns the datacenter's health. It is up while its leader confirms the barriers."""
        if not self._upstreams:
            return DatacenterHealth("none of its servers is known to be alive")
        if self._driver.connection is None:
            return DatacenterHealth(str(self._driver.error()).replace(FOR_CLIENTS, "").replace("no catalog answers this agent: ", ""))
        if not self._round_trips or self._clock() >= self.due_at + LIMITS.election_s + self.round_trip_s:
            return DatacenterHealth(f"the server at {self.server} has no leader, or does not respond")
        return DatacenterHealth(round_trip_s=self.round_trip_s)

    async def wait_until_open(self) -> None:
        """Waits while a new route makes its first connection."""
        while not (self.server or self.is_closed) and self._clock() < self._created_at + OPEN_TIMEOUT_S:  # noqa: ASYNC110 (as in ``choose_server``)
            await asyncio.sleep(_POLL_INTERVAL_S)

    def set_servers(self, addresses: Sequence[str]) -> None:
        """Sets the addresses of the living servers. Errors from ``connect`` propagate."""
        for address in addresses:
            if address not in self._channels:
                self._channels[address] = self._connect(address)
        self._upstreams = [Upstream(address, self._channels[address]) for address in addresses]

    @contextlib.asynccontextmanager
    async def choose_server(self) -> AsyncGenerator[tuple[Connection, aio.Channel]]:
        """Yields the server for one call, and a channel to it. Waits while a failover is in progress. Raises ``NoPath``.

        If no server accepts a Watch stream, a random one is used, unless it is too old: it may still serve this call, or return an error
        that says why not.
        """
        failover = self._failover
        while failover.state is not State.STAYING and not failover.is_exhausted and not self.is_closed:
            self._note_use()
            await asyncio.sleep(_POLL_INTERVAL_S)
        if self.is_closed or not (failover.server or self._upstreams):
            raise NoPath
        address = failover.server or self._rng.choice(self._supported_servers())
        with self.channel_to(address) as channel:
            if address not in self._connections:
                self._connections[address] = Connection(Upstream(address, channel))
            yield self._connections[address], channel

    def _supported_servers(self) -> list[str]:
        """Returns the addresses of the living servers that are not known to be too old. Raises ``NoPath`` if all of them are."""
        addresses = [each.address for each in self._upstreams if each.address not in self._driver.too_old]
        if self._upstreams and not addresses:
            raise NoPath(f"{NoPath()}: {too_old_message(self._datacenter)}")
        return addresses

    @contextlib.contextmanager
    def channel_to(self, address: str) -> Generator[aio.Channel]:
        """Yields the channel for one call, which keeps the route in use. Raises ``NoPath`` if the server is gone."""
        if (channel := self._channels.get(address)) is None:
            raise NoPath
        self._note_use()
        self._calls += 1
        try:
            yield channel
        finally:
            self._note_use()
            self._calls -= 1

    async def noting_use(self, requests: AsyncIterable[Any]) -> AsyncIterator[Any]:
        """Yields the requests of a forwarded stream. Each counts as a use of the route."""
        async for request in requests:
            self._note_use()
            yield request

    def _note_use(self) -> None:
        if self._is_unused():
            self._failover.on_active(self._clock())
            self._driver.wake()
        self._used_at = self._clock()
        self._used.set()

    def translate_request(self, request: Any) -> Any:
        """Returns the request as the remote side expects it. Only a linked cluster, whose name may differ there, needs a translation."""
        return request

    def translate_response(self, response: Any) -> Any:
        """Returns the response as callers in this datacenter expect it."""
        return response

    async def run(self) -> None:
        """Runs until it is unused, closed or cancelled."""
        try:
            await run_until_first_ends(route_failover=self._driver.run(), route_channels=self._sweep())
        finally:
            await self.close()

    async def close(self) -> None:
        """Closes the route and aborts all calls."""
        self.is_closed, self._upstreams = True, ()
        await self._close_channels(keep=set())

    async def _sweep(self) -> None:
        """Closes the channels to servers that are gone. Returns when the route is neither used nor kept."""
        while not self.is_closed:
            await self._close_channels(keep={self.server, *self._failover.attempts, *(each.address for each in self._upstreams)})
            if not self._upstreams and self._driver.connection is None:  # its callers retry, and learn that there is no path
                self._leave(self.server, Reason.SILENT)
            await asyncio.sleep(self._pause_s())
            self.is_closed |= self._is_unused() and not self.is_kept

    def _is_unused(self) -> bool:
        return not self._calls and self._clock() >= self._used_at + UNUSED_S

    def _pause_s(self) -> float:
        return UNUSED_BARRIER_INTERVAL_S if self._is_unused() else BARRIER_INTERVAL_S

    async def _close_channels(self, keep: set[str]) -> None:
        gone = self._channels.keys() - keep
        for address in gone:
            self._leave(address, Reason.SILENT)
        for channel in [self._channels.pop(address) for address in gone]:
            await channel.close()

    def _leave(self, address: str, reason: Reason) -> None:
        if (connection := self._connections.pop(address, None)) is not None:
            connection.close(reason)

    # Upstreams

    def candidates(self) -> Sequence[Upstream]:
        return self._upstreams

    def searched_addresses(self) -> Sequence[str]:
        return ()

    def population(self) -> int:
        return 0

    # StreamUser

    def demand(self, now: float) -> Demand:
        """Describes to ``Failover`` how urgently the route needs a server.

        A switch aborts all forwarded streams, so the route never switches voluntarily, and is urgent only once it suspects its server.
        """
        waits = self._failover.state is not State.STAYING
        lacks_server = not self.server or (waits and self._failover.reason is Reason.SILENT)
        return Demand(
            is_idle=self._is_unused() and not lacks_server, has_waiters=waits, oldest_request_at=self._unconfirmed_at, may_rebalance=False
        )

    def new_stream(self, upstream: Upstream) -> WatchStream:
        return CatalogStreamClient(upstream.channel, self._identity, "catalog", self._datacenter).watch()

    def accept(self, upstream: Upstream, stream: WatchStream) -> None:
        """Accepts every server, because the route reads no data from it."""

    async def first_report(self, stream: WatchStream) -> Contact:
        """Returns the server's first heartbeat.

        One that shows a leader counts only after a barrier succeeds, because a leader whose consensus hangs keeps reporting that it leads.
        """
        report = await stream.first_report()
        if not report.known_leader or report.barrier_problem:
            return report
        sent_at = self._clock()
        await stream.send(self._next_barrier())
        while not isinstance(event := await stream.receive(), BarrierResponse):
            report = event if isinstance(event, Contact) else report
        if event.error is not None:
            return replace(report, barrier_problem=str(event.error))
        self._confirm(sent_at)
        return report

    def connection_changed(self) -> None:
        """Does nothing: calls stay on a silent server while there is no better one, so that they survive a short network outage."""

    async def serve(self, upstream: Upstream, stream: WatchStream, report: Contact) -> None:
        for address in self._connections.keys() - {upstream.address}:
            self._leave(address, Reason.BEHIND)
        barrier_done = asyncio.Event()
        try:
            await run_until_first_ends(
                route_receiver=self._receive(stream, report, barrier_done), route_sender=self._send(stream, barrier_done)
            )
        finally:
            self._unconfirmed_at = math.inf
            self._is_idle = False
            self._leave(upstream.address, Reason.ENDED if self.server in ("", upstream.address) else self._failover.reason)

    def _confirm(self, sent_at: float) -> None:
        self._round_trips.append(self._clock() - sent_at)
        if self._upstreams:  # otherwise calls are refused, although this stream works
            self.due_at = self._clock() + self._pause_s()

    def _next_barrier(self) -> BarrierRequest:
        return BarrierRequest(next(self._barrier_numbers), Consistency.DEFAULT, LIMITS.election_s)

    def _pace(self) -> list[Pace]:
        """Returns a message that changes the heartbeat interval if the route has become idle or active, otherwise nothing."""
        was_idle, self._is_idle = self._is_idle, self._is_unused()
        if self._is_idle == was_idle:
            return []
        return [Pace(round(1000 * IDLE_REPORT_S) if self._is_idle else 0)]

    async def _send(self, stream: WatchStream, barrier_done: asyncio.Event) -> None:
        while True:
            barrier_done.clear()
            self._sent_at = self._clock()
            self._unconfirmed_at = min(self._unconfirmed_at, self._sent_at)
            await stream.send(*self._pace(), self._next_barrier())
            await barrier_done.wait()
            if not self._is_unused():
                await asyncio.sleep(BARRIER_INTERVAL_S)
                continue
            self._used.clear()
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._used.wait(), UNUSED_BARRIER_INTERVAL_S)

    async def _receive(self, stream: WatchStream, event: object, barrier_done: asyncio.Event) -> None:
        while True:
            self._driver.on_message(self._clock())
            if isinstance(event, Contact):
                self._driver.on_report(event, self._clock())
            elif isinstance(event, BarrierResponse):
                barrier_done.set()
                if event.error is None:
                    self._unconfirmed_at = math.inf
                    self._confirm(self._sent_at)
            event = await stream.receive()
