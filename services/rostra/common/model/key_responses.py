"""Questions about keys, and their responses."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Sequence

from msgspec import Struct

from rostra.common.model.consistency import Contact
from rostra.common.model.keys import KeyValue


class KeyPrefix(Struct, frozen=True, gc=False):
    """Asks for all keys with a prefix. ``names_only``: without values, and each up to the first separator behind the prefix."""

    prefix: bytes
    names_only: bool = False
    separator: bytes = b""


class FoundKey(Struct, frozen=True, gc=False):
    """A key, or None if it does not exist. ``index`` is the log index of its last change, deletion included; at least 1. The
    response to a ``KeyPrefix`` has its keys in ``listed`` instead."""

    record: KeyValue | None
    index: int
    listed: Sequence[KeyValue] = ()


class FoundKeys(Struct, frozen=True):
    """The first keys of a request, in order. Ask again for the others. ``contact`` says how fresh they are. None in place of a key,
    only if each had a token of its own: ask for it in a request that acts for that token."""

    keys: Sequence[FoundKey | None]
    contact: Contact


class ListedKeys(Struct, frozen=True):
    """Keys with a prefix, all of one moment, in parts. ``index`` is that of the last change below the prefix, deletions included. Read
    ``parts`` to the end, or close it."""

    index: int
    contact: Contact
    parts: AsyncGenerator[Sequence[KeyValue], None]
    may_hide: bool = False
    """Whether the token may not read all keys with the prefix. Only the catalog's own lists set it."""
