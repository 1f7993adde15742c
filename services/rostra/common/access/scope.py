"""``Scope``: a lookup table with the ACL decision for every name of one resource, such as every key or every service."""

from bisect import bisect_left, bisect_right
from collections.abc import Mapping
from operator import attrgetter

from msgspec import Struct

from rostra.common.access.levels import Level
from rostra.common.access.ranges import divide, end_of
from rostra.common.access.rules import Rule


class Decision(Struct, frozen=True):
    """The level that is granted on a name, and the rule that decided. If no rule matched, the default policy decided."""

    level: Level
    policy: str = ""
    rule: Rule | None = None

    def __str__(self) -> str:
        if self.rule is None:
            return f"{self.level.word}, by the default policy"
        return f"{self.level.word}, by {self.rule} on line {self.rule.line} of {self.policy}"


class Scope:
    """An immutable table of sorted name ranges, each with its decision. A lookup is one binary search."""

    __slots__ = ("_decisions", "_levels", "_starts")

    def __init__(self, rules: Mapping[tuple[str, bool], Decision], default: Decision) -> None:
        """``rules`` maps a name and ``is_prefix`` to the decision. ``default`` applies to names that match no rule."""
        self._starts, self._decisions = divide(rules, default)
        self._levels = bytes(decision.level for decision in self._decisions)

    def allows(self, name: str, level: Level) -> bool:
        """Whether ``level`` is granted on this name."""
        return self._levels[bisect_right(self._starts, name) - 1] >= level

    def allows_all(self, prefix: str, level: Level) -> bool:
        """Whether ``level`` is granted on every name that starts with ``prefix``, including names that do not exist yet."""
        return min(self._levels[self._below(prefix)]) >= level

    def decide(self, name: str) -> Decision:
        """Returns the decision for this name."""
        return self._decisions[bisect_right(self._starts, name) - 1]

    def lowest(self, prefix: str) -> Decision:
        """Returns the decision with the lowest level among all names that start with ``prefix``."""
        return min(self._decisions[self._below(prefix)], key=attrgetter("level"))

    def highest(self, prefix: str = "") -> Decision:
        """Returns the decision with the highest level among all names that start with ``prefix``."""
        return max(self._decisions[self._below(prefix)], key=attrgetter("level"))

    def rules_below(self, prefix: str) -> list[Rule]:
        """Returns the rules that apply to some name that starts with ``prefix``."""
        return [decision.rule for decision in self._decisions[self._below(prefix)] if decision.rule is not None]

    def summary(self, highest: Level) -> tuple[tuple[str, int], ...]:
        """Returns the first name and the level of each range of names. Levels above ``highest`` count as ``highest``. Scopes that decide
        alike have the same summary, whatever their rules are."""
        levels = [min(level, highest) for level in self._levels]
        changes = (index for index, level in enumerate(levels) if index == 0 or level != levels[index - 1])
        return tuple((self._starts[index], int(levels[index])) for index in changes)

    def _below(self, prefix: str) -> slice:
        """Returns the ranges that contain names with this prefix."""
        end = end_of(prefix)
        return slice(bisect_right(self._starts, prefix) - 1, None if end is None else bisect_left(self._starts, end))
