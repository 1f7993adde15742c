"""Distances for ``near=``."""

import pytest

from rostra.common.model.coordinates import Coordinate
from rostra.common.model.distance import distances_from

COORDINATES = {"a": Coordinate((3.0,) * 8), "b": Coordinate((2.0,) * 8), "Web": Coordinate((1.0,) * 8)}


@pytest.mark.parametrize("origin", ["Web", "web", "WEB"])
def test_the_origin_is_found_in_any_case(origin: str) -> None:
    distance = distances_from(origin, COORDINATES)
    assert distance is not None
    assert sorted(COORDINATES, key=distance) == ["Web", "b", "a"]


def test_an_unknown_origin_has_no_distances() -> None:
    assert distances_from("db", COORDINATES) is None
