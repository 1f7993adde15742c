"""A bounded pipe between one sender and one receiver in the same event loop: one direction of an in-process stream.

The sender waits while the pipe has ``limit`` items, as with the flow control of a socket. Items are not copied.
"""

import asyncio
from collections import deque


class PipeClosed(Exception):
    """The pipe is closed: there are no more items to receive, or no more can be sent."""


class Pipe[T]:
    """Iterate over the pipe to receive items until it is closed and empty."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._items: deque[T] = deque()
        self._closed = False
        self._receiver: asyncio.Future[None] | None = None
        self._sender: asyncio.Future[None] | None = None

    async def send(self, item: T) -> None:
        """Waits for room, then adds an item. Raises ``PipeClosed`` if the pipe is closed."""
        while not self._closed and len(self._items) >= self._limit:
            self._sender = asyncio.get_running_loop().create_future()
            await self._sender
        if self._closed:
            raise PipeClosed
        self._items.append(item)
        self._wake_receiver()

    async def receive(self) -> T:
        """Waits for an item. Raises ``PipeClosed`` if the pipe is closed and empty."""
        while not self._items:
            if self._closed:
                raise PipeClosed
            self._receiver = asyncio.get_running_loop().create_future()
            await self._receiver
        item = self._items.popleft()
        self._wake_sender()
        return item

    def close(self, *, drop: bool = False) -> None:
        """Accepts no more items. Items in the pipe can still be received, unless ``drop``."""
        self._closed = True
        if drop:
            self._items.clear()
        self._wake_receiver()
        self._wake_sender()

    def __aiter__(self) -> Pipe[T]:
        return self

    async def __anext__(self) -> T:
        try:
            return await self.receive()
        except PipeClosed:
            raise StopAsyncIteration from None

    def _wake_receiver(self) -> None:
        if self._receiver is not None and not self._receiver.done():
            self._receiver.set_result(None)

    def _wake_sender(self) -> None:
        if self._sender is not None and not self._sender.done():
            self._sender.set_result(None)
