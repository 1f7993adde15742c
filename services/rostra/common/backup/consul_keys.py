"""Reads many keys of Consul's state in one step, because most records are small keys without a lock. Pure.

It stops at any other record, and judges none: ``consul_state`` reads that one, and reports what is wrong with it.
"""

from __future__ import annotations

from contextlib import suppress
from operator import itemgetter
from typing import Final, NamedTuple

import msgpack

from rostra.common.model.keys import KeyValue

KEY_TYPE: Final = 2
"""The byte before a key."""
RUN_BYTES: Final = 32 * 1024
"""Most bytes of the state in one run."""

_NAMES: Final = (b"Key", b"Value", b"Flags", b"Session", b"LockIndex", b"CreateIndex", b"ModifyIndex")
_values_of: Final = itemgetter(*_NAMES)


class KeyRun(NamedTuple):
    """Keys that follow each other in the state, and the size of each there."""

    keys: list[KeyValue]
    sizes: list[int]


def leading_keys(state: bytearray) -> KeyRun:
    """The unlocked keys at the start of ``state`` that have exactly the usual fields, with the usual types. There may be none."""
    keys: list[KeyValue] = []
    sizes: list[int] = []
    unpacker = msgpack.Unpacker(raw=True, max_buffer_size=RUN_BYTES, max_array_len=0, max_map_len=len(_NAMES))
    unpacker.feed(state[:RUN_BYTES])
    start = 0
    with suppress(ValueError, TypeError, KeyError):
        for _, fields in zip(unpacker, unpacker, strict=False):  # the byte of the type is also a value of msgpack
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
