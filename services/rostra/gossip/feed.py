"""Publishes items to readers of different speeds. Each reader has a bounded queue and gets an error if it falls too far behind."""

import asyncio
from collections import deque
from collections.abc import AsyncIterator
from types import TracebackType
from typing import Final

from rostra.errors import Resync

_QUEUE_MAX: Final = 4096


class Feed[T]:
    """One publisher, many subscriptions."""

    def __init__(self, queue_max: int = _QUEUE_MAX) -> None:
        self._queue_max = queue_max
        self._subscriptions: set[FeedSubscription[T]] = set()

    def __len__(self) -> int:
        return len(self._subscriptions)

    def publish(self, item: T) -> None:
        for subscription in self._subscriptions:
            subscription._push(item)

    def subscribe(self) -> FeedSubscription[T]:
        """Subscribes to all items published from now on. Close the subscription, or use it in a ``with`` block."""
        subscription: FeedSubscription[T] = FeedSubscription(self, self._queue_max)
        self._subscriptions.add(subscription)
        return subscription

    def _unsubscribe(self, subscription: FeedSubscription[T]) -> None:
        self._subscriptions.discard(subscription)


class FeedSubscription[T](AsyncIterator[T]):
    """Yields all items in the order of publication. If more items wait than the queue holds, the iteration raises ``Resync``."""

    def __init__(self, feed: Feed[T], queue_max: int) -> None:
        self._feed = feed
        self.queue_max = queue_max
        self._queue: deque[T] = deque()
        self._arrived = asyncio.Event()
        self._overflowed = False
        self.lost = 0
        """The number of items that were dropped: 0 before ``Resync``."""

    async def __anext__(self) -> T:
        while not self._queue and not self._overflowed:
            self._arrived.clear()
            await self._arrived.wait()
        if self._overflowed:
            raise Resync(f"the reader fell more than {self.queue_max} items behind")
        return self._queue.popleft()

    def __enter__(self) -> FeedSubscription[T]:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.close()

    def close(self) -> None:
        self._feed._unsubscribe(self)

    def _push(self, item: T) -> None:
        if self._overflowed:
            self.lost += 1
            return
        if len(self._queue) >= self.queue_max:
            self._overflowed = True
            self.lost = len(self._queue) + 1
            self._queue.clear()
        else:
            self._queue.append(item)
        self._arrived.set()
