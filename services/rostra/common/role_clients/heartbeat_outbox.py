"""Keeps the heartbeats of a replica's clients until the leader has them, even if a client no longer waits (docs/design/agentless.md).

A heartbeat first travels in a report, which restarts its TTL. If it also needs a write or an error, it is repeated as a single call.
"""

from __future__ import annotations

import asyncio
from collections import OrderedDict
from contextvars import Context, copy_context
from itertools import islice
from typing import Final, TypeAlias

from msgspec import Struct
from msgspec.structs import replace
from prometheus_client import Gauge

from rostra.common.agent_api.messages import requested_status
from rostra.common.model.virtual_nodes import MAX_CARRIED, PACE_S
from rostra.common.role_clients.agentless import AgentlessClient
from rostra.common.rpc.caller import TOKEN
from rostra.common.rpc.deadlines import Deadlines
from rostra.errors import Busy, RostraError, Timeout, Unavailable
from rostra.v1.agent_pb2 import UpdateTtlResponse
from rostra.v1.agentless_pb2 import ReportReplicaRequest, ReportReplicaResponse, SendHeartbeatRequest, SendHeartbeatResponse

GATHER_S: Final = 0.02
"""Single calls within this time share a message."""
MAX_SINGLE_CALLS: Final = 128
"""More would overflow the batch stream into direct calls, which cost so much CPU time that the backlog never clears."""
MAX_QUEUE_BYTES: Final = 64 << 20
ENTRY_BYTES: Final = 1024
"""The memory of a kept heartbeat, without its texts."""
REPORT_BYTES: Final = 256 << 10
TEMPORARY: Final = (Unavailable, Timeout, Busy)

_UNDELIVERED: Final = Gauge("rostra_replica_undelivered_heartbeats", "Heartbeats that this replica keeps until the leader has them")

_Key: TypeAlias = tuple[str, str, str, str]
"""Token, client address, sender and check ID. A heartbeat replaces only one that the leader would judge alike."""
_Waiter: TypeAlias = asyncio.Future[SendHeartbeatResponse | RostraError]


class _Kept(Struct):
    """The latest heartbeat of one check."""

    request: bytes
    context: Context
    """Has the client's token, address and trace."""
    size: int
    received_at: float
    waits_since: float
    """When the first heartbeat arrived that this one has replaced."""
    waiters: set[_Waiter]
    is_sent: bool = False

    def respond(self, result: SendHeartbeatResponse | RostraError) -> None:
        while self.waiters:
            if not (waiter := self.waiters.pop()).done():
                waiter.set_result(result)


class _Queue:
    """A newer heartbeat takes the place and the waiters of an older one, so every check gets its turn however long the backlog is."""

    def __init__(self) -> None:
        self.kept: OrderedDict[_Key, _Kept] = OrderedDict()
        self.changed = asyncio.Event()
        self._bytes = 0

    def put(self, key: _Key, new: _Kept) -> None:
        old = self.kept.get(key)
        growth = new.size - (old.size if old else 0)
        if self._bytes + growth > MAX_QUEUE_BYTES:
            new.respond(Busy("too many heartbeats are waiting for the leader", retry_after_s=1.0))
            return
        if old and not old.is_sent:
            old.waiters |= new.waiters
            new.waiters = old.waiters
        new.waits_since = (old or new).waits_since
        self.kept[key] = new
        self._bytes += growth
        self.changed.set()

    def remove(self, key: _Key, delivered: _Kept | None) -> None:
        """Removes the check's heartbeat if it is the delivered one. Otherwise, moves it to the end."""
        if (kept := self.kept.pop(key)) is delivered:
            self._bytes -= kept.size
        else:
            kept.waits_since = kept.received_at
            self.kept[key] = kept


class HeartbeatOutbox:
    """Delivers while ``send_single_calls`` runs and ``report`` is called. A client waits for at most ``limit_s``."""

    def __init__(self, client: AgentlessClient, limit_s: float) -> None:
        self.is_paced = False
        """Whether the leader expects a report every ``PACE_S``."""
        self.client = client
        self._limit_s = limit_s
        self._is_carried = False
        """Whether the leader takes heartbeats in reports. If not, all are single calls."""
        self._reported = _Queue()
        self._single = _Queue()
        self._deadlines: Deadlines[_Waiter] = Deadlines(self._give_up)
        self._calling: set[_Key] = set()
        self._port_wait_s = 0.0
        self.report_error: RostraError | None = None
        self.wants_report = self._reported.changed
        _UNDELIVERED.set_function(lambda: len(self._reported.kept) + len(self._single.kept))

    async def send(self, request: SendHeartbeatRequest) -> SendHeartbeatResponse:
        """Returns the leader's response. The heartbeat stays on its way after a timeout or a cancellation."""
        requested_status(request.update_ttl)  # an invalid heartbeat must not replace a valid one
        loop, data = asyncio.get_running_loop(), request.SerializeToString()
        key = (TOKEN.get(), request.client_address, request.sender_address, request.update_ttl.check_id)
        waiter: _Waiter = loop.create_future()
        kept = _Kept(data, copy_context(), ENTRY_BYTES + len(data) + sum(map(len, key)), loop.time(), loop.time(), {waiter})
        (self._reported if self._is_carried or key in self._reported.kept else self._single).put(key, kept)
        self._deadlines.add(waiter, loop.time() + self._limit_s)
        try:
            result = await waiter
        finally:
            self._deadlines.discard(waiter)
            kept.waiters.discard(waiter)
        if isinstance(result, RostraError):
            raise result.with_traceback(None)
        return result

    def note_wait(self, wait_s: float) -> None:
        """Adds to the delay in the next report: requests have waited this long before this process could read them."""
        self._port_wait_s = max(self._port_wait_s, wait_s)

    async def report(self, request: ReportReplicaRequest) -> None:
        """Sends the report with the oldest heartbeats. If the leader cannot be reached, they stay for the next one."""
        sent, response = self._fill(request), ReportReplicaResponse()
        unsettled = sent.keys() & self._single.kept.keys()  # an earlier heartbeat may still change their status
        try:
            response = await self.client.report(request)
            self.report_error = None
        except RostraError as error:
            self.report_error = error
            if isinstance(error, TEMPORARY):
                for kept in sent.values():
                    kept.respond(error)
                return
        self.is_paced = response.expects_pace
        self._is_carried = response.takes_heartbeats
        ttls = dict(zip(sent, response.ttl_ms, strict=False))
        for key, kept in sent.items():
            self._reported.remove(key, kept)
            if ttls.get(key) and key not in unsettled:
                kept.respond(SendHeartbeatResponse(update_ttl=UpdateTtlResponse(ttl_ms=ttls[key])))
            else:
                self._single.put(key, replace(kept, is_sent=False))
        if not self._reported.kept:
            self.wants_report.clear()

    async def send_single_calls(self) -> None:
        """Runs until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            while await self._single.changed.wait():
                self._single.changed.clear()
                free = ((key, kept) for key, kept in self._single.kept.items() if key not in self._calling)
                for key, kept in islice(free, MAX_SINGLE_CALLS - len(self._calling)):
                    kept.is_sent = True
                    self._calling.add(key)
                    tasks.create_task(self._send_single(key, kept), name="heartbeat", context=kept.context)
                await asyncio.sleep(GATHER_S)

    def _fill(self, request: ReportReplicaRequest) -> dict[_Key, _Kept]:
        sent, now, size = {}, asyncio.get_running_loop().time(), 0
        for key, kept in islice(self._reported.kept.items(), MAX_CARRIED):
            kept.is_sent = True
            sent[key], carried = kept, request.heartbeats.add()
            if kept.size < REPORT_BYTES and key[0].isascii():  # otherwise the entry stays empty, and becomes a single call
                carried.token = key[0]
                self._decode(kept, carried.request, now)
            if (size := size + kept.size - ENTRY_BYTES) > REPORT_BYTES:
                break
        oldest = min((*(kept.waits_since for kept in sent.values()), next(iter(self.client.changes.values()), now)))
        request.delay_ms = int((self._port_wait_s + now - oldest) * 1000)
        self._port_wait_s = 0.0
        return sent

    async def _send_single(self, key: _Key, kept: _Kept) -> None:
        delivered: _Kept | None = kept
        self._decode(kept, request := SendHeartbeatRequest(), asyncio.get_running_loop().time())
        try:
            if self._is_carried or not request.late_ms:  # an older leader would let a late heartbeat overwrite a newer status
                kept.respond(await self.client.send_heartbeat(request))
        except RostraError as error:
            kept.respond(error)
            if isinstance(error, TEMPORARY):
                await asyncio.sleep(PACE_S)
                delivered = None
        self._single.remove(key, delivered)
        self._calling.remove(key)
        self._single.changed.set()

    def _decode(self, kept: _Kept, request: SendHeartbeatRequest, now: float) -> None:
        request.MergeFromString(kept.request)
        if (age_s := now - kept.received_at) > self._limit_s:
            request.late_ms = int(age_s * 1000)

    def _give_up(self, waiter: _Waiter) -> None:
        if not waiter.done():
            slow = Busy("the leader is slow: this heartbeat is still on its way", retry_after_s=1.0)
            waiter.set_result(self.report_error if isinstance(self.report_error, Unavailable) else slow)
