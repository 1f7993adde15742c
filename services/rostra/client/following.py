"""Caches values that were read from the agent, for ``health.choose`` and ``keys.settings``.

Each ``Copy`` runs one watch (a loop of blocking queries) that keeps its value up to date for all callers. While the agent or its servers
are unreachable, callers get the last known value.
"""

from __future__ import annotations

import asyncio
import logging
import os
import time
from collections.abc import Awaitable, Callable, Hashable
from contextlib import suppress
from typing import Final, Generic, TypeVar

from rostra.client.connection import RawResponse
from rostra.client.errors import ClientError, Forbidden, NotReachable
from rostra.client.watching import Watcher

COPIES_MAX: Final = 40
"""The maximum number of entries in one cache; beyond it, the least recently used entry is evicted. Each entry needs one of the 200
connections that Consul accepts from one address by default."""
RETRY_S: Final = 5.0
"""The pause after the agent has refused a query, for example because the token lacks a permission."""
PATIENCE_S: Final = 1.0
"""How long the first read waits for the servers before it falls back to a stale read."""
WAIT_S: Final = 10.0
"""The wait time of each blocking query. An agent that loses its servers reports this only when the query returns."""

Name = TypeVar("Name", bound=Hashable)
Value = TypeVar("Value")

log = logging.getLogger("rostra.client")


class Copies(Generic[Name, Value]):
    """An LRU cache of watched values. ``create_entry`` creates the entry for a name when it is first requested."""

    def __init__(self, create_entry: Callable[[Name], Copy[Value]]) -> None:
        self._create_entry = create_entry
        self._copies: dict[Name, Copy[Value]] = {}

    def get_nowait(self, name: Name) -> Value | None:
        """Returns the cached value without waiting, or None if there is none. May be called from any thread."""
        found = self._copies.get(name)
        if found is None or not found.is_followed or not found.is_first_read_done:
            return None
        found.used_at = time.monotonic()
        return found.value

    async def get(self, name: Name, timeout: float | None, *, strict: bool = False) -> tuple[Value, bool]:
        """Waits for the value, and returns it together with whether it is stale. With ``strict``, raises ``Forbidden`` even if a stale
        value is available."""
        found = self._copies.get(name)
        if found is None or not found.is_followed:
            last_known = found.value if found else None
            if found is not None:
                found.stop()
            found = self._copies[name] = self._create_entry(name)
            found.value = last_known
        found.used_at = time.monotonic()
        found.callers += 1
        try:
            value = await found.ready(timeout)
        finally:
            found.callers -= 1
            if len(self._copies) > COPIES_MAX:
                self._evict()
        if strict and isinstance(found.refusal, Forbidden):
            raise found.refusal.with_traceback(None)
        return value, not found.watcher.is_current or found.refusal is not None

    async def close(self) -> None:
        tasks = [found.task for found in self._copies.values() if found.is_followed]
        for found in self._copies.values():
            found.stop()
        self._copies.clear()
        await asyncio.gather(*tasks, return_exceptions=True)

    def _evict(self) -> None:
        """Stops the least recently used entry that no caller waits for."""
        if idle := [name for name, found in self._copies.items() if not found.callers]:
            self._copies.pop(min(idle, key=lambda name: self._copies[name].used_at)).stop()


class Copy(Generic[Value]):
    """A value that a background watch keeps up to date: the result of ``parse`` for the latest response.

    An empty value must be falsy. ``title`` names the value in messages. The optional ``complete`` receives the previous value and the new
    one, and returns the value to store.
    """

    def __init__(
        self,
        title: str,
        watcher: Watcher,
        parse: Callable[[RawResponse], Value],
        complete: Callable[[Value | None, Value], Awaitable[Value]] | None = None,
    ) -> None:
        self.watcher = watcher
        self.value: Value | None = None
        """The latest value. It is replaced and never mutated, because other threads read it."""
        self.used_at = time.monotonic()
        self.callers = 0
        """The number of callers that wait for the value."""
        self._title = title
        self._parse = parse
        self._complete = complete
        self._process = os.getpid()
        self._first_read_done = asyncio.Event()
        self.refusal: ClientError | None = None
        """The error of the last query, which explains why the value is missing or stale."""
        self.task = asyncio.create_task(self._follow(), name=title)

    @property
    def is_followed(self) -> bool:
        """Whether the watch is running. False if its event loop has stopped, and in a forked child."""
        return not self.task.done() and self._process == os.getpid() and self.task.get_loop().is_running()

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
        if self._process == os.getpid() and not self.task.get_loop().is_closed():
            self.task.cancel()

    async def _follow(self) -> None:
        async with asyncio.TaskGroup() as tasks:
            fallback = tasks.create_task(self._take_old(), name=f"old {self._title}")
            while True:
                try:
                    value = self._parse(await self.watcher.next(WAIT_S))
                    self.value = await self._complete(self.value, value) if self._complete else value
                    self.refusal, pause = None, 0.0
                except ClientError as error:
                    if self.value is not None and self.refusal is None:
                        log.warning("%s: going on with the last known ones: %s", self._title, error)
                    self.refusal, pause = error, RETRY_S
                    self.watcher.start_over()
                fallback.cancel()
                self._first_read_done.set()
                await asyncio.sleep(pause)

    async def _take_old(self) -> None:
        """Gets the first value with a stale read if the servers do not respond. An empty result is ignored, because the agent may simply
        not have the data."""
        while True:
            await asyncio.sleep(PATIENCE_S)
            with suppress(ClientError):
                self.value = self._parse(await self.watcher.stale()) or self.value
            if self.value is not None:
                break
        log.warning("%s: the servers do not answer; going on with what the agent knows, which may be old", self._title)
        self._first_read_done.set()
