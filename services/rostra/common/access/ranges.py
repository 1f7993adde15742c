"""Turns exact and prefix rules into ranges of names, so that one binary search finds the rule that decides about a name."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TypeVar

T = TypeVar("T")


def divide(rules: Mapping[tuple[str, bool], T], default: T) -> tuple[tuple[str, ...], tuple[T, ...]]:
    """Divides all names, in the order of their characters, into ranges with the same value. The first result has the first name of each
    range, the second one the values. ``rules`` has the value by name and ``is_prefix``. An exact rule beats all prefixes, and a longer
    prefix a shorter one.

    Names with the same prefix are neighbours, so the ranges of two prefixes are nested or apart. One pass over the sorted rules suffices.
    There are at most two ranges for each rule, and one more.
    """
    starts, values = [""], [default]
    outer = [("", default)]  # the prefixes of the present name, the longest last

    def begin(start: str, value: T) -> None:
        if starts[-1] == start:
            values[-1] = value
        else:
            starts.append(start)
            values.append(value)

    def leave() -> None:
        end = end_of(outer.pop()[0])
        if end is not None:
            begin(end, outer[-1][1])

    for name, is_prefix in sorted(rules, key=lambda rule: (rule[0], not rule[1])):
        while not name.startswith(outer[-1][0]):
            leave()
        begin(name, rules[name, is_prefix])
        if is_prefix:
            outer.append((name, rules[name, is_prefix]))
        else:
            begin(name + "\0", outer[-1][1])
    while len(outer) > 1:
        leave()
    return tuple(starts), tuple(values)


def end_of(prefix: str) -> str | None:
    """Returns the first text after all texts that begin with ``prefix``. None: there is none."""
    body = prefix.rstrip("\U0010ffff")
    return body[:-1] + chr(ord(body[-1]) + 1) if body else None
