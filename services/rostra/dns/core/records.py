"""Packs DNS resource records as bytes. Each record is packed once, and any number of answers share the bytes.

A record's *owner* is its name, and its *body* is the rest: type, class, TTL and data.
"""

import re
import struct
from collections.abc import Mapping
from functools import lru_cache
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Final, NamedTuple

import dnslib
from dnslib.label import DNSBuffer, DNSLabel

from rostra.common.dns_config import SoaSettings
from rostra.dns.core.wire import CLASS_IN, RRType, pack_name, split_name

_HEAD: Final = struct.Struct("!HHIH")
_SRV: Final = struct.Struct("!HHH")
_TTL: Final = slice(4, 8)
"""Position of the TTL in a body."""
_HOST_NAME: Final = re.compile(r"(?!-)[A-Za-z0-9_.-]+")
_MAX_TTL: Final = 2**31 - 1
_MAX_ADDRESS: Final = 64
"""Longer than any IP address."""
_MAX_STRING: Final = 255
_MAX_TEXT: Final = 32_768
PLAIN_VALUE_PREFIX: Final = "rfc1035-"
"""The TXT record of node metadata has ``key=value`` (RFC 1464). If the key has this prefix, it has the value alone."""


class Record(NamedTuple):
    """One packed record. ``owner`` is its packed name, or empty for the queried name. ``body`` is the rest of the record.

    ``target`` is the name at the end of ``body``, if there is one; a later owner with the same name may point to it. Names in bodies are
    not compressed: RFC 2782 forbids it for SRV, and a body without pointers does not depend on its position in the message.

    A forwarded record must not grow, so the message writer compresses its ``names``. These follow each other in its data, from
    ``names_offset`` on.
    """

    owner: bytes
    body: bytes
    target: bytes = b""
    names: tuple[bytes, ...] = ()
    names_offset: int = 0


def make_body(rrtype: RRType, ttl_s: float, rdata: bytes) -> bytes:
    """Packs type, class, TTL and data."""
    return _HEAD.pack(rrtype, CLASS_IN, min(int(ttl_s), _MAX_TTL), len(rdata)) + rdata


def with_ttl_of(body: bytes, other: bytes) -> bytes:
    """Returns ``body`` with the TTL of the record ``other``."""
    return body[: _TTL.start] + other[_TTL] + body[_TTL.stop :]


def address_body(address: IPv4Address | IPv6Address, ttl_s: float) -> bytes:
    """Returns the body of an A or AAAA record, by the family of the address."""
    return make_body(RRType.A if address.version == 4 else RRType.AAAA, ttl_s, address.packed)


def name_record(rrtype: RRType, owner: bytes, target: bytes, ttl_s: float) -> Record:
    """Returns a CNAME, NS or PTR record."""
    return Record(owner, make_body(rrtype, ttl_s, target), target)


def srv_body(target: bytes, *, port: int, weight: int, ttl_s: float) -> bytes:
    """Returns the body of an SRV record. The priority is always 1, as in Consul."""
    return make_body(RRType.SRV, ttl_s, _SRV.pack(1, weight, port) + target)


@lru_cache(maxsize=64)  # each negative answer has one, and packing it costs more than the rest of the answer
def soa_record(owner: bytes, serial: int, timers: SoaSettings) -> Record:
    """Returns an SOA record. The primary name server is ``ns``, and the mailbox is ``hostmaster``, both in the zone ``owner``."""
    zone = _label(owner).label
    counters = (serial & 0xFFFFFFFF, timers.refresh_s, timers.retry_s, timers.expire_s, timers.min_ttl_s)
    rdata = dnslib.SOA(DNSLabel((b"ns", *zone)), DNSLabel((b"hostmaster", *zone)), counters)
    return Record(owner, make_body(RRType.SOA, timers.min_ttl_s, _packed(rdata)))


def txt_bodies(meta: Mapping[str, str], ttl_s: float) -> tuple[bytes, ...]:
    """Returns one TXT record for each entry of ``meta``. A text over 255 bytes becomes several strings of one record. A text over 32 KiB is
    cut."""
    return tuple([make_body(RRType.TXT, ttl_s, _strings(key, value)) for key, value in meta.items()])


def _strings(key: str, value: str) -> bytes:
    text = (value if key.lower().startswith(PLAIN_VALUE_PREFIX) else f"{key}={value}").encode()[:_MAX_TEXT]
    if len(text) <= _MAX_STRING:
        return bytes((len(text),)) + text
    parts = (text[start : start + _MAX_STRING] for start in range(0, len(text), _MAX_STRING))
    return b"".join(bytes((len(part),)) + part for part in parts)


def _packed(rdata: dnslib.RD) -> bytes:
    """Packs record data with uncompressed names, see ``_Uncompressed``."""
    buffer = _Uncompressed()
    rdata.pack(buffer)
    return bytes(buffer.data)


class _Uncompressed(DNSBuffer):  # type: ignore[misc]
    """A buffer that writes every name without compression."""

    def encode_name(self, name: DNSLabel) -> None:
        self.encode_name_nocompress(name)


def _label(packed: bytes) -> DNSLabel:
    """Converts a packed name into dnslib's type."""
    labels, start = [], 0
    while size := packed[start]:
        labels.append(packed[start + 1 : start + 1 + size])
        start += 1 + size
    return DNSLabel(tuple(labels))


def host_labels(text: str) -> tuple[bytes, ...]:
    """Returns the labels of the host name ``text``. Returns no labels if it is something else, such as a URL, an address with a port, or a
    malformed address. A host name is what resolvers accept: letters, digits, hyphens and underscores, and a last label that is not a number
    (RFC 1123 section 2.1)."""
    labels = split_name(text)
    is_host_name = labels and _HOST_NAME.fullmatch(text) and not labels[-1].isdigit() and pack_name(labels)
    return labels if is_host_name else ()


def parse_address(text: str) -> IPv4Address | IPv6Address | None:
    """Returns the IP address in ``text``, or None if it is not an IP address. Drops an IPv6 zone (``%eth0``), which records cannot
    contain."""
    return _parsed(text.partition("%")[0][:_MAX_ADDRESS])


@lru_cache(maxsize=4096)  # the address of a node comes with each of its instances
def _parsed(text: str) -> IPv4Address | IPv6Address | None:
    try:
        return ip_address(text)
    except ValueError:
        return None
