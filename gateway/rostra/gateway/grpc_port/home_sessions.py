"""Keeps sessions and elections the same while a server's gateway uses another server (docs/design/failover.md#a-servers-own-services)."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Any, Final

from google.protobuf.message import DecodeError
from grpc import aio

from rostra.common.durations import parse_duration
from rostra.common.model.catalog import SERF_HEALTH
from rostra.common.model.proto_keys import session_to_proto
from rostra.common.model.sessions import ELECTION_TTL, election_session
from rostra.v1.common_pb2 import RequestHeader
from rostra.v1.sessions_pb2 import CreateSessionRequest, ElectRequest, RenewSessionRequest, RenewSessionResponse
from rostra.views.home import Home
from rostra.views.upstreams import Upstream

CREATE_SESSION: Final = "/rostra.v1.SessionService/CreateSession"
ELECT: Final = "/rostra.v1.SessionService/Elect"
RENEW_SESSION: Final = "/rostra.v1.SessionService/RenewSession"
PROBES: Final = 3
"""In each TTL."""
LONGEST_SILENCE: Final = 1.5
"""In TTLs since the last probe. That allows for the pause between two probes, a stall of one TTL, and the catalog's recovery."""
SAFE_SHARE: Final = 0.9
"""Of the time until the session expires. The rest is for notifying the client."""
POLL_S: Final = 0.25


def with_node(data: bytes, request_type: type[CreateSessionRequest | ElectRequest], node: str, datacenter: str) -> bytes:
    """Returns the request as the catalog of ``node`` would complete it: a session without a node belongs to that server."""
    try:
        request = request_type.FromString(data)
    except DecodeError:  # the catalog reports it
        return data
    if request.session.node or request.header.datacenter.lower() not in ("", datacenter.lower()):
        return data
    if isinstance(request, ElectRequest) and not request.HasField("session"):
        request.session.CopyFrom(session_to_proto(election_session(request.key)))
    request.session.node = node
    if SERF_HEALTH not in request.session.node_checks:
        request.session.node_checks.insert(0, SERF_HEALTH)
    return request.SerializeToString()


class ElectionWatchdog:
    """Notices that the catalog of an election hangs, and so cannot report the loss of the leadership itself.

    Its probes are renewals, because their response says when the session would expire."""

    def __init__(self, home: Home, upstream: Upstream, first: ElectRequest) -> None:
        self._home = home
        self._upstream = upstream
        self._header = RequestHeader(datacenter=first.header.datacenter)
        self._ttl_s = _ttl_s(first)
        self._safe_until = asyncio.get_running_loop().time() + SAFE_SHARE * self._ttl_s

    async def wait_for_loss(self, session_id: str) -> None:
        """Returns shortly before the session can expire, once the views use another server. Without one, nobody else can win."""
        clock = asyncio.get_running_loop().time
        renewing = asyncio.create_task(self._keep_renewing(session_id), name="election: probes")
        try:
            while clock() < self._safe_until or self._home.in_use.upstream.address == self._upstream.address:  # noqa: ASYNC110
                await asyncio.sleep(max(POLL_S, self._safe_until - clock()))
        finally:
            renewing.cancel()

    async def _keep_renewing(self, session_id: str) -> None:
        clock = asyncio.get_running_loop().time
        renew: Any = self._upstream.channel.unary_unary(RENEW_SESSION)
        request = RenewSessionRequest(header=self._header, id=session_id).SerializeToString()
        while True:
            asked_at, pause_s = clock(), min(POLL_S, self._ttl_s / PROBES)
            with suppress(aio.AioRpcError):
                response = RenewSessionResponse.FromString(await renew(request, timeout=LONGEST_SILENCE * self._ttl_s))
                ends_in_s = response.ends_in_ms / 1000 or self._ttl_s
                self._safe_until = asked_at + min(SAFE_SHARE * ends_in_s, LONGEST_SILENCE * self._ttl_s)
                pause_s = self._ttl_s / PROBES
            await asyncio.sleep(asked_at + pause_s - clock())


def _ttl_s(request: ElectRequest) -> float:
    with suppress(ValueError):  # the catalog reports it
        if (ttl_s := parse_duration(request.session.ttl or "0")) > 0:
            return ttl_s
    return parse_duration(ELECTION_TTL)
