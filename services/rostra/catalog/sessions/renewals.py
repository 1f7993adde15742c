"""Renews the sessions of registered applications at the leader, in batches.

The renewals that a follower collects within a short time are sent in one request, because each application reports every few seconds and a
call costs the leader more than the renewal itself.
"""

import asyncio
from typing import Final

from grpc import aio

from rostra.catalog.serving.leader_channel import LeaderChannel
from rostra.catalog.sessions.expiry import SessionExpiry
from rostra.common.role_clients.sessions import MAX_RENEWED, SessionClient
from rostra.common.rpc.caller import TOKEN, acting_for
from rostra.errors import NotFound, RostraError

BATCH_WINDOW_S: Final = 0.05
"""How long a renewal waits for others to join its batch. This is safe because a session lives for seconds longer."""
RENEW_TIMEOUT_S: Final = 2.0
"""How long the leader may take to respond."""

type Renewals = dict[str, asyncio.Future[None]]
"""The futures of pending renewals, by session ID."""


class SessionRenewals:
    """Collects renewals, which ``run`` sends to the leader."""

    def __init__(self, expiry: SessionExpiry, leader: LeaderChannel) -> None:
        self._expiry = expiry
        self._leader = leader
        self._waiting: dict[str, Renewals] = {}
        """The pending renewals by ACL token, because the leader authorizes each batch by its token."""
        self._has_pending = asyncio.Event()

    async def renew(self, session_id: str) -> None:
        """Restarts the TTL of a session. Raises ``NotFound`` if it no longer exists, and ``NoLeader`` if no leader is found in time."""
        if self._leader.is_here:
            await self._expiry.renew(session_id)
            return
        renewals = self._waiting.setdefault(TOKEN.get(), {})
        if session_id not in renewals:
            renewals[session_id] = asyncio.get_running_loop().create_future()
            self._has_pending.set()
        await asyncio.shield(renewals[session_id])  # another stream of the same application may wait for it too

    async def run(self) -> None:
        """Runs until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            while True:
                await self._has_pending.wait()
                await asyncio.sleep(BATCH_WINDOW_S)
                self._has_pending.clear()
                waiting, self._waiting = self._waiting, {}
                for token, renewals in waiting.items():
                    tasks.create_task(self._renew(token, renewals), name="catalog: renewals of sessions")

    async def _renew(self, token: str, renewals: Renewals) -> None:
        ids = list(renewals)

        async def renew_locally() -> set[str]:
            return await self._expiry.renew_all(ids)

        async def renew_remotely(channel: aio.Channel) -> set[str]:
            client = SessionClient(channel)
            parts = [ids[start : start + MAX_RENEWED] for start in range(0, len(ids), MAX_RENEWED)]
            return {gone for part in parts for gone in await client.renew_all(part, RENEW_TIMEOUT_S)}

        with acting_for(token):
            try:
                ended = await self._leader.run_on_leader(renew_locally, renew_remotely)
            except RostraError as error:
                for renewal in renewals.values():
                    _fail(renewal, error)
                return
        for session_id, renewal in renewals.items():
            if session_id in ended:
                _fail(renewal, NotFound(f"the session {session_id} was invalidated"))
            else:
                renewal.set_result(None)


def _fail(renewal: asyncio.Future[None], error: RostraError) -> None:
    renewal.set_exception(error)
    renewal.exception()  # marks it as retrieved: the waiting stream may be gone, and asyncio would log an error
