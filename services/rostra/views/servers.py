"""The one way in which a process asks the servers: it chooses the server, holds the request, repeats it, and names the cause of a failure.

A request goes to the catalog that provides this process's views, because that one is known to answer. The role clients take ``Servers`` in
place of a channel, and say for each call whether it may be repeated (``rostra.common.role_clients.calls``).
"""

from __future__ import annotations

import asyncio
import contextlib
import random
from collections.abc import Awaitable, Callable, Iterable
from typing import Final, TypeVar

from grpc import aio

from rostra.common.model.consistency import Consistency
from rostra.common.role_clients.calls import Attempt, Repeat, ServerChoice
from rostra.common.rpc.back_off import BackOff
from rostra.common.rpc.batches.calling import Batches
from rostra.errors import (
    NoLeader,
    NoPath,
    NoServers,
    NotConnected,
    NotLeader,
    NotReady,
    NotServed,
    RostraError,
    Unavailable,
    UnknownOutcome,
)
from rostra.views.hub import CATCH_UP_S, Hub
from rostra.views.metrics import count_request
from rostra.views.upstreams import Upstreams

POLL_S: Final = 0.05
LOOK_S: Final = 0.25
"""Interval at which a call looks whether the views have given its catalog up as silent."""
NOT_DONE: Final = (NoLeader, NoPath, NoServers, NotConnected, NotLeader, NotReady)
"""Errors that guarantee that the request has changed nothing."""
MAY_BE_DONE: Final = "the request was sent, but no result arrived in time; it may or may not have been applied"

Server = TypeVar("Server")
T = TypeVar("T")


class Servers(ServerChoice):
    """``catalogs`` are those from which ``views`` choose. A request waits up to ``hold_s`` for a catalog and for a leader."""

    def __init__(self, catalogs: Upstreams, views: Hub, hold_s: float, rng: random.Random) -> None:
        self.hold_s = hold_s
        self.batches = Batches()
        self._catalogs = catalogs
        self._views = views
        self._rng = rng
        self._waiting: dict[asyncio.Timeout, tuple[str, float]] = {}
        """The calls in progress, with their catalog and their start. One timer looks after all of them."""
        self._is_looking = False

    @property
    def address(self) -> str:
        """That of the catalog of the views; empty if there is none."""
        return self._views.upstream

    def is_known(self) -> bool:
        """Whether the views have a catalog."""
        return self._channel_now() is not None

    async def channel(self) -> aio.Channel:
        """Waits for a catalog, as every write does, because an agent that has just started has none yet."""
        return await self._channel_by(asyncio.get_running_loop().time() + self.hold_s)

    async def ask(self, attempt: Attempt[T], repeat: Repeat) -> T:
        """Makes attempts until a catalog answers, up to the hold time: the views move to another one if theirs stops."""
        try:
            answer = await self._ask(attempt, repeat)
        except RostraError as error:
            count_request(error)
            raise
        count_request()
        return answer

    async def _ask(self, attempt: Attempt[T], repeat: Repeat) -> T:
        if repeat is Repeat.AT_EACH_SERVER:
            return await self._ask_each(attempt)
        clock = asyncio.get_running_loop().time
        end = clock() + self.hold_s
        back_off, may_be_done = None, False
        try:
            while True:
                channel = self._channel_now() or await self._channel_by(end)
                try:
                    return await self.unless_silent(attempt(channel, end - clock()), self.address)
                except Unavailable as error:
                    if not isinstance(error, NOT_DONE):
                        if repeat is Repeat.NEVER:
                            raise
                        may_be_done |= repeat is Repeat.WITH_ID
                    if isinstance(error, NoLeader):
                        await self._wait_for_leader(end)
                    back_off = back_off or BackOff(self._rng)
                    await asyncio.sleep(min(back_off.next_delay_s(), end - clock()))
                    if isinstance(error, NoPath) or clock() >= end:
                        raise
        except Unavailable as error:
            # The text of ``error`` is left out if it would make the client repeat what may have been done.
            raise UnknownOutcome(MAY_BE_DONE) if may_be_done else _for_clients(error) from None

    async def catch_up(self, index: int) -> None:
        await self._views.caught_up(index, timeout_s=CATCH_UP_S)

    async def unless_silent(self, answer: Awaitable[T], address: str) -> T:
        """Gives the call up when the views give its catalog up: a paused server keeps its connections, and answers nothing."""
        loop = asyncio.get_running_loop()
        limit = asyncio.timeout(None)
        self._waiting[limit] = (address, loop.time())
        if not self._is_looking:
            self._is_looking = True
            loop.call_later(LOOK_S, self._look, loop.time())
        try:
            async with limit:
                return await answer
        except TimeoutError:
            raise Unavailable("the server fell silent (i/o timeout)") from None
        finally:
            self._waiting.pop(limit, None)

    def _look(self, last_look: float) -> None:
        """Only calls that have waited since the last look count: a catalog that has come back may not have told the views yet."""
        loop = asyncio.get_running_loop()
        for limit, (address, began) in tuple(self._waiting.items()):
            if began <= last_look and self._views.silent == address:
                del self._waiting[limit]
                limit.reschedule(loop.time())
        self._is_looking = bool(self._waiting)
        if self._is_looking:
            loop.call_later(LOOK_S, self._look, loop.time())

    async def _ask_each(self, attempt: Attempt[T]) -> T:
        """The catalog of the views comes first."""
        catalogs = sorted(self._catalogs.candidates(), key=lambda each: each.address != self.address)
        try:
            return await ask_in_turn(catalogs, lambda each: attempt(each.channel, self.hold_s), NoServers(self._catalogs.sought()))
        except Unavailable as error:
            raise _for_clients(error) from None

    async def _wait_for_leader(self, end: float) -> None:
        """Waits for a barrier, which all waiting requests share. It also makes the views leave a server that is cut off from the leader."""
        with contextlib.suppress(TimeoutError, RostraError):
            async with asyncio.timeout_at(end):
                await asyncio.shield(self._views.barrier(Consistency.DEFAULT))

    def _channel_now(self) -> aio.Channel | None:
        wanted = self.address
        for each in self._catalogs.candidates():
            if each.address == wanted:
                return each.channel
        return None

    async def _channel_by(self, end: float) -> aio.Channel:
        while (found := self._channel_now()) is None:
            if asyncio.get_running_loop().time() >= end:
                raise self._views.no_leader_error()
            await asyncio.sleep(POLL_S)
        return found


async def ask_in_turn(servers: Iterable[Server], ask: Callable[[Server], Awaitable[T]], no_servers: RostraError) -> T:
    """Calls ``ask`` with one server after the other until one answers. Raises the last error, or ``no_servers`` if there are none. A
    server that cannot be reached does not hide what another one said."""
    error = no_servers
    for server in servers:
        try:
            return await ask(server)
        except Unavailable as failure:
            if error is no_servers or not isinstance(failure, NotConnected):
                error = failure
    raise error


def _for_clients(error: Unavailable) -> RostraError:
    """Gives a failed connection the text after which clients try again."""
    return NotServed(f"no catalog answers this agent: {error.why}") if isinstance(error, NotConnected) else error
