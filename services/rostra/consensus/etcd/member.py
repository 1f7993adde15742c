"""The connection to one member of the etcd cluster: its gRPC channel, and the watches on it. ``Members`` adds retries and failover."""

import asyncio
import logging
import weakref
from collections.abc import Callable
from typing import Any, Final

from google.protobuf.message import Message
from grpc import aio

from rostra.common.rpc.hold_time import HOLD_S
from rostra.consensus.etcd.failures import Failure
from rostra.consensus.etcd.methods import LEASE_KEEP_ALIVE, WATCH, Method
from rostra.consensus.etcd.watching import Watch
from rostra.etcd import wire_pb2

log = logging.getLogger("rostra.consensus")


HAS_LEADER: Final = ("hasleader", "true")
"""Metadata that makes a member without an etcd leader reject calls immediately. Otherwise such a member keeps watches and keep-alives open
without responding."""


class Member:
    """One etcd member. It sends each request once, without retries. ``endpoint`` is HOST:PORT."""

    def __init__(self, endpoint: str, connect: Callable[[str], aio.Channel]) -> None:
        self.endpoint = endpoint
        self._channel = connect(endpoint)
        self._old_channels: dict[aio.Channel, asyncio.Task[None]] = {}
        self._calls: dict[str, Any] = {}
        self._watches: weakref.WeakSet[Watch] = weakref.WeakSet()
        self._is_silent = False

    def reconnect(self, connect: Callable[[str], aio.Channel]) -> None:
        """Replaces the channel, and cancels the watches."""
        former, self._channel, self._calls = self._channel, connect(self.endpoint), {}
        self._cancel_watches()
        self._old_channels[former] = asyncio.create_task(self._close_later(former), name="etcd: close a channel")

    async def _close_later(self, channel: aio.Channel) -> None:
        """Closes a replaced channel once all its calls have timed out. Closing it earlier would make gRPC cancel the tasks of those
        calls."""
        await asyncio.sleep(2 * HOLD_S)
        del self._old_channels[channel]
        await channel.close()

    async def close(self) -> None:
        """Closes the channels."""
        for task in self._old_channels.values():
            task.cancel()
        await asyncio.gather(*(channel.close() for channel in (self._channel, *self._old_channels)))

    async def send[Request: Message, Response: Message](
        self, method: Method[Request, Response], request: Request, timeout_s: float, token: str
    ) -> Response:
        """Sends the request and returns the response. Raises ``Failure`` on an error or a timeout."""
        call = self._call(method)(request, metadata=_metadata(token), timeout=timeout_s)
        try:
            response = await call
        except aio.AioRpcError as error:
            raise Failure.from_rpc_error(error) from None
        except aio.UsageError as error:  # the channel is closed
            raise Failure(str(error)) from None
        if not isinstance(response, method.response):
            raise Failure(f"{self.endpoint} did not return a valid etcd response")
        return response

    async def keep_alive(self, lease: int, timeout_s: float, token: str) -> wire_pb2.LeaseKeepAliveResponse:
        """Renews a lease, with the same errors as ``send``. etcd offers only a stream for this, and one request on it is enough."""
        call = self._call(LEASE_KEEP_ALIVE)(metadata=_metadata(token), timeout=timeout_s)
        try:
            await call.write(wire_pb2.LeaseKeepAliveRequest(id=lease))
            response = await call.read()
        except aio.AioRpcError as error:
            raise Failure.from_rpc_error(error) from None
        except asyncio.InvalidStateError, aio.UsageError:  # what gRPC raises for a write to a broken stream
            raise Failure(f"{self.endpoint} closed the stream") from None
        finally:
            call.cancel()
        if not isinstance(response, wire_pb2.LeaseKeepAliveResponse):
            raise Failure(f"{self.endpoint} closed the stream")
        return response

    def watch(self, request: wire_pb2.WatchCreateRequest, token: str) -> Watch:
        """Returns a watch that starts when its context is entered."""
        watch = Watch(self._call(WATCH)(metadata=_metadata(token)), request)
        self._watches.add(watch)
        return watch

    def record_response(self) -> None:
        """Records that the member has responded."""
        if self._is_silent:
            self._is_silent = False
            log.info("etcd member is responding again", extra={"address": self.endpoint})

    def record_failure(self, reason: str) -> None:
        """Records that the member has failed to respond, and cancels its watches, which may hang as well."""
        if not self._is_silent:
            self._is_silent = True
            log.warning("etcd member does not answer", extra={"address": self.endpoint, "reason": reason})
        self._cancel_watches()

    def _cancel_watches(self) -> None:
        for watch in tuple(self._watches):
            watch.give_up()
        self._watches.clear()

    def _call(self, method: Method[Any, Any]) -> Any:
        if method.path not in self._calls:
            make = self._channel.stream_stream if method.is_stream else self._channel.unary_unary
            self._calls[method.path] = make(
                method.path, request_serializer=method.request.SerializeToString, response_deserializer=method.response.FromString
            )
        return self._calls[method.path]


def _metadata(token: str) -> tuple[tuple[str, str], ...]:
    return (HAS_LEADER, ("token", token)) if token else (HAS_LEADER,)
