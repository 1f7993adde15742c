"""The console must not send much: it is also used over slow connections. ``benchmarks/console.py`` has the other limits."""

from playwright.sync_api import Browser, expect

from ..process.harness.deployment import Deployment
from .conftest import visiting
from .received import Received

FIRST_KB = 70
ALL_KB = 155
MENU = ("Changes", "Services", "Nodes", "Map", "Keys", "Locks", "Cluster", "Status", "Access", "Settings")


def test_the_first_page_and_all_of_them_are_small(browser: Browser, agent: Deployment) -> None:
    with browser.new_context() as nothing_in_its_cache, visiting(nothing_in_its_cache, agent.http_address) as visitor:
        received = Received(visitor.page)
        visitor.open()
        expect(visitor.page.locator("header .status a")).to_be_visible()
        expect(visitor.page.locator(".strips svg")).to_have_count(2)  # the last answers that the first page asks for
        first = received.kilobytes
        assert 20 < first < FIRST_KB
        for name in (*MENU, "Services", "web", "web-1", "Nodes", "app-1"):
            visitor.click(name)
            expect(visitor.page.locator("main .content")).to_be_visible()
        assert first < received.kilobytes < ALL_KB
