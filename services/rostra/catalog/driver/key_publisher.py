"""Publishes a topic of keys without a copy of them: a snapshot is read from the state, while the state changes."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from rostra.common.model.topics import Entry, Topic
from rostra.common.views.publisher import Encode, Publisher, Snapshot


class KeyPublisher(Publisher):
    """``read`` returns the present entries in order; they must not follow later changes."""

    def __init__(self, topic: Topic, index: int, read: Callable[[], Iterator[Entry]], encode: Encode) -> None:
        super().__init__(topic, index, (), encode)
        self._read = read

    def snapshot(self) -> Snapshot:
        """Returns a snapshot of the current state, which can be sent in parts while the topic changes."""
        return Snapshot(self.index, map(self._encode, self._read()))

    def _keep(self, entry: Entry, data: bytes) -> None:
        """Keeps nothing: the state has the entries."""
