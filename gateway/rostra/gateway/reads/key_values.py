"""The JSON of keys, and the responses that show them (https://developer.hashicorp.com/consul/api-docs/kv#read-key).

A response is built in two steps. A ``…_body`` function returns everything that the response depends on, or empty bytes if there is no such
key. A ``…_response`` function turns that body into the response. So a blocking query wakes exactly when the body changes.
"""

import re
from collections.abc import Sequence
from typing import Final

from msgspec import UNSET, Raw, Struct, UnsetType

from rostra.common.model.keys import KeyValue
from rostra.gateway.http.encoding import encode_json, indent_json, join_list
from rostra.gateway.http.response import VARY, Header, HttpResponse, json_response

RAW: Final[tuple[Header, ...]] = (
    (b"Content-Type", b"text/plain"),
    (b"Content-Security-Policy", b"sandbox"),
    (b"X-Content-Type-Options", b"nosniff"),
    VARY,
)
"""The headers of a raw value. They forbid content sniffing, because a browser must not execute stored data (CVE-2020-25864)."""

_NOT_UTF8: Final = re.compile("[\udc80-\udcff]")


def key_name(key: bytes) -> bytes:
    """Encodes the key as a JSON string. Each byte that is not UTF-8 becomes U+FFFD, escaped as in Consul."""
    try:
        return encode_json(key.decode())
    except UnicodeDecodeError:
        text = _NOT_UTF8.sub("\ufffd", key.decode(errors="surrogateescape"))
        return encode_json(text).replace("\ufffd".encode(), b"\\ufffd")


class _KeyRecord(Struct, rename="pascal", gc=False):
    """The JSON of a key. An empty value is null, and ``Session`` is present only while the key is locked."""

    lock_index: int
    key: str | Raw
    flags: int
    value: bytes | None
    session: str | UnsetType
    create_index: int
    modify_index: int


def key_json(record: KeyValue) -> bytes:
    """Encodes one key's record."""
    return keys_json((record,))[1:-1]


def keys_json(records: Sequence[KeyValue]) -> bytes:
    """Encodes the records as a JSON list."""
    converted = []
    for each in records:
        key = each.key.decode() if each.key.isascii() else Raw(key_name(each.key))
        converted.append(
            _KeyRecord(each.lock_index, key, each.flags, each.value or None, each.session or UNSET, each.create_index, each.modify_index)
        )
    return encode_json(converted)


def names_json(records: Sequence[KeyValue]) -> bytes:
    """Encodes the names of the records as a JSON list."""
    try:
        return encode_json([record.key.decode() for record in records])
    except UnicodeDecodeError:
        return join_list([key_name(record.key) for record in records])


def list_body(records: Sequence[bytes]) -> bytes:
    """Returns the body of a response with these records."""
    return join_list(records) if records else b""


def list_response(body: bytes, pretty: bool, headers: Sequence[Header]) -> HttpResponse:
    """Returns the response with a list, or a 404 if ``body`` is empty."""
    if not body:
        return HttpResponse(404, (VARY, *headers))
    return json_response(indent_json(body) if pretty else body, headers=headers)


def raw_body(record: KeyValue) -> bytes:
    """Returns the value, preceded by a line with the metadata for the headers. Without that line, a blocking query would miss a change that
    leaves the value equal."""
    return b"%d %d %d %b\n%b" % (record.modify_index, record.flags, record.lock_index, record.session.encode(), record.value)


def raw_response(body: bytes, _pretty: bool, headers: Sequence[Header]) -> HttpResponse:
    """Returns the response with the raw value, or a 404 if ``body`` is empty. Consul shows flags and session only in JSON."""
    if not body:
        return HttpResponse(404, (VARY, *headers))
    metadata, _, value = body.partition(b"\n")
    _, flags, lock_index, session = metadata.split(b" ", 3)
    locked = ((b"X-Rostra-Session", session),) if session else ()
    return HttpResponse(200, (*RAW, *headers, (b"X-Rostra-Flags", flags), (b"X-Rostra-Lock-Index", lock_index), *locked), value)
