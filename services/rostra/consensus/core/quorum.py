"""Calculations with majorities: the value that a quorum has reached."""

from collections.abc import Iterable


def majority(voters: int) -> int:
    """Returns the number of voters in a quorum. Any two quorums share a voter."""
    return voters // 2 + 1


def quorum_value[Value: (int, float)](values: Iterable[Value]) -> Value:
    """Returns the greatest value that at least a quorum has reached. ``values`` has one value for each voter, and is not empty."""
    ordered = sorted(values, reverse=True)
    return ordered[len(ordered) // 2]
