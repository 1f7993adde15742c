"""A view: this process's copy of a topic. It has the entries in order of key, and caches what readers render from them.

A view never goes back in time: it drops a snapshot or delta that is older than its own state, unless it is of another ``history``.
After a change, only the changed entries are rendered again: ``fragments`` caches the result for each entry until that entry changes.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Hashable, Iterable, Sequence
from functools import cached_property
from typing import Any, Final, TypeVar, cast

from sortedcontainers import SortedDict

from rostra.common.model.topics import Entry, Topic, Value

MAX_MEMOS: Final = 256
"""Maximum number of results that ``memo`` caches for a view. When it is reached, all are dropped."""

T = TypeVar("T")

_LOADS: Final = itertools.count(1)


class View:
    """One topic. ``index`` is the log index of its last change, deletions included. ``history`` names the log that the index belongs to;
    empty: the view has no snapshot. ``loads`` gets a higher number with each snapshot; the number is unique among all views of the process.
    ``hides``: it has entries that the token of its readers may not see."""

    def __init__(self, topic: Topic) -> None:
        self.topic = topic
        self.index = 0
        self.history = ""
        self.loads = 0
        self.hides = False
        self._entries: SortedDict[str, Entry] = SortedDict()
        self._values: list[Value] | None = None
        self._memos: dict[Hashable, object] = {}
        self._fragments: dict[Callable[[Entry], object], dict[str, tuple[Entry, object]]] = {}
        self._listeners: set[Callable[[], None]] = set()

    def __len__(self) -> int:
        return len(self._entries)

    def __contains__(self, key: str) -> bool:
        return key in self._entries

    def get(self, key: str) -> Entry | None:
        """Returns the entry with that key, or None."""
        return cast("Entry | None", self._entries.get(key))

    def entries(self) -> Iterable[Entry]:
        """Returns the entries in order of key. Do not keep the result across an await."""
        return cast("Iterable[Entry]", self._entries.values())

    def values(self) -> Sequence[Value]:
        """Returns the values of the entries in order of key. It is the same list until the view changes."""
        if self._values is None:
            self._values = [entry.value for entry in self.entries() if entry.value is not None]
        return self._values

    def frozen(self) -> FrozenView:
        """Returns a copy of the current state, which can be read in slices while this view changes."""
        return FrozenView(self, self._entries)

    def rendered(self, render: Callable[[Entry], T]) -> Iterable[tuple[Entry, T]]:
        """Returns every entry with its fragment."""
        return zip(self.entries(), self.fragments(render), strict=True)

    def fragments(self, render: Callable[[Entry], T]) -> list[T]:
        """Returns ``render(entry)`` for every entry in order of key. ``render`` is called again only for entries that changed.

        ``render`` is the cache key: pass a function that lasts, such as one of a module, not one that is created for the call.
        """
        known = self._known_fragments(render)
        fragments: list[T] = []
        for entry in self.entries():
            held = known.get(entry.key)
            if held is None or held[0] is not entry:
                held = known[entry.key] = (entry, render(entry))
            fragments.append(cast("T", held[1]))
        return fragments

    def fragment(self, entry: Entry, render: Callable[[Entry], T]) -> T:
        """Returns ``render(entry)`` for one entry of the view, cached as by ``fragments``."""
        known = self._known_fragments(render)
        held = known.get(entry.key)
        if held is None or held[0] is not entry:
            held = known[entry.key] = (entry, render(entry))
        return cast("T", held[1])

    def missing(self, render: Callable[[Entry], object]) -> int:
        """Returns how many entries ``fragments`` would have to render."""
        return len(self) - len(self._known_fragments(render))

    def _known_fragments(self, render: Callable[[Entry], object]) -> dict[str, tuple[Entry, object]]:
        return self._fragments.setdefault(render, {})

    def memo(self, key: Hashable, make: Callable[[], T]) -> T:
        """Returns the result of ``make``, cached under ``key`` until the view changes."""
        found: Any = self._memos.get(key)
        if found is None:
            if len(self._memos) >= MAX_MEMOS:
                self._memos.clear()
            found = self._memos[key] = make()
        return cast("T", found)

    def listen(self, listener: Callable[[], None]) -> Callable[[], None]:
        """Calls ``listener`` after each change. The listener must not block or change the view. Returns a function that removes it."""
        self._listeners.add(listener)
        return lambda: self._listeners.discard(listener)

    def load(self, history: str, index: int, entries: Iterable[Entry]) -> bool:
        """Replaces the entries by a snapshot. Returns False, and drops the snapshot, if it is older than the view."""
        if history == self.history and index < self.index:
            return False
        self.history, self.index, self.loads = history, index, next(_LOADS)
        self._entries = SortedDict((entry.key, entry) for entry in entries)
        for known in self._fragments.values():
            known.clear()
        self._changed()
        return True

    def apply(self, index: int, entries: Iterable[Entry]) -> bool:
        """Applies a delta: an entry without value is deleted, any other is inserted or replaced. Returns False, and drops the delta, if it
        is not newer than the view."""
        if index <= self.index:
            return False
        self.index = index
        for entry in entries:
            if entry.value is None:
                self._entries.pop(entry.key, None)
                for known in self._fragments.values():
                    known.pop(entry.key, None)
            else:
                self._entries[entry.key] = entry
        self._changed()
        return True

    def drop(self) -> None:
        """Forgets everything, because the readers may no longer see it."""
        self.index, self.history = 0, ""
        self._entries = SortedDict()
        self._fragments.clear()
        self._changed()

    def _changed(self) -> None:
        self._values = None
        self._memos.clear()
        for listener in tuple(self._listeners):
            listener()


class FrozenView(View):
    """A past state of a view. The live view caches the rendered fragments of entries that it still has."""

    def __init__(self, live: View, entries: SortedDict[str, Entry]) -> None:
        super().__init__(live.topic)
        self.index, self.history, self.loads, self.hides = live.index, live.history, live.loads, live.hides
        self._live = live
        self._in_order: Sequence[Entry] = list(map(entries.__getitem__, entries))

    def __len__(self) -> int:
        return len(self._in_order)

    def __contains__(self, key: str) -> bool:
        return key in self._by_key

    def get(self, key: str) -> Entry | None:
        return self._by_key.get(key)

    def entries(self) -> Iterable[Entry]:
        return self._in_order

    def fragments(self, render: Callable[[Entry], T]) -> list[T]:
        return [fragment for _, fragment in self.rendered(render)]

    def rendered(self, render: Callable[[Entry], T]) -> Iterable[tuple[Entry, T]]:
        """Renders one entry at a time, when the caller takes it."""
        known = self._live._known_fragments(render)
        for entry in self._in_order:
            held = known.get(entry.key)
            if held is None or held[0] is not entry:
                held = (entry, render(entry))
                if self._live.get(entry.key) is entry:
                    known[entry.key] = held
            yield entry, cast("T", held[1])

    @cached_property
    def _by_key(self) -> dict[str, Entry]:
        return {entry.key: entry for entry in self._in_order}
