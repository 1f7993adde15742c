"""A page shows the time of the last real change."""

from datetime import datetime

import pytest
from playwright.sync_api import Locator, expect

from ..process.harness.deployment import Deployment
from .pages import NARROW
from .visitor import Visitor


def shown_ms(scope: Locator) -> int:
    return round(datetime.fromisoformat(scope.locator("time").first.get_attribute("datetime")).timestamp() * 1000)


def last_change_ms(agent: Deployment, query: str) -> int:
    return agent.api.get(f"/v1/console/changes?{query}").json()["rows"][0]["time_ms"]


def since_on_each_page(visitor: Visitor, service: str) -> set[int]:
    found = set()
    for path in (f"services?q={service}", f"services/{service}", f"nodes/here?q={service}"):
        visitor.open(f"dc1/{path}")
        found.add(shown_ms(visitor.page.get_by_role("row", name=service)))
    visitor.open(f"dc1/services/{service}/instances/here/{service}")
    return found | {shown_ms(visitor.page.get_by_text("Status since:"))}


def test_a_service_without_a_check_is_passing_since_its_registration(visitor: Visitor, agent: Deployment) -> None:
    agent.api.put("/v1/agent/service/register", {"Name": "fresh"}).raise_for_status()
    visitor.open("dc1/services")
    expect(visitor.page.get_by_role("row", name="fresh")).to_be_visible()
    assert since_on_each_page(visitor, "fresh") == {last_change_ms(agent, "service=fresh")}


@pytest.mark.parametrize(("service", "path"), [("rested", "service/maintenance/rested"), ("moved", "maintenance")])
def test_the_end_of_maintenance_is_a_change_of_status(visitor: Visitor, agent: Deployment, service: str, path: str) -> None:
    agent.api.put("/v1/agent/service/register", {"Name": service, "Check": {"TTL": "1h", "Status": "passing"}}).raise_for_status()
    visitor.open("dc1/services")
    for enable, state in (("true", "maintenance"), ("false", "passing")):
        agent.api.put(f"/v1/agent/{path}?enable={enable}").raise_for_status()
        expect(visitor.page.get_by_role("row", name=service)).to_contain_text(state)
    ended_ms = last_change_ms(agent, "node=here&kind=check")
    assert since_on_each_page(visitor, service) == {ended_ms}
    if path == "maintenance":
        visitor.open("dc1/nodes")
        assert shown_ms(visitor.page.get_by_role("row", name="here")) == ended_ms


def test_an_open_key_follows_the_write_of_somebody_else(visitor: Visitor, agent: Deployment) -> None:
    main = visitor.page.get_by_role("main")
    agent.api.put("/v1/kv/shared", 1).raise_for_status()
    visitor.open("dc1/kv/shared")
    visitor.click("Edit")
    main.get_by_role("textbox").fill("2")
    visitor.click("Review …")
    visitor.click("Save 1 line")
    expect(main).to_contain_text("Saved.")
    expect(main.locator(".facts")).to_contain_text("modified")
    agent.api.put("/v1/kv/shared", 3).raise_for_status()
    expect(main.locator("pre.value")).to_have_text("3")
    expect(main).not_to_contain_text("Saved.")
    assert shown_ms(main.locator(".facts")) == last_change_ms(agent, "kind=key")


@pytest.mark.parametrize("path", ["now", "services", "services/web", "nodes", "nodes/app-1"])
def test_a_phone_says_what_a_time_means(visitor: Visitor, path: str) -> None:
    visitor.page.set_viewport_size({"width": NARROW, "height": 800})
    visitor.open(f"dc1/{path}")
    cell = visitor.page.locator("td.number:has(time)").first
    assert "Since" in cell.evaluate("cell => getComputedStyle(cell, '::before').content")
