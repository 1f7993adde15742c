"""Resolves names with the operating system's resolver, so that a lookup that hangs delays neither other names nor the process's exit."""

import asyncio
import codecs
import socket
import threading
from collections.abc import Callable, Hashable
from contextlib import suppress
from functools import partial
from ipaddress import ip_address
from typing import Any


class NameLookup:
    """Runs each lookup in a daemon thread, because ``getaddrinfo`` cannot be cancelled. Concurrent calls for one name share a thread.
    The threads have no common limit, because the names of one unresponsive DNS zone would use it up."""

    def __init__(self) -> None:
        self._running: dict[Hashable, asyncio.Future[list[Any] | Exception]] = {}

    async def getaddrinfo(self, host: str, port: int | None, **options: int) -> list[Any]:
        """Returns the same result as ``socket.getaddrinfo``."""
        key = (host, port, *options.items())
        if key not in self._running:
            self._start(key, partial(socket.getaddrinfo, host, port, **options))
        result = await asyncio.shield(self._running[key])
        if isinstance(result, Exception):
            raise result
        return list(result)

    def _start(self, key: Hashable, resolve: Callable[[], list[Any]]) -> None:
        loop = asyncio.get_running_loop()

        def run() -> None:
            result: list[Any] | Exception
            try:
                result = resolve()
            except Exception as error:
                result = error
            with suppress(RuntimeError):  # the loop was closed in the meantime
                loop.call_soon_threadsafe(lambda: self._running.pop(key).set_result(result))

        try:
            threading.Thread(target=run, name="name lookup", daemon=True).start()
        except RuntimeError:
            raise OSError("cannot start a new thread: system limit reached") from None
        self._running[key] = loop.create_future()


def use_name_lookup(loop: asyncio.AbstractEventLoop) -> None:
    """Makes the loop resolve names with ``NameLookup``. uvloop uses a small thread pool, and waits for it when it closes."""
    codecs.lookup("idna")  # uvloop and ssl encode host names on the event loop, which would load this codec there
    for_names, for_addresses = NameLookup().getaddrinfo, loop.getaddrinfo

    async def getaddrinfo(host: str, port: int | None, **options: int) -> list[Any]:
        try:
            ip_address(host)
        except ValueError:
            return await for_names(host, port, **options)
        return await for_addresses(host, port, **options)

    setattr(loop, "getaddrinfo", getaddrinfo)
