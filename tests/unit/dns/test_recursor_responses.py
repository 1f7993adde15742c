"""The recursor forwards records that it does not understand (RFC 5625 section 3), and ignores what is not its response."""

import struct
from collections.abc import Awaitable, Callable

import dns.message
import dns.rcode
import dns.rdatatype
import pytest

from rostra.dns.core.wire import Transport

from .conftest import HOST, Running
from .support import Catalog, is_truncated, lines
from .upstream import resolver

type Start = Callable[..., Awaitable[Running]]
type Rewrite = Callable[[bytes], bytes]

QUERY = dns.message.make_query("www.example.org", "A").to_wire()
QNAME, EXAMPLE = b"\xc0\x0c", b"\xc0\x10"
"""Pointers into the question."""
ODD_DATA = {
    "HTTPS": b"\0\0\1x\0" + b"\0\3\0\2\1\xbb",  # AliasMode with a parameter (RFC 9460 section 2.4.2)
    "DS": b"\0\1\x08\2short",
    "CAA": b"\0\3a-bvalue",
    "TXT": b"",
    "CNAME": b"",
    "A": b"\1\2\3",
    "TYPE65280": EXAMPLE,
}


def record(rrtype: str, data: bytes) -> bytes:
    return QNAME + struct.pack("!HHIH", dns.rdatatype.from_text(rrtype), 1, 60, len(data)) + data


ADDRESS = record("A", b"\1\2\3\4")


def with_records(*records: bytes, flags: int = 0x8180) -> Rewrite:
    return lambda wire: wire[:2] + struct.pack("!5H", flags, 1, len(records), 0, 0) + QUERY[12:] + b"".join(records)


async def forward(start: Start, rewrite: Rewrite, timeout_s: float = 2.0) -> bytes:
    async with resolver() as upstream:
        upstream.rewrite = rewrite
        running = await start(Catalog(), recursors=(upstream.address,), recursor_timeout_s=timeout_s)
        response = await running.role._responder.respond(QUERY, Transport.UDP, HOST)
    assert response is not None
    return response


@pytest.mark.parametrize("rrtype", ODD_DATA)
async def test_record_data_is_copied(start: Start, rrtype: str) -> None:
    odd = record(rrtype, ODD_DATA[rrtype])
    assert await forward(start, with_records(odd, ADDRESS)) == with_records(odd, ADDRESS)(QUERY)


async def test_bytes_after_the_response_are_dropped(start: Start) -> None:
    assert await forward(start, with_records(ADDRESS + b"\0\0")) == with_records(ADDRESS)(QUERY)


@pytest.mark.parametrize(
    ("rrtype", "data", "text"),
    [
        ("SRV", b"\0\1\0\2\0\3" + EXAMPLE, "1 2 3 example.org."),
        ("NAPTR", b"\0\1\0\2\1s\3sip\0" + EXAMPLE, '1 2 "s" "sip" "" example.org.'),
        ("RP", QNAME + EXAMPLE, "www.example.org. example.org."),
        ("DNAME", EXAMPLE, "example.org."),
    ],
)
async def test_a_name_that_should_not_be_compressed_is_expanded(start: Start, rrtype: str, data: bytes, text: str) -> None:
    """RFC 3597 section 4."""
    response = await forward(start, with_records(record(rrtype, data)))
    assert lines(dns.message.from_wire(response).answer) == [f"www.example.org. {rrtype} {text}"]
    assert EXAMPLE not in response[len(QUERY) :]


async def test_a_truncated_response_may_end_within_a_record(start: Start) -> None:
    response = dns.message.from_wire(await forward(start, with_records(ADDRESS, ADDRESS[:-2], flags=0x8380)))
    assert (lines(response.answer), is_truncated(response)) == (["www.example.org. A 1.2.3.4"], True)


async def test_the_code_for_a_name_that_a_dname_makes_too_long_is_forwarded(start: Start) -> None:
    """RFC 6672 section 2.2."""
    assert dns.message.from_wire(await forward(start, with_records(flags=0x8186))).rcode() == dns.rcode.YXDOMAIN


NOT_THE_RESPONSE: dict[str, Rewrite] = {
    "another ID": lambda wire: bytes((wire[0] ^ 1,)) + wire[1:],
    "another name": lambda wire: wire.replace(b"www", b"ftp"),
    "no question": lambda wire: wire[:4] + bytes(8),
    "a query": with_records(ADDRESS, flags=0x0100),
    "a cut record": with_records(ADDRESS[:-1]),
    "a pointer loop": with_records(record("CNAME", b"\xc0" + bytes((len(QUERY) + 12,)))),
    "half a header": lambda wire: wire[:6],
}


@pytest.mark.parametrize("case", NOT_THE_RESPONSE)
async def test_any_other_datagram_is_ignored(start: Start, case: str) -> None:
    assert dns.message.from_wire(await forward(start, NOT_THE_RESPONSE[case], timeout_s=0.02)).rcode() == dns.rcode.SERVFAIL
