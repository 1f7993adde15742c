"""Sorted groups of table keys, for the store's secondary indexes: the instances of each service, or the checks of each instance.

Most groups are small, and a small group is stored as a tuple. The garbage collector stops tracking a tuple of strings, whereas it would
visit five objects for each ``SortedList``.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Mapping, Sequence
from itertools import islice
from typing import Final

from sortedcontainers import SortedList

from rostra.catalog.store.tables import Key
from rostra.catalog.store.untracked import untracked

MAX_TUPLE: Final = 64
"""The maximum size of a group that is stored as a tuple, which each change copies. A group that shrinks to half of this becomes a tuple
again."""


class KeyGroups[N]:
    """Groups by name. No group is empty."""

    __slots__ = ("_groups", "_long")

    def __init__(self) -> None:
        self._groups: dict[N, tuple[Key, ...] | SortedList[Key]] = untracked({})
        self._long: set[N] = set()
        """The names of the groups that are stored as a ``SortedList``."""

    def __contains__(self, name: N) -> bool:
        return name in self._groups

    def of(self, name: N) -> Sequence[Key]:
        """Returns the keys of the group, in order. Copy them if the group may change while they are in use."""
        return self._groups.get(name, ())

    def by_name(self, *, is_frozen: bool) -> Mapping[N, Sequence[Key]]:
        """Returns all groups. With ``is_frozen``, returns a copy that later changes do not affect."""
        if not is_frozen:
            return self._groups
        groups = self._groups.copy()
        groups.update({name: tuple(groups[name]) for name in self._long})
        return groups

    def after(self, name: N, key: Key, limit: int) -> Sequence[Key]:
        """Returns at most ``limit`` keys of the group that sort after ``key``, in order."""
        keys = self._groups.get(name, ())
        if isinstance(keys, tuple):
            return keys[bisect_right(keys, key) :][:limit]
        return list(islice(keys.irange(key, inclusive=(False, True)), limit))

    def move(self, key: Key, before: N | None, after: N | None) -> None:
        """Moves the key from one group to another. None stands for no group."""
        if before is not None:
            self._remove(before, key)
        if after is not None:
            self._add(after, key)

    def _add(self, name: N, key: Key) -> None:
        keys = self._groups.get(name, ())
        if not isinstance(keys, tuple):
            keys.add(key)
        elif len(keys) < MAX_TUPLE:
            at = bisect_left(keys, key)
            self._groups[name] = (*keys[:at], key, *keys[at:])
        else:
            self._groups[name] = SortedList((*keys, key))
            self._long.add(name)

    def _remove(self, name: N, key: Key) -> None:
        keys = self._groups[name]
        if not isinstance(keys, tuple):
            keys.remove(key)
            if len(keys) <= MAX_TUPLE // 2:
                self._groups[name] = tuple(keys)
                self._long.remove(name)
        elif len(keys) > 1:
            at = keys.index(key)
            self._groups[name] = keys[:at] + keys[at + 1 :]
        else:
            del self._groups[name]
