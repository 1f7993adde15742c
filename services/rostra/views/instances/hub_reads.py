"""Reads a service from a hub for a gRPC call, with the permissions of its token."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from rostra.common.access.hiding import may_hide_instances
from rostra.common.access.levels import Level, Resource
from rostra.common.model.consistency import Consistency
from rostra.common.model.proto import consistency_from_proto
from rostra.common.rpc.caller import TOKEN
from rostra.common.rpc.long_calls import MAX_WAIT_S, wait_s
from rostra.errors import NotReady, RostraError
from rostra.v1 import common_pb2
from rostra.views.callers import EVERYBODY, Rights
from rostra.views.hub import Hub
from rostra.views.instances.selected import InstancesRequest, ServiceState, service_topic
from rostra.views.reader import Reading

CHECK_S: Final = 1.0
"""The interval of a server's reports."""


class WaitingCalls:
    """Interrupts the waiting calls of one hub for events that no view announces, such as the loss of the leader. They share one timer."""

    def __init__(self, hub: Hub) -> None:
        self.hub = hub
        self._readers: set[HubReader] = set()
        self._is_scheduled = False
        self._leaderless_s = 0.0

    def add(self, reader: HubReader) -> None:
        self._readers.add(reader)
        self._schedule()

    def remove(self, reader: HubReader) -> None:
        self._readers.remove(reader)

    def _schedule(self) -> None:
        if self._readers and not self._is_scheduled:
            self._is_scheduled = True
            asyncio.get_running_loop().call_later(CHECK_S, self._check)

    def _check(self) -> None:
        self._is_scheduled = False
        self._schedule()
        contact = self.hub.contact
        has_leader = contact.known_leader and not contact.hindrance
        self._leaderless_s = 0.0 if contact.known_leader or not self._readers else self._leaderless_s + CHECK_S
        for reader in self._readers:
            reader.check(has_leader=has_leader, is_cut_off=self._leaderless_s >= self.hub.hold_s)


class HubReader:
    """Implements ``ServiceReader`` for the token of the current task. Raises ``BadRequest`` for an invalid request."""

    def __init__(self, waiting: WaitingCalls, request: InstancesRequest) -> None:
        self._waiting = waiting
        self._hub = waiting.hub
        self._service = request.service
        self._topic = service_topic(request)
        self._consistency = consistency_from_proto(request.options.consistency)
        self._timeout_s = request.header.timeout_ms / 1000 or None
        self._token = TOKEN.get()
        self._rights = EVERYBODY
        self._topics = self._rights.see((self._topic,))
        self._may_hide = False
        self._version: tuple[int, int] | None = None
        """Identifies the state that ``next`` returned last."""
        self.is_cut_off = False
        self._interruption: asyncio.Timeout | None = None

    async def next(self) -> ServiceState:
        reading = None
        if self._version is not None:
            reading = await self._wait(lambda each: _version(each) != self._version, MAX_WAIT_S)
        reading = reading or await self._read(subscribes=True)
        self._version = _version(reading)
        self.is_cut_off = self._consistency is Consistency.STALE and not reading.contact.known_leader
        return self._state(reading)

    async def check_token(self) -> None:
        if not self._has_same_rights():
            await self._hub.callers.rights(self._secret)

    async def read(self, options: common_pb2.ReadOptions) -> ServiceState:
        """Reads once. A blocking read waits for ``wait_ms`` at most, until the service has changed or the cluster was rebuilt."""
        clock = asyncio.get_running_loop().time
        end = clock() + wait_s(options)
        reading = await self._read(subscribes=options.wait_index > 0)
        if options.wait_index > max(1, reading.views[0].index):
            if self._hub.is_former_index(options.wait_index):
                return self._state(reading)
            if self._consistency is Consistency.STALE:  # the view may only lag
                with suppress(RostraError):
                    await self._hub.read(self._topics, Consistency.DEFAULT, timeout_s=min(wait_s(options), self._hub.hold_s))
                reading = await self._read(subscribes=True)
        index, history = min(options.wait_index, max(1, reading.views[0].index)), reading.views[0].history

        def is_newer(reading: Reading) -> bool:
            return reading.views[0].index > index or reading.views[0].history != history

        while not is_newer(reading) and (left_s := end - clock()) > 0:
            reading = await self._wait(is_newer, left_s) or await self._read(subscribes=True)
        return self._state(reading)

    def check(self, *, has_leader: bool, is_cut_off: bool) -> None:
        """Ends the wait if the call must read again. Without a leader, the silence of a watch would wrongly mean "unchanged". A stale
        watch reports only an outage that outlasts the hold time (``is_cut_off``), and its end."""
        has_news = not has_leader
        if self._consistency is Consistency.STALE:
            has_news = has_leader if self.is_cut_off else is_cut_off
        if (has_news and self._version is not None) or not self._has_same_rights():
            self._interrupt()

    @property
    def _secret(self) -> str:
        """Tokens are ignored while access control is off."""
        return self._token if self._hub.callers.is_on else ""

    def _has_same_rights(self) -> bool:
        if self._rights is EVERYBODY:  # it never ends: access control was off, or the down policy has allowed the call
            return not (self._hub.callers.is_on and self._hub.upstream)
        return self._rights.is_current

    async def _read(self, *, subscribes: bool) -> Reading:
        """Reads as fresh as requested, and again if the permissions have changed meanwhile."""
        while True:
            self._take(await self._hub.callers.rights(self._secret))
            if subscribes:
                self._hub.subscribe(self._topics)
            try:
                reading = await self._hub.read(self._topics, self._consistency, timeout_s=self._timeout_s)
            except RostraError:
                if self._has_same_rights():
                    raise
            else:
                if self._has_same_rights():
                    return reading

    def _take(self, rights: Rights) -> None:
        self._rights = rights
        self._topics = rights.see((self._topic,))
        self._may_hide = may_hide_instances(rights.caller, service=self._service)
        rights.caller.allows(Resource.SERVICE, Level.READ, self._service)  # report mode logs a missing permission

    async def _wait(self, changed: Callable[[Reading], bool], timeout_s: float) -> Reading | None:
        """Returns the reading for which ``changed`` is true. Returns None after a timeout or an interruption."""
        if not self._has_same_rights():
            return None
        with suppress(TimeoutError, NotReady):
            async with asyncio.timeout(None) as self._interruption:
                forget = self._rights.listen(self._interrupt)
                self._waiting.add(self)
                try:
                    reading = await self._hub.wait(self._topics, changed, timeout_s=timeout_s)
                except RostraError:
                    if self._has_same_rights():
                        raise
                    return None
                finally:
                    self._interruption = None
                    self._waiting.remove(self)
                    forget()
            if self._has_same_rights() and reading.views[0].history and changed(reading):  # a dropped view is not an empty list
                return reading
        return None

    def _interrupt(self) -> None:
        if self._interruption is not None:
            self._interruption.reschedule(0)
            self._interruption = None

    def _state(self, reading: Reading) -> ServiceState:
        view = reading.views[0]
        meta = common_pb2.ReadMeta(
            index=max(1, view.index),
            known_leader=reading.contact.known_leader,
            last_contact_ms=reading.contact.last_contact_ms,
            consistency=common_pb2.Consistency.ValueType(self._consistency.value),
            may_hide=self._may_hide or (self._rights is EVERYBODY and view.hides),  # the down policy uses the anonymous token's view
        )
        return ServiceState(view, meta, self._rights.caller)


def _version(reading: Reading) -> tuple[int, int]:
    return reading.views[0].loads, reading.views[0].index
