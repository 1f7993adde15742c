"""The base class for clients of bidirectional gRPC streams: exchanges ``Hello`` messages (the handshake), sends, receives and converts
errors."""

import asyncio
from collections.abc import Iterable, Iterator
from contextlib import nullcontext
from itertools import repeat
from types import TracebackType
from typing import Any, Final, Self

import grpc
from google.protobuf.message import Message
from grpc import aio

from rostra.common.loop.timeouts import timeout_in_steps
from rostra.common.rpc.hello import check_hello, describe
from rostra.common.rpc.status import error_from_rpc, require_decoded
from rostra.errors import RostraError, Unavailable
from rostra.v1 import common_pb2

HELLO_TIMEOUT_S: Final = 1.0
"""The maximum wait for the server's Hello. A server without a response counts as failed."""
HELLO_STEPS: Final = 40
"""The Hello timeout is counted in this many steps, each in a separate iteration of the event loop. Opening a stream takes about fifteen
iterations, so a process with a slow loop would otherwise give up on every server."""
GROUP_MESSAGES: Final = 128
GROUP_BYTES: Final = 64 * 1024
"""The count and size limits for messages that are sent together as one. The receiver converts such a group in a few milliseconds."""


class BidiStream[Request, Response]:
    """An async context manager that opens the stream at the start and cancels it at the end. One task may send and another may receive.

    ``cluster_id`` and ``peer`` (the server's description for error messages) come from the server's Hello. After an error the stream cannot
    be used any more.
    """

    limits_hello = True
    """Whether ``HELLO_TIMEOUT_S`` applies. If False, the caller decides how long to wait for the Hello."""

    def __init__(self, method: Any, *opening: Request) -> None:
        """``opening`` is the Hello, followed by any other messages to send before the server's Hello arrives."""
        self._method = method
        self._opening = opening
        self._call: Any = None
        self.cluster_id = ""
        self.peer = ""

    async def __aenter__(self) -> Self:
        try:
            self._call = self._method()
        except aio.UsageError:
            raise Unavailable("the connection to the server was closed") from None
        try:
            async with timeout_in_steps(repeat(HELLO_TIMEOUT_S / HELLO_STEPS, HELLO_STEPS)) if self.limits_hello else nullcontext():
                for message in self._opening:
                    await self.write(message)
                self._accept(await self.read())
        except TimeoutError:
            self._call.cancel()
            raise Unavailable(f"stream handshake timed out after {HELLO_TIMEOUT_S:g} s") from None
        except BaseException:
            self._call.cancel()
            raise
        return self

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None) -> None:
        self._call.cancel()

    async def write(self, message: Request) -> None:
        """Sends a message. Waits while the server is slow."""
        try:
            await self._call.write(message)
        except aio.AioRpcError as error:
            raise error_from_rpc(error) from None
        except asyncio.CancelledError as error:
            raise _translate_cancellation(error) from None
        except asyncio.InvalidStateError, aio.UsageError:
            raise await self._reason() from None

    async def _reason(self) -> RostraError:
        """Returns the error that explains why the stream accepts no more messages."""
        call = self._call
        if isinstance(call, aio.Call) and call.done() and (code := await call.code()) is not grpc.StatusCode.OK:
            return error_from_rpc(aio.AioRpcError(code, aio.Metadata(), await call.trailing_metadata(), await call.details()))
        return Unavailable("the server closed the stream")

    async def read(self) -> Response:
        """Returns the next message. Raises ``Unavailable`` if the server closes the stream."""
        try:
            message = await self._call.read()
        except aio.AioRpcError as error:
            raise error_from_rpc(error) from None
        except asyncio.CancelledError as error:
            raise _translate_cancellation(error) from None
        if message is aio.EOF:
            raise Unavailable("the server closed the stream")
        response: Response = require_decoded(message)
        return response

    def _accept(self, message: Any) -> None:
        if not message.HasField("hello"):
            raise Unavailable("the server did not start the stream with a handshake (Hello)")
        hello: common_pb2.Hello = message.hello
        check_hello(hello)
        self.cluster_id, self.peer = hello.cluster_id, describe(hello)


def _translate_cancellation(error: asyncio.CancelledError) -> BaseException:
    """Returns the error unchanged if the current task is being cancelled, and ``Unavailable`` otherwise.

    gRPC also raises ``CancelledError`` if only the call was cancelled: by another task that uses it, or because its channel was closed.
    """
    task = asyncio.current_task()
    return error if task is None or task.cancelling() else Unavailable("the stream was cancelled")


def in_groups[M: Message](messages: Iterable[M]) -> Iterator[list[M]]:
    """Splits messages into groups within the limits, in order. A large message forms a group of its own."""
    group: list[M] = []
    size = 0
    for message in messages:
        length = message.ByteSize()
        if group and (size + length > GROUP_BYTES or len(group) == GROUP_MESSAGES):
            yield group
            group, size = [], 0
        group.append(message)
        size += length
    if group:
        yield group


def milliseconds(seconds: float) -> int:
    """Converts seconds to milliseconds, at least 1: zero has a special meaning in the messages."""
    return max(1, round(seconds * 1000))
