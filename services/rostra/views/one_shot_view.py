"""A lightweight view for the first response about a service or node.

A view is this process's copy of a part of the catalog. Most names that are read once are not read again soon, so the first response is only
a list of entries, without the indexes and caches of a full ``View``.
"""

from collections.abc import Callable, Hashable, Sequence
from typing import Final

from rostra.common.model.topics import Entry, Topic, Value
from rostra.views.view import SNAPSHOT_NUMBERS, View

RECORD_BYTES: Final = 1500
"""About how much memory an entry of a response takes besides its texts."""


def estimate_response_size(entries: Sequence[Entry], packed_bytes: int = 0) -> int:
    """Estimates the memory of a response without visiting its records, which ``weight`` does. ``packed_bytes`` is their size in the
    message, or 0 if they are shared with the catalog in this process."""
    return RECORD_BYTES * len(entries) + 4 * packed_bytes


class OneShotView(View):
    """A response that can be read like a view, but never changes and caches nothing.

    ``entries`` are sorted by key. With an empty ``history`` (the name of the log), it is a placeholder for a response that has not arrived.
    ``renders`` counts how often readers have rendered it.
    """

    __slots__ = ("_entries", "_size", "renders")

    is_full_view = False

    def __init__(self, topic: Topic, history: str = "", index: int = 0, entries: Sequence[Entry] = (), size: int = 0) -> None:
        self.topic = topic
        self.history = history
        self.index = index
        self.snapshot_number = next(SNAPSHOT_NUMBERS) if history else 0
        self.hides = False
        self.renders = 0
        self._entries = entries
        self._size = size

    def to_view(self) -> View:
        """Returns a full view with the same entries and version, so that everything derived from this response stays valid."""
        view = View(self.topic)
        if self.history:
            view.load(self.history, self.index, self._entries)
        view.snapshot_number, view.hides = self.snapshot_number, self.hides
        return view

    def load_from(self, other: View) -> bool:
        """Shares the entries of ``other``, which are equal to its own."""
        self._entries = other.entries()
        return True

    def __len__(self) -> int:
        return len(self._entries)

    def __contains__(self, key: str) -> bool:
        return self.get(key) is not None

    @property
    def size(self) -> int:
        return self._size

    def get(self, key: str) -> Entry | None:
        for entry in self._entries:
            if entry.key == key:
                return entry
        return None

    def entries(self) -> Sequence[Entry]:
        return self._entries

    def values(self) -> Sequence[Value]:
        return [entry.value for entry in self._entries if entry.value is not None]

    def frozen(self) -> View:
        return self

    def fragments[T](self, render: Callable[[Entry], T]) -> list[T]:
        self.renders += 1
        return list(map(render, self._entries))

    def fragment[T](self, entry: Entry, render: Callable[[Entry], T]) -> T:
        self.renders += 1
        return render(entry)

    def count_unrendered(self, render: Callable[[Entry], object]) -> int:
        return len(self._entries)

    def memo[T](self, key: Hashable, make: Callable[[], T]) -> T:
        return make()

    def listen(self, listener: Callable[[], None]) -> Callable[[], None]:
        """Never calls the listener, because a response does not change."""
        return lambda: None

    def notify_listeners(self) -> None:
        """Does nothing: a reader that waits for changes gets a full view."""
