"""Login with a real provider of OpenID Connect. The console is read-only, which must not keep people out."""

from collections.abc import Iterator
from urllib.parse import urlencode

import pytest
from playwright.sync_api import BrowserContext, expect

from tests.support.oidc_provider import Provider, fill_in, running_provider

from ..process.harness.deployment import Deployment
from .conftest import HOST, console_agent, visiting
from .people import BUTTON, admit_operators, as_stranger, log_in, secret_of
from .tokens import MANAGEMENT, SETTINGS, create, enter
from .visitor import Visitor


@pytest.fixture(scope="module")
def agent(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Deployment]:
    deployment = console_agent(tmp_path_factory.mktemp("login"), "-hcl", SETTINGS, "-hcl=ui_config { read_only = true }")
    deployment.api.act_for(MANAGEMENT)
    try:
        deployment.start()
        deployment.api.put("/v1/kv/config/workers", 4)
        yield deployment
    finally:
        deployment.stop()


@pytest.fixture(scope="module")
def provider(agent: Deployment) -> Iterator[Provider]:
    with running_provider([f"http://{agent.http_address}/ui/oidc/callback"], host=HOST) as running:
        admit_operators(agent.api, running)
        yield running


@pytest.fixture
def visitor(tabs: BrowserContext, agent: Deployment, provider: Provider) -> Iterator[Visitor]:
    with visiting(tabs, agent.http_address) as found:
        yield as_stranger(found, provider)


def is_valid(agent: Deployment, secret: str) -> bool:
    return agent.api.get("/v1/acl/token/self?consistent", headers={"X-Consul-Token": secret}).is_success


def test_a_person_comes_back_to_the_page_and_a_logout_ends_the_token(visitor: Visitor, agent: Deployment) -> None:
    page = visitor.page
    visitor.open("dc1/kv/config/workers")
    with page.expect_request("**/oidc/auth-url") as begun, page.expect_request("**/v1/acl/oidc/callback") as ended:
        log_in(visitor, "ada")
    assert len(begun.value.post_data_json["ClientNonce"]) >= 32
    assert begun.value.post_data_json["ClientNonce"] == ended.value.post_data_json["ClientNonce"]
    expect(page).to_have_url(f"{visitor.console}dc1/kv/config/workers")
    expect(page.locator("pre.value")).to_have_text("4")
    expect(page.get_by_role("button", name=BUTTON)).to_have_count(0)
    secret = secret_of(visitor)
    assert is_valid(agent, secret)

    visitor.click("Log out")
    expect(page.get_by_role("button", name=BUTTON)).to_be_visible()
    expect(page.locator("pre.value")).to_have_count(0)
    assert (is_valid(agent, secret), page.evaluate("sessionStorage.length")) == (False, 0)


def test_a_logout_that_fails_says_so_and_an_entered_token_is_never_ended(visitor: Visitor, agent: Deployment) -> None:
    page = visitor.page
    visitor.open()
    log_in(visitor, "ada")
    secret = secret_of(visitor)
    visitor.allow("ERR_FAILED")
    page.route("**/v1/acl/logout", lambda route: route.abort(), times=1)
    visitor.click("Log out")
    expect(page.get_by_role("dialog")).to_contain_text("may remain valid until it expires")
    assert secret_of(visitor) is None

    enter(visitor, secret)
    visitor.click("Clear token")
    expect(page.get_by_text("No token is set.")).to_be_visible()
    assert is_valid(agent, secret)

    # A token that has ended leads to a new login.
    enter(visitor, secret)
    assert agent.api.ask("POST", "/v1/acl/logout", headers={"X-Consul-Token": secret}).is_success
    visitor.open()
    expect(page.get_by_role("button", name=BUTTON)).to_be_visible()


def test_only_the_answer_to_this_tabs_login_counts(visitor: Visitor, agent: Deployment, provider: Provider) -> None:
    page, callback = visitor.page, f"{visitor.console}oidc/callback"
    exchanges: list[str] = []
    page.on("request", lambda request: request.url.endswith("/v1/acl/oidc/callback") and exchanges.append(request.url))

    def refused(query: str) -> str:
        visitor.open(f"oidc/callback?{query}")
        expect(page).to_have_url(callback)
        return page.get_by_role("alert").inner_text()

    assert "was started in another tab" in refused("code=1")
    with page.expect_request(f"{provider.url}/auth?*") as asked:
        visitor.click(BUTTON)
    expect(page.locator("input[name=login]")).to_be_visible()
    others = agent.api.ask("POST", "/v1/acl/oidc/auth-url", {"AuthMethod": "company", "RedirectURI": callback, "ClientNonce": "theirs"})
    assert "was started in another tab" in refused(provider.log_in(others.json()["AuthURL"], "ada").partition("?")[2])
    assert "Call" not in refused("state=other&error=Call+this+number")

    state = next(part for part in asked.value.url.partition("?")[2].split("&") if part.startswith("state="))
    error = f"{state}&{urlencode({'error': 'access_denied', 'error_description': '<b>not today</b>'})}"
    assert refused(error) == "The identity provider denied the login: access_denied: <b>not today</b>"
    assert "is no longer valid" in refused(error)
    assert (len(exchanges), secret_of(visitor)) == (1, None)  # only the error, for the log


def test_an_answer_of_another_provider_is_refused(visitor: Visitor, provider: Provider) -> None:
    page = visitor.page
    for issuer, problem in (("&iss=other", 'Iss is "other"'), ("", "Iss is empty")):
        visitor.open("")
        with page.expect_request(f"{provider.url}/auth?*") as asked:
            visitor.click(BUTTON)
        expect(page.locator("input[name=login]")).to_be_visible()
        page.goto(provider.log_in(asked.value.url, "ada").partition("&iss=")[0] + issuer)
        expect(page.get_by_role("alert")).to_contain_text(problem)
    assert secret_of(visitor) is None


def test_refusals_of_the_server_are_shown(visitor: Visitor, agent: Deployment, provider: Provider) -> None:
    page = visitor.page
    create(agent.api, "auth-method", Name="other", Type="oidc", Config=provider.config(AllowedRedirectURIs=[f"http://{HOST}/other"]))
    visitor.allow("status of 400")
    visitor.open()
    visitor.click("Log in with other")
    expect(page.get_by_role("dialog")).to_contain_text("RedirectURI")
    visitor.click("Close")

    visitor.click(BUTTON)
    fill_in(page, "bob")
    expect(page.get_by_role("alert")).to_contain_text("Login failed. ")
    expect(page).to_have_url(f"{visitor.console}oidc/callback")
    assert secret_of(visitor) is None
