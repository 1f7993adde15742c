"""Builds the DNS answers that the handlers for several kinds of names share: negative answers, address records and CNAMEs."""

from collections.abc import Callable, Mapping
from operator import attrgetter
from typing import Final

from rostra.dns.core.answer import Answer, ErrorCode, ExtendedError, Question
from rostra.dns.core.records import Record, name_record
from rostra.dns.core.wire import Rcode, RRType
from rostra.dns.core.zone import AddressRecords

ADDRESS_BODIES: Final[Mapping[int, Callable[[AddressRecords], tuple[bytes, ...]]]] = {
    RRType.A: attrgetter("a"),
    RRType.AAAA: attrgetter("aaaa"),
    RRType.ANY: attrgetter("bodies"),
}


def no_data(question: Question, reason: str = "") -> Answer:
    """Returns NODATA: the name exists, but has no records of the requested type (RFC 2308 section 2.2)."""
    return _negative(question, Rcode.NOERROR, reason)


def no_name(question: Question, reason: str, code: ErrorCode = ErrorCode.OTHER) -> Answer:
    """Returns NXDOMAIN: neither the name nor any name under it exists (RFC 2308 section 2.1, RFC 8020)."""
    return _negative(question, Rcode.NXDOMAIN, reason, code)


def empty_name(question: Question) -> Answer:
    """Returns the answer for a name that has names under it and no records of its own."""
    if question.settings.compat.empty_names_nxdomain:
        return no_name(question, "")
    return no_data(question)


def _negative(question: Question, rcode: Rcode, reason: str, code: ErrorCode = ErrorCode.OTHER) -> Answer:
    soa = question.zone.soa(question.view_reader.serial())
    return Answer(rcode, authority=(soa,), error=ExtendedError(code, reason) if reason else None)


def address_bodies(addresses: AddressRecords, qtype: int) -> tuple[bytes, ...]:
    """Returns the address records for a question of type ``qtype``. ANY gets both address families."""
    return ADDRESS_BODIES[qtype](addresses) if qtype in ADDRESS_BODIES else ()


def records_of(bodies: tuple[bytes, ...], owner: bytes = b"") -> tuple[Record, ...]:
    """Returns records with these bodies (packed records without a name) and the name ``owner``. An empty name stands for the queried
    name."""
    return tuple(Record(owner, body) for body in bodies)


def alias_to(addresses: AddressRecords, ttl_s: float) -> Answer:
    """Returns a CNAME to the host name that the catalog has instead of an IP address."""
    record = name_record(RRType.CNAME, b"", addresses.host, ttl_s)
    return Answer(answer=(record,), alias=addresses.host_labels)
