"""Sends DNS queries over UDP and TCP to a small catalog."""

import asyncio

import dns.asyncquery
import dns.flags
import dns.message
import dns.rcode

from .conftest import HOST, Running
from .support import Catalog, make_instance

LIMIT_S = 30.0
"""For what takes milliseconds."""


def small_catalog(**options: bool) -> Catalog:
    catalog = Catalog(**options)
    catalog.add(make_instance(catalog.node("n1", "10.0.0.1"), "web"))
    return catalog


async def ask(running: Running, name: str, qtype: str = "A", *, tcp: bool = False, host: str = HOST) -> dns.message.Message:
    query = dns.message.make_query(name, qtype, use_edns=0, payload=1232)
    exchange = dns.asyncquery.tcp if tcp else dns.asyncquery.udp
    return await exchange(query, host, port=running.port, timeout=LIMIT_S)


def frame(name: str, identity: int) -> bytes:
    query = dns.message.make_query(name, "A", id=identity).to_wire()
    return len(query).to_bytes(2, "big") + query


async def read_frame(reader: asyncio.StreamReader) -> dns.message.Message:
    return dns.message.from_wire(await read_raw_frame(reader))


async def read_raw_frame(reader: asyncio.StreamReader) -> bytes:
    return await reader.readexactly(int.from_bytes(await reader.readexactly(2), "big"))


class Gate:
    """Holds back the reads of a catalog until it is opened."""

    def __init__(self, catalog: Catalog) -> None:
        self._read = catalog.read
        self._opened = asyncio.Event()
        self.open = self._opened.set
        catalog.read = self._slow_read

    async def _slow_read(self, *arguments: object, **options: object) -> object:
        await self._opened.wait()
        return await self._read(*arguments, **options)
