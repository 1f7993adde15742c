"""A view: this process's copy of one topic (a watchable part of the catalog). It keeps the entries sorted by key, and caches what readers
render from them.

A view never goes back in time: it drops a snapshot or delta that is older than its own state. The exception is a snapshot of another
``history``. That is the name of the log that the data comes from; it changes with a rollback or rebuild of the cluster.

A *fragment* is the rendered form of one entry, such as its JSON. ``fragments`` caches each one until its entry changes, so only changed
entries are rendered again. A *memo* is any other result that is derived from the whole view, and cached until the view changes.

Views for tokens that see the same entries share their content. The content is copied before a change that does not apply to all of them, so
a view never has an entry that was not sent for it.
"""

import itertools
from bisect import bisect_left, insort
from collections.abc import Callable, Hashable, Iterable, Sequence
from functools import cached_property
from typing import Any, ClassVar, Final, cast

from rostra.common.model.topics import Entry, Topic, Value, weight

MAX_MEMOS: Final = 256
"""Maximum number of results that ``memo`` caches for a view. When it is reached, all are dropped."""

MAX_SHORT_NAME: Final = 256
"""The memory of a name up to this length is included in the fixed cost of its topic."""


SNAPSHOT_NUMBERS: Final = itertools.count(1)
"""The source of ``View.snapshot_number``."""


class _Content:
    """The entries of one or more views, and the results cached from them. ``users`` counts the views that share it, including views that no
    longer exist."""

    __slots__ = ("entries", "fragments", "in_order", "keys", "memos", "size", "users", "values")

    def __init__(self, entries: dict[str, Entry], size: int) -> None:
        self.entries = entries
        self.keys = sorted(entries)
        self.size = size
        self.users = 0
        self.in_order: list[Entry] | None = None
        self.values: list[Value] | None = None
        self.memos: dict[Hashable, Any] = {}
        self.fragments: dict[Callable[[Entry], object], dict[str, tuple[Entry, Any]]] = {}

    def copy(self) -> _Content:
        copied = _Content(self.entries.copy(), self.size)
        copied.fragments = {render: cache.copy() for render, cache in self.fragments.items()}
        return copied

    def apply(self, entries: Iterable[Entry]) -> None:
        self.in_order = self.values = None
        self.memos.clear()
        for entry in entries:
            old = self.entries.pop(entry.key, None)
            if old is not None:
                self.size -= weight(old)
            if entry.value is not None:
                self.entries[entry.key] = entry
                self.size += weight(entry)
                if old is None:
                    insort(self.keys, entry.key)
            elif old is not None:
                del self.keys[bisect_left(self.keys, entry.key)]
                for cache in self.fragments.values():
                    cache.pop(entry.key, None)


class View:
    """The entries of one topic."""

    __slots__ = ("__weakref__", "_content", "_listeners", "delta", "hides", "history", "index", "snapshot_number", "topic")

    is_full_view: ClassVar[bool] = True
    """False for a one-shot response (``rostra.views.one_shot_view``), which caches nothing."""

    def __init__(self, topic: Topic) -> None:
        self.topic = topic
        """The part of the catalog that this view copies."""
        self.index = 0
        """The log index of the last change, deletions included."""
        self.history = ""
        """The name of the log that ``index`` belongs to. Empty while the view has no snapshot."""
        self.snapshot_number = 0
        """Increases with each snapshot, and is unique among all views of the process."""
        self.hides = False
        """Whether the topic has entries that the readers' token may not see."""
        self.delta: Sequence[Entry] = ()
        """The changed entries, while the listeners are being called."""
        self._content = _Content({}, 0)
        self._content.users = 1
        self._listeners: dict[Callable[[], None], None] = {}

    def __len__(self) -> int:
        return len(self._content.entries)

    def __contains__(self, key: str) -> bool:
        return key in self._content.entries

    @property
    def size(self) -> int:
        """About how many bytes of memory the entries take. Other views may share them: see ``size_of``."""
        return self._content.size

    def get(self, key: str) -> Entry | None:
        """Returns the entry with that key, or None."""
        return self._content.entries.get(key)

    def entries(self) -> Sequence[Entry]:
        """Returns the entries in order of key. It is the same list until the view changes."""
        content = self._content
        if content.in_order is None:
            content.in_order = list(map(content.entries.__getitem__, content.keys))
        return content.in_order

    def values(self) -> Sequence[Value]:
        """Returns the values of the entries in order of key. It is the same list until the view changes."""
        content = self._content
        if content.values is None:
            content.values = [entry.value for entry in self.entries() if entry.value is not None]
        return content.values

    def frozen(self) -> View:
        """Returns a copy of the current state, which can be read in slices while this view changes."""
        return FrozenView(self)

    def rendered[T](self, render: Callable[[Entry], T]) -> Iterable[tuple[Entry, T]]:
        """Returns every entry with its fragment."""
        return zip(self.entries(), self.fragments(render), strict=True)

    def fragments[T](self, render: Callable[[Entry], T]) -> list[T]:
        """Returns ``render(entry)`` for every entry in order of key. ``render`` is called again only for entries that changed.

        ``render`` is the cache key: pass a long-lived function, such as a module-level one, not one that is created for the call.
        """
        cache = self._fragment_cache(render)
        fragments: list[T] = []
        for entry in self.entries():
            cached = cache.get(entry.key)
            if cached is None or cached[0] is not entry:
                cached = cache[entry.key] = (entry, render(entry))
            fragments.append(cached[1])
        return fragments

    def fragment[T](self, entry: Entry, render: Callable[[Entry], T]) -> T:
        """Returns ``render(entry)`` for one entry of the view, cached as by ``fragments``."""
        cache = self._fragment_cache(render)
        cached = cache.get(entry.key)
        if cached is None or cached[0] is not entry:
            cached = cache[entry.key] = (entry, render(entry))
        return cast("T", cached[1])

    def count_unrendered(self, render: Callable[[Entry], object]) -> int:
        """Returns how many entries ``fragments`` would have to render."""
        return len(self) - len(self._fragment_cache(render))

    def _fragment_cache(self, render: Callable[[Entry], object]) -> dict[str, tuple[Entry, Any]]:
        return self._content.fragments.setdefault(render, {})

    def memo[T](self, key: Hashable, make: Callable[[], T]) -> T:
        """Returns the result of ``make``, cached under ``key`` until the view changes."""
        memos = self._content.memos
        found: T | None = memos.get(key)
        if found is None:
            if len(memos) >= MAX_MEMOS:
                memos.clear()
            found = memos[key] = make()
        return found

    def listen(self, listener: Callable[[], None]) -> Callable[[], None]:
        """Calls ``listener`` after each change. The listener must not block or change the view. Returns a function that removes it."""
        self._listeners[listener] = None
        return lambda: self._listeners.pop(listener, None)

    def load(self, history: str, index: int, entries: Iterable[Entry], size: int | None = None) -> bool:
        """Replaces the entries by a snapshot. Returns False, and drops the snapshot, if it is older than the view. ``size`` is the sum of
        their estimated sizes in bytes, if the caller has it."""
        by_key = {entry.key: entry for entry in entries}
        return self._load(history, index, _Content(by_key, sum(map(weight, by_key.values())) if size is None else size))

    def load_from(self, other: View) -> bool:
        """Like ``load``, with the current state of another view. Both views then share their content."""
        return self._load(other.history, other.index, other._content)

    def apply(self, index: int, entries: Sequence[Entry], identical: Sequence[View] = ()) -> bool:
        """Applies a delta: an entry without value is deleted, any other is inserted or replaced. Returns False, and drops the delta, if it
        is not newer than the view. The delta is also applied to the views ``identical``, which have the same index and entries as this
        one."""
        if index <= self.index:
            return False
        views, content = (self, *identical), self._content
        # Copy the content if a view that does not get this delta shares it.
        if content.users > 1 + sum(view._content is content for view in identical):
            content = content.copy()
        content.apply(entries)
        for view in views:
            view.index = index
            view._set_content(content)
        for view in views:
            view.delta = entries
            view.notify_listeners()
            view.delta = ()
        return True

    def drop(self) -> None:
        """Forgets everything, because the readers may no longer see it."""
        self.index, self.history = 0, ""
        self._set_content(_Content({}, 0))
        self.notify_listeners()

    def _load(self, history: str, index: int, content: _Content) -> bool:
        if history == self.history and index < self.index:
            return False
        self.history, self.index, self.snapshot_number = history, index, next(SNAPSHOT_NUMBERS)
        self._set_content(content)
        self.notify_listeners()
        return True

    def _set_content(self, content: _Content) -> None:
        self._content.users -= 1
        self._content = content
        content.users += 1

    def notify_listeners(self) -> None:
        """Calls the listeners. Without a change, this signals that the view may be read again."""
        for listener in tuple(self._listeners):
            listener()


def name_bytes(topic: Topic) -> int:
    """Returns the approximate memory in bytes of a long topic name and its copies; 0 for a short name. Clients can request any name."""
    return 0 if len(topic.name) <= MAX_SHORT_NAME else 2 * len(topic.name) * (1 if topic.name.isascii() else 4)


def size_of(views: Iterable[View]) -> int:
    """Returns the approximate memory in bytes of the views' entries. Shared entries count once."""
    return sum({id(view._content if view.is_full_view else view.entries()): view.size for view in views}.values())


class FrozenView(View):
    """An unchanging copy of a view. It uses the fragment cache of the original view for the entries that the original still has."""

    def __init__(self, live: View) -> None:
        super().__init__(live.topic)
        self.index, self.history, self.snapshot_number, self.hides = live.index, live.history, live.snapshot_number, live.hides
        self._live = live
        self._in_order = live.entries()

    def __len__(self) -> int:
        return len(self._in_order)

    def __contains__(self, key: str) -> bool:
        return key in self._by_key

    def get(self, key: str) -> Entry | None:
        return self._by_key.get(key)

    def entries(self) -> Sequence[Entry]:
        return self._in_order

    def fragments[T](self, render: Callable[[Entry], T]) -> list[T]:
        return [fragment for _, fragment in self.rendered(render)]

    def rendered[T](self, render: Callable[[Entry], T]) -> Iterable[tuple[Entry, T]]:
        """Renders one entry at a time, when the caller takes it."""
        cache = self._live._fragment_cache(render)
        for entry in self._in_order:
            cached = cache.get(entry.key)
            if cached is None or cached[0] is not entry:
                cached = (entry, render(entry))
                if self._live.get(entry.key) is entry:
                    cache[entry.key] = cached
            yield entry, cached[1]

    @cached_property
    def _by_key(self) -> dict[str, Entry]:
        return {entry.key: entry for entry in self._in_order}
