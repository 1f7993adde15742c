"""The requests and responses with which the hub and the gateway read keys from the catalog."""

from collections.abc import AsyncGenerator, Sequence

from msgspec import Struct

from rostra.common.model.consistency import Contact
from rostra.common.model.keys import KeyValue


class KeyPrefix(Struct, frozen=True, gc=False):
    """A request for all keys with a prefix. With ``names_only``, values are omitted, and each name is cut after the first ``separator``
    that follows the prefix."""

    prefix: bytes
    names_only: bool = False
    separator: bytes = b""


class FoundKey(Struct, frozen=True, gc=False):
    """The result for one key. ``record`` is None if the key does not exist. ``index`` is the log index of its last change or deletion, and
    at least 1. The result for a ``KeyPrefix`` has its keys in ``listed`` instead."""

    record: KeyValue | None
    index: int
    listed: Sequence[KeyValue] = ()


class FoundKeys(Struct, frozen=True):
    """The results for the first keys of a request, in order. The caller must request any remaining keys again. ``contact`` says how fresh
    the results are.

    A result can be None only if each key had its own token. That key must then be read in a separate request with its token.
    """

    keys: Sequence[FoundKey | None]
    contact: Contact


class ListedKeys(Struct, frozen=True):
    """A consistent list of the keys with a prefix, streamed in parts. ``index`` is that of the last change below the prefix, including
    deletions. The caller must read ``parts`` to the end, or close it."""

    index: int
    contact: Contact
    parts: AsyncGenerator[Sequence[KeyValue]]
    may_hide: bool = False
    """Whether the token lacks the permission to read some keys with the prefix. Only the catalog's own lists set it."""
