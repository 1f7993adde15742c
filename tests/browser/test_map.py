"""Map stays readable with any number of nodes."""

from itertools import combinations
from typing import Any

import pytest
from playwright.sync_api import expect

from .maps import LAN, RACKS, WORLD, coordinates, show
from .visitor import Visitor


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
