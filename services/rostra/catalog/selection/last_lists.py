"""Keeps the last lists of services that were selected by their instances. Such a list is short, but selecting it visits the whole catalog.
Pure."""

from collections.abc import Hashable, Sequence
from typing import Final

from msgspec import Struct

from rostra.common.model.selections import Page

MAX_LISTS: Final = 64
MAX_SERVICES: Final = 20_000
"""The limit for all lists together."""


class SelectedList(Struct, frozen=True):
    pages: Sequence[Page]
    hides: bool
    """Whether the catalog has a record that the caller may not see."""


class LastLists:
    """The lists of one ``version``, a value that changes with each node and instance. When a limit is reached, all are dropped."""

    def __init__(self) -> None:
        self._version: object = None
        self._lists: dict[Hashable, SelectedList] = {}
        self._services = 0

    def get(self, key: Hashable, version: object) -> SelectedList | None:
        return self._lists.get(key) if version == self._version else None

    def put(self, key: Hashable, version: object, selected: SelectedList) -> None:
        count = sum(map(len, selected.pages))
        if version != self._version or len(self._lists) >= MAX_LISTS or self._services + count > MAX_SERVICES:
            self._version, self._lists, self._services = version, {}, 0
        if count <= MAX_SERVICES:
            self._lists[key] = selected
            self._services += count
