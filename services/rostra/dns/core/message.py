"""Encodes an answer as a DNS message of the size that the transport and EDNS allow. Compresses names, and sets the truncation flag (TC) if
records were cut.

This is the only module that handles message sizes (RFC 1035 section 4.2, RFC 2181 section 9, RFC 6891).

A record's *owner* is its name, and its *body* is the rest of the packed record. The *choices* of an answer are the records that are
shuffled for each response, of which only some may fit.
"""

import random
import struct
from collections.abc import Iterable, Sequence
from functools import cached_property
from itertools import groupby
from operator import attrgetter
from typing import Final

from msgspec import Struct

from rostra.dns.core.answer import Answer, ErrorCode, ExtendedError
from rostra.dns.core.choices import Choice, Choices, Distance
from rostra.dns.core.records import Record
from rostra.dns.core.settings import DnsSettings
from rostra.dns.core.wire import (
    AA,
    AD,
    CD,
    DNSSEC_OK,
    HEADER,
    HEADER_SIZE,
    OPCODE_MASK,
    OPTION_CLIENT_SUBNET,
    OPTION_EXTENDED_ERROR,
    QR,
    RA,
    RD,
    TC,
    TCP_SIZE,
    UDP_SIZE,
    Edns,
    Rcode,
    Request,
    RRType,
    Transport,
)

MAX_RRSET: Final = 100
"""The most records of one name and type that BIND accepts by default (``max-records-per-type``). It rejects a response with more."""

_QNAME_POINTER: Final = b"\xc0\x0c"
_MAX_POINTER: Final = 0x3FFF
_ADDITIONAL_END: Final = 8192
"""With EDNS, additional records end within this size. systemd-resolved 252 writes their owners in full, which can double the size, and
drops a response if it then cannot point to one of them. An ``a_record_limit`` above ``MAX_RRSET`` lifts this limit too."""
_DATA_OFFSET: Final = 10
"""Bytes of type, class, TTL and data length in the body of a record."""
_ADVERTISED_SIZE: Final = 1232
"""The size that responses advertise as the maximum for UDP. No IPv6 link has to fragment it (RFC 9715)."""
_OPT: Final = struct.Struct("!BHHIH")
_OPTION: Final = struct.Struct("!HH")
_BODY: Final = attrgetter("body")
_CUT: Final = ExtendedError(ErrorCode.OTHER, "response truncated")
_HAPROXY_EDNS: Final = (Edns(UDP_SIZE), Edns(8192))
"""HAProxy's default, and the size that the manual advises. Resolvers that retry over TCP offer the sizes between them."""


class Reordering(Struct, frozen=True, gc=False):
    """A template that cheaply produces a response, without its ID, in new random orders. It works if all choices have the same size and
    refer to no name, so that any ``count`` of them fit between the same ``head`` and ``tail``."""

    head: bytes
    owner: bytes
    tail: bytes
    choices: Choices
    count: int
    distance: Distance | None
    source: random.Random

    def __call__(self) -> bytes:
        """Returns the response with a new random order."""
        return self.head + self.owner.join(map(_BODY, self.choices.draw(self.source, self.count, self.distance))) + self.tail


def allowed_size(request: Request, transport: Transport, settings: DnsSettings) -> int:
    """Returns the largest response in bytes, by the transport and the request's EDNS record."""
    if transport is Transport.TCP:
        return TCP_SIZE
    return UDP_SIZE if request.edns is None else max(UDP_SIZE, min(request.edns.payload_size, settings.edns_size_max))


def record_limit(settings: DnsSettings) -> int:
    """Returns the most choices over TCP, for a client whose EDNS size does not hold them all."""
    return max(MAX_RRSET, settings.a_record_limit)


def fit(
    request: Request, answer: Answer, transport: Transport, settings: DnsSettings, source: random.Random, recursion: bool
) -> tuple[bytes, Reordering | None]:
    """Returns the response and, if possible, a template that cheaply produces it in other orders. ``recursion`` says whether the client may
    use recursion.

    If the requested RRset does not fit, it is cut and TC is set. Additional records that do not fit are left out without TC (RFC 2181
    section 9). Records that a limit of the settings drops do not set TC either: a client that gets TC discards the answer, and fails if it
    cannot use TCP. ``_takes_some_choices`` has the other exceptions.
    """
    edns, error = request.edns, answer.error
    # The size without the OPT record, which is appended last.
    size = allowed_size(request, transport, settings) - (0 if edns is None else _opt_room(edns, error))
    writer = MessageWriter(request.question, size, compress=not settings.disable_compression)
    # ``is_whole``: no record of the answer or authority section has been cut, except by a limit of the settings.
    is_whole = not answer.answer or writer.add_all(answer.answer)
    choices, start, owner = answer.choices, len(writer.buffer), writer.owner(answer.owner)
    chosen: list[Choice] = []
    if is_whole and choices.records:
        udp_limit = settings.udp_answer_limit if edns is None and transport is Transport.UDP else 0
        count = min(len(choices.records), answer.limit or TCP_SIZE, udp_limit or TCP_SIZE)
        # Only TCP can exceed the advertised size. The limit holds for every such client, because BIND may be behind any forwarder.
        is_oversized = transport is Transport.TCP and edns is not None and start + choices.size > edns.payload_size
        accepted = min(count, record_limit(settings)) if is_oversized else count
        chosen = _draw_fitting(answer, accepted, size - start, len(owner) - 2, source)
        is_whole = len(chosen) == count
        writer.add_choices(owner, chosen)
    answers, end = writer.count, len(writer.buffer)
    is_whole = (not answer.authority or writer.add_all(answer.authority)) and is_whole
    authorities = writer.count - answers
    if edns is not None and size > _ADDITIONAL_END and settings.a_record_limit <= MAX_RRSET:
        writer.size = _ADDITIONAL_END
    if answer.additional and (is_whole or chosen):
        for _, records in groupby(answer.additional, key=attrgetter("owner")):
            if len(owned := tuple(records)) <= MAX_RRSET:
                writer.add_whole(owned)
    if chosen and chosen[0].target:
        writer.add_additional(chosen, repeated=settings.compat.repeated_additional)
    if not is_whole and error is None and size - len(writer.buffer) >= _error_size(_CUT):
        error = _CUT
    opt = b"" if edns is None else _pack_opt(edns, error, answer.rcode, settings)
    sets_tc = not is_whole and settings.enable_truncate and not (chosen and _takes_some_choices(request, transport, settings))
    flags = _response_flags(request, answer, truncated=answer.is_truncated or sets_tc, recursion=recursion)
    additionals = writer.count - answers - authorities + (edns is not None)
    HEADER.pack_into(writer.buffer, 0, request.id, flags, 1 if request.question else 0, answers, authorities, additionals)
    response = bytes(writer.buffer) + opt
    # A template needs choices of one size that refer to no name.
    if not chosen or chosen[0].target or choices.size != choices.smallest * len(choices.records):
        return response, None
    return response, Reordering(response[2 : start + len(owner)], owner, response[end:], choices, len(chosen), answer.distance, source)


def truncated(request: Request, settings: DnsSettings) -> bytes:
    """Returns an empty response with TC, so that the client retries over TCP. It is never longer than the question."""
    opt = b"" if request.edns is None else _pack_opt(request.edns, None, Rcode.NOERROR, settings)
    return HEADER.pack(request.id, QR | TC | request.flags & RD, 1, 0, 0, 1 if opt else 0) + request.question + opt


class MessageWriter:
    """Writes the sections of a message. A record that does not fit changes nothing."""

    def __init__(self, question: bytes, size: int, *, compress: bool) -> None:
        self.buffer = bytearray(HEADER_SIZE) + question
        self.count = 0
        self.size = size
        self._compress = compress
        self._question = question
        self._qname = _QNAME_POINTER if compress else question[:-4]

    @cached_property
    def _offsets(self) -> dict[bytes, int]:
        """The offsets of the names in the message: at first, of the qname and of every name above it. All are in lower case."""
        name, offsets, start = self._question[:-4].lower(), {}, 0
        while start < len(name) - 1:
            offsets[name[start:]] = HEADER_SIZE + start
            start += 1 + name[start]
        return offsets

    @property
    def room(self) -> int:
        return self.size - len(self.buffer)

    def owner(self, name: bytes) -> bytes:
        """Returns an owner as it is written at the current end of the message: whole, or compressed by a pointer to an earlier name."""
        if not name:
            return self._qname
        if not self._compress:
            return name
        offset = self._offsets.get(name)
        if offset is not None:
            return (0xC000 | offset).to_bytes(2, "big")
        return _shorten(name, self._offsets)

    def add(self, record: Record) -> bool:
        if record.names and self._compress:
            return self._add_compressed(record)
        owner = self.owner(record.owner)
        start = len(self.buffer)
        end = start + len(owner) + len(record.body)
        if end > self.size:
            return False
        self.buffer += owner
        self.buffer += record.body
        self.count += 1
        if self._compress:
            if len(owner) > 2 and start <= _MAX_POINTER:
                self._offsets[record.owner] = start
            if record.target and end - len(record.target) <= _MAX_POINTER:
                self._offsets.setdefault(record.target, end - len(record.target))
        return True

    def _add_compressed(self, record: Record) -> bool:
        start, known = len(self.buffer), len(self._offsets)
        self._write_name(record.owner)
        data_start, names_start = len(self.buffer) + _DATA_OFFSET, _DATA_OFFSET + record.names_offset
        self.buffer += record.body[:names_start]
        for name in record.names:
            self._write_name(name)
        self.buffer += record.body[names_start + sum(map(len, record.names)) :]
        if self.room < 0:
            del self.buffer[start:]
            while len(self._offsets) > known:
                self._offsets.popitem()
            return False
        self.buffer[data_start - 2 : data_start] = (len(self.buffer) - data_start).to_bytes(2, "big")
        self.count += 1
        return True

    def _write_name(self, name: bytes) -> None:
        """Writes a compressed name. Later names may point to each of its suffixes."""
        written, start = self.owner(name), 0
        while start < len(written) - 2 and len(self.buffer) + start <= _MAX_POINTER:
            self._offsets[name[start:]] = len(self.buffer) + start
            start += 1 + name[start]
        self.buffer += written

    def add_all(self, records: Iterable[Record]) -> bool:
        """Adds records until one does not fit. Returns whether all fitted."""
        return all(map(self.add, records))

    def add_whole(self, records: Sequence[Record]) -> None:
        """Adds all records, or none if they do not all fit."""
        if sum(len(self.owner(record.owner)) + len(record.body) for record in records) <= self.room:
            self.add_all(records)

    def add_choices(self, owner: bytes, choices: Sequence[Choice]) -> None:
        """Adds records with the already encoded name ``owner``. The caller has checked that they fit. This is the hot path of large
        answers, so the records are joined in one step instead of added one by one."""
        if choices and choices[0].target and self._compress:
            self._note_targets(choices, len(owner))
        self.buffer += owner + owner.join(map(_BODY, choices)) if choices else b""
        self.count += len(choices)

    def _note_targets(self, choices: Sequence[Choice], owner_size: int) -> None:
        note = self._offsets.setdefault
        position = len(self.buffer)
        for choice in choices:
            position += owner_size + len(choice.body)
            offset = position - len(choice.target)
            if offset > _MAX_POINTER:
                return
            note(choice.target, offset)

    def add_additional(self, choices: Sequence[Choice], *, repeated: bool) -> None:
        """Adds the additional records of ``choices``: all addresses before any text."""
        self._add_owned([(choice.target, choice.addresses) for choice in choices if choice.addresses], repeated=repeated)
        self._add_owned([(choice.target, choice.texts) for choice in choices if choice.texts], repeated=repeated)

    def _add_owned(self, owned: Sequence[tuple[bytes, tuple[bytes, ...]]], *, repeated: bool) -> None:
        """Adds the records of each owner once. If the records of an owner do not all fit, adds none of them."""
        seen: set[bytes] = set()
        room = self.room
        parts: list[bytes] = []
        for target, bodies in owned:
            if target in seen and not repeated:
                continue
            seen.add(target)
            owner = self.owner(target)
            written = owner + owner.join(bodies)
            if len(written) <= room:
                room -= len(written)
                parts.append(written)
                self.count += len(bodies)
        self.buffer += b"".join(parts)


def _shorten(name: bytes, offsets: dict[bytes, int]) -> bytes:
    """Compresses a name: replaces its longest suffix that is already in the message by a pointer (RFC 1035 section 4.1.4)."""
    start = 0
    while name[start]:
        offset = offsets.get(name[start:])
        if offset is not None:
            return name[:start] + (0xC000 | offset).to_bytes(2, "big")
        start += 1 + name[start]
    return name


def _draw_fitting(answer: Answer, count: int, room: int, excess: int, source: random.Random) -> list[Choice]:
    """Returns ``count`` choices in a new random order, or as many as fit. ``excess`` is the length of their encoded owner name beyond the
    two bytes of a pointer.

    If records have to be cut, room is kept for the addresses of the others: a client that cannot use TCP needs them.
    """
    choices = answer.choices
    if choices.size + excess * count <= room:
        return choices.draw(source, count, answer.distance)
    drawn = choices.draw(source, min(count, room // (choices.smallest + excess) + 1), answer.distance)
    return drawn if sum(2 + excess + len(choice.body) for choice in drawn) <= room else drawn[: _count_fitting(drawn, room, excess)]


def _count_fitting(drawn: Sequence[Choice], room: int, excess: int) -> int:
    """Returns how many choices fit together with their addresses; at least one, if it fits without them."""
    rest = room
    for index, choice in enumerate(drawn):
        rest -= 2 + excess + len(choice.body) + choice.addresses_size
        if rest < 0:
            return max(index, int(2 + excess + len(drawn[0].body) <= room))
    return len(drawn)


def _takes_some_choices(request: Request, transport: Transport, settings: DnsSettings) -> bool:
    """Returns whether the client gets a selection of the choices without TC, because it would discard the response and cannot get more.

    That is so over TCP, and for a query that seems to come from HAProxy, which does not retry over TCP. Other clients that offer HAProxy's
    sizes still get TC: Unbound sets DO, and dig sets AD.
    """
    return transport is Transport.TCP or (
        settings.partial_addresses and request.qtype in (RRType.A, RRType.AAAA) and request.flags == RD and request.edns in _HAPROXY_EDNS
    )


def _response_flags(request: Request, answer: Answer, *, truncated: bool, recursion: bool) -> int:
    flags = QR | request.flags & (OPCODE_MASK | RD | CD) | (answer.rcode & 0xF)
    if answer.authoritative:
        flags |= AA
    if answer.is_authentic:
        flags |= AD
    if truncated:
        flags |= TC
    if recursion or answer.offers_recursion:
        flags |= RA
    return flags


def _opt_room(edns: Edns, error: ExtendedError | None) -> int:
    """Returns the size to reserve for the OPT record. The extended error for a cut is not reserved: it only uses room that is left over
    (RFC 8914 section 3)."""
    subnet = _OPTION.size + len(edns.client_subnet) if edns.client_subnet else 0
    return _OPT.size + subnet + (_error_size(error) if error else 0)


def _error_size(error: ExtendedError) -> int:
    return _OPTION.size + 2 + len(error.text.encode())


def _pack_opt(edns: Edns, error: ExtendedError | None, rcode: Rcode, settings: DnsSettings) -> bytes:
    """Returns the OPT record for a request that has one (RFC 6891 section 7). The client subnet is returned with scope 0 if the
    answer is the same for every client (RFC 7871)."""
    options = b""
    if subnet := edns.client_subnet:
        scope = subnet[2:3] if edns.is_for_client else b"\0"
        options += _OPTION.pack(OPTION_CLIENT_SUBNET, len(subnet)) + subnet[:3] + scope + subnet[4:]
    if error is not None:
        text = error.text.encode()
        options += _OPTION.pack(OPTION_EXTENDED_ERROR, 2 + len(text)) + error.code.to_bytes(2, "big") + text
    ttl = (rcode >> 4) << 24 | (DNSSEC_OK if edns.dnssec_ok else 0)
    return _OPT.pack(0, RRType.OPT, min(settings.edns_size_max, _ADVERTISED_SIZE), ttl, len(options)) + options
