"""Asks the catalog before an operation on the whole cluster that this agent does through gossip."""

from __future__ import annotations

import secrets
from typing import Final

from grpc import aio

from rostra.agent.upstream.any_catalog import REQUEST_ID_BYTES
from rostra.agent.upstream.current_catalog import CurrentCatalog
from rostra.agent.upstream.in_turn import ask_in_turn
from rostra.common.access.operations import GossipOperation
from rostra.common.access.questions import Question
from rostra.common.role_clients.access import AccessClient
from rostra.common.role_clients.calls import TIMEOUT_S
from rostra.common.role_clients.catalog import CatalogClient
from rostra.common.views.callers import Callers
from rostra.common.views.upstreams import Upstreams
from rostra.errors import NoServers, NotConnected, NotServed, PermissionDenied, Timeout, Unavailable, Unsupported

FORCE_LEAVE_S: Final = 2.0
"""How long force-leave waits for each server."""


class CatalogJudge:
    """The caller must also check the right with ``callers``. That check decides alone if no server can judge."""

    def __init__(self, upstreams: Upstreams, current: CurrentCatalog, callers: Callers) -> None:
        self._upstreams = upstreams
        self._current = current
        self._callers = callers

    async def authorize(self, operation: GossipOperation, member: str = "") -> None:
        """Raises ``PermissionDenied`` if the token of the present task may not do the operation. If no server answers, the keyring stays
        closed. Force-leave does not, because operators need it to repair a cluster."""
        is_repair = operation is GossipOperation.FORCE_LEAVE
        request_id, timeout_s = secrets.token_bytes(REQUEST_ID_BYTES), FORCE_LEAVE_S if is_repair else TIMEOUT_S

        async def ask(channel: aio.Channel) -> None:
            try:
                await CatalogClient(channel).authorize(operation, member, request_id=request_id, timeout_s=timeout_s)
            except Unsupported:
                await self._ask_older(channel, operation)

        current = self._current.channel_now()
        channels = sorted((each.channel for each in self._upstreams.candidates()), key=lambda channel: channel is not current)
        try:
            await ask_in_turn(channels, ask, NoServers(self._upstreams.sought()), again=True)
        except (Unavailable, Timeout) as error:
            if is_repair:
                return
            raise NotServed(f"no catalog answers this agent: {error.why}") if isinstance(error, NotConnected) else error from None

    async def _ask_older(self, channel: aio.Channel, operation: GossipOperation) -> None:
        """An older server records nothing, and does not say whether it has access control. If it has, it can resolve the token."""
        if self._callers.is_on:
            return
        resource, level = operation.right
        try:
            _, (verdict,) = await AccessClient(channel).explain([Question(resource, level)])
        except Unsupported:
            return
        if not verdict.allowed:
            raise PermissionDenied(f"Permission denied: the token lacks permission '{resource}:{level.word}'")
