"""Decides when the files of a gossip pool (its keyring and its known peers) are read and written, and handles failures. ``storage`` defines
their content.

The peers of the previous run are retained until the pool has stabilized, so a machine that boots without a network can still rejoin later.
"""

import asyncio
import logging
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from rostra.common.files.disk_threads import DiskThreads
from rostra.common.model.known_peers import KnownPeers
from rostra.errors import ConfigError, Unavailable
from rostra.gossip.storage import PoolStorage

_log = logging.getLogger("rostra.gossip")

_PEERS_EVERY_S: Final = 5.0
_SAVE_TIMEOUT_S: Final = 4.0
_THREAD: Final = DiskThreads(1, "gossip files")
"""One thread keeps the writes in order."""


def _in_order(write: Callable[[], None]) -> asyncio.Future[None]:
    return asyncio.get_running_loop().run_in_executor(_THREAD, write)


class Persistence:
    """Reads and writes the files of one pool. Without ``storage``, nothing is stored. ``peers`` returns the current peers to write."""

    def __init__(self, pool: str, storage: PoolStorage | None, peers: Callable[[], KnownPeers]) -> None:
        self._pool = pool
        self._storage = storage
        self._peers = peers
        self._peers_changed = asyncio.Event()

    def load_keys(self, given: Sequence[bytes]) -> tuple[bytes, ...]:
        """Returns the stored keyring. If there is none, stores and returns the ``given`` keys. Raises ``ConfigError`` if the keyring cannot
        be read or written."""
        if self._storage is None:
            return tuple(given)
        stored = self._storage.load_keys()
        if given and stored and given[0] not in stored:
            _log.warning("the configured gossip key is not in the stored keyring: using the stored keyring", extra={"pool": self._pool})
        if given and not stored:
            try:
                self._storage.save_keys(given)
            except OSError as error:
                raise ConfigError([f"cannot write the keyring of the {self._pool.upper()} pool: {error}"]) from None
        return stored or tuple(given)

    def load_peers(self) -> KnownPeers:
        return self._storage.load_peers() if self._storage is not None else KnownPeers()

    async def save_keys(self, keys: Sequence[bytes]) -> None:
        """Returns when the keyring is durable. Raises ``Unavailable`` if it cannot be written."""
        try:
            if self._storage is not None:
                await _in_order(partial(self._storage.save_keys, keys))
        except OSError as error:
            raise Unavailable(f"cannot write the keyring of the {self._pool.upper()} pool: {error.strerror}") from None

    def on_change(self) -> None:
        """Marks the known peers as changed."""
        self._peers_changed.set()

    async def save_peers_on_change(self) -> None:
        """Writes the known peers after changes, at most once every 5 s. Runs until cancelled."""
        while True:
            await self._peers_changed.wait()
            self._peers_changed.clear()
            if self._storage is not None:
                await self.start_saving_peers()
            await asyncio.sleep(_PEERS_EVERY_S)

    async def save_peers(self) -> None:
        """Writes the known peers. Waits only briefly, so that a stalled disk cannot block a leave or a stop."""
        if self._storage is not None:
            await asyncio.wait([self.start_saving_peers()], timeout=_SAVE_TIMEOUT_S)

    def start_saving_peers(self) -> asyncio.Future[None]:
        return _in_order(partial(self._write, self._peers()))

    def _write(self, peers: KnownPeers) -> None:
        """Logs a failed write instead of raising: a full disk must not take this member out of the pool."""
        try:
            if self._storage is not None:
                self._storage.save_peers(peers)
        except OSError as error:
            _log.warning("failed to save known peers", extra={"pool": self._pool, "error": error.strerror})
