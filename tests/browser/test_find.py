"""The field that finds services, nodes, addresses, tags, metadata, keys and prepared queries."""

from playwright.sync_api import Route, expect

from tests.support.pressure import stretched

from ..process.harness.deployment import Deployment
from .visitor import Visitor


def test_enter_opens_the_first_hit_for_the_whole_text_even_if_its_answer_is_late(visitor: Visitor) -> None:
    held: list[Route] = []
    visitor.open()
    field = visitor.page.get_by_role("combobox", name="Search")
    field.fill("app")
    expect(visitor.page.get_by_role("option").first).to_contain_text("app-1")
    visitor.page.route("**/v1/console/find?*", held.append)
    with visitor.page.expect_request("**/v1/console/find?*"):
        field.fill("app-3")
    field.press("Enter")
    for route in held:
        route.continue_()
    expect(visitor.page.get_by_role("heading", level=1)).to_contain_text("app-3")


def test_a_prepared_query_is_found_and_shows_what_it_gives(visitor: Visitor, agent: Deployment) -> None:
    query = {"Name": "nearest/web", "Service": {"Service": "web", "OnlyPassing": True}}
    agent.api.ask("POST", "/v1/query", query).raise_for_status()
    visitor.open()
    visitor.page.get_by_role("combobox", name="Search").fill("nearest")
    visitor.click(visitor.page.get_by_role("option", name="nearest/web prepared query for web"))
    expect(visitor.page.get_by_role("heading", level=1)).to_have_text("Prepared query nearest/web")
    expect(visitor.page.get_by_role("cell")).to_have_text(["web-1", "10.0.3.1:8080", "app-1"])


def test_the_list_closes_when_the_focus_leaves_it(visitor: Visitor) -> None:
    visitor.open()
    field, hits = visitor.page.get_by_role("combobox", name="Search"), visitor.page.get_by_role("listbox")
    field.fill("app")
    for key in ("Tab", "Shift+Tab", "Escape"):
        field.focus()
        expect(hits).to_be_visible()
        field.press(key)
        expect(hits).to_be_hidden()
    field.press("ArrowDown")
    expect(hits).to_be_visible()


def test_hits_have_their_current_health(visitor: Visitor, agent: Deployment) -> None:
    def set_status(status: str) -> None:
        agent.api.register("moody", "10.0.3.77", Check={"CheckID": "disk", "Name": "disk", "Status": status})

    set_status("passing")
    visitor.open("dc1/services")
    field, mark = visitor.page.get_by_role("combobox", name="Search"), visitor.page.get_by_role("option", name="moody").locator(".mark")
    field.fill("moody")
    expect(mark).to_have_class("mark passing")
    visitor.page.get_by_role("heading", level=1).click(position={"x": 1, "y": 1})
    set_status("critical")
    field.focus()
    expect(mark).to_have_class("mark critical")
    set_status("warning")
    expect(mark).to_have_class("mark warning", timeout=stretched(15) * 1000)
