"""The entries of a service as MessagePack, for the answers to questions (docs/design/views.md#first-questions).

Converting records to protobuf and back is the largest cost of a question; msgspec needs a tenth of that time. The bytes follow the classes
of this version, so they are no contract: they are used only between processes with the same ``LAYOUT``.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from msgspec import DecodeError, Struct, msgpack

from rostra.common.model.catalog import ServiceInstance
from rostra.common.model.topics import Entry
from rostra.errors import Unavailable

LAYOUT: Final = 1
"""Raise it when a field or type of these classes changes. Never 0: that is what an older client says."""


class InstanceEntry(Struct, frozen=True, gc=False):
    key: str
    index: int
    value: ServiceInstance


_encode: Final = msgpack.Encoder(enc_hook=dict).encode  # the hook gets read-only mappings
_decode: Final = msgpack.Decoder(list[InstanceEntry]).decode


def pack(entries: Sequence[Entry]) -> bytes:
    return _encode(entries)


def unpack(data: bytes) -> tuple[Entry, ...]:
    """Raises ``Unavailable`` if the bytes are not from ``pack``."""
    try:
        return tuple([Entry(each.key, each.index, each.value) for each in _decode(data)])
    except (DecodeError, UnicodeDecodeError):
        raise Unavailable("the server sent instances that cannot be decoded") from None
