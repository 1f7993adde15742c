"""Sends the gRPC calls that do not use the hub's Watch and Write streams: picks a server, waits for a leader, and retries.

A request goes to the catalog from which the hub receives its data, because that one is known to respond. The role clients take ``Servers``
in place of a channel, and say for each call whether it may be repeated (``RetryPolicy``). A write ``WITH_ID`` is deduplicated by its
request ID. ``NEVER`` forbids a retry after an attempt that may have been applied. ``AT_EACH_SERVER`` is for requests that need no leader.
``Connection.await_call`` cancels a call if the hub leaves the server for at least the given ``Reason``. ``SILENT`` (no heartbeats) is more
severe than ``BEHIND`` (the heartbeats show a fault).

If each request type had its own server selection, waiting and retry logic, users would see inconsistent timeouts and errors. Without ACLs,
gRPC calls to ``GetAutopilot`` and ``GetServers`` fail immediately with ``No cluster leader``. Only their HTTP equivalents wait.
"""

import asyncio
import contextlib
import random
from collections.abc import Awaitable
from typing import Final

from rostra.common.loop.back_off import BackOff
from rostra.common.model.consistency import Consistency
from rostra.common.role_clients.calls import Attempt, RetryPolicy, ServerChoice, try_in_turn
from rostra.common.rpc.batches.calling import Batches
from rostra.errors import (
    FORGOTTEN,
    Busy,
    NoLeader,
    NoPath,
    NoServers,
    NotConnected,
    NotServed,
    Refused,
    RostraError,
    Unavailable,
    UnknownOutcome,
)
from rostra.views.failover.connection import Connection
from rostra.views.failover.core import Reason
from rostra.views.failover.upstreams import Upstream, Upstreams
from rostra.views.hub import Hub
from rostra.views.metrics import count_request
from rostra.views.streams.writes import NOT_APPLIED
from rostra.views.writer import CATCH_UP_S

MAY_BE_APPLIED: Final = "the request was sent, but no result arrived in time; it may or may not have been applied"
OUTAGE_HOLD_S: Final = 0.5
"""How long a server may hold a read during an outage. The read is still sent, because it may be stale or for another datacenter."""


class Servers(ServerChoice):
    """Routes requests to the current server of the hub ``views``, which chooses among ``catalogs``. A request waits up to ``hold_s`` for a
    catalog and for a leader; a read only for the hub's hold time. In an outage that has lasted as long, it is tried once."""

    def __init__(self, catalogs: Upstreams, views: Hub, hold_s: float, rng: random.Random) -> None:
        self.hold_s = hold_s
        self.batches = Batches()
        """Sends short calls that are made in the same iteration of the event loop together on one stream."""
        self._catalogs = catalogs
        self._views = views
        self._rng = rng

    @property
    def _read_hold_s(self) -> float:
        return min(self.hold_s, self._views.stream.barriers.hold_s)

    def is_known(self) -> bool:
        """Whether the hub is connected to a catalog."""
        return self._views.failover.connection is not None

    async def connection(self) -> Connection:
        """Waits for a catalog, as every read does, because an agent that has just started has none yet."""
        self._views.mark_used()
        hold_s = self._read_hold_s
        return self._views.failover.connection or await self._connected(hold_s, asyncio.get_running_loop().time() + hold_s)

    async def _connected(self, hold_s: float, deadline: float) -> Connection:
        if not self._views.stream.has_outage_exceeded(hold_s):
            # A request with a longer hold time than that of reads outlasts an outage, as a stale read does.
            consistency = Consistency.STALE if hold_s > self._read_hold_s else Consistency.DEFAULT
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout_at(deadline):
                    return await self._views.outages.enforce(consistency, self._views.failover.connected())
        raise self._views.stream.no_leader_error()

    async def call_with_retries[T](self, attempt: Attempt[T], repeat: RetryPolicy) -> T:
        """Calls ``attempt`` until a catalog responds, for up to ``hold_s``. Meanwhile the hub fails over if its catalog stops."""
        try:
            response = await self._call_with_retries(attempt, repeat)
        except RostraError as error:
            count_request(error)
            raise
        count_request()
        return response

    async def _call_with_retries[T](self, attempt: Attempt[T], repeat: RetryPolicy) -> T:
        self._views.mark_used()
        if repeat is RetryPolicy.AT_EACH_SERVER:
            return await self._try_each_server(attempt)
        clock = asyncio.get_running_loop().time
        hold_s = self._read_hold_s if repeat is RetryPolicy.FREELY else self.hold_s
        is_read_in_outage = repeat is RetryPolicy.FREELY and self._views.stream.has_outage_exceeded(hold_s)
        deadline = clock() + (OUTAGE_HOLD_S if is_read_in_outage else hold_s)
        back_off, may_be_applied = None, False
        try:
            while True:
                connection = self._views.failover.connection or await self._connected(hold_s, deadline)
                try:
                    response = attempt(connection.upstream.channel, deadline - clock())
                    if repeat is RetryPolicy.NEVER:  # it cannot be repeated, so it waits unless the server falls silent
                        return await connection.await_call(response, Reason.SILENT)
                    # Only the first attempt gets the result of a large transaction, so a write is not cancelled if the hub only rebalances
                    # away from a healthy server.
                    return await connection.await_call(response, Reason.BEHIND, deadline, survives_rebalance=repeat is RetryPolicy.WITH_ID)
                except Refused:
                    raise
                except Unavailable as error:
                    if isinstance(error, UnknownOutcome) and FORGOTTEN in str(error):
                        may_be_applied = False  # the error itself says that the write was applied, and no server knows more
                        raise
                    if not isinstance(error, NOT_APPLIED):
                        if repeat is RetryPolicy.NEVER:
                            raise
                        may_be_applied |= repeat is RetryPolicy.WITH_ID
                    if isinstance(error, NoLeader):
                        await self._wait_for_leader(deadline)
                    if self._views.stream.has_outage_exceeded(hold_s):
                        raise
                    back_off = back_off or BackOff(self._rng)
                    await asyncio.sleep(min(back_off.next_delay_s(), deadline - clock()))
                    if isinstance(error, NoPath) or clock() >= deadline:
                        raise
        except Busy:
            if may_be_applied:  # the refusal says nothing about the earlier attempt
                raise UnknownOutcome(MAY_BE_APPLIED) from None
            raise
        except Unavailable as error:
            # The text of ``error`` is left out if it would make the client repeat what may have been done.
            raise UnknownOutcome(MAY_BE_APPLIED) if may_be_applied else _as_retryable(error) from None

    async def catch_up(self, index: int) -> None:
        """Waits briefly until the views of this process show the write with this log index."""
        await self._views.writer.caught_up(index, timeout_s=CATCH_UP_S)

    async def _try_each_server[T](self, attempt: Attempt[T]) -> T:
        """Tries each server once, until one responds. The hub's current catalog comes first, even if gossip no longer lists it. If it falls
        silent, the request moves on to the others."""
        catalogs = sorted(self._catalogs.candidates(), key=lambda each: each.address != self._views.stream.upstream)
        if (current := self._views.failover.connection) is not None and all(each.address != current.upstream.address for each in catalogs):
            catalogs.insert(0, current.upstream)
        if self._views.home is not None:  # this process runs on a server, and a firewall may block all but the catalog in use
            catalogs = [self._views.home.in_use.upstream]
        if catalogs and not (catalogs := [each for each in catalogs if each.address not in self._views.failover.too_old]):
            raise self._views.stream.no_leader_error()
        connection = self._views.failover.connection if len(catalogs) > 1 else None

        def call(catalog: Upstream) -> Awaitable[T]:
            response = attempt(catalog.channel, self.hold_s)
            if connection is not None and connection.upstream.address == catalog.address:
                return connection.await_call(response, Reason.SILENT)
            return response

        try:
            return await try_in_turn(catalogs, call, NoServers(self._catalogs.searched_addresses()))
        except Unavailable as error:
            raise _as_retryable(error) from None

    async def _wait_for_leader(self, deadline: float) -> None:
        """Waits for a barrier, which all waiting requests share."""
        with contextlib.suppress(TimeoutError, RostraError):
            async with asyncio.timeout_at(deadline):
                await asyncio.shield(self._views.barrier(Consistency.DEFAULT))


def _as_retryable(error: Unavailable) -> RostraError:
    """Converts a connection failure to an error whose text makes clients retry. Returns any other error unchanged."""
    return NotServed(f"no catalog answers this agent: {error.why}") if isinstance(error, NotConnected) else error
