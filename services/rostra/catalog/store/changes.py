"""The latest changes that this server applied, for the web console and ``rostra changes``. An *effect* is one such change: a node or
instance that is registered or removed, a check that changes its state, or a key that is written or deleted. Pure.

They are not part of the replicated state: each server has its own list, and nothing depends on it. After a restart, the server replays the
log since the last snapshot, which rebuilds the changes since then with their original times. The list starts empty when the server loads a
snapshot, or when the catalog is restored from a backup.

Keys have a separate ring buffer, because applications may write them constantly, which would push out last night's failure.
"""

from collections import deque
from collections.abc import Mapping, Sequence
from itertools import takewhile
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from rostra.catalog.store.effects import FIELDS_PER_MOVE, Effect, without_removed_checks
from rostra.catalog.store.key_store import KeyChanges
from rostra.common.model.authors import UNKNOWN, Author

MAX_EFFECTS: Final = 20_000
"""The maximum number of retained changes of nodes, instances and checks."""
MAX_MOVE_FIELDS: Final = 200_000 * FIELDS_PER_MOVE
"""Limits the retained state changes of instances ("moves"), because one failing node can have thousands of instances. Each move has several
fields."""
MAX_KEYS: Final = 10_000
"""The maximum number of retained changes of keys."""
MAX_TERM_CHANGES: Final = 1000
MAX_KEY_BYTES: Final = 1024
"""Changes of longer keys are not retained, because a key can be a megabyte long."""


class KeyEffect(Struct, frozen=True, gc=False):
    """A write or deletion of a key. ``removed`` is the number of deleted keys. With ``is_prefix``, all keys that start with ``key`` were
    deleted."""

    key: bytes
    index: int
    time_ns: int
    author: Author
    removed: int = 0
    is_prefix: bool = False
    locked: bool = False
    """Whether it gave the lock to a session."""
    released: bool = False
    """Whether it took the lock from a session, and no session holds it now."""


class Restore(Struct, frozen=True):
    """The log entry at which a backup replaced the catalog."""

    index: int
    time_ns: int
    author: Author


class TermChange(Struct, frozen=True, gc=False):
    """The end of ``term``, with the dates of its last log entry and of the next leader's first entry."""

    term: int
    last_ns: int
    next_ns: int


class Changes:
    """The latest changes, the oldest first.

    ``effects`` has every change of nodes, instances and checks after the time ``before_ns``, and ``keys`` every change of keys after
    ``keys_before_ns``. Both are wall-clock times; 0 means that nothing has been dropped.
    """

    def __init__(self, before_ns: int = 0) -> None:
        self.restore: Restore | None = None
        """The restore with which the list starts, if any."""
        self.effects: deque[Effect] = deque()
        self.keys: deque[KeyEffect] = deque()
        self.term_changes: deque[TermChange] = deque(maxlen=MAX_TERM_CHANGES)
        self.before_ns = self.keys_before_ns = before_ns
        self._move_fields = 0
        """The total length of ``flat_moves`` in ``effects``."""

    @property
    def last_index(self) -> int:
        """Returns the log index of the last change, or 0 if there is none."""
        return max([ring[-1].index for ring in (self.effects, self.keys) if ring], default=0)

    def after(self, restore: Restore) -> Changes:
        """Returns a new, empty list that starts with a restore."""
        changes = Changes(restore.time_ns)
        changes.restore = restore
        return changes

    def record_author(self, author: Author) -> None:
        """Attributes the change of a check that ``author.ordered`` refers to, if any, to this author. An agent made that change at the
        author's request."""
        if (ordered := author.ordered) is not None:
            for effect in self.of_check(ordered.node, ordered.check_id, ordered.index):
                if effect.index == ordered.index:
                    effect.author = author

    def of_check(self, node: str, check_id: str, from_index: int) -> list[Effect]:
        """Returns the changes of a check at or after a log index, the newest first."""
        latest = takewhile(lambda effect: effect.index >= from_index, reversed(self.effects))
        return [effect for effect in latest if effect.check_id == check_id and effect.node == node]

    def add(self, index: int, time_ns: int, effects: Sequence[Effect], author: Author = UNKNOWN) -> None:
        """Adds the effects of a log entry."""
        if len(effects) > 1:
            effects = without_removed_checks(effects)
        ring = self.effects
        for effect in effects:
            effect.index = index
            effect.time_ns = time_ns
            effect.author = author
            ring.append(effect)
            if effect.flat_moves:
                self._move_fields += len(effect.flat_moves)
        while len(ring) > MAX_EFFECTS or self._move_fields > MAX_MOVE_FIELDS:
            oldest = ring.popleft()
            self._move_fields -= len(oldest.flat_moves)
            self.before_ns = oldest.time_ns

    def add_keys(self, index: int, time_ns: int, changes: KeyChanges, author: Author = UNKNOWN) -> None:
        """Adds the changes that a log entry made to keys."""
        ring = self.keys
        for key, (old, new) in changes.records.items():
            if old is new or len(key) > MAX_KEY_BYTES:
                continue
            old_holder, new_holder = "" if old is None else old.session, "" if new is None else new.session
            removed = 1 if new is None else 0
            if old_holder == new_holder:
                ring.append(KeyEffect(key, index, time_ns, author, removed))
            else:
                ring.append(KeyEffect(key, index, time_ns, author, removed, locked=bool(new_holder), released=not new_holder))
        if changes.removed:
            for prefix, records in changes.removed:
                if len(prefix) <= MAX_KEY_BYTES:
                    ring.append(KeyEffect(prefix, index, time_ns, author, len(records), is_prefix=True))
        while len(ring) > MAX_KEYS:
            self.keys_before_ns = ring.popleft().time_ns

    def clamp_times(self, date_ns: int) -> None:
        """Lowers all later times to ``date_ns``, after a clock was set back. This keeps the changes in chronological order."""
        self.before_ns, self.keys_before_ns = min(self.before_ns, date_ns), min(self.keys_before_ns, date_ns)
        for effect in takewhile(lambda effect: effect.time_ns > date_ns, reversed(self.effects)):
            effect.time_ns = date_ns
        later = []
        while self.keys and self.keys[-1].time_ns > date_ns:
            later.append(replace(self.keys.pop(), time_ns=date_ns))
        self.keys.extend(reversed(later))

    def locked_since(self) -> Mapping[bytes, int]:
        """Returns when each key was last locked, in nanoseconds since 1970. A locked key that is missing was locked before the oldest
        retained change."""
        return {effect.key: effect.time_ns for effect in self.keys if effect.locked}
