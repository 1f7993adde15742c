"""Estimates distances between nodes from their network coordinates, for Consul's ``?near=``, which sorts by round trip time from a node
(https://developer.hashicorp.com/consul/docs/architecture/coordinates)."""

import math
from collections.abc import Callable, Mapping

from rostra.common.model.coordinates import Coordinate


def distance_s(one: Coordinate, other: Coordinate) -> float:
    """Returns the estimated round trip time in seconds (Vivaldi with heights). The adjustments are ignored if the result would not be
    positive."""
    raw = math.dist(one.vector, other.vector) + one.height + other.height
    adjusted = raw + one.adjustment + other.adjustment
    return adjusted if adjusted > 0 else raw


def distances_from(origin: str, coordinates: Mapping[str, Coordinate]) -> Callable[[str], float] | None:
    """Returns a function for each node's distance from ``origin``. It is infinite for a node without a coordinate. Returns None if
    ``origin`` has no coordinate; the caller then keeps the order."""
    folded = origin.lower()
    start = coordinates.get(origin) or next((each for name, each in coordinates.items() if name.lower() == folded), None)
    if start is None:
        return None

    def distance(node: str) -> float:
        coordinate = coordinates.get(node)
        return distance_s(start, coordinate) if coordinate is not None else math.inf

    return distance
