"""What a client asks about names outside of our domains, and recursors that lack EDNS or TCP."""

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

import dns.asyncquery
import dns.flags
import dns.message
import dns.rcode
import dns.rdatatype
import dns.rrset
import pytest

from rostra.dns.driver import bind_both

from .conftest import HOST, Running
from .support import Catalog, is_truncated, lines, make_instance

type Start = Callable[..., Awaitable[Running]]
SIGNATURE = "A 8 3 60 20300101000000 20200101000000 1 example.org. c2lnbmF0dXJl"


@dataclass
class Upstream(asyncio.DatagramProtocol):
    """A validating resolver: every name is signed, and ``many`` has 100 addresses. Where it ``lacks_edns``, ``refuses_edns`` is its answer
    to that; None: silence."""

    lacks_edns: bool = False
    refuses_edns: dns.rcode.Rcode | None = None
    refuses_any: dns.rcode.Rcode | None = None
    refuses_with_opt: bool = True
    asked: list[dns.message.Message] = field(default_factory=list)
    address: str = ""

    def answer(self, wire: bytes, size: int) -> bytes | None:
        query = dns.message.from_wire(wire)
        self.asked.append(query)
        response = dns.message.make_response(query, recursion_available=True)
        if self.lacks_edns and query.edns >= 0:
            if self.refuses_edns is None:
                return None
            response.use_edns(False)
            response.set_rcode(self.refuses_edns)
            return response.to_wire()
        if query.question[0].rdtype == dns.rdatatype.ANY and self.refuses_any is not None:
            response.set_rcode(self.refuses_any)
            if not self.refuses_with_opt:
                response.use_edns(False)
            return response.to_wire()
        name = query.question[0].name
        count = 100 if name.to_text().startswith("many") else 1
        # One RRset for each record: dnspython leaves out whole ones.
        response.answer = [dns.rrset.from_text(name, 60, "IN", "A", f"192.0.2.{number}") for number in range(count)]
        if query.ednsflags & dns.flags.DO:
            response.answer.append(dns.rrset.from_text(name, 60, "IN", "RRSIG", SIGNATURE))
        if query.ednsflags & dns.flags.DO or query.flags & dns.flags.AD:
            response.flags |= dns.flags.AD
        return response.to_wire(max_size=size or max(512, query.payload), prefer_truncation=True)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = transport

    def datagram_received(self, data: bytes, client: object) -> None:
        if (response := self.answer(data, 0)) is not None:
            self._transport.sendto(response, client)

    async def serve_tcp(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        size = int.from_bytes(await reader.readexactly(2), "big")
        response = self.answer(await reader.readexactly(size), 65535) or b""
        writer.write(len(response).to_bytes(2, "big") + response)
        writer.close()


@asynccontextmanager
async def running_upstream(upstream: Upstream, *, tcp: bool) -> AsyncGenerator[Upstream]:
    """On a port of its own, where TCP refuses connections unless ``tcp``."""
    datagrams, stream = bind_both(HOST, 0)
    upstream.address = f"{HOST}:{datagrams.getsockname()[1]}"
    transport, _ = await asyncio.get_running_loop().create_datagram_endpoint(lambda: upstream, sock=datagrams)
    with stream:
        server = await asyncio.start_server(upstream.serve_tcp, sock=stream) if tcp else None
        yield upstream
        if server is not None:
            server.close()
    transport.close()


async def ask(
    running: Running, name: str, *, flags: int = 0, signed: bool = False, edns: int | None = 1232, tcp: bool = False
) -> dns.message.Message:
    query = dns.message.make_query(name, "A", use_edns=False if edns is None else 0, payload=edns or 0, want_dnssec=signed)
    query.flags |= flags
    exchange = dns.asyncquery.tcp if tcp else dns.asyncquery.udp
    return await exchange(query, HOST, port=running.port, timeout=30.0)


def signatures(message: dns.message.Message) -> int:
    return sum(rrset.rdtype == dns.rdatatype.RRSIG for rrset in message.answer)


async def test_what_a_client_asks_of_dnssec_goes_to_the_recursor_and_the_answer_comes_back(start: Start) -> None:
    """RFC 5625 section 4.1. Questions that differ only in flags come at one time and again, and get their own answers."""
    async with running_upstream(Upstream(), tcp=True) as upstream:
        running = await start(Catalog(), recursors=(upstream.address,))
        for _ in range(2):
            signed, checked, plain = await asyncio.gather(
                ask(running, "www.example.org", signed=True, flags=dns.flags.CD),
                ask(running, "www.example.org", flags=dns.flags.AD),
                ask(running, "www.example.org", edns=None),
            )
            assert [signatures(response) for response in (signed, checked, plain)] == [1, 0, 0]
            assert [bool(response.flags & dns.flags.AD) for response in (signed, checked, plain)] == [True, True, False]
            assert [response.edns for response in (signed, checked, plain)] == [0, 0, -1]
        seen = {(query.edns, query.ednsflags & dns.flags.DO, query.flags & (dns.flags.AD | dns.flags.CD)) for query in upstream.asked}
        assert seen == {(0, dns.flags.DO, dns.flags.CD), (0, 0, dns.flags.AD), (-1, 0, 0)}


async def test_an_answer_with_an_alias_of_ours_is_not_called_authentic(start: Start) -> None:
    """RFC 4035 section 3.2.3: our domain is not signed."""
    catalog = Catalog()
    catalog.add(make_instance(catalog.node("n1"), "ext", address="www.example.org"))
    async with running_upstream(Upstream(), tcp=True) as upstream:
        response = await ask(await start(catalog, recursors=(upstream.address,)), "ext.service.consul", signed=True)
    assert signatures(response) == 1
    assert not response.flags & dns.flags.AD


@pytest.mark.ci
@pytest.mark.parametrize("rcode", [dns.rcode.FORMERR, dns.rcode.NOTIMP, None], ids=["FORMERR", "NOTIMP", "silence"])
async def test_a_recursor_without_edns_is_asked_without(start: Start, rcode: dns.rcode.Rcode | None) -> None:
    async with running_upstream(Upstream(lacks_edns=True, refuses_edns=rcode), tcp=True) as upstream:
        running = await start(Catalog(), recursors=(upstream.address,), recursor_timeout_s=1.0 if rcode is None else 30.0)
        for number, signed in enumerate((False, False, True)):
            response = await ask(running, f"www{number}.example.org", signed=signed)
            assert lines(response.answer) == [f"www{number}.example.org. A 192.0.2.0"]
            assert response.edns == 0
    # The second question knows of the first; one for signatures tries again.
    assert [query.edns for query in upstream.asked] == [0, -1, -1, 0, -1]


@pytest.mark.parametrize("rcode", [dns.rcode.NOTIMP, dns.rcode.FORMERR], ids=dns.rcode.to_text)
@pytest.mark.parametrize("with_opt", [True, False])
async def test_a_refused_query_does_not_turn_edns_off(start: Start, rcode: dns.rcode.Rcode, with_opt: bool) -> None:
    """RFC 6891 section 7."""
    async with running_upstream(Upstream(refuses_any=rcode, refuses_with_opt=with_opt), tcp=False) as upstream:
        running = await start(Catalog(), recursors=(upstream.address,))
        refused = await dns.asyncquery.udp(dns.message.make_query("example.org", "ANY", use_edns=0), HOST, 30.0, running.port)
        await ask(running, "www.example.org")
    assert upstream.asked[-1].edns == 0
    assert refused.rcode() == dns.rcode.SERVFAIL
    assert [option.text for option in refused.options] == [f"a recursor returned {dns.rcode.to_text(rcode)}"]


@pytest.mark.parametrize("tcp", [False, True])
@pytest.mark.ci
async def test_an_answer_that_the_recursor_cut_is_got_over_tcp_or_given_as_it_is(start: Start, tcp: bool) -> None:
    async with running_upstream(Upstream(), tcp=tcp) as upstream:
        running = await start(Catalog(), recursors=(upstream.address,))
        for edns, over_tcp, least in ((None, False, 20), (1232, False, 60), (1232, True, 60), (None, True, 60)):
            response = await ask(running, "many.example.org", edns=edns, tcp=over_tcp)
            addresses = len(lines(response.answer))
            whole = tcp and over_tcp
            assert is_truncated(response) is not whole
            assert addresses == 100 if whole else least < addresses < 100
