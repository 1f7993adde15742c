"""Makes changes of registrations durable before they take effect. A change that cannot be written has no effect.

All pending changes are written together, with one fsync, in a separate thread. They are first applied to a copy of the state. So a
refused change has no effect, and the records for the disk are known before the state itself changes.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping, Set
from contextlib import suppress
from typing import Final

from rostra.common.disk_threads import DiskThreads
from rostra.errors import Busy
from rostra.local.core import LocalState
from rostra.local.records import Registered
from rostra.local.storage import LocalStore

Change = Callable[[LocalState, float], None]
"""Changes the state, given the time. It is called twice, for the copy and for the state, so it must depend on its arguments only."""

_Waiting = tuple[Change, "asyncio.Future[Set[str]]"]

MAX_WAITING: Final = 1024
CLOSE_S: Final = 2.0


class Changes:
    """The only way to change the registrations in ``state``. ``applied`` is called after each batch and returns the changed keys."""

    def __init__(self, state: LocalState, store: LocalStore, applied: Callable[[], Set[str]]) -> None:
        self._state = state
        self._store = store
        self._applied = applied
        self._kept: dict[str, Registered] = {}
        self._waiting: list[_Waiting] = []
        self._news = asyncio.Event()
        self._thread = DiskThreads(1, "local store")

    def open(self, make: Callable[[LocalState, dict[str, Registered], float], None]) -> None:
        """Reads the stored registrations. ``make`` puts into the state those that are still wanted; the others are removed from disk."""
        self._kept = self._store.open()
        make(self._state, dict(self._kept), asyncio.get_running_loop().time())
        difference = self._difference([*self._kept, *self._state.registered()], self._state)
        if difference:
            self._store.write(difference)
        self._note(difference)
        self._applied()

    async def make(self, change: Change) -> Set[str]:
        """Applies a change and returns the changed keys once it is durable. Raises what ``change`` raises, ``Busy`` if too many changes
        wait, or ``RostraError`` if the disk fails."""
        if not self._store.keeps:
            change(self._state, asyncio.get_running_loop().time())
            return self._applied()
        if len(self._waiting) >= MAX_WAITING:
            raise Busy(f"{MAX_WAITING} changes of this node wait for the disk")
        done: asyncio.Future[Set[str]] = asyncio.get_running_loop().create_future()
        self._waiting.append((change, done))
        self._news.set()
        return await done

    async def run(self) -> None:
        """Runs until it is cancelled."""
        while True:
            await self._news.wait()
            self._news.clear()
            batch, self._waiting = self._waiting, []
            await self._make_all([(change, done) for change, done in batch if not done.cancelled()])

    def close(self) -> None:
        """Waits for the write in progress, unless the disk is stalled. Changes that still wait are lost with the process."""
        with suppress(TimeoutError):
            self._thread.submit(self._store.close).result(CLOSE_S)
        self._thread.shutdown()

    async def _make_all(self, batch: list[_Waiting]) -> None:
        loop = asyncio.get_running_loop()
        rehearsal = self._state.copy()
        accepted = []
        for change, done in batch:
            try:
                change(rehearsal, loop.time())
            except Exception as error:
                _settle(done, error)
            else:
                accepted.append((change, done, rehearsal.take_changes()))
        difference = self._difference(set().union(*(keys for _, _, keys in accepted)), rehearsal)
        if difference:
            try:
                await loop.run_in_executor(self._thread, self._store.write, difference)
            except Exception as error:
                for _, done, _ in accepted:
                    _settle(done, error)
                return
        for change, done, keys in accepted:
            change(self._state, loop.time())
            _settle(done, keys)
        self._note(difference)
        self._applied()

    def _difference(self, keys: Iterable[str], state: LocalState) -> dict[str, Registered | None]:
        """Returns the records of these keys that differ from the disk; None for a record to remove."""
        wanted = {key: state.registration(key) for key in keys}
        return {key: record for key, record in wanted.items() if self._kept.get(key) != record}

    def _note(self, difference: Mapping[str, Registered | None]) -> None:
        """Remembers what is on disk now."""
        for key, record in difference.items():
            if record is None:
                self._kept.pop(key, None)
            else:
                self._kept[key] = record


def _settle(done: asyncio.Future[Set[str]], outcome: Set[str] | Exception) -> None:
    if done.done():
        return  # the caller was cancelled
    if isinstance(outcome, Exception):
        done.set_exception(outcome)
    else:
        done.set_result(outcome)
