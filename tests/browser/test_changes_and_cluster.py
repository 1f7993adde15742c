"""What changed, and whether a server may fail: one click, or none."""

import pytest
from playwright.sync_api import expect

from ..process.harness.deployment import Deployment
from .visitor import Visitor

MARKUP = "<img src=x onerror=alert(1)>"


@pytest.mark.parametrize(("way", "value"), [(Visitor.click, "blue"), (Visitor.press, "green")], ids=["mouse", "keyboard"])
def test_one_click_shows_what_changed(visitor, agent, way, value):
    agent.api.put("/v1/kv/config/colour", value)
    visitor.open()
    way(visitor, "Changes")
    expect(visitor.page.get_by_role("heading", level=1)).to_have_text("Changes")
    newest = visitor.page.get_by_role("main").get_by_role("listitem").first
    expect(newest).to_contain_text("config/colour written")
    assert visitor.clicks <= 1
    agent.api.register("app-1", "10.0.3.1", Check={"CheckID": "disk", "Name": "disk", "Status": "critical", "Output": f"{MARKUP}\nmore"})
    expect(newest).to_contain_text(f"disk on app-1 added: critical (2 instances) {MARKUP}")
    agent.api.put("/v1/catalog/deregister", {"Node": "app-1", "CheckID": "disk"})
    expect(newest).to_contain_text("disk on app-1 removed")


def test_the_changes_of_a_service_are_found_by_its_name(visitor):
    visitor.open("dc1/changes")
    visitor.page.get_by_placeholder("Service, node, check or key").fill("billing")
    changes = visitor.page.get_by_role("main").get_by_role("listitem")
    expect(changes).to_have_count(1)
    expect(changes).to_contain_text("billing-1 on db-1")
    visitor.page.reload()
    expect(changes).to_have_count(1)


def test_every_page_says_how_many_servers_may_fail_and_one_click_why(visitor):
    visitor.open("dc1/nodes")
    state = visitor.page.get_by_role("link", name="cluster available, no fault tolerance")
    expect(state).to_be_visible()
    visitor.click(state)
    expect(visitor.page.get_by_text("Single server: if it stops, writes are unavailable.")).to_be_visible()
    expect(visitor.page.get_by_role("row", name="here leader")).to_contain_text("healthy")
    upkeep = visitor.page.get_by_role("table", name="Certificates, gossip keys and backups").locator("tbody tr")
    expect(upkeep).to_contain_text(["No node has a certificate that expires soon.", "gossip is not encrypted.", "-backup-to is not set"])


def test_a_busy_key_is_one_of_the_last_changes(visitor: Visitor, agent: Deployment) -> None:
    for number, key in enumerate(["busy", "rare", *["busy"] * 25]):
        agent.api.put(f"/v1/kv/{key}", number).raise_for_status()
    visitor.open()
    lines = visitor.page.locator(".changes li")
    expect(lines).to_have_count(5)
    expect(lines).to_contain_text(["busy written", "rare written"])
    expect(lines.filter(has_text="busy")).to_have_count(1)
    visitor.click("All changes")
    expect(lines.filter(has_text="busy")).to_have_count(26)
