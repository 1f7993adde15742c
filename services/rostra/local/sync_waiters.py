"""Lets requests that changed a service or check of this node wait until the catalog has the change. A *key* names one such entry."""

import asyncio
from collections.abc import Collection, Iterable

from msgspec import Struct

from rostra.common.tracing.steps import NO_STEP, STEP, Step


class _Waiter(Struct, eq=False):
    """One waiting request. ``pending_keys`` are the keys that the catalog does not have yet, and ``step`` is the request's tracing
    context."""

    pending_keys: set[str]
    done: asyncio.Future[None]
    step: Step


class SyncWaiters:
    """The waiting requests, by the keys that they wait for."""

    def __init__(self) -> None:
        self._by_key: dict[str, list[_Waiter]] = {}

    def keys(self) -> Collection[str]:
        """Returns all keys with a waiting request, in the order of arrival."""
        return tuple(self._by_key)

    def step_of(self, keys: Iterable[str]) -> Step:
        """Returns the tracing context of the first traced request that waits for one of ``keys``."""
        return next((waiter.step for key in keys for waiter in self._by_key.get(key, ()) if waiter.step.trace), NO_STEP)

    async def wait(self, keys: Iterable[str], timeout_s: float) -> bool:
        """Waits until all ``keys`` are in sync. Returns False if this takes longer than ``timeout_s``."""
        waiter = _Waiter(set(keys), asyncio.get_running_loop().create_future(), STEP.get())
        for key in waiter.pending_keys:
            self._by_key.setdefault(key, []).append(waiter)
        try:
            async with asyncio.timeout(timeout_s):
                await waiter.done
        except TimeoutError:
            return False
        finally:
            for key in waiter.pending_keys:
                self._by_key[key].remove(waiter)
                if not self._by_key[key]:
                    del self._by_key[key]
        return True

    def mark_synced(self, keys: Iterable[str]) -> None:
        """Marks ``keys`` as in sync, and wakes the requests that wait for no other key."""
        for key in keys:
            for waiter in self._by_key.pop(key, ()):
                waiter.pending_keys.discard(key)
                if not waiter.pending_keys and not waiter.done.done():
                    waiter.done.set_result(None)
