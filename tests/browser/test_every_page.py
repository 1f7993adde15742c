"""Every page of the console: its policy, its accessibility, and no sideways scrolling."""

import colorsys
import re

import pytest
from playwright.sync_api import Browser, expect

from tests.support.pressure import stretched

from ..process.harness.deployment import Deployment
from .conftest import visiting
from .pages import NARROW, PAGES
from .visitor import Visitor

BOTTOM_OF_TEXT = "element => { const text = new Range(); text.selectNodeContents(element); return text.getBoundingClientRect().bottom }"


@pytest.mark.parametrize("path", PAGES)
def test_it_keeps_to_its_policy_can_be_read_by_all_and_fits_on_a_small_screen(visitor: Visitor, path: str) -> None:
    """One visit for all, because loading takes longest. What the browser complains of fails it too."""
    response = visitor.open(path)
    assert "require-trusted-types-for 'script'" in response.headers["content-security-policy"]
    visitor.check_accessibility()
    visitor.page.set_viewport_size({"width": NARROW, "height": 640})
    assert visitor.page.evaluate("document.documentElement.scrollWidth") <= NARROW


def test_a_phone_shows_the_whole_menu_the_hits_and_what_each_value_means(visitor: Visitor) -> None:
    page = visitor.page
    page.set_viewport_size({"width": NARROW, "height": 640})
    visitor.open("dc1/services/web")
    row = page.get_by_role("row", name="web-3")
    expect(row.get_by_role("cell", name="Node: app-3")).to_be_visible()
    expect(row.get_by_role("cell", name="In DNS: no:")).to_be_visible()
    page.get_by_role("combobox", name="Search").fill("web")
    expect(page.get_by_role("listbox")).to_be_visible()
    assert max(page.locator("header nav a, #hits").evaluate_all("all => all.map((one) => one.getBoundingClientRect().right)")) <= NARROW


def test_the_head_names_the_time_zone_and_keeps_its_words_on_one_line(browser: Browser, agent: Deployment) -> None:
    with browser.new_context(locale="en-GB", timezone_id="Asia/Kolkata") as india, visiting(india, agent.http_address) as visitor:
        visitor.open()
        line = visitor.page.locator("header .status")
        expect(line).to_contain_text("UTC+5:30")
        live, pause = (line.get_by_text(word, exact=True).evaluate(BOTTOM_OF_TEXT) for word in ("live", "Pause"))
        assert live == pytest.approx(pause, abs=0.5)


def test_no_state_has_the_hue_of_a_link(visitor: Visitor) -> None:
    def hue(selector: str) -> float:
        colour = visitor.page.locator(selector).first.evaluate("element => getComputedStyle(element).color")
        return 360 * colorsys.rgb_to_hsv(*map(int, re.findall(r"\d+", colour)))[0]

    visitor.open()
    for colours in ("light", "dark"):
        visitor.page.emulate_media(color_scheme=colours)
        for state in ("passing", "warning", "critical"):
            assert abs(hue(f".state.{state}") - hue("td.name a")) > 40, (colours, state)


def test_the_start_page_has_a_strip_for_each_troubled_service(visitor: Visitor, agent: Deployment) -> None:
    troubled = [row["name"] for row in agent.api.get("/v1/console/services").json()["rows"] if row["state"] in ("warning", "critical")]
    visitor.open()
    expect(visitor.page.locator(".strips svg:has(.warning, .critical)")).to_have_count(len(troubled))
    assert sorted(visitor.page.locator(".strips a").all_text_contents()) == sorted(troubled) != []


def test_there_are_six_tabs_and_each_address_is_in_one(visitor: Visitor) -> None:
    menu = visitor.page.get_by_role("navigation", name="Menu")
    for path, tab, title in (("changes", "Overview", "Changes"), ("map", "Nodes", "Map"), ("status", "Cluster", "Status")):
        visitor.open(f"dc1/{path}")
        expect(menu.get_by_role("link")).to_have_text(["Overview", "Services", "Nodes", "Keys", "Cluster", "Access"])
        expect(visitor.page.locator("nav [aria-current]")).to_have_text([tab, title])


def test_the_charts_of_a_new_agent_fill_their_width(visitor: Visitor) -> None:
    visitor.open()
    page = visitor.page
    expect(page.get_by_role("img", name=re.compile(r"Latency \(p95\): last .*, peak [\d.]+ ms"))).to_be_visible(
        timeout=stretched(20) * 1000
    )
    expect(page.get_by_role("img", name=re.compile(r"Errors \(5xx\): .*peak 0.s"))).to_be_visible()
    for chart in (page.locator(".chart.requests svg"), page.locator(".strips svg").first):
        assert chart.evaluate("svg => svg.getBBox().width / svg.viewBox.baseVal.width") > 0.5
    visitor.check_accessibility()
    visitor.click("Changes")
    expect(page.locator("svg.bars")).to_be_visible()
    assert 0 < page.locator(".bars rect").count() < 30  # of the 60 minutes that it asks for
