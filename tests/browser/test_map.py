"""Map stays readable with any number of nodes. The coordinates are generated, because one machine has no distances."""

from __future__ import annotations

import random
from collections.abc import Mapping
from itertools import combinations
from typing import Any

import pytest
from playwright.sync_api import expect

from .visitor import Visitor

LAN = {"": (0, 0)}
RACKS = {f"rack-{number}": (0, 0) for number in range(20)}
WORLD = {"eu-central-1a": (0, 0), "eu-central-1b": (1, 0), "us-east-1": (90, 0), "ap-southeast-1": (-120, 110)}
"""Zones, and where they are in milliseconds."""


def coordinates(count: int, zones: Mapping[str, tuple[int, int]], noise_ms: float) -> dict[str, Any]:
    """A response of ``/v1/console/coordinates``. The first node has failed."""
    chance, nodes = random.Random(count), []
    for number in range(count):
        zone = list(zones)[number % len(zones)]
        vector = [chance.gauss(value, noise_ms) for value in (*zones[zone], *[0] * 6)]
        state = "passing" if number else "critical"
        nodes.append({"name": f"app-{number}.example.org", "state": state, "zone": zone, "vec": vector, "height": 0.1, "adjustment": 0})
    return {"nodes": nodes, "hidden": []}


def show(visitor: Visitor, response: dict[str, Any]) -> None:
    visitor.page.route("**/v1/console/coordinates*", lambda route: route.fulfill(json=response))
    visitor.open("dc1/map")
    expect(visitor.page.locator("tbody tr")).to_have_count(min(len(response["nodes"]) - 1, 40))


@pytest.mark.parametrize("count", [5, 500])
def test_one_lan_has_only_the_table(visitor: Visitor, count: int) -> None:
    show(visitor, coordinates(count, RACKS, 0.3))
    expect(visitor.page.locator("svg.map")).to_have_count(0)


@pytest.mark.parametrize(("count", "zones", "noise_ms"), [(5, LAN, 6), (500, LAN, 6), (500, WORLD, 0.3)], ids=["busy", "large", "world"])
def test_no_label_covers_another_and_every_node_is_counted(visitor: Visitor, count: int, zones: Any, noise_ms: float) -> None:
    show(visitor, coordinates(count, zones, noise_ms))
    boxes = visitor.page.locator(".map text").evaluate_all("all => all.map((one) => one.getBoundingClientRect().toJSON())")
    for a, b in combinations(boxes, 2):
        assert a["right"] <= b["left"] or b["right"] <= a["left"] or a["bottom"] <= b["top"] or b["bottom"] <= a["top"]
    assert sum(int(text.split()[0]) for text in visitor.page.locator(".group .quiet").all_text_contents()) == count
    expect(visitor.page.locator(".group.critical")).to_contain_text("1 failed")
    if zones is WORLD:
        visitor.check_accessibility()
