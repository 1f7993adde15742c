"""Reads the response of a recursor, without I/O.

Record data is copied and not validated, because a proxy must forward what it does not understand (RFC 5625 section 3, RFC 3597). Only
compressed names are expanded, since they point into the message that they came in.
"""

from typing import Final

import dns.exception
import dns.message
import dns.name
import dns.wire
from dns.rdatatype import RdataType
from msgspec import Struct

from rostra.dns.core.records import Record
from rostra.dns.core.wire import HEADER, OPCODE_MASK, QR, TC, Rcode

_COMPRESSIBLE: Final[frozendict[int, tuple[int, int]]] = frozendict({
    **dict.fromkeys((RdataType.NS, RdataType.CNAME, RdataType.PTR), (0, 1)),
    **dict.fromkeys((RdataType.MD, RdataType.MF, RdataType.MB, RdataType.MG, RdataType.MR), (0, 1)),
    **dict.fromkeys((RdataType.SOA, RdataType.MINFO), (0, 2)),
    RdataType.MX: (2, 1),
})  # fmt: skip
"""The types of RFC 1035, with the offset and the number of the names in their data. Only these may be sent compressed."""
_WITH_NAMES: Final[frozendict[int, tuple[int, int]]] = _COMPRESSIBLE | {
    **dict.fromkeys((RdataType.NXT, RdataType.DNAME), (0, 1)),
    **dict.fromkeys((RdataType.AFSDB, RdataType.RT, RdataType.KX), (2, 1)),
    RdataType.RP: (0, 2),
    RdataType.PX: (2, 2),
    RdataType.NAPTR: (4, 1),
    RdataType.SRV: (6, 1),
    RdataType.SIG: (18, 1),
}
"""Also the types that some servers compress nevertheless (RFC 3597 section 4)."""
_NAPTR_STRINGS: Final = 3
"""The strings of variable length before the name of a NAPTR record."""
_MAY_OMIT_QUESTION: Final = (Rcode.FORMERR, Rcode.SERVFAIL, Rcode.NOTIMP, Rcode.REFUSED)


class Response(Struct, frozen=True):
    """A recursor's response. The sections have no OPT record; ``has_edns`` says whether there was one."""

    flags: int
    rcode: int
    has_edns: bool
    answer: tuple[Record, ...]
    authority: tuple[Record, ...]
    additional: tuple[Record, ...]


def read_response(message: bytes, query: dns.message.Message) -> Response:
    """Returns the response to ``query``, and ignores any bytes after it. Raises ``DNSException`` if the message is something else, or if
    its records cannot be told apart. A truncated message may end anywhere after the question."""
    parser = dns.wire.Parser(message)
    message_id, flags, questions, *counts = parser.get_struct(HEADER.format)
    rcode, has_edns = flags & 0xF, False
    repeated = [(_read_name(parser), *parser.get_struct("!HH")) for _ in range(questions)]
    asked = [(each.name, each.rdtype, each.rdclass) for each in query.question]
    has_question = repeated == asked or (not repeated and rcode in _MAY_OMIT_QUESTION)
    if message_id != query.id or flags & (QR | OPCODE_MASK) != QR or not has_question:
        raise dns.exception.FormError
    sections: list[list[Record]] = [[], [], []]
    try:
        for section, count in zip(sections, counts, strict=True):
            for _ in range(count):
                record = _read_record(parser)
                if int.from_bytes(record.body[:2], "big") == RdataType.OPT:
                    rcode, has_edns = rcode | record.body[4] << 4, True  # the first byte of the TTL extends the code
                else:
                    section.append(record)
    except dns.exception.DNSException:
        if not flags & TC:
            raise
    answer, authority, additional = map(tuple, sections)
    return Response(flags, rcode, has_edns, answer, authority, additional)


def _read_record(parser: dns.wire.Parser) -> Record:
    owner = _packed(_read_name(parser))
    head = parser.get_bytes(8)  # type, class and TTL
    rrtype, size = int.from_bytes(head[:2], "big"), parser.get_uint16()
    offset, count = _WITH_NAMES.get(rrtype, (0, 0)) if size else (0, 0)
    with parser.restrict_to(size):
        before = parser.get_bytes(offset)
        for _ in range(_NAPTR_STRINGS if count and rrtype == RdataType.NAPTR else 0):
            text = parser.get_counted_bytes()
            before += bytes((len(text),)) + text
        names = tuple(_packed(_read_name(parser)) for _ in range(count))
        after = parser.get_remaining()
    data = before + b"".join(names) + after
    if len(data) > 0xFFFF:
        raise dns.exception.FormError
    body = head + len(data).to_bytes(2, "big") + data
    if rrtype in _COMPRESSIBLE:
        return Record(owner, body, names=names, names_offset=offset)
    return Record(owner, body, target=names[-1] if names and not after else b"")


def _read_name(parser: dns.wire.Parser) -> dns.name.Name:
    """Unlike ``Parser.get_name``, this follows compression pointers in every version of dnspython."""
    name, size = dns.name.from_wire(parser.wire, parser.current)
    parser.get_bytes(size)
    return name


def _packed(name: dns.name.Name) -> bytes:
    return name.to_wire() or b""
