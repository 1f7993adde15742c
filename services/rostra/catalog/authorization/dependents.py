"""Finds what a change of some records concerns, without a look at anything else. Pure."""

from __future__ import annotations

from collections.abc import Collection
from typing import Generic, TypeVar

T = TypeVar("T")


class Dependents(Generic[T]):
    """Objects by the keys of the records that they depend on."""

    def __init__(self) -> None:
        self._keys: dict[T, Collection[str]] = {}
        self._by_key: dict[str, set[T]] = {}

    def note(self, dependent: T, keys: Collection[str]) -> None:
        """Replaces what ``dependent`` depends on."""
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
        """Those that depend on one of the keys; for None, all."""
        if keys is None:
            return tuple(self._keys)
        return {dependent for key in keys for dependent in self._by_key.get(key, ())}
