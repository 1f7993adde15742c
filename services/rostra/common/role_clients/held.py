"""A gRPC channel to a role in another process that holds and retries calls while that process is being replaced.

Reads are retried after any connection loss, and writes only if they have not started. Writes to the ``local`` role have no request IDs,
because their results would have to be persisted and would help only after a crash.
"""

import asyncio
import math
from collections.abc import AsyncIterator, Awaitable, Callable
from functools import partial
from typing import Any, Final, NamedTuple

import grpc
from grpc import aio

from rostra.common.rpc.hold_time import HOLD_S
from rostra.common.rpc.long_calls import forwarded_wait_s
from rostra.common.rpc.status import DETAIL_KEY, rpc_from_error, was_not_started
from rostra.errors import UnknownOutcome

RETRY_S: Final = 0.05
BLOCKING_RETRIES_PER_S: Final = 2000
"""The most retries of blocking reads in a second. Thousands fail together when a role stops. If all were retried every ``RETRY_S``, they
would saturate this process, and then delay every other call in the queue of the role that takes them."""
READS: Final = ("Get", "List", "WaitFor", "Explain", "Find")
"""The name prefixes of the methods that change nothing."""


class Fallback(NamedTuple):
    """A substitute that serves the calls of an optional role while ``is_needed`` returns True."""

    channel: aio.Channel
    raw_channel: aio.Channel
    """The channel for forwarded calls, whose messages are raw bytes."""
    is_needed: Callable[[], Awaitable[bool]]


class HeldChannel:
    """Wraps a channel, and retries calls while the role is unavailable. Implements only the part of ``aio.Channel`` that stubs use.

    A call that the role has not started is retried, and so is a read whose connection was lost. A write whose connection was lost fails
    with ``UNKNOWN``. Once the role has been unavailable for ``hold_s``, calls fail immediately.
    """

    def __init__(self, channel: aio.Channel, role: str, hold_s: float, fallback: Fallback | None = None) -> None:
        self._fallback = fallback
        self._channel = channel
        self._role = role
        self._hold_s = hold_s
        self._unavailable_since = self._last_failure_at = -math.inf
        self._next_blocking_retry_at = -math.inf

    def unary_unary(self, path: str, **options: Any) -> Any:
        choose = self._chooser(lambda channel: channel.unary_unary(path, **options), is_forwarded=not options)
        name = path.rpartition("/")[2]
        is_read = name.startswith(READS)

        def blocks(request: Any) -> bool:
            return name.startswith("WaitFor") or (isinstance(request, bytes) and forwarded_wait_s(path, request) > 0)

        async def call(request: Any, *, timeout: float = HOLD_S, **options: Any) -> Any:
            """Makes the call. A caller with a short timeout wants a quick response, so the call is held no longer than that."""
            attempt = partial(await choose(), request, timeout=timeout, **options)
            at_most_s = timeout if timeout < HOLD_S else math.inf
            return await self._hold(attempt, is_read=is_read, at_most_s=at_most_s, blocks=partial(blocks, request))

        return call

    def unary_stream(self, path: str, **options: Any) -> Any:
        """Returns a streaming method that is held until its first message arrives. If the stream is lost later, the caller must reopen
        it."""
        choose = self._chooser(lambda channel: channel.unary_stream(path, **options), is_forwarded=not options)
        hold = partial(self._hold, is_read=not path.endswith("Transaction"))

        async def start(request: Any, **options: Any) -> Any:
            return (await choose())(request, **options)

        return lambda request, **options: _Stream(partial(start, request, **options), hold)

    def stream_stream(self, path: str, **options: Any) -> Any:
        return self._channel.stream_stream(path, **options)

    def _chooser(self, method_of: Callable[[aio.Channel], Any], *, is_forwarded: bool) -> Callable[[], Awaitable[Any]]:
        """Returns a function that selects the method for one call: the role's or the fallback's."""
        method, fallback = method_of(self._channel), self._fallback

        async def choose() -> Any:
            if fallback is None or not await fallback.is_needed():
                return method
            return method_of(fallback.raw_channel if is_forwarded else fallback.channel)

        return choose

    async def _hold[T](
        self, attempt: Callable[[], Awaitable[T]], *, is_read: bool, at_most_s: float = math.inf, blocks: Callable[[], bool] = bool
    ) -> T:
        """Repeats ``attempt`` while the role is unavailable. ``blocks`` returns whether the call is a blocking read."""
        clock = asyncio.get_running_loop().time
        deadline = clock() + at_most_s
        while True:
            try:
                response = await attempt()
            except aio.AioRpcError as error:
                if not was_not_started(error):
                    if not _is_lost(error):
                        self._last_failure_at = -math.inf
                        raise
                    if not is_read:
                        raise self._unknown_outcome() from None
                if not self._may_wait(clock()) or clock() >= deadline:
                    raise
                retry_at = clock() + RETRY_S
                if blocks():
                    if self._next_blocking_retry_at >= self._unavailable_since + self._hold_s:  # its turn would come too late
                        raise
                    retry_at = max(retry_at, self._next_blocking_retry_at)
                    self._next_blocking_retry_at = retry_at + 1 / BLOCKING_RETRIES_PER_S
            else:
                self._last_failure_at = -math.inf
                return response
            await asyncio.sleep(retry_at - clock())

    def _may_wait(self, now: float) -> bool:
        """Records that the role is unavailable, and returns whether the call may keep waiting.

        If no call has failed for ``hold_s``, the role may have been back in between, so a new wait starts.
        """
        if now - self._last_failure_at > self._hold_s:
            self._unavailable_since = now
        self._last_failure_at = now
        return now - self._unavailable_since < self._hold_s

    def _unknown_outcome(self) -> aio.AioRpcError:
        return rpc_from_error(UnknownOutcome(f"the {self._role} role stopped during the request; it may or may not have been applied"))


def _is_lost(error: aio.AioRpcError) -> bool:
    """Whether the connection was lost during the call. The role's own errors have a detail."""
    return error.code() is grpc.StatusCode.UNAVAILABLE and all(key != DETAIL_KEY for key, _ in error.trailing_metadata() or ())


class _Stream:
    """A streaming call that starts when its responses are first read."""

    def __init__(self, start: Callable[[], Awaitable[Any]], hold: Callable[[Callable[[], Awaitable[Any]]], Awaitable[Any]]) -> None:
        self._start = start
        self._hold = hold
        self._call: Any = None

    def cancel(self) -> None:
        if self._call is not None:
            self._call.cancel()

    async def __aiter__(self) -> AsyncIterator[Any]:
        response = await self._hold(self._first)
        while response is not aio.EOF:
            yield response
            response = await self._call.read()

    async def _first(self) -> Any:
        self._call = await self._start()
        return await self._call.read()
