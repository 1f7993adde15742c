"""Finds the text of a pattern's groups, as Go's ``FindStringSubmatch`` does: the first match in the text, and of several at the same place
the one that the pattern prefers.

It tries the alternatives in the order of the pattern, but never the same place of the pattern twice at the same place of the text. So the
time is limited by the product of both lengths (Cox, "Regular Expression Matching: the Virtual Machine Approach", 2009).
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache
from typing import Final

from msgspec import Struct

from rostra.common.patterns import (
    MAX_PLACES,
    Anchor,
    Character,
    Choice,
    Group,
    Node,
    PatternError,
    Repeat,
    Test,
    parse_pattern,
)
from rostra.common.patterns import Sequence as Parts

MAX_STEPS: Final = 10_000
"""Most steps of one search, about 10 ms. The longest DNS name needs fewer with any usual pattern."""

_Marks = tuple[int, ...]
"""Where each group begins and ends in the text; -1: nowhere."""


@lru_cache(maxsize=64)
def compile_groups(pattern: str) -> Groups:
    """Compiles a pattern in the syntax of ``patterns``. Raises ``PatternError``."""
    return Groups(parse_pattern(pattern))


class _Place(Struct, frozen=True):
    """A place of the pattern. ``after`` are the places that follow, the preferred one first. ``mark``: the text of a group begins (even) or
    ends (odd) here."""

    after: Sequence[int]
    test: Test | None = None
    anchor: str = ""
    mark: int = -1


class Groups:
    """A pattern whose groups can be read."""

    def __init__(self, node: Node) -> None:
        self._places: list[_Place] = [_Place(())]  # place 0 is the end
        self._marks = 2
        self._start = self._build(Group(node, 0), 0)

    def find(self, text: str) -> Sequence[str]:
        """The texts of the whole match and of all groups. The text of a group that took no part is empty. Empty if nothing matches. Raises
        ``PatternError`` if the search takes too long."""
        seen: set[tuple[int, int]] = set()
        for start in range(len(text) + 1):
            marks = self._match(text, start, seen)
            if marks is not None:
                return [text[begin:end] if end >= 0 else "" for begin, end in zip(marks[::2], marks[1::2], strict=True)]
        return ()

    def _match(self, text: str, start: int, seen: set[tuple[int, int]]) -> _Marks | None:
        """The marks of the match that begins at ``start``. ``seen`` are the places from which no match is possible."""
        waiting: list[tuple[int, int, _Marks]] = [(self._start, start, (-1,) * self._marks)]
        while waiting:
            number, offset, marks = waiting.pop()
            if (number, offset) in seen:
                continue
            seen.add((number, offset))
            if len(seen) > MAX_STEPS:
                raise PatternError("the search for the pattern takes too long")
            if number == 0:
                return marks
            place = self._places[number]
            if place.test is not None:
                if offset == len(text) or not place.test(text[offset]):
                    continue
                offset += 1
            elif place.anchor and offset != (0 if place.anchor == "^" else len(text)):
                continue
            elif place.mark >= 0:
                marks = (*marks[: place.mark], offset, *marks[place.mark + 1 :])
            waiting += [(after, offset, marks) for after in reversed(place.after)]
        return None

    def _place(self, place: _Place) -> int:
        if len(self._places) >= MAX_PLACES:
            raise PatternError("the pattern is too large")
        self._places.append(place)
        return len(self._places) - 1

    def _build(self, node: Node, after: int) -> int:
        """Adds the places of ``node``, which ends at ``after``. Returns the place where it starts."""
        match node:
            case Character(test):
                return self._place(_Place((after,), test))
            case Anchor(sign):
                return self._place(_Place((after,), anchor=sign))
            case Group(part, number):
                self._marks = max(self._marks, 2 * number + 2)
                end = self._place(_Place((after,), mark=2 * number + 1))
                return self._place(_Place((self._build(part, end),), mark=2 * number))
            case Parts(parts):
                for part in reversed(parts):
                    after = self._build(part, after)
                return after
            case Choice(parts):
                return self._place(_Place([self._build(part, after) for part in parts]))
            case Repeat(part, least, most, is_lazy):
                entry = self._build_optional(part, None if most is None else most - least, after, is_lazy=is_lazy)
                for _ in range(least):
                    entry = self._build(part, entry)
                return entry

    def _build_optional(self, part: Node, most: int | None, after: int, *, is_lazy: bool) -> int:
        if most is None:
            choices: list[int] = []
            entry = self._place(_Place(choices))
            body = self._build(part, entry)
            choices += (after, body) if is_lazy else (body, after)
            return entry
        entry = after
        for _ in range(most):
            body = self._build(part, entry)
            entry = self._place(_Place((after, body) if is_lazy else (body, after)))
        return entry
