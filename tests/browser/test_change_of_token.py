"""Nothing that one token has read is shown to the next, or after the token has lost the permission."""

from collections.abc import Iterator

import pytest
from playwright.sync_api import Locator, expect

from tests.support.pressure import stretched

from ..process.harness.deployment import Deployment
from .conftest import console_agent
from .stored import NOT_THERE
from .tokens import MANAGEMENT, REFUSED, SETTINGS, create, enter
from .visitor import Visitor

SHOP = 'node_prefix "" { policy = "read" } service "shop" { policy = "read" } key_prefix "shop/" { policy = "write" } acl = "write"'
POLLED = {"timeout": stretched(15) * 1000}


@pytest.fixture(scope="module")
def agent(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Deployment]:
    deployment = console_agent(tmp_path_factory.mktemp("tokens"), "-hcl", SETTINGS)
    api = deployment.api
    api.act_for(MANAGEMENT)
    try:
        deployment.start()
        for name in ("payroll", "shop"):
            api.register("app-1", "10.0.3.1", Service={"Service": name, "Port": 80})
            api.put(f"/v1/kv/{name}/size", 4).raise_for_status()
        create(api, "policy", Name="shop", Rules=SHOP)
        yield deployment
    finally:
        deployment.stop()


@pytest.fixture
def shop(agent: Deployment, visitor: Visitor) -> dict[str, str]:
    """A new token for the shop."""
    visitor.allow(f"{REFUSED}|{NOT_THERE}")
    return create(agent.api, "token", Description="shopkeeper", Policies=[{"Name": "shop"}])


def use_first(visitor: Visitor, secret: str, path: str) -> Locator:
    visitor.open("setting")
    visitor.page.evaluate("secret => sessionStorage.setItem('rostra.token', secret)", secret)
    visitor.open(path)
    return visitor.page.get_by_role("main")


def change_token(visitor: Visitor, secret: str, *, clears: bool) -> None:
    """Changes to the shop's token without loading an address, on the login page or in Settings."""
    visitor.click("Clear token" if clears else "Settings")
    visitor.page.get_by_label("Secret ID").fill(secret)
    visitor.click("Use this token")
    expect(visitor.page.locator("header .whose")).to_have_text("token: shopkeeper")


@pytest.mark.parametrize("clears", [True, False])
def test_the_next_token_does_not_get_the_search_results(visitor: Visitor, shop: dict[str, str], clears: bool) -> None:
    use_first(visitor, MANAGEMENT, "dc1/services")
    field = visitor.page.get_by_role("combobox", name="Search")
    field.fill("payroll")
    expect(visitor.page.get_by_role("option", name="payroll/size")).to_be_visible()
    field.press("Escape")
    change_token(visitor, shop["SecretID"], clears=clears)
    field.focus()
    visitor.page.evaluate("$modules.$app.draw()")
    assert "payroll" not in visitor.page.locator("body").inner_text()
    expect(field).to_have_value("")


@pytest.mark.parametrize(("path", "label"), [("dc1/kv/shop/size", "Value"), ("dc1/acls/policies/shop", "Description")])
def test_the_next_token_does_not_get_an_unsaved_edit(visitor: Visitor, shop: dict[str, str], path: str, label: str) -> None:
    prompts = []
    visitor.page.on("dialog", lambda prompt: (prompts.append(prompt.type), prompt.dismiss()))
    main = use_first(visitor, MANAGEMENT, path)
    visitor.click("Edit")
    main.get_by_role("textbox", name=label).fill("a new password")
    change_token(visitor, shop["SecretID"], clears=True)
    expect(main.get_by_role("button", name="Edit")).to_be_visible()
    expect(main.get_by_role("textbox")).to_have_count(0)
    assert prompts == []


def test_the_back_button_does_not_bring_back_a_page_of_the_last_token(visitor: Visitor, shop: dict[str, str]) -> None:
    main = use_first(visitor, MANAGEMENT, "dc1/services")
    expect(main).to_contain_text("payroll")
    enter(visitor, shop["SecretID"])
    visitor.page.go_back()
    expect(main.get_by_role("table").get_by_role("link")).to_have_text(["shop"])


@pytest.mark.parametrize(("path", "content"), [("dc1/services", "table"), ("dc1/kv/shop/", "table"), ("dc1/kv/shop/size", "pre.value")])
def test_an_open_page_is_cleared_if_its_token_is_deleted(
    visitor: Visitor, agent: Deployment, shop: dict[str, str], path: str, content: str
) -> None:
    main = use_first(visitor, shop["SecretID"], path)
    expect(main.locator(content)).to_be_visible()
    agent.api.ask("DELETE", f"/v1/acl/token/{shop['AccessorID']}").raise_for_status()
    expect(main).to_contain_text("This token is not authorized", **POLLED)
    expect(main.locator(content)).to_have_count(0)


def test_an_edit_can_still_be_copied_if_its_token_is_deleted(timed_visitor: Visitor, agent: Deployment, shop: dict[str, str]) -> None:
    visitor = timed_visitor
    visitor.allow(REFUSED)
    visitor.page.clock.install()
    main = use_first(visitor, shop["SecretID"], "dc1/kv/shop/size")
    visitor.click("Edit")
    main.get_by_role("textbox").fill("an hour of work")
    agent.api.ask("DELETE", f"/v1/acl/token/{shop['AccessorID']}").raise_for_status()
    expect(main).to_contain_text("This token is not authorized", **POLLED)
    visitor.page.clock.fast_forward("02:00")
    expect(visitor.page.get_by_role("combobox", name="Search")).to_have_count(0)
    expect(main.get_by_role("textbox")).to_have_value("an hour of work")
    visitor.click("Cancel")
    expect(main.get_by_role("heading", level=1)).to_have_text("Log in", **POLLED)


def test_only_a_service_that_is_really_missing_is_blamed_on_its_agent(visitor: Visitor, shop: dict[str, str]) -> None:
    main = use_first(visitor, MANAGEMENT, "dc1/services/absent")
    expect(main).to_contain_text("Its agent may lack permission")
    use_first(visitor, shop["SecretID"], "dc1/services/payroll")
    expect(main).to_contain_text("No results are visible to this token.")
    expect(main).not_to_contain_text("Its agent may lack permission")
