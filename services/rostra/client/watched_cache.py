"""Caches values that were read from the agent, for ``health.choose`` and ``keys.settings``.

Each ``WatchedValue`` runs one watch (a loop of blocking queries) that keeps its value up to date for all callers. While the agent or its
servers are unreachable, callers get the last known value.
"""

import asyncio
import logging
import os
import time
from collections.abc import Awaitable, Callable, Hashable
from contextlib import suppress
from typing import Final

from rostra.client.connection import RawResponse
from rostra.client.errors import ClientError, Forbidden, NotReachable
from rostra.client.watching import Watcher

CACHE_ENTRIES_MAX: Final = 40
"""The maximum number of entries in one cache; beyond it, the least recently used entry is evicted. Each entry needs one of the 200
connections that Consul accepts from one address by default."""
RETRY_S: Final = 5.0
"""The pause after the agent has refused a query, for example because the token lacks a permission."""
STALE_FALLBACK_AFTER_S: Final = 1.0
"""How long the first read waits for the servers before it falls back to a stale read."""
WAIT_S: Final = 10.0
"""The wait time of each blocking query. An agent that loses its servers reports this only when the query returns."""


log = logging.getLogger("rostra.client")


class WatchedCache[Name: Hashable, Value]:
    """An LRU cache of watched values. ``create_entry`` creates the entry for a name when it is first requested."""

    def __init__(self, create_entry: Callable[[Name], WatchedValue[Value]]) -> None:
        self._create_entry = create_entry
        self._entries: dict[Name, WatchedValue[Value]] = {}

    def get_nowait(self, name: Name) -> Value | None:
        """Returns the cached value without waiting, or None if there is none. May be called from any thread."""
        entry = self._entries.get(name)
        if entry is None or not entry.is_watching or not entry.is_first_read_done:
            return None
        entry.used_at = time.monotonic()
        return entry.value

    async def get(self, name: Name, timeout: float | None, *, strict: bool = False) -> tuple[Value, bool]:
        """Waits for the value, and returns it together with whether it is stale. With ``strict``, raises ``Forbidden`` even if a stale
        value is available."""
        entry = self._entries.get(name)
        if entry is None or not entry.is_watching:
            last_known = entry.value if entry else None
            if entry is not None:
                entry.stop()
            entry = self._entries[name] = self._create_entry(name)
            entry.value = last_known
        entry.used_at = time.monotonic()
        entry.callers += 1
        try:
            value = await entry.ready(timeout)
        finally:
            entry.callers -= 1
            if len(self._entries) > CACHE_ENTRIES_MAX:
                self._evict()
        if strict and isinstance(entry.refusal, Forbidden):
            raise entry.refusal.with_traceback(None)
        return value, not entry.watcher.is_current or entry.refusal is not None

    async def close(self) -> None:
        tasks = [entry.task for entry in self._entries.values() if entry.is_watching]
        for entry in self._entries.values():
            entry.stop()
        self._entries.clear()
        await asyncio.gather(*tasks, return_exceptions=True)

    def _evict(self) -> None:
        """Stops the least recently used entry that no caller waits for."""
        if idle := [name for name, entry in self._entries.items() if not entry.callers]:
            self._entries.pop(min(idle, key=lambda name: self._entries[name].used_at)).stop()


class WatchedValue[Value]:
    """A value that a background watch keeps up to date: the result of ``parse`` for the latest response.

    An empty value must be falsy. ``title`` names the value in messages. The optional ``merge`` receives the previous value and the new
    one, and returns the value to store.
    """

    def __init__(
        self,
        title: str,
        watcher: Watcher,
        parse: Callable[[RawResponse], Value],
        merge: Callable[[Value | None, Value], Awaitable[Value]] | None = None,
    ) -> None:
        self.watcher = watcher
        self.value: Value | None = None
        """The latest value. It is replaced and never mutated, because other threads read it."""
        self.used_at = time.monotonic()
        self.callers = 0
        """The number of callers that wait for the value."""
        self._title = title
        self._parse = parse
        self._merge = merge
        self._pid = os.getpid()
        self._first_read_done = asyncio.Event()
        self.refusal: ClientError | None = None
        """The error of the last query, which explains why the value is missing or stale."""
        self.task = asyncio.create_task(self._watch(), name=title)

    @property
    def is_watching(self) -> bool:
        """Whether the watch is running. False if its event loop has stopped, and in a forked child."""
        return not self.task.done() and self._pid == os.getpid() and self.task.get_loop().is_running()

    @property
    def is_first_read_done(self) -> bool:
        """Whether the first read has finished. Until then, ``value`` is only a fallback from the parent process or an earlier event
        loop."""
        return self._first_read_done.is_set()

    async def ready(self, timeout: float | None) -> Value:
        """Returns the value, waiting only if the first read is in progress. If there is no value, raises the error that caused this."""
        if not self._first_read_done.is_set():
            with suppress(TimeoutError):
                async with asyncio.timeout(timeout):
                    await self._first_read_done.wait()
        if self.value is not None:
            return self.value
        if self.refusal is not None:
            raise self.refusal.with_traceback(None)
        raise NotReachable(f"{self._title}: {self.watcher.failure or 'no answer in time'}")

    def stop(self) -> None:
        """Cancels the watch, unless it can never run again in this process."""
        if self._pid == os.getpid() and not self.task.get_loop().is_closed():
            self.task.cancel()

    async def _watch(self) -> None:
        async with asyncio.TaskGroup() as tasks:
            fallback = tasks.create_task(self._fall_back_to_stale_read(), name=f"stale read of {self._title}")
            while True:
                try:
                    value = self._parse(await self.watcher.next(WAIT_S))
                    self.value = await self._merge(self.value, value) if self._merge else value
                    self.refusal, pause = None, 0.0
                except ClientError as error:
                    if self.value is not None and self.refusal is None:
                        log.warning("%s: going on with the last known ones: %s", self._title, error)
                    self.refusal, pause = error, RETRY_S
                    self.watcher.reset()
                fallback.cancel()
                self._first_read_done.set()
                await asyncio.sleep(pause)

    async def _fall_back_to_stale_read(self) -> None:
        """Gets the first value with a stale read if the servers do not respond. An empty result is ignored, because the agent may simply
        not have the data."""
        while True:
            await asyncio.sleep(STALE_FALLBACK_AFTER_S)
            with suppress(ClientError):
                self.value = self._parse(await self.watcher.stale()) or self.value
            if self.value is not None:
                break
        log.warning("%s: the servers do not answer; using the agent's cached data, which may be stale", self._title)
        self._first_read_done.set()
