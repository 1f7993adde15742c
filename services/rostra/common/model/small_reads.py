"""What a small read asks the catalog for, and what the catalog selects (docs/architecture.md, "A read")."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol, TypeAlias

from msgspec import Struct

from rostra.common.model.consistency import Consistency, Contact
from rostra.common.model.key_responses import FoundKey, FoundKeys, KeyPrefix
from rostra.common.model.topics import Entry, Topic

Wanted: TypeAlias = bytes | KeyPrefix | Topic
"""A key, a list of keys, or a service or node by its name in lower case."""


class FoundEntries(Struct, frozen=True):
    """What a token may see of a service or node."""

    index: int
    """The log index of its last change."""
    entries: tuple[Entry, ...]
    """In order of key."""
    hides: bool
    """Whether it has entries that the token may not see."""


Found: TypeAlias = FoundKey | FoundEntries


class NearReads(Protocol):
    """The catalog of this process, which answers with its own records."""

    def fresh_now(self, consistency: Consistency) -> Contact | None:
        """How fresh the state is, if it is fresh enough for reads that have arrived; None if they have to wait."""
        ...

    def select(self, wanted: Wanted, secret: str) -> Found | None:
        """Reads the present state with the permissions of a token. Returns None if the result is large, if the token is not known yet, or
        if it may not read the key or the whole list."""
        ...

    async def find(
        self, wanted: Sequence[bytes | KeyPrefix], tokens: Sequence[str], consistency: Consistency, timeout_s: float | None
    ) -> FoundKeys:
        """Waits until the state is fresh enough, and selects each key or list for its own token. Raises ``NoLeader`` after the time."""
        ...
