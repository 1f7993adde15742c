"""Spreads load over instances: each DNS answer has the records of a record set (RRset), or some of them, in a new random order.

The order is a weighted draw without replacement (Efraimidis and Spirakis, 2006): a record with twice the weight comes first twice as
often. Records with weight 0 come after all others.
"""

import heapq
import random
from collections.abc import Callable, Iterable
from functools import partial
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from rostra.dns.core.records import with_ttl_of

type Distance = Callable[[str], float]
"""Returns the round-trip time to a node in seconds, by the node's name; infinite if it is unknown."""

_MAX_FULL_SHUFFLE: Final = 32
"""Up to this many records, it is cheaper to shuffle all than to draw some."""


class Choice(Struct, frozen=True, gc=False):
    """One record of the RRset. ``body`` is the packed record without its owner name, and ``target`` is the name at its end, if any.

    ``addresses`` and ``texts`` are the bodies of the target's address and TXT records. They go into the additional section: first the
    addresses of all targets, then the texts.
    """

    body: bytes
    target: bytes = b""
    addresses: tuple[bytes, ...] = ()
    texts: tuple[bytes, ...] = ()
    weight: int = 1
    node: str = ""
    """Node of the instance, for answers that are sorted by distance."""

    @property
    def addresses_size(self) -> int:
        """Size of the address records in a message, with each owner name compressed to a two-byte pointer."""
        return sum(map(len, self.addresses)) + 2 * len(self.addresses)


class Choices:
    """The whole RRset. ``size`` is its size in a message, with each owner name compressed to two bytes. ``smallest`` is the size of its
    shortest record."""

    __slots__ = ("_has_equal_weights", "records", "size", "smallest")

    def __init__(self, choices: Iterable[Choice]) -> None:
        """Merges equal records, because an RRset has no duplicates (RFC 2181 section 5). The weight of a merged record is the sum."""
        merged: dict[bytes, Choice] = {}
        for choice in choices:
            existing = merged.get(choice.body)
            merged[choice.body] = choice if existing is None else replace(existing, weight=existing.weight + choice.weight)
        self.records = tuple(merged.values())
        self._has_equal_weights = True
        self.size = self.smallest = 0
        for choice in self.records:
            size = 2 + len(choice.body)
            self.size += size
            if size < self.smallest or not self.smallest:
                self.smallest = size
            if choice.weight != self.records[0].weight:
                self._has_equal_weights = False

    def with_ttl_of(self, body: bytes) -> Choices:
        """Returns the same records with the TTL of the record ``body``."""
        return Choices(replace(choice, body=with_ttl_of(choice.body, body)) for choice in self.records)

    def draw(self, source: random.Random, count: int, distance: Distance | None = None) -> list[Choice]:
        """Returns the first ``count`` records, or all if there are fewer, in a new random order. With ``distance``, the nearest come first;
        the order of records at the same distance is random."""
        records, draw = self.records, source.random
        if len(records) == 1:
            return list(records[:count])
        if distance is not None:
            return sorted(self.draw(source, len(records)), key=lambda choice: distance(choice.node))[:count]
        if not self._has_equal_weights:
            return heapq.nlargest(count, records, key=lambda choice: draw() ** (1 / choice.weight) if choice.weight else -draw())
        if len(records) > _MAX_FULL_SHUFFLE and count < len(records) // 2:
            return source.sample(records, count)
        random_key: Callable[..., float] = partial(next, iter(draw, -1.0))  # ignores the record, and runs no Python code
        return sorted(records, key=random_key)[:count]


NO_CHOICES: Final = Choices(())
