"""A fake upstream resolver."""

import asyncio
from collections.abc import AsyncGenerator, Callable
from contextlib import asynccontextmanager

import dns.flags
import dns.message
import dns.rcode
import dns.rrset

from .conftest import HOST


class Resolver(asyncio.DatagramProtocol):
    """Knows www.example.org, denies other names, and says nothing at all when it is ``dead``."""

    def __init__(self, *, dead: bool = False) -> None:
        self.asked = 0
        self.dead = dead
        self.address = ""
        self.records: list[dns.rrset.RRset] = []
        """If set, the answer to every query."""
        self.rewrite: Callable[[bytes], bytes] = bytes
        """Changes each response before it is sent."""
        self.sent = b""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = transport
        self.address = "{}:{}".format(*transport.get_extra_info("sockname"))

    def datagram_received(self, data: bytes, client: object) -> None:
        self.asked += 1
        if self.dead:
            return
        response = dns.message.make_response(dns.message.from_wire(data))
        response.flags |= dns.flags.RA
        name = response.question[0].name
        if self.records:
            response.answer = self.records
        elif name.to_text() == "www.example.org.":
            response.answer = [dns.rrset.from_text(name, 60, "IN", "A", "192.0.2.7")]
        else:
            response.set_rcode(dns.rcode.NXDOMAIN)
        self.sent = self.rewrite(response.to_wire(max_size=65535))
        self._transport.sendto(self.sent, client)


@asynccontextmanager
async def resolver(*, dead: bool = False, host: str = HOST) -> AsyncGenerator[Resolver]:
    loop = asyncio.get_running_loop()
    transport, protocol = await loop.create_datagram_endpoint(lambda: Resolver(dead=dead), local_addr=(host, 0))
    yield protocol
    transport.close()
