"""The time limit of a read whose caller has set none."""

import asyncio
import contextlib
from collections.abc import Iterator, Sequence
from typing import Final

from rostra.common.loop.timeouts import timeout_in_steps
from rostra.common.model.topics import KEYS_AND_SESSIONS, Topic
from rostra.views.streams.watch_driver import WatchDriver

MAX_QUEUE_WAIT_S: Final = 60.0
"""How much longer than the hold time a read of keys or sessions may be queued behind other subscriptions."""

type TimeLimit = contextlib.AbstractAsyncContextManager[object]


def default_time_limit(stream: WatchDriver, topics: Sequence[Topic], deadline: float) -> TimeLimit:
    """Returns a limit that expires at the deadline, or later if the topics are queued behind other subscriptions."""
    may_be_queued = any(topic.kind in KEYS_AND_SESSIONS for topic in topics)
    return timeout_in_steps(_queue_timeout_steps(stream, deadline)) if may_be_queued else asyncio.timeout_at(deadline)


def _queue_timeout_steps(stream: WatchDriver, deadline: float) -> Iterator[float]:
    """Yields the time until the deadline, and then extensions for as long as the queue of key subscriptions makes progress."""
    clock, passed = asyncio.get_running_loop().time, stream.subscriptions.key_queue_progress
    yield deadline - clock()
    while stream.subscriptions.key_queue_progress > passed and clock() < deadline + MAX_QUEUE_WAIT_S:
        passed = stream.subscriptions.key_queue_progress
        yield stream.barriers.hold_s
