"""``/v1/acl/oidc``, as clients see it."""

from datetime import datetime, timedelta
from typing import Any

import pytest
from prometheus_client import REGISTRY

from rostra.gateway.api.acl.logins import MAX_FAILURES
from tests.unit.catalog.acl.logins.company import BACK, SECRET, Company, company

from ...conftest import World
from .logins import METHOD, ask, guarded

__all__ = ["company", "guarded"]
BEGIN = {"AuthMethod": "Company", "RedirectURI": BACK, "ClientNonce": "mine"}


async def create(world: World, company: Company, **fields: Any) -> None:
    method = {"Name": "company", "Type": "oidc", "Config": company.config(ClaimMappings={"sub": "user"}), **fields}
    assert (await ask(world, "PUT", "acl/auth-method", method))["Config"]["OIDCClientSecret"] == SECRET
    rule = {"AuthMethod": "company", "BindType": "service", "BindName": "web", "Selector": "ops in list.groups"}
    assert (await ask(world, "PUT", "acl/binding-rule", rule))["ID"]


async def log_in(world: World, company: Company, **claims: Any) -> Any:
    state = company.answer((await ask(world, "POST", "acl/oidc/auth-url", {**BEGIN, "Meta": {"a": "b"}}))["AuthURL"], **claims)["state"]
    return await ask(world, "POST", "acl/oidc/callback", {"AuthMethod": "COMPANY", "State": state, "Code": "c", "ClientNonce": "mine"})


def lifetime(token: dict[str, str]) -> timedelta:
    return datetime.fromisoformat(token["ExpirationTime"]) - datetime.fromisoformat(token["CreateTime"])


@pytest.mark.ci
async def test_a_token_has_a_name_and_an_end_also_if_the_method_sets_none(guarded: World, company: Company) -> None:
    await create(guarded, company)
    token = await log_in(guarded, company, email="ada@example.org", email_verified=True)
    assert (token["Name"], lifetime(token)) == ("ada@example.org", timedelta(hours=8))
    assert token["Description"] == 'token created via login: {"a":"b"}'
    await create(guarded, company, MaxTokenTTL="5m", TokenNameFormat="user ${value.user}")
    token = await log_in(guarded, company, email="ada@example.org")
    assert (token["Name"], lifetime(token)) == ("user 7", timedelta(minutes=5))


@pytest.mark.ci
async def test_a_refusal_by_the_rules_is_counted_and_logged_with_the_names_of_the_claims(
    guarded: World, company: Company, caplog: pytest.LogCaptureFixture
) -> None:
    def counts() -> list[float]:
        begun = REGISTRY.get_sample_value("rostra_catalog_oidc_logins_begun_total", {"method": "company"})
        return [begun or 0, REGISTRY.get_sample_value("rostra_catalog_logins_total", {"method": "company", "outcome": "refused"}) or 0]

    await create(guarded, company)
    before = counts()
    assert await log_in(guarded, company, groups=["staff"]) == (403, "Permission denied")
    assert [vars(each)["claims"] for each in caplog.records if "binding rules" in each.message] == ["aud exp groups iat iss nonce sub"]
    assert counts() == [each + 1 for each in before]
    assert [vars(each)["account"] for each in caplog.records if "binding rules" in each.message] == [f"{company.url}#7"]


async def test_a_thousand_groups_are_read_and_a_list_that_is_left_out_is_named(guarded: World, company: Company) -> None:
    await create(guarded, company)
    assert (await log_in(guarded, company, groups=[*(f"{number:0190}" for number in range(1000)), "ops"]))["SecretID"]
    company.pages["/me"] = (200, {"sub": "7"})
    refused = await log_in(guarded, company, groups=None, _claim_names={"groups": "src1"})
    assert refused == (
        403,
        'Permission denied: claim "groups" cannot be read: the token contains only a reference to an external claim source',
    )


@pytest.mark.ci
async def test_neither_a_format_nor_an_update_makes_a_token_that_of_another_person(guarded: World, company: Company) -> None:
    await create(guarded, company, Config=company.config(ClaimMappings={"/email": "mail"}), TokenNameFormat="by ${value.mail}")
    for verified, name in ((True, "by a\ufffdb"), (None, "by a\ufffdb"), (False, "7")):
        token = await log_in(guarded, company, email="a\nb", email_verified=verified)
        assert token["Name"] == name
    changed = await ask(guarded, "PUT", f"acl/token/{token['AccessorID']}", {**token, "Account": "other"})
    assert changed["Account"] == f"{company.url}#7"
    assert "Account" not in await ask(guarded, "PUT", "acl/token", {"Account": "other"})


async def test_the_two_kinds_of_login_do_not_take_each_others_methods(guarded: World, company: Company) -> None:
    await create(guarded, company, DisplayName="The Company")
    await ask(guarded, "PUT", "acl/auth-method", METHOD)
    assert await ask(guarded, "GET", "acl/oidc/methods") == [{"Name": "company", "DisplayName": "The Company"}]
    for name in ("sso", "none"):
        for path in ("auth-url", "callback"):
            assert await ask(guarded, "POST", f"acl/oidc/{path}", {"AuthMethod": name}) == (403, "ACL not found")
    assert (await log_in(guarded, company))["SecretID"]
    page: Any = company.pages["/token"]
    status, text = await ask(guarded, "POST", "acl/login", {"AuthMethod": "company", "BearerToken": page[1]["id_token"]})
    assert (status, "does not accept a bearer token" in text) == (403, True)


@pytest.mark.ci
async def test_wrong_input_is_named_and_failures_are_limited(guarded: World, company: Company) -> None:
    for name in ("OIDCDiscoveryURL", "OIDCClientID", "OIDCClientSecret", "AllowedRedirectURIs"):
        refused = await ask(guarded, "PUT", "acl/auth-method", {"Name": "m", "Type": "oidc", "Config": company.config(**{name: ""})})
        assert refused == (500, f"Invalid Auth Method: Config.{name} is required")
    await create(guarded, company)
    status, text = await ask(guarded, "POST", "acl/oidc/auth-url", {**BEGIN, "Meta": {"a": "b" * 5000}})
    assert (status, "Meta exceeds the limit" in text) == (400, True)
    statuses = [(await ask(guarded, "POST", "acl/oidc/callback", {"AuthMethod": "company"}))[0] for _ in range(MAX_FAILURES * 3)]
    assert (statuses[0], set(statuses)) == (403, {403, 429})
