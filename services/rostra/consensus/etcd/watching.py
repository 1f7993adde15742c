"""One watch on one etcd member. It fails when the member loses contact with the other members, or when the caller cancels it because the
member hangs."""

import asyncio
from collections.abc import Awaitable
from types import TracebackType
from typing import Any, Self

from grpc import aio

from rostra.consensus.etcd.failures import Compacted, Failure
from rostra.errors import RostraError, Unavailable
from rostra.etcd import wire_pb2


class Watch:
    """An async context manager. ``read`` returns the changes in order. After any error, start a new watch after the last known revision."""

    def __init__(self, call: Any, request: wire_pb2.WatchCreateRequest) -> None:
        self._call = call
        self._request = request
        self._is_given_up = False
        self._step: asyncio.Timeout | None = None

    async def __aenter__(self) -> Self:
        try:
            await self._wait_for(self._call.write(wire_pb2.WatchRequest(create_request=self._request)))
        except aio.AioRpcError, asyncio.InvalidStateError, aio.UsageError:  # gRPC raises any of them for a broken stream
            self._call.cancel()
            raise Unavailable("etcd closed the watch") from None
        except BaseException:
            self._call.cancel()
            raise
        return self

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None) -> None:
        self._call.cancel()

    def give_up(self) -> None:
        """Cancels the watch. A task that is starting or reading it gets ``Unavailable``."""
        self._is_given_up = True
        if self._step is not None and not self._step.expired():
            self._step.reschedule(0)

    async def _wait_for[Result](self, step: Awaitable[Result]) -> Result:
        """Awaits one operation on the stream, and raises ``Unavailable`` if ``give_up`` is called.

        Cancelling the gRPC call is not enough: a write blocks forever on a connection whose peer never responded, and a read fails as if
        this task had been cancelled.
        """
        try:
            async with asyncio.timeout(0 if self._is_given_up else None) as self._step:
                return await step
        except TimeoutError:
            raise Unavailable("the etcd member is not responding") from None
        finally:
            self._step = None

    async def read(self) -> wire_pb2.WatchResponse:
        """Waits for the next changes. An empty response, including the first one, means that nothing changed up to its revision.

        Raises ``Compacted`` if etcd has discarded some of the changes, ``Forbidden`` if the user may not read them, and ``Unavailable`` if
        the watch broke.
        """
        try:
            reply = await self._wait_for(self._call.read())
        except aio.AioRpcError as error:
            raise _error(Failure.from_rpc_error(error)) from None
        if reply is aio.EOF or reply is None:
            raise Unavailable("etcd closed the watch")
        response: wire_pb2.WatchResponse = reply
        if response.compact_revision:
            raise Compacted("etcd has compacted revisions that were not read yet", response.compact_revision)
        if response.canceled:
            raise _error(Failure.from_etcd_text(response.cancel_reason))
        return response


def _error(failure: Failure) -> RostraError:
    return failure.error() if failure.is_final else Unavailable(f"the etcd watch failed: {failure}")
