"""The fast path for reading a Consul snapshot: decodes a run of consecutive KV records in one step, because most records are small keys
without a lock. No I/O.

It stops at any other record, without validating it. ``consul_state`` reads that record, and reports what is wrong with it.
"""

from contextlib import suppress
from operator import itemgetter
from typing import Final, NamedTuple

import msgpack

from rostra.common.model.keys import KeyValue

KEY_TYPE: Final = 2
"""The type byte that precedes a KV record."""
RUN_BYTES: Final = 32 * 1024
"""The maximum number of bytes that one run covers."""

_NAMES: Final = (b"Key", b"Value", b"Flags", b"Session", b"LockIndex", b"CreateIndex", b"ModifyIndex")
_values_of: Final = itemgetter(*_NAMES)


class KeyRun(NamedTuple):
    """Consecutive keys from the snapshot, and the encoded size of each."""

    keys: list[KeyValue]
    sizes: list[int]


def leading_keys(state: bytearray) -> KeyRun:
    """Returns the unlocked keys at the start of ``state`` that have exactly the usual fields and types. The result may be empty."""
    keys: list[KeyValue] = []
    sizes: list[int] = []
    unpacker = msgpack.Unpacker(raw=True, max_buffer_size=RUN_BYTES, max_array_len=0, max_map_len=len(_NAMES))
    unpacker.feed(state[:RUN_BYTES])
    start = 0
    with suppress(ValueError, TypeError, KeyError):
        for _, fields in zip(unpacker, unpacker, strict=False):  # the type byte is also a valid msgpack value
            key, value, flags, session, lock_index, created, modified = _values_of(fields)
            if value is None:
                value = b""
            has_types = type(key) is type(value) is bytes and type(flags) is type(lock_index) is type(created) is type(modified) is int
            if state[start] != KEY_TYPE or session != b"" or not has_types:
                break
            end = unpacker.tell()
            keys.append(KeyValue(key, value, flags, "", lock_index, created, modified))
            sizes.append(end - start)
            start = end
    return KeyRun(keys, sizes)
