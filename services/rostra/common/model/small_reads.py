"""The interface through which the gateway reads small results, such as one key or one service, directly from a catalog in the same process
(docs/architecture.md, "A read")."""

from collections.abc import Sequence
from typing import Protocol

from msgspec import Struct

from rostra.common.model.consistency import Consistency, Contact
from rostra.common.model.key_responses import FoundKey, FoundKeys, KeyPrefix
from rostra.common.model.topics import Entry, Topic

type ReadTarget = bytes | KeyPrefix | Topic
"""What to read: a key, the keys with a prefix, or the topic of a service or node, with its name in lower case."""


class FoundEntries(Struct, frozen=True):
    """The entries of a service or node that a token may see."""

    index: int
    """The log index of the topic's last change."""
    entries: tuple[Entry, ...]
    """The entries, sorted by key."""
    hides: bool
    """Whether the topic has entries that the token may not see."""


type Found = FoundKey | FoundEntries


class InProcessReads(Protocol):
    """Direct reads from the catalog in the same process."""

    def fresh_now(self, consistency: Consistency) -> Contact | None:
        """Returns how fresh the state is, if it is fresh enough for the reads that have arrived so far. Returns None if they have to
        wait."""
        ...

    def select(self, wanted: ReadTarget, secret: str) -> Found | None:
        """Reads the current state with the permissions of a token. Returns None if the result is large, if the token is not known yet, or
        if it may not read the key or the whole list."""
        ...

    async def find(
        self, wanted: Sequence[bytes | KeyPrefix], tokens: Sequence[str], consistency: Consistency, timeout_s: float | None
    ) -> FoundKeys:
        """Waits until the state is fresh enough, and reads each key or list with its own token. Raises ``NoLeader`` after the timeout."""
        ...
