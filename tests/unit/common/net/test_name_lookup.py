"""Lookups that hang."""

import asyncio
import socket
import threading

from rostra.common.net.name_lookup import NameLookup


async def test_a_hanging_lookup_delays_neither_other_names_nor_the_exit(monkeypatch):
    response, lookup = threading.Event(), NameLookup()

    def resolve(host, port):
        return [host != "silent" or response.wait(60), threading.current_thread().daemon]

    monkeypatch.setattr(socket, "getaddrinfo", resolve)
    hanging, other = (asyncio.create_task(lookup.getaddrinfo(name, 80)) for name in ("silent", "other"))
    await other
    response.set()
    assert await hanging == [True, True]
