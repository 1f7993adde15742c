"""Stores each change of a pool's keyring before the change takes effect. A change that cannot be stored fails and has no effect."""

import asyncio
import logging
from collections.abc import Callable, Sequence
from typing import Final

from rostra.errors import Unavailable
from rostra.gossip.persistence import Persistence
from rostra.gossip.serf.key_queries import apply_key_request
from rostra.gossip.serf.query_responses import KeyChangeRequested
from rostra.gossip.wire.keyring import Keyring

_log = logging.getLogger("rostra.gossip")

_WAITING_MAX: Final = 32
"""Further key queries are refused while this many are waiting for the disk."""


class KeyChanges:
    """Performs one change at a time, because each starts from the result of the previous one. The changes arrive as Serf queries.
    ``finish`` (``Core.finish_key_change``) applies a change and responds to its query."""

    def __init__(self, persistence: Persistence, finish: Callable[[KeyChangeRequested, str], None]) -> None:
        self._persistence = persistence
        self._finish = finish
        self._waiting: asyncio.Queue[KeyChangeRequested] = asyncio.Queue(_WAITING_MAX)
        self._changing = asyncio.Lock()
        self._file_may_differ = False
        """Whether the last write failed or was cancelled. It may still have replaced the file."""

    def submit(self, change: KeyChangeRequested) -> None:
        """Queues a key query. Never calls ``finish`` directly, so it is safe while the events of the core are handled."""
        try:
            self._waiting.put_nowait(change)
        except asyncio.QueueFull:
            asyncio.get_running_loop().call_soon(self._finish, change, "too many key changes are waiting to be written to disk")

    async def run(self, keyring: Keyring) -> None:
        """Handles the queued key queries until cancelled."""
        while True:
            change = await self._waiting.get()
            async with self._changing:
                self._finish(change, await self._prepare(keyring, change))

    async def replace(self, keyring: Keyring, keys: Sequence[bytes]) -> None:
        """Stores and then uses ``keys``. Raises ``Unavailable`` if they cannot be stored."""
        async with self._changing:
            if Keyring(keys).keys != keyring.keys or self._file_may_differ:
                await self._store(keys)
                keyring.replace(keys)

    async def _prepare(self, keyring: Keyring, change: KeyChangeRequested) -> str:
        """Stores the keys that result from the change. Returns the reason for a failure, or an empty string."""
        if keyring.is_private:  # the keyring came under the servers' control while the query was waiting
            return "this member now gets its keys from the servers"
        changed = Keyring(keyring.keys)
        response = apply_key_request(change.operation, change.request, changed)
        if not response.result:
            return response.message
        try:
            await self._store(changed.keys)
        except Unavailable as error:
            _log.error("key change refused", extra={"reason": error})
            return str(error)
        return ""

    async def _store(self, keys: Sequence[bytes]) -> None:
        self._file_may_differ = True
        await self._persistence.save_keys(keys)
        self._file_may_differ = False
