"""The catalog that provides this process's views. Single requests go there too, because that one is known to answer."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final, Protocol, TypeVar

from grpc import aio

from rostra.common.rpc.hold_time import HOLD_S
from rostra.common.views.upstreams import Upstreams
from rostra.errors import NoLeader, NoPath, NotConnected, NotReady, NotServed, RostraError, Unavailable, UnknownOutcome

POLL_S: Final = 0.05
LOOK_S: Final = 0.25
"""Interval at which a call looks whether the views have given its catalog up as silent."""

T = TypeVar("T")


class Views(Protocol):
    """The part of the hub that knows its current catalog."""

    @property
    def upstream(self) -> str: ...

    @property
    def silent(self) -> str: ...

    def no_leader_error(self) -> RostraError: ...


class CurrentCatalog:
    """Finds the channel. While the views have no catalog, requests wait for one, up to ``hold_s``."""

    def __init__(self, catalogs: Upstreams, views: Views, *, hold_s: float = HOLD_S) -> None:
        self._catalogs = catalogs
        self._views = views
        self._hold_s = hold_s

    @property
    def address(self) -> str:
        """That of the catalog; empty if there is none."""
        return self._views.upstream

    def is_known(self) -> bool:
        """Whether the views have a catalog."""
        return self.channel_now() is not None

    def channel_now(self) -> aio.Channel | None:
        """The channel if there is one."""
        wanted = self._views.upstream
        return next((each.channel for each in self._catalogs.candidates() if each.address == wanted), None)

    async def channel(self) -> aio.Channel:
        """Waits for a catalog, as every write does, because an agent that has just started has none yet."""
        return await self._channel_by(asyncio.get_running_loop().time() + self._hold_s)

    async def ask(self, call: Callable[[aio.Channel], Awaitable[T]], *, only_once: bool = False, repeats: bool = True) -> T:
        """Calls until a catalog answers, up to the hold time: the views move to another one if theirs stops. ``call`` must have the same
        effect if it is repeated. ``only_once``: a client that repeats its request would have it done twice. The error then says that the
        outcome is unknown, if one of the attempts may have been applied. Without ``repeats``, such an attempt is the last one."""
        clock = asyncio.get_running_loop().time
        end = clock() + self._hold_s
        may_be_done = False
        while True:
            try:
                channel = await self._channel_by(end)
            except Unavailable as error:
                raise _final(error, may_be_done) from None
            try:
                return await self.unless_silent(call(channel), self.address)
            except Unavailable as error:
                may_be_done |= (only_once or not repeats) and not isinstance(error, NoLeader | NoPath | NotConnected | NotReady)
                if isinstance(error, NoLeader | NoPath) or clock() >= end or (may_be_done and not repeats):
                    raise _final(error, may_be_done) from None
            await asyncio.sleep(POLL_S)

    async def _channel_by(self, end: float) -> aio.Channel:
        while (found := self.channel_now()) is None:
            if asyncio.get_running_loop().time() >= end:
                raise self._views.no_leader_error()
            await asyncio.sleep(POLL_S)
        return found

    async def unless_silent(self, answer: Awaitable[T], address: str) -> T:
        """Gives the call up when the views give its catalog up: a paused server keeps its connections, and answers nothing."""
        loop = asyncio.get_running_loop()
        timer: asyncio.TimerHandle

        def look() -> None:
            nonlocal timer
            if self._views.silent == address:
                limit.reschedule(loop.time())
            else:
                timer = loop.call_later(LOOK_S, look)

        timer = loop.call_later(LOOK_S, look)
        try:
            async with asyncio.timeout(None) as limit:
                return await answer
        except TimeoutError:
            raise Unavailable("the server fell silent (i/o timeout)") from None
        finally:
            timer.cancel()


def _final(error: Unavailable, may_be_done: bool) -> RostraError:
    """The error for the client. The text of ``error`` is left out if it would make the client repeat what may have been done."""
    if may_be_done:
        return UnknownOutcome("the request was sent, but no result arrived in time; it may or may not have been applied")
    if isinstance(error, NotConnected):
        return NotServed(f"no catalog answers this agent: {error.why}")
    return error
