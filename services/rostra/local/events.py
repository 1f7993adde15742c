"""Receives user events from gossip, keeps those that are for this node, and wakes their readers. They are gone after a restart, as in
Consul."""

import asyncio
import contextlib
import logging
from collections.abc import AsyncGenerator, Callable, Sequence
from typing import Final, NamedTuple, Protocol

from prometheus_client import Counter

from rostra.common.filters.events import matches
from rostra.common.loop.time_slices import TimeSlice
from rostra.common.model.events import PREFIX, Event, decode_event
from rostra.common.model.maintenance import NOTICE, notice_for
from rostra.common.model.token_replacement import USES_NOTICE, is_notified
from rostra.common.role_clients.gossip import UserEvent
from rostra.common.text.patterns import PatternError
from rostra.errors import RostraError
from rostra.local.core import LocalState
from rostra.local.event_buffer import EventBuffer

log = logging.getLogger("rostra.local")

RETRY_S: Final = 0.1
"""Pause before the next attempt to reach gossip. It is short because events that arrive in between are lost."""
WAKE_BATCH_SIZE: Final = 16
"""Watchers that are woken in one turn of the loop. There may be thousands, and each costs some 100 µs."""

_EVENTS = Counter(
    "rostra_local_events",
    "User events that this node received: kept, for other nodes, malformed, or dropped because of overload",
    ["result"],
)


class Gossip(Protocol):
    """The part of ``GossipClient`` that ``EventLog`` needs."""

    def watch_user_events(self) -> AsyncGenerator[UserEvent]: ...


class EventBatch(NamedTuple):
    """Events for one reader, in order of arrival.

    ``lost`` counts the earlier events of any name that were dropped because the reader was too slow. ``resumed`` means that these are
    exactly the events after the one that the reader named.
    """

    events: Sequence[Event]
    lost: int = 0
    resumed: bool = False


class EventLog:
    """The events of this node, for any number of readers. ``on_notice`` is called if the leader announces, by an internal gossip event,
    that someone has requested maintenance mode for this node through another agent. ``on_uses_notice`` is called if it requests the tokens
    in use. ``on_event`` is called for each new event, before a reader can see it."""

    def __init__(
        self,
        state: LocalState,
        gossip: Gossip,
        on_notice: Callable[[], None] = lambda: None,
        on_uses_notice: Callable[[], None] = lambda: None,
        on_event: Callable[[], None] = lambda: None,
    ) -> None:
        self._on_notice = on_notice
        self._on_uses_notice = on_uses_notice
        self._on_event = on_event
        self._state = state
        self._gossip = gossip
        self._buffer = EventBuffer()
        self._waiting: dict[str, set[asyncio.Future[int]]] = {}

    async def run(self) -> None:
        """Runs until it is cancelled. Connects again if gossip restarts."""
        while True:
            with contextlib.suppress(RostraError):
                async with contextlib.aclosing(self._gossip.watch_user_events()) as events:
                    async for event in events:
                        _EVENTS.labels("lost").inc(event.lost)
                        await self.receive(event.name, event.payload, event.ltime)
            await asyncio.sleep(RETRY_S)

    async def receive(self, name: str, payload: bytes, ltime: int) -> None:
        """Stores the event if it has Consul's format, is new, and is for this node. Then wakes its readers."""
        if name == NOTICE and payload == notice_for(self._state.node.name):
            self._on_notice()
        if name == USES_NOTICE and is_notified(self._state.node.name, payload):
            self._on_uses_notice()
        if not name.startswith(PREFIX):
            return
        try:
            event = decode_event(payload, ltime)
            is_for_us = await self._is_for_us(event)
        except (ValueError, PatternError) as error:
            _EVENTS.labels("malformed").inc()
            log.debug("ignoring invalid user event", extra={"reason": error})
            return
        if not is_for_us:
            _EVENTS.labels("filtered").inc()
        elif self._buffer.add(event):
            self._on_event()
            _EVENTS.labels("kept").inc()
            log.debug("user event received", extra={"event": event.name, "id": event.id})
            await self._wake(event.name)

    async def _is_for_us(self, event: Event) -> bool:
        """Whether the event's filters match this node. Works in time slices, because an untrusted sender chose the expressions, and there
        may be thousands of services."""
        state, time_slice = self._state, TimeSlice()
        for is_match in matches(event, state.node.name, (*state.own_services().values(), *state.services().values())):
            if is_match:
                return True
            if time_slice.is_over():
                await time_slice.next()
        return False

    async def follow(self, name: str = "", after_id: str = "") -> AsyncGenerator[EventBatch]:
        """Yields the remembered events with this name (empty: any), even if there are none. With ``after_id``, only those after the event
        with this ID, if it is remembered. Then yields new events as they arrive."""
        buffer = self._buffer
        resumed_at = buffer.position_after(after_id) if after_id else None
        position, is_first = buffer.start if resumed_at is None else resumed_at, True
        while True:
            events, lost = buffer.read(position, name)
            position = buffer.end
            if events or lost or is_first:
                yield EventBatch(events, lost, resumed=is_first and resumed_at is not None)
                is_first = False
            else:
                position = await self._next(name)

    async def _next(self, name: str) -> int:
        """Waits for an event with this name (empty: any), and returns its position."""
        future: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        waiting = self._waiting.setdefault(name, set())
        waiting.add(future)
        try:
            return await future
        finally:
            waiting.discard(future)
            if not waiting and self._waiting.get(name) is waiting:
                del self._waiting[name]

    async def _wake(self, name: str) -> None:
        position = self._buffer.end - 1
        futures = (*self._waiting.pop(name, ()), *self._waiting.pop("", ()))
        for number, future in enumerate(futures, 1):
            if not future.done():
                future.set_result(position)
            if number % WAKE_BATCH_SIZE == 0:
                await asyncio.sleep(0)
