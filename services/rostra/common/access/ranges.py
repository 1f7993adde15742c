"""Turns exact and prefix rules into ranges of names, so that one binary search finds the rule that decides about a name."""

from collections.abc import Mapping


def divide[T](rules: Mapping[tuple[str, bool], T], default: T) -> tuple[tuple[str, ...], tuple[T, ...]]:
    """Divides the lexicographic order of all names into ranges with the same value. Returns the first name of each range, and the values.

    ``rules`` maps a name and ``is_prefix`` to a value. An exact rule beats all prefixes, and a longer prefix beats a shorter one.

    Names with the same prefix are adjacent, so the ranges of two prefixes are nested or disjoint, and one pass over the sorted rules
    suffices. There are at most two ranges for each rule, and one more.
    """
    starts, values = [""], [default]
    outer = [("", default)]  # the prefixes of the current name, the longest last

    def start_range(start: str, value: T) -> None:
        if starts[-1] == start:
            values[-1] = value
        else:
            starts.append(start)
            values.append(value)

    def close_prefix() -> None:
        end = end_of(outer.pop()[0])
        if end is not None:
            start_range(end, outer[-1][1])

    for name, is_prefix in sorted(rules, key=lambda rule: (rule[0], not rule[1])):
        while not name.startswith(outer[-1][0]):
            close_prefix()
        start_range(name, rules[name, is_prefix])
        if is_prefix:
            outer.append((name, rules[name, is_prefix]))
        else:
            start_range(name + "\0", outer[-1][1])
    while len(outer) > 1:
        close_prefix()
    return tuple(starts), tuple(values)


def end_of(prefix: str) -> str | None:
    """Returns the smallest string that sorts after all strings that start with ``prefix``, or None if there is none."""
    body = prefix.rstrip("\U0010ffff")
    return body[:-1] + chr(ord(body[-1]) + 1) if body else None
