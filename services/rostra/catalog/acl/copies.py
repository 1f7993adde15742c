"""Computes the commands with which a secondary datacenter replicates the primary's policies, roles and tokens. No I/O.

A *copy* is a replicated record, and has the primary's name in ``origin``. Records that were created locally are never removed, unless a
copy has the same ID, name or secret.
"""

from collections.abc import Iterable, Iterator, Mapping, Set
from typing import Final

from msgspec.structs import replace

from rostra.catalog.store.access_tables import AccessTables, access_key, kind_of
from rostra.common.model.access import ANONYMOUS_TOKEN, MANAGEMENT_POLICY, AccessKind, Copied, RemoveAccess, SetAccess
from rostra.errors import Conflict

REPLICATED_KINDS: Final = (AccessKind.POLICY, AccessKind.ROLE, AccessKind.TOKEN)
"""The replicated kinds, in the order in which they are written. Each may refer to the earlier ones."""
BUILT_IN: Final = frozenset({MANAGEMENT_POLICY, ANONYMOUS_TOKEN})
"""The IDs of the built-in records. The read-only policy has the same ID as the anonymous token."""


def to_write(tables: AccessTables, received: Iterable[Copied], primary: str) -> Iterator[SetAccess]:
    """Yields the commands that store the received records that are new or changed."""
    for record in received:
        old = tables.find(kind_of(record), access_key(record))
        copy = replace(record, create_index=0, modify_index=0, origin=primary)
        if old is None or replace(old, create_index=0, modify_index=0) != copy:
            yield SetAccess(copy, create=old is None)


def to_remove(tables: AccessTables, removed: Iterable[tuple[AccessKind, str]]) -> Iterator[RemoveAccess]:
    """Yields the commands that remove these records, if they are copies."""
    for kind, key in removed:
        old = tables.by_kind[kind].get(key)
        if old is not None and old.origin and key not in BUILT_IN:
            yield RemoveAccess(kind, key)


def missing(tables: AccessTables, received: Mapping[AccessKind, Set[str]], *, tokens: bool) -> list[tuple[AccessKind, str]]:
    """Returns the local records that the primary datacenter does not have. ``received`` has the keys of all its records.

    Raises ``Conflict`` if even the built-in records are missing, because such a response must not remove anything.
    """
    if MANAGEMENT_POLICY not in received[AccessKind.POLICY] or (tokens and ANONYMOUS_TOKEN not in received[AccessKind.TOKEN]):
        raise Conflict("the primary datacenter sent no built-in records: its ACL system is not initialized")
    return [(kind, key) for kind in REPLICATED_KINDS for key, _ in tables.by_kind[kind].items() if key not in received[kind]]
