"""Encodes records as *fragments*: items of repeated field 1 of a protobuf response. Concatenated with the other encoded fields, they form
the response, so a record is encoded only once.

https://protobuf.dev/programming-guides/encoding/
"""

from typing import Final

from google.protobuf.message import Message

FIRST_FIELD: Final = 0x0A
"""The tag of a length-delimited field 1: the list of a response, and ``TopicEntry.key``."""
ENTRY_INDEX: Final = 0x10
"""The tag of ``TopicEntry.index``."""
CONTINUATION_BIT: Final = 0x80
"""The bit that is set in all bytes of a varint except the last."""


def fragment_of(message: Message) -> bytes:
    """Encodes one record of a list."""
    data = message.SerializeToString()
    head, length = [FIRST_FIELD], len(data)
    while length >= CONTINUATION_BIT:
        head.append(length % CONTINUATION_BIT | CONTINUATION_BIT)
        length >>= 7
    head.append(length)
    return bytes(head) + data


def fragment_in_entry(data: bytes) -> bytes:
    """Returns the fragment of the value of a ``TopicEntry``, without encoding it again. ``data`` is the entry with its tag and length."""
    _, offset = _varint(data, 1)
    if data[offset] == FIRST_FIELD:
        length, offset = _varint(data, offset + 1)
        offset += length
    if data[offset] == ENTRY_INDEX:
        _, offset = _varint(data, offset + 1)
    return b"%c%b" % (FIRST_FIELD, data[offset + 1 :])


def _varint(data: bytes, offset: int) -> tuple[int, int]:
    """Returns the number at ``offset``, and the offset after it."""
    number = shift = 0
    while (byte := data[offset]) >= CONTINUATION_BIT:
        number |= (byte - CONTINUATION_BIT) << shift
        shift += 7
        offset += 1
    return number | byte << shift, offset + 1
