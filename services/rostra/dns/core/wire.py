"""DNS messages as bytes: constants, names, and the parser for questions (RFC 1035 section 4, RFC 6891, RFC 7871).

No library parses a query or packs a response. dnslib would take 20 µs for a question, and a library's message packs each record again for
each response, whereas ``records`` packs it once and ``message`` only joins the bytes. Every malformed query is handled in this module, and
no compression pointer is ever followed.

dnslib packs only the data of the SOA record. It also serves the debug log, gRPC's ``Query`` by name and ``rostra explain``. dnspython is
loaded only with recursors: it builds and sends their queries, and decompresses the names in their responses.
"""

import enum
import struct
from ipaddress import ip_address
from typing import Final

from msgspec import Struct

HEADER: Final = struct.Struct("!HHHHHH")
_TYPE_CLASS: Final = struct.Struct("!HH")
_RECORD_HEAD: Final = struct.Struct("!HHIH")
_OPTION_HEAD: Final = struct.Struct("!HH")
_SOA_NUMBERS: Final = struct.Struct("!5I")
_ADDRESS_BITS: Final = {1: 32, 2: 128}
"""By the address family of a client subnet."""
_MAX_TTL_S: Final = 2**31 - 1
"""A larger TTL counts as 0 (RFC 2181 section 8)."""

HEADER_SIZE: Final = HEADER.size
MAX_NAME: Final = 255
MAX_LABEL: Final = 63
UDP_SIZE: Final = 512
TCP_SIZE: Final = 65535

QR: Final = 0x8000
AA: Final = 0x0400
TC: Final = 0x0200
RD: Final = 0x0100
RA: Final = 0x0080
AD: Final = 0x0020
CD: Final = 0x0010
OPCODE_MASK: Final = 0x7800
DNSSEC_OK: Final = 0x8000

CLASS_IN: Final = 1
CLASS_ANY: Final = 255
OPTION_CLIENT_SUBNET: Final = 8
OPTION_EXTENDED_ERROR: Final = 15


class RRType(enum.IntEnum):
    """The types that this server handles. A question may have any other number."""

    A = 1
    NS = 2
    CNAME = 5
    SOA = 6
    PTR = 12
    TXT = 16
    AAAA = 28
    SRV = 33
    OPT = 41
    IXFR = 251
    AXFR = 252
    ANY = 255


META_TYPES: Final = range(128, 255)
"""Meta types: they exist in questions only (RFC 6895 section 3.1). ANY, 255, is not among them, because this server supports it."""


class Rcode(enum.IntEnum):
    """Response codes (RFC 6895 section 2.3)."""

    NOERROR = 0
    FORMERR = 1
    SERVFAIL = 2
    NXDOMAIN = 3
    NOTIMP = 4
    REFUSED = 5
    YXDOMAIN = 6
    BADVERS = 16


class Transport(enum.Enum):
    """The transport whose size rules apply."""

    UDP = "udp"
    TCP = "tcp"

    __hash__ = object.__hash__  # faster: Enum's own is a Python function, and each response is counted by its transport


class Edns(Struct, frozen=True, gc=False):
    """The OPT record of a question. ``client_subnet`` is the body of that option, or empty."""

    payload_size: int
    version: int = 0
    dnssec_ok: bool = False
    client_subnet: bytes = b""
    is_for_client: bool = False
    """Whether the response may depend on ``client_address``, so that resolvers must not give it to other clients."""

    @property
    def client_address(self) -> str:
        """The client subnet if it is a single address; otherwise empty."""
        subnet = self.client_subnet
        if not subnet or subnet[2] != _ADDRESS_BITS.get(int.from_bytes(subnet[:2], "big")):
            return ""
        return str(ip_address(subnet[4:]))


class Request(Struct, frozen=True, gc=False):
    """A request. ``fault`` is the response code for a malformed or unsupported message, and NOERROR for a well-formed one.

    ``labels`` are in lower case (ASCII only: RFC 4343). ``question`` has the original bytes, which the response repeats.
    """

    id: int
    flags: int
    question: bytes = b""
    labels: tuple[bytes, ...] = ()
    qtype: int = 0
    qclass: int = 0
    edns: Edns | None = None
    fault: Rcode = Rcode.NOERROR

    @property
    def recursion_desired(self) -> bool:
        return bool(self.flags & RD)


class _MalformedError(Exception):
    pass


def parse_request(message: bytes) -> Request | None:
    """Returns the request in ``message``. Returns None if no response is due: the message is shorter than a header, or is itself a
    response."""
    if len(message) < HEADER_SIZE:
        return None
    request_id, flags, questions, answers, authorities, additionals = HEADER.unpack_from(message)
    if flags & QR:
        return None
    if flags & OPCODE_MASK:
        return Request(request_id, flags, edns=_find_edns(message), fault=Rcode.NOTIMP)
    if questions != 1 or answers or authorities:
        # RFC 9619: a query has exactly one question.
        return Request(request_id, flags, edns=_find_edns(message), fault=Rcode.FORMERR)
    try:
        labels, end = _read_name(message, HEADER_SIZE)
        qtype, qclass = _unpack(_TYPE_CLASS, message, end)
        edns = _read_additionals(message, end + 4, additionals)
    except _MalformedError:
        return Request(request_id, flags, edns=_find_edns(message), fault=Rcode.FORMERR)
    return Request(request_id, flags, message[HEADER_SIZE : end + 4], labels, qtype, qclass, edns)


def lifetime_s(message: bytes) -> int:
    """Returns how long HTTP caches, which do not read DNS messages, may keep a response (RFC 8484 section 5.1): the smallest TTL in its
    answer section. For a negative answer, this is the TTL of the SOA record or its minimum field, whichever is less (RFC 2308 section 5).
    Returns 0 if the message has neither, or if these records are malformed."""
    try:
        ttls = _read_ttls(message)
    except _MalformedError, struct.error, IndexError:
        return 0
    return min(ttls) if ttls and max(ttls) <= _MAX_TTL_S else 0


def _read_ttls(message: bytes) -> list[int]:
    _, _, questions, answers, authorities, _ = HEADER.unpack_from(message)
    offset = HEADER_SIZE
    for _ in range(questions):
        offset = _skip_name(message, offset) + _TYPE_CLASS.size
    ttls = []
    for _ in range(answers or authorities):
        offset = offset + 2 if message[offset] >= 0xC0 else _skip_name(message, offset)  # almost every owner is a pointer
        rrtype, _, ttl, size = _RECORD_HEAD.unpack_from(message, offset)
        offset += _RECORD_HEAD.size + size
        if answers:
            ttls.append(ttl)
        elif rrtype == RRType.SOA:
            numbers_at = _skip_name(message, _skip_name(message, offset - size))
            if numbers_at + _SOA_NUMBERS.size != offset:
                raise _MalformedError
            return [ttl, _SOA_NUMBERS.unpack_from(message, numbers_at)[-1]]
    if offset > len(message):
        raise _MalformedError
    return ttls


def _unpack(layout: struct.Struct, message: bytes, offset: int) -> tuple[int, ...]:
    if offset + layout.size > len(message):
        raise _MalformedError
    return layout.unpack_from(message, offset)


def _read_name(message: bytes, offset: int) -> tuple[tuple[bytes, ...], int]:
    """Returns the labels of the name and the offset of its end. A pointer is an error, because no name comes before the question."""
    labels: list[bytes] = []
    lowered, limit = message.lower(), min(len(message), offset + MAX_NAME)
    while offset < limit and (size := message[offset]) <= MAX_LABEL:
        offset += 1 + size
        if not size:
            return tuple(labels), offset
        labels.append(lowered[offset - size : offset])
    raise _MalformedError


def _read_additionals(message: bytes, offset: int, count: int) -> Edns | None:
    """Returns the OPT record, if there is one, and skips other records. Bytes after the last record are an error."""
    edns: Edns | None = None
    for _ in range(count):
        is_root = offset < len(message) and message[offset] == 0
        offset = _skip_name(message, offset)
        rrtype, rrclass, ttl, size = _unpack(_RECORD_HEAD, message, offset)
        offset += _RECORD_HEAD.size
        rdata = message[offset : offset + size]
        if len(rdata) != size:
            raise _MalformedError
        offset += size
        if rrtype == RRType.OPT:
            if edns is not None or not is_root:
                # RFC 6891 section 6.1.1: at most one OPT record, and its owner is the root.
                raise _MalformedError
            edns = Edns(rrclass, (ttl >> 16) & 0xFF, bool(ttl & DNSSEC_OK), _read_client_subnet(rdata))
    if offset != len(message):
        raise _MalformedError
    return edns


def _find_edns(message: bytes) -> Edns | None:
    """Returns the first OPT record of a refused message, if it can be read. The response to a message with OPT must have one too (RFC 6891
    section 6.1.1); without it, a resolver assumes that the agent does not support EDNS."""
    _, _, questions, *records = HEADER.unpack_from(message)
    offset = HEADER_SIZE
    try:
        for _ in range(questions):
            offset = _skip_name(message, offset) + _TYPE_CLASS.size
        for _ in range(sum(records)):
            offset = _skip_name(message, offset)
            rrtype, rrclass, ttl, size = _unpack(_RECORD_HEAD, message, offset)
            if rrtype == RRType.OPT:
                return Edns(rrclass, dnssec_ok=bool(ttl & DNSSEC_OK))
            offset += _RECORD_HEAD.size + size
    except _MalformedError:
        pass
    return None


def _skip_name(message: bytes, offset: int) -> int:
    while True:
        # At the end of the message, the invalid length 64 causes the error below.
        (size,) = message[offset : offset + 1] or (64,)
        if size == 0:
            return offset + 1
        if size >= 0xC0:
            return offset + 2
        if size > MAX_LABEL:
            raise _MalformedError
        offset += 1 + size


def _read_client_subnet(options: bytes) -> bytes:
    """Returns the body of the client subnet option, checked by the rules of RFC 7871 section 7.1.2; empty if there is none."""
    offset = 0
    found = b""
    while offset < len(options):
        code, size = _unpack(_OPTION_HEAD, options, offset)
        offset += _OPTION_HEAD.size
        body = options[offset : offset + size]
        if len(body) != size:
            raise _MalformedError
        offset += size
        if code == OPTION_CLIENT_SUBNET:
            found = body
            _check_client_subnet(body)
    return found


def _check_client_subnet(body: bytes) -> None:
    if len(body) < 4:
        raise _MalformedError
    family, source, scope, address = int.from_bytes(body[:2], "big"), body[2], body[3], body[4:]
    bits = _ADDRESS_BITS.get(family, 0)
    spare = -source % 8
    if scope or source > bits or len(address) != (source + 7) // 8 or (address and address[-1] & ((1 << spare) - 1)):
        raise _MalformedError


def pack_name(labels: tuple[bytes, ...]) -> bytes:
    """Packs a name in wire format, without compression. Returns empty bytes if a label is empty or too long, or the name is too long."""
    if any(not 0 < len(label) <= MAX_LABEL for label in labels):
        return b""
    packed = b"".join(bytes((len(label),)) + label for label in labels) + b"\0"
    return packed if len(packed) <= MAX_NAME else b""


def split_name(text: str) -> tuple[bytes, ...]:
    """Splits a name in text form into labels. A dot at its end is ignored."""
    return tuple(text.removesuffix(".").encode().split(b".")) if text.removesuffix(".") else ()
