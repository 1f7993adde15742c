"""The undo log of the command that is being applied. It also collects the topics that the command touches."""

from collections.abc import Callable, Mapping

from rostra.common.model.topics import Topic

type Touched = Mapping[Topic, Mapping[str, None]]
"""Topics with the keys of the entries that were added, changed or removed."""


class Journal:
    """The journal that all tables of a store share. A table records how to undo each change before it makes the change."""

    __slots__ = ("_touched", "_undo")

    def __init__(self) -> None:
        self._touched: dict[Topic, dict[str, None]] = {}
        self._undo: list[Callable[[], None]] = []

    def undo_with(self, step: Callable[[], None]) -> None:
        """Records the function that reverses a change."""
        self._undo.append(step)

    def touch(self, topic: Topic, key: str) -> None:
        """Records that an entry of a topic changes."""
        keys = self._touched.get(topic)
        if keys is None:
            keys = self._touched[topic] = {}
        keys[key] = None

    def commit(self) -> Touched:
        """Forgets how to undo the changes, and returns what they touched."""
        touched, self._touched = self._touched, {}
        self._undo.clear()
        return touched

    def rollback(self) -> None:
        """Undoes all changes since the last commit."""
        undo, self._undo = self._undo, []
        for step in reversed(undo):
            step()
        self.commit()
