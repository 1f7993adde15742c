"""A reverse index from records to the objects that depend on them, so that a change does not need a scan of all objects. Pure."""

from collections.abc import Collection


class Dependents[T]:
    """Objects, indexed by the keys of the records that they depend on."""

    def __init__(self) -> None:
        self._keys: dict[T, Collection[str]] = {}
        self._by_key: dict[str, set[T]] = {}

    def note(self, dependent: T, keys: Collection[str]) -> None:
        """Sets the keys that ``dependent`` depends on, replacing any earlier ones."""
        self.remove(dependent)
        self._keys[dependent] = keys
        for key in keys:
            self._by_key.setdefault(key, set()).add(dependent)

    def remove(self, dependent: T) -> None:
        for key in self._keys.pop(dependent, ()):
            others = self._by_key.get(key, set())
            others.discard(dependent)
            if not others:
                self._by_key.pop(key, None)

    def of(self, keys: Collection[str] | None) -> Collection[T]:
        """Returns the objects that depend on any of the keys, or all objects if ``keys`` is None."""
        if keys is None:
            return tuple(self._keys)
        return {dependent for key in keys for dependent in self._by_key.get(key, ())}
