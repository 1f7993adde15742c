"""The latest changes that this server applied, for the web console and ``rostra changes``.

They are beside the replicated state, not in it: each server has its own, and nothing depends on them. After a restart, the server applies
the log since the last snapshot again, so the changes since then are there again with their times. A server that loads a snapshot, or whose
catalog is restored from a backup, begins anew. Pure.

Keys have a ring of their own, because programs may write them all the time, and would push out the failure of last night.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping, Sequence
from itertools import takewhile
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from rostra.catalog.store.effects import PARTS_OF_MOVE, Effect, without_removed_checks
from rostra.catalog.store.key_store import KeyChanges
from rostra.common.model.authors import UNKNOWN, Author

MAX_EFFECTS: Final = 20_000
"""Changes of nodes, instances and checks that are kept."""
MAX_PARTS: Final = 200_000 * PARTS_OF_MOVE
"""Changes of the state of an instance that are kept, because a node that fails can have thousands of instances. Each has some parts."""
MAX_KEYS: Final = 10_000
"""Changes of keys that are kept."""
MAX_KEY_BYTES: Final = 1024
"""Changes of longer keys are not kept: a key can have a megabyte."""


class KeyEffect(Struct, frozen=True, gc=False):
    """A write or removal of a key. ``removed``: the number of keys that it removed; with ``is_prefix``, all that begin with ``key``."""

    key: bytes
    index: int
    time_ns: int
    author: Author
    removed: int = 0
    is_prefix: bool = False
    locked: bool = False
    """Whether it gave the lock to a session."""
    released: bool = False
    """Whether it took the lock from a session, and nobody has it now."""


class Restore(Struct, frozen=True):
    """The log entry at which a backup replaced the catalog."""

    index: int
    time_ns: int
    author: Author


class Changes:
    """The latest changes, the oldest first. All after ``before_ns`` are in ``effects``, and all after ``keys_before_ns`` are in ``keys``.
    These are dates; 0: since it began. ``has_authors``: the log is known to take the authors of commands. ``restore`` is the
    one with which they begin, if any."""

    def __init__(self, before_ns: int = 0) -> None:
        self.restore: Restore | None = None
        self.effects: deque[Effect] = deque()
        self.keys: deque[KeyEffect] = deque()
        self.before_ns = self.keys_before_ns = before_ns
        self.has_authors = False
        self._parts = 0

    @property
    def last_index(self) -> int:
        """The log index of the last change; 0: there is none."""
        return max([ring[-1].index for ring in (self.effects, self.keys) if ring], default=0)

    def after(self, restore: Restore) -> Changes:
        """The empty list that begins with a restore."""
        changes = Changes(restore.time_ns)
        changes.restore, changes.has_authors = restore, self.has_authors
        return changes

    def note_author(self, author: Author) -> None:
        """Notes the author of a log entry. It may have ordered an earlier change."""
        self.has_authors = True
        if (ordered := author.ordered) is not None:
            for effect in self.of_check(ordered.node, ordered.check_id, ordered.index):
                if effect.index == ordered.index:
                    effect.author = author

    def of_check(self, node: str, check_id: str, from_index: int) -> list[Effect]:
        """The changes of a check from a log index on, the newest first."""
        latest = takewhile(lambda effect: effect.index >= from_index, reversed(self.effects))
        return [effect for effect in latest if effect.check_id == check_id and effect.node == node]

    def add(self, index: int, time_ns: int, effects: Sequence[Effect], author: Author = UNKNOWN) -> None:
        """Adds the effects of a log entry."""
        if len(effects) > 1:
            effects = without_removed_checks(effects)
        kept = self.effects
        for effect in effects:
            effect.index = index
            effect.time_ns = time_ns
            effect.author = author
            kept.append(effect)
            if effect.joined_moves:
                self._parts += len(effect.joined_moves)
        while len(kept) > MAX_EFFECTS or self._parts > MAX_PARTS:
            oldest = kept.popleft()
            self._parts -= len(oldest.joined_moves)
            self.before_ns = oldest.time_ns

    def add_keys(self, index: int, time_ns: int, changes: KeyChanges, author: Author = UNKNOWN) -> None:
        """Adds the changes of keys by a log entry."""
        kept = self.keys
        for key, (old, new) in changes.records.items():
            if old is new or len(key) > MAX_KEY_BYTES:
                continue
            held, holds = "" if old is None else old.session, "" if new is None else new.session
            removed = 1 if new is None else 0
            if held == holds:
                kept.append(KeyEffect(key, index, time_ns, author, removed))
            else:
                kept.append(KeyEffect(key, index, time_ns, author, removed, locked=bool(holds), released=not holds))
        if changes.removed:
            for prefix, records in changes.removed:
                if len(prefix) <= MAX_KEY_BYTES:
                    kept.append(KeyEffect(prefix, index, time_ns, author, len(records), is_prefix=True))
        while len(kept) > MAX_KEYS:
            self.keys_before_ns = kept.popleft().time_ns

    def end_at(self, date_ns: int) -> None:
        """Gives this date to the changes with a later one, after a clock was set back. So the changes stay in the order of their dates."""
        self.before_ns, self.keys_before_ns = min(self.before_ns, date_ns), min(self.keys_before_ns, date_ns)
        for effect in takewhile(lambda effect: effect.time_ns > date_ns, reversed(self.effects)):
            effect.time_ns = date_ns
        later = []
        while self.keys and self.keys[-1].time_ns > date_ns:
            later.append(replace(self.keys.pop(), time_ns=date_ns))
        self.keys.extend(reversed(later))

    def locked_since(self) -> Mapping[bytes, int]:
        """When each key was last locked, in nanoseconds since 1970. A key that is locked but not in it was locked before."""
        return {effect.key: effect.time_ns for effect in self.keys if effect.locked}
