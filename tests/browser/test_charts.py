"""Every chart has a legend and labelled axes, which match what it plots and fit on a phone."""

import re
from itertools import pairwise

import pytest
from playwright.sync_api import Locator, Route, expect

from .maps import WORLD, coordinates, show
from .pages import NARROW
from .visitor import Visitor

MINUTE_MS = 60_000
DAY_MS = 24 * 60 * MINUTE_MS
CHARTS = {"now": 4, "services/web?last=24h": 1, "services/web/instances/app-3/web-3": 1, "changes?last=24h": 1}
"""The number of charts on each page that has any."""
BOXES = "all => all.map((one) => one.getBoundingClientRect().toJSON())"


@pytest.fixture(autouse=True)
def long_past(visitor: Visitor) -> None:
    """Gives the new agent a day of history with all states, and ten minutes of traffic."""

    def history(route: Route) -> None:
        response = route.fetch().json()
        start_ms = response["now_ms"] - 2 * DAY_MS
        step = {"time_ms": start_ms, "instances": {"passing": 4, "warning": 1, "critical": 1, "maintenance": 1}}
        route.fulfill(json=response | {"reaches_ms": start_ms, "steps": [step]})

    steps = [{"requests": 60, "errors": 5, "median_ms": None, "p95_ms": 12.5 if number else None} for number in range(120)]
    visitor.page.route("**/v1/console/history?*", history)
    visitor.page.route("**/v1/console/traffic", lambda route: route.fulfill(json={"step_ms": 5000, "steps": steps, "hidden": []}))


def minutes_between_ticks(chart: Locator) -> list[int]:
    times = [re.search(r"(\d\d):(\d\d)$", text) for text in chart.locator(".time-axis span").all_text_contents()]
    return [(later - earlier) % (24 * 60) for earlier, later in pairwise(60 * int(each[1]) + int(each[2]) for each in times)]


@pytest.mark.parametrize(("path", "count"), CHARTS.items())
def test_every_chart_has_a_legend_and_a_time_axis_that_fit(visitor: Visitor, path: str, count: int) -> None:
    page = visitor.page
    visitor.open(f"dc1/{path}")
    charts = page.get_by_role("figure").filter(has=page.get_by_role("img"))
    expect(charts).to_have_count(count)
    expect(page.locator("main svg:not(figure svg)")).to_have_count(0)
    visitor.check_accessibility()
    for width in (1280, 640, NARROW):
        page.set_viewport_size({"width": width, "height": 640})
        assert page.evaluate("document.documentElement.scrollWidth") <= width
        for chart in charts.all():
            expect(chart.get_by_role("group", name="Legend")).to_be_visible()
            expect(chart.get_by_text("Time (UTC)")).to_be_visible()
            ticks, plot = chart.locator(".time-axis span:visible").evaluate_all(BOXES), chart.get_by_role("img").first.bounding_box()
            assert (ticks[0]["left"], ticks[-1]["right"]) == pytest.approx((plot["x"], plot["x"] + plot["width"]), abs=1)
            assert all(one["right"] < following["left"] for one, following in pairwise(ticks))


def test_the_legend_and_the_axes_of_a_strip_match_it(visitor: Visitor) -> None:
    visitor.open("dc1/services/web?last=6h")
    chart = visitor.page.get_by_role("figure", name="Health in the last 6 h")
    expect(chart.locator(".value-axis span")).to_have_text(["7", "0"])
    assert minutes_between_ticks(chart) == [90] * 4
    for theme in ("light", "dark"):
        visitor.page.emulate_media(color_scheme=theme)
        colours = set()
        for state in ("critical", "warning", "maintenance", "passing"):
            colour = chart.locator(f"rect.{state}").evaluate("shape => getComputedStyle(shape).fill")
            expect(chart.get_by_role("group", name="Legend").get_by_text(state).locator(".swatch")).to_have_css("background-color", colour)
            colours.add(colour)
        assert len(colours) == 4


def test_a_strip_that_could_not_be_loaded_says_so(visitor: Visitor) -> None:
    visitor.allow("status of 503")
    visitor.page.route("**/v1/console/history?*", lambda route: route.fulfill(status=503))
    visitor.open("dc1/services/web")
    expect(visitor.page.get_by_role("figure")).to_contain_text("Unknown: the history could not be loaded.")


def test_the_traffic_charts_name_their_units_and_gaps(visitor: Visitor) -> None:
    visitor.open()
    requests, latency = (visitor.page.get_by_role("figure", name=name) for name in ("Requests", "Latency"))
    expect(requests.locator(".value-axis span")).to_have_text(["12/s", "0"])
    expect(requests.get_by_role("group", name="Legend")).to_have_text("requests/s")
    expect(latency.locator(".value-axis span")).to_have_text(["12.5 ms", "0"])
    expect(latency.get_by_role("group", name="Legend")).to_contain_text("no data")


@pytest.mark.parametrize(("last", "known_min", "step", "tick_min"), [("24h", 2000, "24 min", 360), ("1h30m", 60, "90 s", 15)])
def test_the_axes_of_the_changes_cover_the_known_time(visitor: Visitor, last: str, known_min: int, step: str, tick_min: int) -> None:
    def changes(route: Route) -> None:
        response = route.fetch().json()
        route.fulfill(json=response | {"reaches_ms": response["now_ms"] - known_min * MINUTE_MS, "per_step": [0] * 58 + [1200, 3]})

    visitor.allow("status of 429")
    visitor.page.route("**/v1/console/watch?*", lambda route: route.fulfill(status=429))  # so that the page polls
    visitor.page.route("**/v1/console/changes?*", changes)
    visitor.open(f"dc1/changes?last={last}")
    chart = visitor.page.get_by_role("figure")
    expect(chart.get_by_role("group", name="Legend")).to_have_text(f"Changes per {step}")
    expect(chart.locator(".value-axis span")).to_have_text(["1,200", "0"])
    assert minutes_between_ticks(chart) == [tick_min] * 4


def test_a_later_page_of_changes_has_no_empty_chart(visitor: Visitor) -> None:
    visitor.open("dc1/changes?before=1000000")
    expect(visitor.page.locator(".changes li").first).to_be_visible()
    expect(visitor.page.locator("main svg")).to_have_count(0)


def test_the_map_has_a_legend(visitor: Visitor) -> None:
    show(visitor, coordinates(8, WORLD, 0.3))
    expect(visitor.page.get_by_role("group", name="Legend")).to_contain_text(re.compile("failed.*maintenance.*unknown.*alive"))
