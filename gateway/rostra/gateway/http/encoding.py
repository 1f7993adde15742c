"""Encodes JSON as Consul does: sorted map keys, Go's escapes, and for ``?pretty`` four spaces and a final line end."""

from collections.abc import Sequence
from typing import Final

import msgspec

_ENCODER: Final = msgspec.json.Encoder(order="deterministic", enc_hook=dict)  # the hook gets read-only mappings


def encode_json(value: object) -> bytes:
    """Encodes ``value`` on one line. Like Go, this escapes ``<``, ``>``, ``&`` and the two Unicode line separators. They occur only in
    strings, so the encoded bytes can be replaced."""
    encoded = _ENCODER.encode(value).replace(b"<", b"\\u003c").replace(b">", b"\\u003e").replace(b"&", b"\\u0026")
    return encoded if encoded.isascii() else encoded.replace(b"\xe2\x80\xa8", b"\\u2028").replace(b"\xe2\x80\xa9", b"\\u2029")


def indent_json(encoded: bytes) -> bytes:
    """Indents JSON for ``?pretty`` (https://developer.hashicorp.com/consul/api-docs/api-structure#formatted-json-output)."""
    return msgspec.json.format(encoded, indent=4) + b"\n"


def join_list(fragments: Sequence[bytes]) -> bytes:
    """Joins encoded items into a JSON list. The brackets are added before the join, because copying a long list takes several times as long
    as joining it."""
    if not fragments:
        return b"[]"
    whole = list(fragments)
    whole[0] = b"[" + whole[0]
    whole[-1] += b"]"
    return b",".join(whole)
