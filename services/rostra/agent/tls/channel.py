"""A channel that can replace its connection while calls are running: after a reload, or when another name is expected in the certificate.

A gRPC channel can never change its credentials. So this class wraps several gRPC channels: new calls use the newest one, running calls stay
on theirs, and an older channel is closed after its last call.
"""

import asyncio
from collections.abc import Callable
from typing import Any

import grpc
from grpc import aio

from rostra.common.rpc.inprocess import Channel


class _Connection:
    """A gRPC channel and the number of running calls on it."""

    def __init__(self, channel: aio.Channel) -> None:
        self.channel = channel
        self.calls = 0


class RenewableChannel(Channel):
    """A gRPC channel whose underlying connection can be replaced with ``renew``.

    ``open_channel`` creates a gRPC channel. ``on_failure`` is called when a call has finished and the channel cannot connect.
    """

    def __init__(self, open_channel: Callable[[], aio.Channel], on_failure: Callable[[], None]) -> None:
        self._open_channel = open_channel
        self._on_failure = on_failure
        self._newest: _Connection | None = None
        self._older: set[_Connection] = set()
        self._closing: set[asyncio.Task[None]] = set()
        self._closed = False
        self.refusal = ""
        """Why no secure connection could be made, according to the last check. Empty if no reason is known."""

    def renew(self) -> None:
        """Makes later calls use a new connection."""
        if self._newest is not None:
            self._older.add(self._newest)
            self._newest = None
            self._close_unused()

    def unary_unary(self, method: str, *serde: Any, **options: Any) -> Any:
        async def call(request: Any, **call_options: Any) -> Any:
            connection = self._start_call()
            try:
                return await connection.channel.unary_unary(method, *serde, **options)(request, **call_options)
            finally:
                self._finish_call(connection)

        return call

    def unary_stream(self, method: str, *serde: Any, **options: Any) -> Any:
        return self._streaming(lambda channel: channel.unary_stream(method, *serde, **options))

    def stream_stream(self, method: str, *serde: Any, **options: Any) -> Any:
        return self._streaming(lambda channel: channel.stream_stream(method, *serde, **options))

    def _streaming(self, method_of: Callable[[aio.Channel], Any]) -> Any:
        def call(*arguments: Any, **options: Any) -> Any:
            connection = self._start_call()
            stream = method_of(connection.channel)(*arguments, **options)
            stream.add_done_callback(lambda _: self._finish_call(connection))
            return stream

        return call

    def _connection(self) -> _Connection:
        if self._closed:
            raise aio.UsageError("Channel is closed.")
        if self._newest is None:
            self._newest = _Connection(self._open_channel())
        return self._newest

    def _start_call(self) -> _Connection:
        connection = self._connection()
        connection.calls += 1
        return connection

    def _finish_call(self, connection: _Connection) -> None:
        connection.calls -= 1
        if self._closed:
            return
        if connection is self._newest and connection.channel.get_state() is grpc.ChannelConnectivity.TRANSIENT_FAILURE:
            self._on_failure()
        self._close_unused()

    def _close_unused(self) -> None:
        for connection in [each for each in self._older if not each.calls]:
            self._older.discard(connection)
            closing = asyncio.get_running_loop().create_task(connection.channel.close(), name="close an older connection")
            self._closing.add(closing)
            closing.add_done_callback(self._closing.discard)

    async def close(self, grace: float | None = None) -> None:
        self._closed = True
        for connection in (*self._older, *((self._newest,) if self._newest else ())):
            await connection.channel.close(grace)
        await asyncio.gather(*self._closing)

    def get_state(self, try_to_connect: bool = False) -> grpc.ChannelConnectivity:
        return grpc.ChannelConnectivity.SHUTDOWN if self._closed else self._connection().channel.get_state(try_to_connect)

    async def wait_for_state_change(self, last_observed_state: grpc.ChannelConnectivity) -> None:
        await self._connection().channel.wait_for_state_change(last_observed_state)

    async def channel_ready(self) -> None:
        await self._connection().channel.channel_ready()
