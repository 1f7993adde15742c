"""Chooses the server of another datacenter to which this catalog forwards (docs/design/failover.md#between-datacenters).

A *link* is a Watch stream without topics. Its reports and barriers show whether that server is up to date, and ``Failover`` decides as it
does for a hub. All that is forwarded goes to the link's server, and ends when the link leaves it. The callers then ask again.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import math
import random
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from typing import Final

from grpc import aio
from msgspec import Struct
from msgspec.structs import replace

from rostra.common.model.consistency import Consistency, Contact
from rostra.common.model.identity import Identity
from rostra.common.role_clients.catalog_stream import CatalogStreamClient, WatchStream
from rostra.common.role_clients.messages import BarrierAnswer, BarrierRequest
from rostra.common.rpc.until_first_ends import run_until_first_ends
from rostra.errors import NoPath
from rostra.views.connection import Connection
from rostra.views.failover import Demand, Reason, State
from rostra.views.failover_driver import FailoverDriver, receive_report
from rostra.views.limits import HubLimits
from rostra.views.upstreams import Upstream

LIMITS: Final = HubLimits(election_s=2.0)
"""Less than for a hub: a barrier may come a second after the fault, and the callers have to ask again after the move."""
BARRIER_S: Final = 1.0
"""Pause between two barriers. Reports alone would not show a server whose log hangs."""
UNUSED_S: Final = 60.0
"""A link closes after this time without a call."""
CALLS_PER_CHANNEL: Final = 900
"""A server accepts 1000 calls on one connection, and lets further ones wait."""
_LOOK_S: Final = 0.02


class _Channel(Struct, eq=False):
    channel: aio.Channel
    calls: int = 0
    """Calls and streams that are open on it."""


class DatacenterLink:
    """The link to one datacenter. ``connect`` makes a channel to one of its servers. It is the ``Upstreams`` and the ``Watcher`` of its
    ``FailoverDriver``."""

    def __init__(self, identity: Identity, datacenter: str, connect: Callable[[str], aio.Channel], rng: random.Random) -> None:
        self.is_closed = False
        """Whether it takes no more calls."""
        self._identity = identity
        self._datacenter = datacenter
        self._connect = connect
        self._rng = rng
        self._clock = asyncio.get_running_loop().time
        self._driver = FailoverDriver(self, self, LIMITS, rng)
        self._failover = self._driver.failover
        self._upstreams: Sequence[Upstream] = ()
        """The servers that are alive in the WAN pool."""
        self._channels: dict[str, list[_Channel]] = {}
        """By address. The first one also has the link's own stream."""
        self._connections: dict[str, Connection] = {}
        """By address: the calls that end when the link leaves that server."""
        self._numbers = itertools.count(1)
        """The numbers of barriers."""
        self._used_at = self._clock()
        """When a call was last seen."""
        self._unconfirmed_at = math.inf
        """Since when a barrier is unanswered; infinite if none is."""

    @property
    def server(self) -> str:
        """The address of the chosen server; empty if there is none."""
        return self._failover.server

    @property
    def is_confirmed(self) -> bool:
        """Whether the leader there has just confirmed that the chosen server is up to date."""
        return self._driver.connection is not None and self._clock() < self._unconfirmed_at + LIMITS.election_s

    def take(self, addresses: Sequence[str]) -> None:
        """Takes the living servers. Raises the error of ``connect``."""
        for address in addresses:
            if address not in self._channels:
                self._channels[address] = [_Channel(self._connect(address))]
        self._upstreams = [Upstream(address, self._channels[address][0].channel) for address in addresses]

    @contextlib.asynccontextmanager
    async def chosen(self) -> AsyncIterator[tuple[Connection, aio.Channel]]:
        """The server for one call, and a channel to it. Waits while the other servers are tried. If none takes a Watch stream, any is
        used: it may still answer this call, or says why not. Raises ``NoPath``."""
        failover = self._failover
        while failover.state is not State.STAYING and not failover.is_exhausted and not self.is_closed:
            self._used_at = self._clock()
            await asyncio.sleep(_LOOK_S)
        if self.is_closed or not (failover.server or self._upstreams):
            raise NoPath
        address = failover.server or self._rng.choice(self._upstreams).address
        with self.channel_to(address) as channel:
            if address not in self._connections:
                self._connections[address] = Connection(Upstream(address, channel))
            yield self._connections[address], channel

    @contextlib.contextmanager
    def channel_to(self, address: str) -> Iterator[aio.Channel]:
        """A channel with room for one more call. Raises ``NoPath`` if the server is gone."""
        channels = self._channels.get(address)
        if channels is None:
            raise NoPath
        if (free := next((each for each in channels if each.calls < CALLS_PER_CHANNEL), None)) is None:
            channels.append(free := _Channel(self._connect(address)))
        free.calls += 1
        try:
            yield free.channel
        finally:
            free.calls -= 1
            self._used_at = self._clock()

    async def run(self) -> None:
        """Runs until it is unused, closed or cancelled."""
        try:
            await run_until_first_ends(link_failover=self._driver.run(), link_channels=self._sweep())
        finally:
            await self.close()

    async def close(self) -> None:
        """Ends all calls."""
        self.is_closed, self._upstreams = True, ()
        await self._close_channels(but=set())

    async def _sweep(self) -> None:
        """Closes the channels to servers that are gone. Returns when the link is unused."""
        while not self.is_closed:
            await self._close_channels(but={self.server, *self._failover.attempts, *(each.address for each in self._upstreams)})
            await asyncio.sleep(BARRIER_S)
            has_calls = any(each.calls for channels in self._channels.values() for each in channels)
            self.is_closed |= not has_calls and self._clock() >= self._used_at + UNUSED_S

    async def _close_channels(self, but: set[str]) -> None:
        gone = self._channels.keys() - but
        for address in gone:
            self._leave(address, Reason.SILENT)
        for each in [each for address in gone for each in self._channels.pop(address)]:
            await each.channel.close()

    def _leave(self, address: str, reason: Reason) -> None:
        if (connection := self._connections.pop(address, None)) is not None:
            connection.end(reason)

    # Upstreams

    def candidates(self) -> Sequence[Upstream]:
        return self._upstreams

    def sought(self) -> Sequence[str]:
        return ()

    def population(self) -> int:
        return 0

    # Watcher

    def demand(self, now: float) -> Demand:
        """A move ends all forwarded streams. So the link makes none by choice, and is in a hurry only once it has a doubt."""
        return Demand(waits=self._failover.state is not State.STAYING, oldest_at=self._unconfirmed_at, may_choose=False)

    def new_stream(self, upstream: Upstream) -> WatchStream:
        return CatalogStreamClient(upstream.channel, self._identity, "catalog", self._datacenter).watch()

    def accept(self, upstream: Upstream, stream: WatchStream) -> None:
        """Every server fits: the link reads nothing from it."""

    async def first_report(self, stream: WatchStream) -> Contact:
        """A report that shows a leader counts only after a barrier: a leader whose consensus hangs goes on reporting that it leads."""
        report = await receive_report(stream)
        if not report.known_leader or report.hindrance:
            return report
        await stream.send(self._next_barrier())
        while not isinstance(event := await stream.receive(), BarrierAnswer):
            report = event if isinstance(event, Contact) else report
        return report if event.error is None else replace(report, hindrance=str(event.error))

    def connection_changed(self) -> None:
        """Calls stay with a silent server while there is no better one, so they survive a short break of the network."""

    async def serve(self, upstream: Upstream, stream: WatchStream, report: Contact) -> None:
        for address in self._connections.keys() - {upstream.address}:
            self._leave(address, Reason.BEHIND)
        answered = asyncio.Event()
        try:
            await run_until_first_ends(link_receiver=self._receive(stream, report, answered), link_sender=self._send(stream, answered))
        finally:
            self._unconfirmed_at = math.inf
            self._leave(upstream.address, Reason.ENDED if self.server in ("", upstream.address) else self._failover.reason)

    def _next_barrier(self) -> BarrierRequest:
        return BarrierRequest(next(self._numbers), Consistency.DEFAULT, LIMITS.election_s)

    async def _send(self, stream: WatchStream, answered: asyncio.Event) -> None:
        while True:
            answered.clear()
            self._unconfirmed_at = min(self._unconfirmed_at, self._clock())
            await stream.send(self._next_barrier())
            await answered.wait()
            await asyncio.sleep(BARRIER_S)

    async def _receive(self, stream: WatchStream, event: object, answered: asyncio.Event) -> None:
        while True:
            self._driver.heard(self._clock())
            if isinstance(event, Contact):
                self._driver.reported(event, self._clock())
            elif isinstance(event, BarrierAnswer):
                answered.set()
                if event.error is None:
                    self._unconfirmed_at = math.inf
            event = await stream.receive()
