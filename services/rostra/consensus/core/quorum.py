"""Calculations with majorities: the value that a quorum has reached."""

from collections.abc import Iterable
from typing import TypeVar

Value = TypeVar("Value", int, float)


def majority(voters: int) -> int:
    """Returns the number of voters in a quorum. Any two quorums share a voter."""
    return voters // 2 + 1


def quorum_value(values: Iterable[Value]) -> Value:
    """Returns the greatest value that at least a quorum has reached. ``values`` has one value for each voter, and is not empty."""
    ordered = sorted(values, reverse=True)
    return ordered[len(ordered) // 2]
