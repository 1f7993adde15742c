"""Access control in the console: why a request is refused, records with a review before each change, and secrets only on request."""

from collections.abc import Iterator

import pytest
from playwright.sync_api import BrowserContext, Locator, expect

from ..process.harness.deployment import Deployment
from .conftest import console_agent, visiting
from .tokens import MANAGEMENT, READER, REFUSED, RULES, SETTINGS, create, enter
from .visitor import Visitor


@pytest.fixture(scope="module")
def guarded(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Deployment]:
    """An agent that refuses what no rule permits, with the policy ``shop`` and a token that has it."""
    deployment = console_agent(tmp_path_factory.mktemp("guarded"), "-hcl", SETTINGS)
    deployment.api.act_for(MANAGEMENT)
    try:
        deployment.start()
        create(deployment.api, "policy", Name="shop", Rules=RULES)
        create(deployment.api, "token", SecretID=READER, Description="reader", Policies=[{"Name": "shop"}])
        yield deployment
    finally:
        deployment.stop()


@pytest.fixture
def visitor(tabs: BrowserContext, guarded: Deployment) -> Iterator[Visitor]:
    """A tab without a token."""
    with visiting(tabs, guarded.http_address) as found:
        found.allow(REFUSED)
        yield found


def dialog(visitor: Visitor) -> Locator:
    return visitor.page.get_by_role("dialog")


def test_settings_say_whose_token_it_is_and_forget_it(visitor: Visitor) -> None:
    enter(visitor, READER)
    expect(visitor.page.get_by_role("link", name="reader")).to_have_text(["token: reader", "reader"])
    assert READER not in visitor.page.url
    assert visitor.page.evaluate("Object.values(localStorage).join() + document.cookie") == ""
    visitor.click("Clear token")
    expect(visitor.page.get_by_text("No token is set.")).to_be_visible()
    enter(visitor, "33333333-2222-3333-4444-555555555555")
    expect(visitor.page.get_by_text("Invalid token:")).to_be_visible()


def test_a_pasted_link_is_a_login_page_and_then_opens_with_the_menu_of_the_token(visitor: Visitor, guarded: Deployment) -> None:
    page, menu = visitor.page, visitor.page.locator("header nav a")
    guarded.api.put("/v1/kv/shop/size", 4).raise_for_status()
    visitor.allow("status of 404")
    visitor.open("dc1/kv/shop/size")
    expect(page.get_by_role("heading", level=1)).to_have_text("Log in")
    expect(menu).to_have_count(0)
    expect(page.get_by_role("main")).to_contain_text("admin.env")
    visitor.check_accessibility()
    page.get_by_label("Secret ID").fill("wrong")
    visitor.click("Use this token")
    expect(page.get_by_role("alert")).to_contain_text("Invalid token")
    page.get_by_label("Secret ID").fill(READER)
    visitor.click("Use this token")
    expect(page.locator("pre.value")).to_have_text("4")
    expect(menu).to_have_text(["Overview", "Keys", "Access"])
    visitor.click("Clear token")
    expect(page.get_by_role("heading", level=1)).to_have_text("Log in")


def test_unknown_permissions_hide_no_page(visitor: Visitor) -> None:
    visitor.allow("status of 500")
    visitor.page.route("**/v1/console/rights*", lambda route: route.fulfill(status=500, body="No cluster leader"))
    for path in ("dc1/kv/", "dc1/locks", "dc1/services"):
        visitor.open(path)
        expect(visitor.page.get_by_text("Only data that anonymous users can read is shown.")).to_be_visible()
    expect(visitor.page.get_by_role("link", name="Cluster", exact=True)).to_be_visible()


def test_why_a_request_is_refused(visitor: Visitor) -> None:
    enter(visitor, READER)
    visitor.click("Access")
    visitor.page.get_by_label("Method").select_option("PUT")
    visitor.page.get_by_label("Request path").fill("/v1/kv/shop/colour")
    visitor.click("Explain")
    expect(visitor.page.get_by_text("This request is denied.")).to_be_visible()
    decision = visitor.page.get_by_role("status").get_by_role("listitem")
    expect(decision).to_contain_text("key:write on “shop/colour”")
    expect(decision).to_contain_text("matched shop line 1")
    visitor.check_accessibility()


def test_a_mistake_in_the_rules_is_shown_at_its_position(visitor: Visitor, guarded: Deployment) -> None:
    enter(visitor, MANAGEMENT)
    expect(visitor.page.get_by_text("Current token:")).to_be_visible()
    visitor.open("dc1/acls/policies/shop")
    visitor.click("Edit")
    rules = visitor.page.get_by_label("Rules")
    rules.fill(RULES.replace("read", "reed"))
    visitor.click("Review …")
    visitor.allow("status of 500")
    visitor.click("Save")
    expect(dialog(visitor)).to_contain_text('Invalid key_prefix policy: "reed"')
    visitor.click(dialog(visitor).get_by_role("button", name="Cancel"))
    visitor.click("Go to line 2")
    selected = "area => area.value.slice(area.selectionStart, area.selectionEnd)"
    assert rules.evaluate(selected) == 'policy = "reed"'
    assert guarded.api.get("/v1/acl/policy/name/shop").json()["Rules"] == RULES


def test_two_people_edit_one_policy(visitor: Visitor, guarded: Deployment) -> None:
    policy = create(guarded.api, "policy", Name="both", Rules=RULES)
    enter(visitor, MANAGEMENT)
    expect(visitor.page.get_by_text("Current token:")).to_be_visible()
    visitor.open(f"dc1/acls/policies/{policy['ID']}")
    visitor.click("Edit")
    visitor.page.get_by_label("Rules").fill(RULES.replace("read", "write"))
    guarded.api.put(f"/v1/acl/policy/{policy['ID']}", {**policy, "Description": "theirs"})
    visitor.click("Review …")
    visitor.click("Save")
    visitor.click("Show current version")
    expect(visitor.page.get_by_label("Description")).to_have_value("theirs")
    visitor.click("Review …")
    visitor.click("Save")
    expect(dialog(visitor)).to_have_count(0)
    written = guarded.api.get(f"/v1/acl/policy/{policy['ID']}").json()
    assert (written["Description"], written["Rules"]) == ("theirs", RULES.replace("read", "write"))


def test_a_token_is_created_shown_and_deleted(visitor: Visitor, guarded: Deployment) -> None:
    enter(visitor, MANAGEMENT)
    expect(visitor.page.get_by_text("Current token:")).to_be_visible()
    visitor.click("Access")
    visitor.click("Tokens")
    visitor.click("New token")
    visitor.page.get_by_label("Description").fill('<b>"job"</b>')
    visitor.page.get_by_label("Add to: Policies").select_option("shop")
    visitor.page.get_by_label("Service identities").fill("web\napi:dc1")
    visitor.click("Review …")
    visitor.click("Create")
    expect(visitor.page.get_by_role("heading", level=1)).to_have_text('<b>"job"</b>')
    address = visitor.page.url
    path = f"/v1/acl/token/{address.rpartition('/')[2]}"
    token = guarded.api.get(path).json()
    assert [link["Name"] for link in token["Policies"]] == ["shop"]
    assert token["ServiceIdentities"] == [{"ServiceName": "api", "Datacenters": ["dc1"]}, {"ServiceName": "web"}]

    assert token["SecretID"] not in visitor.page.content()
    visitor.click("Show")
    expect(visitor.page.get_by_text(token["SecretID"])).to_be_visible()
    visitor.click("Delete …")
    visitor.click("Delete")
    expect(visitor.page.get_by_role("link", name="reader", exact=True)).to_be_visible()
    assert guarded.api.get(path).status_code == 403
    visitor.open(address.partition("/ui/")[2])
    expect(visitor.page.get_by_text("Not found. It may have been deleted.")).to_be_visible()


def test_the_addresses_of_consuls_console(visitor: Visitor) -> None:
    enter(visitor, MANAGEMENT)
    expect(visitor.page.get_by_text("Current token:")).to_be_visible()
    locations = (("policies/shop", "shop", "Policies"), ("tokens/create", "Access", "Tokens"), ("auth-methods", "Access", "Auth methods"))
    for address, heading, tab in locations:
        visitor.open(f"dc1/acls/{address}")
        expect(visitor.page.get_by_role("heading", level=1)).to_have_text(heading)
        expect(visitor.page.get_by_role("link", name=tab, exact=True)).to_have_attribute("aria-current", "page")
        visitor.check_accessibility()


def test_a_merge_does_not_restore_a_policy_that_was_revoked_meanwhile(visitor: Visitor, guarded: Deployment) -> None:
    token = create(guarded.api, "token", Policies=[{"Name": "global-management"}])
    enter(visitor, MANAGEMENT)
    visitor.open(f"dc1/acls/tokens/{token['AccessorID']}")
    visitor.click("Edit")
    visitor.page.get_by_label("Description").fill("mine")
    visitor.page.get_by_label("Add to: Policies").select_option("shop")
    guarded.api.put(f"/v1/acl/token/{token['AccessorID']}", {**token, "Policies": [], "Description": "theirs"}).raise_for_status()
    visitor.click("Review …")
    visitor.click("Save")
    visitor.click("Show current version")
    expect(visitor.page.get_by_role("textbox", name="Policies", exact=True)).to_have_value("shop")
    expect(visitor.page.get_by_label("Description")).to_have_value("mine")
    expect(visitor.page.get_by_role("main")).to_contain_text("1 merge conflict")


def test_a_policy_that_was_opened_by_name_is_shown_after_a_rename(visitor: Visitor, guarded: Deployment) -> None:
    create(guarded.api, "policy", Name="former", Rules=RULES)
    enter(visitor, MANAGEMENT)
    visitor.open("dc1/acls/policies/former")
    visitor.click("Edit")
    visitor.page.get_by_role("textbox", name="Name", exact=True).fill("renamed")
    visitor.click("Review …")
    visitor.click("Save")
    expect(visitor.page.get_by_role("heading", level=1)).to_have_text("renamed")


def test_an_edit_keeps_the_datacenters_of_templates_and_identities(visitor: Visitor, guarded: Deployment) -> None:
    dns = [{"TemplateName": "builtin/dns", "Datacenters": [name]} for name in ("dc1", "dc2")]
    service = {"TemplateName": "builtin/service", "TemplateVariables": {"Name": "web"}, "Datacenters": ["dc2"]}
    accessor = create(guarded.api, "token", TemplatedPolicies=[*dns, service])["AccessorID"]
    enter(visitor, MANAGEMENT)
    visitor.open(f"dc1/acls/tokens/{accessor}")
    visitor.click("Edit")
    templates = visitor.page.get_by_label("Templated policies")
    templates.fill(templates.input_value().replace("web", "api") + "\nbuiltin/service:db")
    visitor.page.get_by_label("Service identities").fill("web: dc1, dc2")
    visitor.click("Review …")
    visitor.click("Save")
    expect(dialog(visitor)).to_have_count(0)
    written = guarded.api.get(f"/v1/acl/token/{accessor}").json()
    everywhere = {"TemplateName": "builtin/service", "TemplateVariables": {"Name": "db"}}
    assert written["TemplatedPolicies"] == [*dns, {**service, "TemplateVariables": {"Name": "api"}}, everywhere]
    assert written["ServiceIdentities"] == [{"ServiceName": "web", "Datacenters": ["dc1", "dc2"]}]


def test_a_merge_keeps_the_revocations_and_additions_of_both_editors(visitor: Visitor, guarded: Deployment) -> None:
    token = create(guarded.api, "token", ServiceIdentities=[{"ServiceName": name} for name in "abc"])
    enter(visitor, MANAGEMENT)
    visitor.open(f"dc1/acls/tokens/{token['AccessorID']}")
    visitor.click("Edit")
    services = visitor.page.get_by_label("Service identities")
    services.fill("a\nb\nmine")
    theirs = [{"ServiceName": name} for name in ("a", "theirs")]
    guarded.api.put(f"/v1/acl/token/{token['AccessorID']}", {**token, "ServiceIdentities": theirs}).raise_for_status()
    visitor.click("Review …")
    visitor.click("Save")
    visitor.click("Show current version")
    expect(services).to_have_value("a\ntheirs\nmine")


def test_a_new_key_named_edit_keeps_its_page_while_the_permissions_load(visitor: Visitor) -> None:
    enter(visitor, MANAGEMENT)
    visitor.allow("status of 404")
    visitor.page.route("**/acl/authorize*", lambda _route: None)
    visitor.open("dc1/kv/pages/edit?new=1")
    expect(visitor.page.get_by_role("heading", level=1)).to_have_text("Keys pages/edit")
    visitor.page.unroute_all()
    expect(visitor.page.get_by_role("textbox", name="Value")).to_be_visible()
