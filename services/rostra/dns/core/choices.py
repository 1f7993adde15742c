"""Spreads load over instances: each answer has the records of an RRset, or some of them, in a new random order.

The order is a weighted draw without replacement (Efraimidis and Spirakis, 2006): a record with twice the weight comes first twice as
often. Records with weight 0 come after all others.
"""

from __future__ import annotations

import heapq
import random
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final, NamedTuple, TypeAlias

from rostra.dns.core.records import with_ttl_of

Distance: TypeAlias = Callable[[str], float]
"""Returns the round-trip time to a node in seconds, by the node's name; infinite if it is unknown."""


class Choice(NamedTuple):
    """A record of the RRset: its ``body``, and ``target``, the name at the end of the body, if any. ``addresses`` and ``texts`` are bodies
    of records that the target owns. They go into the additional section: first the addresses of all targets, then the texts."""

    body: bytes
    target: bytes = b""
    addresses: tuple[bytes, ...] = ()
    texts: tuple[bytes, ...] = ()
    weight: int = 1
    node: str = ""
    """Node of the instance, for answers that are sorted by distance."""

    @property
    def addresses_size(self) -> int:
        """Size of the address records in a message, with owners of two bytes."""
        return sum(map(len, self.addresses)) + 2 * len(self.addresses)


class Choices:
    """The whole RRset. ``size`` is its size in a message with owners of two bytes, ``smallest`` that of its shortest record."""

    def __init__(self, choices: Sequence[Choice]) -> None:
        self._choices = tuple(choices)
        self._is_even = len({choice.weight for choice in choices}) <= 1
        self.size = sum(2 + len(choice.body) for choice in choices)
        self.smallest = min((2 + len(choice.body) for choice in choices), default=0)

    def __iter__(self) -> Iterator[Choice]:
        """Iterates in no particular order."""
        return iter(self._choices)

    def __len__(self) -> int:
        return len(self._choices)

    def with_ttl_of(self, body: bytes) -> Choices:
        """Returns the same records with the TTL of the record ``body``."""
        return Choices([choice._replace(body=with_ttl_of(choice.body, body)) for choice in self._choices])

    def draw(self, source: random.Random, count: int, distance: Distance | None = None) -> list[Choice]:
        """Returns the first ``count`` records, or all if there are fewer, in a new random order. With ``distance``, the nearest come first;
        the order of records at the same distance is random."""
        if distance is not None:
            return sorted(self.draw(source, len(self._choices)), key=lambda choice: distance(choice.node))[:count]
        draw = source.random
        if not self._is_even:
            return heapq.nlargest(count, self._choices, key=lambda choice: draw() ** (1 / choice.weight) if choice.weight else -draw())
        if count < len(self._choices) // 2:
            return source.sample(self._choices, count)
        return sorted(self._choices, key=lambda _: draw())[:count]


NO_CHOICES: Final = Choices(())


def distinct(choices: Iterable[Choice]) -> Choices:
    """Merges equal records, because an RRset has no duplicates (RFC 2181 section 5). The weight of a merged record is the sum."""
    merged: dict[bytes, Choice] = {}
    for choice in choices:
        held = merged.setdefault(choice.body, choice)
        if held is not choice:
            merged[choice.body] = held._replace(weight=held.weight + choice.weight)
    return Choices(tuple(merged.values()))
