"""Generated coordinates for the map, because one machine has no distances."""

import random
from collections.abc import Mapping
from typing import Any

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
