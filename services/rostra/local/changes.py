"""Makes changes to this node's registered services and checks durable before they take effect. A change that cannot be written has no
effect. A *key* names one service or check.

Removals and maintenance are the exceptions, so that a host with a full disk can be drained. They take effect, and are written later.
Until then, ``require_stored`` raises an error for their keys.

All pending changes are written together, with one fsync, in a separate thread. They are first applied to a copy of the state. So a
refused change has no effect, and the records for the disk are known before the state itself changes.
"""

import asyncio
from collections.abc import Callable, Iterable, Mapping, Set
from contextlib import suppress
from typing import Final

from rostra.common.agent_api.rules import MAINTENANCE
from rostra.common.files.disk_threads import DiskThreads
from rostra.common.model.catalog import Check
from rostra.common.telemetry import troubles
from rostra.errors import Busy, RostraError
from rostra.local.core import LocalState
from rostra.local.records import Registered
from rostra.local.storage import NOTHING_CHANGED, LocalStore

type Change = Callable[[LocalState, float], None]
"""Changes the state, given the time. It is called twice, for the copy and for the state, so it must depend on its arguments only."""

type _Waiting = tuple[Change, asyncio.Future[Set[str]]]

MAX_WAITING: Final = 1024
CLOSE_S: Final = 2.0
RETRY_S: Final = 1.0


class NotStored(RostraError):
    """A change is in effect, but a restart would undo it."""


class Changes:
    """The only way to change the registrations in ``state``. ``applied`` is a callback that runs after each batch and returns the changed
    keys."""

    def __init__(self, state: LocalState, store: LocalStore, applied: Callable[[], Set[str]]) -> None:
        self._state = state
        self._store = store
        self._applied = applied
        self._stored: dict[str, Registered] = {}
        """The registrations that are on disk, by key."""
        self._unstored: Set[str] = frozenset()
        """The keys whose changes are in effect, but not on disk."""
        self._failure = ""
        """Why they could not be written."""
        self._waiting: list[_Waiting] = []
        self._has_work = asyncio.Event()
        self._batch_lock = asyncio.Lock()
        """Held from the trial run of a batch on the copy until it has taken effect. No registration may change in between."""
        self._thread = DiskThreads(1, "local store")

    def open(self, restore: Callable[[LocalState, dict[str, Registered], float], None]) -> None:
        """Reads the stored registrations. ``restore`` puts into the state those that are still wanted; the others are removed from disk."""
        self._stored = self._store.open()
        restore(self._state, dict(self._stored), asyncio.get_running_loop().time())
        difference = self._difference([*self._stored, *self._state.registered()], self._state)
        try:
            if difference:
                self._store.write(difference)
        except RostraError as error:
            self._defer(difference.keys(), error)
        else:
            self._mark_stored(difference)
        self._applied()

    async def apply(self, change: Change) -> Set[str]:
        """Applies a change and returns the changed keys once it is durable or deferred. Raises what ``change`` raises, ``Busy`` if too
        many changes wait, or ``RostraError`` if the disk fails and the change cannot be deferred."""
        if not self._store.is_persistent:
            change(self._state, asyncio.get_running_loop().time())
            return self._applied()
        if len(self._waiting) >= MAX_WAITING:
            raise Busy(f"too many changes on this node are waiting to be written to disk (limit: {MAX_WAITING})")
        done: asyncio.Future[Set[str]] = asyncio.get_running_loop().create_future()
        self._waiting.append((change, done))
        self._has_work.set()
        return await done

    def require_stored(self, keys: Iterable[str]) -> None:
        """Raises ``NotStored`` if a change of these keys could not be written."""
        if self._failure and self._difference(keys, self._state):
            raise NotStored(f"the change is in effect but not stored, so a restart would undo it: {self._failure}")

    async def reap(self) -> list[str]:
        """Removes the services that were critical for too long, and returns their IDs. The disk is updated afterwards, because a service
        could recover during the write."""
        async with self._batch_lock:
            reaped = self._state.reap(asyncio.get_running_loop().time())
            keys = self._applied()
            if reaped and self._store.is_persistent:
                self._unstored = {*self._unstored, *keys}
                self._has_work.set()
        return reaped

    async def run(self) -> None:
        """Runs until it is cancelled."""
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(RETRY_S if self._unstored else None):
                    await self._has_work.wait()
            self._has_work.clear()
            batch, self._waiting = self._waiting, []
            async with self._batch_lock:
                await self._apply_batch([(change, done) for change, done in batch if not done.cancelled()])

    def close(self) -> None:
        """Waits for the write in progress, unless the disk is stalled. Changes that still wait are lost with the process."""
        if self._unstored:
            self._thread.submit(self._store.write, self._difference(self._unstored, self._state))
        with suppress(TimeoutError):
            self._thread.submit(self._store.close).result(CLOSE_S)
        self._thread.shutdown()

    async def _apply_batch(self, batch: list[_Waiting]) -> None:
        loop = asyncio.get_running_loop()
        trial_state = self._state.copy()
        accepted = []
        for change, done in batch:
            try:
                change(trial_state, loop.time())
            except Exception as error:
                _resolve(done, error)
            else:
                accepted.append((change, done, {key: trial_state.registration(key) for key in trial_state.take_changes()}))
        difference = self._difference(set(self._unstored).union(*(records for _, _, records in accepted)), trial_state)
        if difference:
            try:
                await loop.run_in_executor(self._thread, self._store.write, difference)
            except Exception as error:
                for change, done, records in accepted:
                    _resolve(done, self._apply_without_disk(change, records, error))
                self._defer(self._unstored, error)
                return
        for change, done, records in accepted:
            change(self._state, loop.time())
            _resolve(done, set(records))
        self._mark_stored(difference)
        self._applied()

    def _apply_without_disk(self, change: Change, records: Mapping[str, Registered | None], failure: Exception) -> Set[str] | Exception:
        """Applies a change after a failed write, unless it adds or alters a registration. Returns the changed keys, or the error."""
        for key, record in records.items():
            if record is not None and not _is_maintenance(record) and record not in (self._stored.get(key), self._state.registration(key)):
                return failure
        try:
            change(self._state, asyncio.get_running_loop().time())
        except Exception as error:  # it depended on a refused change of its batch
            return error
        keys = self._applied()
        self._defer(self._difference(keys, self._state).keys(), failure)
        return keys

    def _defer(self, keys: Set[str], failure: Exception) -> None:
        """Marks the keys for a later write, and reports the disk failure as a persistent problem in ``rostra status``."""
        if keys:
            self._unstored = {*self._unstored, *keys}
            self._failure = str(failure).removeprefix(NOTHING_CHANGED)
            troubles.report("unstored", self._failure)

    def _difference(self, keys: Iterable[str], state: LocalState) -> dict[str, Registered | None]:
        """Returns the records of these keys that differ from the disk; None for a record to remove."""
        wanted = {key: state.registration(key) for key in keys}
        return {key: record for key, record in wanted.items() if self._stored.get(key) != record}

    def _mark_stored(self, difference: Mapping[str, Registered | None]) -> None:
        """Remembers what is on disk now. Every write includes the deferred changes."""
        self._unstored = frozenset()
        self._failure = ""
        troubles.clear("unstored")
        for key, record in difference.items():
            if record is None:
                self._stored.pop(key, None)
            else:
                self._stored[key] = record


def _is_maintenance(record: Registered) -> bool:
    return isinstance(record.entry, Check) and record.entry.type == MAINTENANCE


def _resolve(done: asyncio.Future[Set[str]], outcome: Set[str] | Exception) -> None:
    if done.done():
        return  # the caller was cancelled
    if isinstance(outcome, Exception):
        done.set_exception(outcome)
    else:
        done.set_result(outcome)
