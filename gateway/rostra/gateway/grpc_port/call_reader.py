"""The base class for gRPC calls that are served from a view. It reads a topic from the hub with the permissions of the call's token, and
waits for changes.

The *hold time* is how long a request waits for a leader. ``contact`` is the server's last heartbeat, which says whether it has a leader. A
call is either a *watch*, which streams changes, or a blocking read. A ``Reading`` is the current view of the topic.
"""

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from rostra.common.access.caller import Caller
from rostra.common.model.consistency import Consistency
from rostra.common.model.topics import Topic
from rostra.common.rpc.caller import TOKEN
from rostra.errors import NotReady, RostraError
from rostra.views.access.callers import EVERYBODY
from rostra.views.hub import Hub
from rostra.views.reader import Reading

CHECK_INTERVAL_S: Final = 1.0
"""Equal to the interval of a server's heartbeats."""


class WaitingCalls:
    """Interrupts the waiting calls of one hub for events that no view announces, such as the loss of the leader. They share one timer."""

    def __init__(self, hub: Hub) -> None:
        self.hub = hub
        self._readers: set[CallReader] = set()
        self._is_scheduled = False
        self._leaderless_s = 0.0

    def add(self, reader: CallReader) -> None:
        self._readers.add(reader)
        self._schedule()

    def remove(self, reader: CallReader) -> None:
        self._readers.remove(reader)

    def _schedule(self) -> None:
        if self._readers and not self._is_scheduled:
            self._is_scheduled = True
            asyncio.get_running_loop().call_later(CHECK_INTERVAL_S, self._check)

    def _check(self) -> None:
        self._is_scheduled = False
        self._schedule()
        contact = self.hub.contact
        has_leader = contact.known_leader and not contact.barrier_problem
        self._leaderless_s = 0.0 if contact.known_leader or not self._readers else self._leaderless_s + CHECK_INTERVAL_S
        for reader in self._readers:
            reader.check(has_leader=has_leader, is_partitioned=self._leaderless_s >= self.hub.stream.barriers.hold_s)


class CallReader(ABC):
    """Reads one topic with the token of the current task."""

    def __init__(self, waiting: WaitingCalls, topic: Topic, consistency: Consistency, timeout_ms: int) -> None:
        self._waiting = waiting
        self._hub = waiting.hub
        self._topic = topic
        self._consistency = consistency
        self._timeout_s = timeout_ms / 1000 or None
        self._token = TOKEN.get()
        self._permissions = EVERYBODY
        self._topics = self._permissions.scope_topics((topic,))
        self._reports_outages = False
        """Whether this is a stale watch, which tells its client when an outage starts and ends. Other watches fail instead."""
        self.is_partitioned = False
        """Whether the last state sent to a stale watch had no leader."""
        self._interruption: asyncio.Timeout | None = None

    @abstractmethod
    def _authorize(self, caller: Caller) -> None:
        """Called before each read. May raise ``PermissionDenied``."""

    async def check_token(self) -> None:
        """Looks up the token again if its permissions may have changed. Raises if it is no longer valid."""
        if not self._has_same_permissions():
            await self._hub.callers.permissions(self._secret)

    def check(self, *, has_leader: bool, is_partitioned: bool) -> None:
        """Interrupts the wait if the call must read again. A stale watch must when an outage has outlasted the hold time
        (``is_partitioned``), and when that outage is over."""
        must_read = has_leader if self.is_partitioned else is_partitioned
        if (must_read and self._reports_outages) or not self._has_same_permissions():
            self._interrupt()

    @property
    def _secret(self) -> str:
        """Tokens are ignored while access control is off."""
        return self._token if self._hub.callers.is_on else ""

    def _has_same_permissions(self) -> bool:
        """Whether the permissions of the last read still apply."""
        # These permissions are never invalidated: access control was off, or the down policy allowed the call. They apply until access
        # control is on and a server is connected.
        if self._permissions is EVERYBODY:
            return not (self._hub.callers.is_on and self._hub.stream.upstream)
        return self._permissions.is_current

    async def _read(self, *, subscribes: bool) -> Reading:
        """Reads with the requested consistency, and reads again if the permissions have changed meanwhile."""
        while True:
            self._permissions = await self._hub.callers.permissions(self._secret)
            self._topics = self._permissions.scope_topics((self._topic,))
            self._authorize(self._permissions.caller)
            if subscribes:
                self._hub.subscribe(self._topics)
            try:
                reading = await self._hub.read(self._topics, self._consistency, timeout_s=self._timeout_s)
            except RostraError:
                if self._has_same_permissions():
                    raise
            else:
                if self._has_same_permissions():
                    return reading

    async def _wait(self, changed: Callable[[Reading], bool], timeout_s: float) -> Reading | None:
        """Returns the reading for which ``changed`` is true. Returns None after a timeout or an interruption. Raises in an outage,
        unless the call is stale."""
        if not self._has_same_permissions():
            return None
        with suppress(TimeoutError, NotReady):
            async with asyncio.timeout(None) as self._interruption:
                stop_listening = self._permissions.listen(self._interrupt)
                self._waiting.add(self)
                try:
                    reading = await self._hub.wait(self._topics, self._consistency, changed, timeout_s=timeout_s)
                except RostraError:
                    if self._has_same_permissions():
                        raise
                    return None
                finally:
                    self._interruption = None
                    self._waiting.remove(self)
                    stop_listening()
            # a dropped view has no ``history`` (the name of its log), and must not be taken for an empty list
            if self._has_same_permissions() and reading.views[0].history and changed(reading):
                return reading
        return None

    def _interrupt(self) -> None:
        if self._interruption is not None:
            self._interruption.reschedule(0)
            self._interruption = None
