"""Keyring operations for a secure cluster, whose gossip keys are stored in the Raft log instead of being spread by gossip.

The operations are sent to a server's catalog, which authorizes them with the current caller's token. Members fetch the keys from the
servers.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from grpc import aio

from rostra.common.role_clients.gossip import WAN, KeyAction
from rostra.common.role_clients.secrets import Follower, SecretsClient, SecretsStatus
from rostra.errors import NotReady, RostraError
from rostra.gossip.query_run import KeyringResult
from rostra.gossip.wire.keyring import encode_key

BEHIND: Final = "it has not fetched the keys yet"

type CallCatalog = Callable[[Callable[[aio.Channel], Awaitable[SecretsStatus]]], Awaitable[SecretsStatus]]


class ReplicatedKeys:
    """The gossip keys in the Raft log. ``call_catalog`` calls its argument with a channel to a catalog. The LAN and WAN pools have the same
    keys, so ``pool`` only selects which members are counted."""

    def __init__(self, call_catalog: CallCatalog) -> None:
        self._call_catalog = call_catalog
        self._changing = asyncio.Lock()  # a caller may change both pools concurrently; the second change then finds nothing to do

    async def are_in_log(self) -> bool:
        """Whether the Raft log holds the gossip keys. It is for a node that has not fetched them yet. False if no server responds."""
        try:
            return (await self._status()).epoch > 0
        except RostraError:
            return False

    async def list_keys(self, pool: str) -> KeyringResult:
        """Returns the keys, with the number of members that have them. A member that has not fetched the latest change is counted for no
        key."""
        status = await self._status()
        members, keys = _alive_members(status, pool), [encode_key(key) for key in status.gossip_keys]
        count = sum(member.has_keys for member in members)
        return KeyringResult(len(members), count, {}, {}, dict.fromkeys(keys, count), dict.fromkeys(keys[:1], count))

    async def change_key(self, action: KeyAction, key: bytes, pool: str) -> KeyringResult:
        async with self._changing:
            members = _alive_members(await self._call_catalog(lambda channel: SecretsClient(channel).change_key(action, key)), pool)
        errors = {member.name: BEHIND for member in members if not member.has_keys}
        return KeyringResult(len(members), len(members) - len(errors), errors, {}, {}, {})

    async def _status(self) -> SecretsStatus:
        return await self._call_catalog(lambda channel: SecretsClient(channel).status())


def _alive_members(status: SecretsStatus, pool: str) -> Sequence[Follower]:
    if not status.epoch:
        raise NotReady(status.refusal)
    return [each for each in (*status.followers, *status.skipped_clients) if each.is_alive and (each.is_server or pool != WAN)]
