"""Detects that a client has lost an election while the catalog that serves its ``Elect`` stream hangs (docs/design/failover.md).

An election is a lock on a key, held by a session. A hanging catalog cannot report that the session has expired or the lock is gone, so the
client would go on acting as the leader. The watchdog probes the session, and watches the key through the server that the views have moved
to.
"""

import asyncio
from contextlib import suppress
from typing import Any, Final

import grpc
from grpc import aio

from rostra.common.loop.until_first_ends import run_until_first_ends
from rostra.common.model.sessions import ELECTION_TTL
from rostra.common.rpc.hold_time import HOLD_S
from rostra.common.text.durations import parse_duration
from rostra.errors import Unavailable
from rostra.v1.common_pb2 import RequestHeader
from rostra.v1.keys_pb2 import GetKeysRequest, GetKeysResponse, WatchKeysRequest
from rostra.v1.sessions_pb2 import ElectRequest, RenewSessionRequest, RenewSessionResponse
from rostra.views.failover.core import Reason
from rostra.views.failover.home import Home
from rostra.views.failover.upstreams import Upstream

RENEW_SESSION: Final = "/rostra.v1.SessionService/RenewSession"
GET_KEYS: Final = "/rostra.v1.KeyValueService/GetKeys"
WATCH_KEYS: Final = "/rostra.v1.KeyValueService/WatchKeys"
PROBES_PER_TTL: Final = 3
MAX_SILENCE_TTLS: Final = 1.5
"""The longest time since the last successful probe, in TTLs. It allows for the pause between two probes, a stall of one TTL, and the
catalog's recovery."""
SAFE_SHARE: Final = 0.9
"""The share of the session's remaining lifetime that is considered safe. The rest is for notifying the client."""
PAUSE_S: Final = 0.25
"""The delay before a retry. A running catalog also gets this long to report a lost lock itself."""
_DENIED: Final = (grpc.StatusCode.PERMISSION_DENIED, grpc.StatusCode.UNAUTHENTICATED)


class ElectionWatchdog:
    """Watches one ``Elect`` stream to ``upstream``, whose ``first`` request the catalog has accepted. It acts only while the views use
    another server, because without a reachable server no other candidate can win. ``home.in_use`` is the connection to the server that the
    views use. ``upstream`` has the address and channel of the stream's catalog."""

    def __init__(self, home: Home, upstream: Upstream, first: ElectRequest, session_id: str) -> None:
        self._home = home
        self._upstream = upstream
        self._header = RequestHeader(datacenter=first.header.datacenter)
        self._key = first.key
        self._session_id = session_id
        ttl_s = parse_duration(first.session.ttl or "0")
        self._ttl_s = ttl_s if ttl_s > 0 else parse_duration(ELECTION_TTL)
        self._safe_until = asyncio.get_running_loop().time() + SAFE_SHARE * self._ttl_s
        """The time until which the session is certain to be alive, less the time for notifying the client."""
        self._leads = asyncio.Event()
        """Set while the catalog's last response says that the client holds the lock."""
        self._responses = 0
        """The number of the catalog's responses so far."""

    def note_response(self, *, leads: bool) -> None:
        self._responses += 1
        if leads:
            self._leads.set()
        else:
            self._leads.clear()

    async def wait_for_loss(self) -> None:
        """Returns shortly before the session can expire, or when the winner has lost its lock or its token without being notified."""
        await run_until_first_ends(probes=self._keep_probing(), expiry=self._wait_for_expiry(), lock=self._wait_for_lost_lock())

    @property
    def _is_in_use(self) -> bool:
        return self._home.in_use.upstream.address == self._upstream.address

    async def _keep_probing(self) -> None:
        """Probes the catalog by renewing the session, because the response says when the session would expire."""
        clock = asyncio.get_running_loop().time
        renew: Any = self._upstream.channel.unary_unary(RENEW_SESSION)
        request = RenewSessionRequest(header=self._header, id=self._session_id).SerializeToString()
        while True:
            sent_at, pause_s = clock(), min(PAUSE_S, self._ttl_s / PROBES_PER_TTL)
            with suppress(aio.AioRpcError):
                response = RenewSessionResponse.FromString(await renew(request, timeout=MAX_SILENCE_TTLS * self._ttl_s))
                expires_in_s = response.ends_in_ms / 1000 or self._ttl_s
                self._safe_until = sent_at + min(SAFE_SHARE * expires_in_s, MAX_SILENCE_TTLS * self._ttl_s)
                pause_s = self._ttl_s / PROBES_PER_TTL
            await asyncio.sleep(sent_at + pause_s - clock())

    async def _wait_for_expiry(self) -> None:
        clock = asyncio.get_running_loop().time
        while clock() < self._safe_until or self._is_in_use:  # noqa: ASYNC110 - the deadline moves
            await asyncio.sleep(max(PAUSE_S, self._safe_until - clock()))

    async def _wait_for_lost_lock(self) -> None:
        """Returns when the lock is lost. A failed check or an operator can invalidate the session, or release the key, long before the
        TTL."""
        while await self._leads.wait():
            connection = self._home.in_use
            # Wait until the key is lost, or until the views leave their server for any reason (``min(Reason)``). While they use the
            # stream's own server, there is nothing to watch.
            try:
                await connection.await_call(
                    asyncio.Future() if self._is_in_use else self._watch_key(connection.upstream.channel), min(Reason)
                )
            except Unavailable:  # the views have moved
                continue
            except aio.AioRpcError as error:
                if error.code() not in _DENIED:  # a running catalog also stops the election of a revoked token
                    await asyncio.sleep(PAUSE_S)
                    continue
            # Give the catalog a moment to report the loss itself.
            responses = self._responses
            await asyncio.sleep(PAUSE_S)
            if self._leads.is_set() and self._responses == responses:
                return

    async def _watch_key(self, channel: aio.Channel) -> None:
        """Returns when the session does not hold the key. A watch may lag, so a default read decides."""
        get: Any = channel.unary_unary(GET_KEYS)
        watch: Any = channel.unary_stream(WATCH_KEYS)
        request = GetKeysRequest(header=self._header, keys=[self._key]).SerializeToString()
        call = watch(WatchKeysRequest(header=self._header, key=self._key).SerializeToString())
        try:
            while await call.read() is not aio.EOF:
                if GetKeysResponse.FromString(await get(request, timeout=HOLD_S)).results[0].record.session != self._session_id:
                    return
        finally:
            call.cancel()
