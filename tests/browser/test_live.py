"""Pages that stay open: while the agent restarts, and ten at once."""

import signal

import pytest
from playwright.sync_api import expect

from tests.support.pressure import stretched
from tests.support.waiting import eventually

from .conftest import console_agent, visiting
from .visitor import Visitor

TABS = 10


@pytest.fixture
def own(tmp_path):
    """An agent for one test, with its data on disk."""
    deployment = console_agent(tmp_path, f"-data-dir={tmp_path}")
    try:
        deployment.start()
        yield deployment
    finally:
        deployment.stop()


def test_a_page_survives_a_restart_of_its_agent(tabs, own):
    own.api.register("app-1", "10.0.3.1", Service={"Service": "web", "Port": 80})
    with visiting(tabs, own.http_address) as visitor:
        visitor.allow("Failed to load resource|ERR_")
        visitor.open("dc1/services")
        names = visitor.page.get_by_role("table").get_by_role("link")
        expect(names).to_have_text(["web", "consul"])
        own.kill()
        expect(visitor.page.get_by_text("Disconnected since")).to_be_visible()
        expect(names).to_have_text(["web", "consul"])
        own.start()
        own.api.register("app-2", "10.0.3.2", Service={"Service": "auth", "Port": 80})
        expect(visitor.page.get_by_role("link", name="auth", exact=True)).to_be_visible()
        expect(visitor.page.get_by_text("Disconnected since")).to_be_hidden()


def test_after_a_load_balancers_502_a_read_is_repeated_and_a_write_is_called_unanswered(visitor, agent):
    visitor.page.route("**/v1/kv/balanced*", lambda route: route.fulfill(status=502, body="<h1>Bad Gateway</h1>"), times=1)
    agent.api.put("/v1/kv/balanced", 1).raise_for_status()
    visitor.allow("status of 502")
    visitor.open("dc1/kv/balanced")
    assert "Bad Gateway" not in visitor.page.content()
    visitor.click("Edit")
    visitor.page.get_by_role("textbox", name="Value").fill("2")
    visitor.click("Review …")
    visitor.page.route("**/v1/**", lambda route: route.fulfill(status=502) if route.request.method == "PUT" else route.fallback())
    visitor.click("Save 1 line")
    expect(visitor.page.get_by_role("dialog")).to_contain_text("The agent is not responding.")


def test_ten_open_tabs_are_all_live(browser, agent):
    with browser.new_context(locale="en-GB") as context:
        tabs = [Visitor(context.new_page(), f"http://{agent.http_address}/ui/") for _ in range(TABS)]
        for tab in tabs:
            tab.open("dc1/nodes")
        agent.api.register("newcomer", "10.0.3.99")
        for tab in tabs:
            tab.page.bring_to_front()
            expect(tab.page.get_by_role("link", name="newcomer", exact=True)).to_be_visible()
            assert tab.complaints == []
        agent.api.deregister("newcomer")


def test_a_page_is_not_live_while_its_agent_is_frozen(browser, own):
    with browser.new_context(locale="en-GB") as context, visiting(context, own.http_address) as visitor:
        page, lost = visitor.page, visitor.page.get_by_text("Disconnected since")
        page.clock.install()
        visitor.open("dc1/nodes")
        for name in ("first", "second", "third"):
            page.clock.fast_forward("00:20")
            own.api.register(name, "10.0.3.1")
            expect(page.get_by_role("link", name=name, exact=True)).to_be_visible()
            assert lost.count() == 0
        own.only.send(signal.SIGSTOP)
        try:
            page.clock.fast_forward("10:00")
            expect(lost).to_be_visible()
        finally:
            own.only.send(signal.SIGCONT)
        expect(lost).to_be_hidden()


def test_a_filter_resumes_a_paused_list(visitor: Visitor) -> None:
    visitor.open("dc1/services")
    visitor.click("Pause")
    visitor.page.get_by_role("searchbox").fill("no such name")
    expect(visitor.page.get_by_text("No matching services.")).to_be_visible()


def test_a_menu_item_says_that_the_agent_is_down_and_opens_when_it_is_back(tabs, own):
    with visiting(tabs, own.http_address) as visitor:
        visitor.allow("Failed to load resource|ERR_")
        visitor.page.route("**/pages/keys.js*", lambda route: route.continue_())  # disables the cache, which other tests have filled
        visitor.open("dc1/services")
        own.kill()
        visitor.click("Keys")
        expect(visitor.page.get_by_role("main")).to_contain_text("The agent has not sent this page yet.")
        own.start()
        expect(visitor.page.get_by_role("heading", level=1)).to_have_text("Keys", timeout=stretched(15) * 1000)


def test_the_header_follows_a_change_that_the_page_shows(timed_visitor, agent):
    """The browser's clock advances by less than the header's polling interval."""
    page, header, name = timed_visitor.page, timed_visitor.page.locator("header"), "lost"
    page.clock.install(time=0)
    page.clock.pause_at(3600)
    page.goto(f"{timed_visitor.console}dc1/nodes")

    def draws(scope, text):
        return scope.evaluate("(element, text) => ($modules.$app.draw(), element.textContent.includes(text))", text)

    eventually(lambda: draws(header, "no fault tolerance"), 10, "the header has loaded")
    page.route("**/v1/console/cluster?*", lambda route: route.fulfill(json=route.fetch().json() | {"state": "warning", "can_lose": 1}))
    agent.api.register(name, "10.0.3.98", Check={"CheckID": "disk", "Name": "disk", "Status": "critical"})
    eventually(lambda: draws(page.get_by_role("main"), name), 10, "the page has changed")
    with page.expect_response("**/v1/console/cluster?*"):
        page.clock.run_for(2000)
    eventually(lambda: draws(header, "a server is unhealthy"), 10, "the header has changed")
    agent.api.deregister(name)
