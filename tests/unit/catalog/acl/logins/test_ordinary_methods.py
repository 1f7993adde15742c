"""Auth methods accept what Consul's users write, and what their providers do."""

import json

import pytest

from rostra.common.model.access import AuthMethod, OidcCallback
from rostra.common.model.access_rules import check_access_record, level_of_record, without_empty_logout
from rostra.errors import BadRequest

from .company import BACK, Company
from .credentials import STRANGER
from .provider import key_set, provider

REQUIRED = {
    "oidc": {"OIDCDiscoveryURL": "https://a.example", "OIDCClientID": "a", "OIDCClientSecret": "b", "AllowedRedirectURIs": [BACK]},
    "jwt": {"JWKSURL": "https://a.example"},
}


@pytest.mark.parametrize(
    ("kind", "key", "neutral", "other"),
    [
        ("oidc", "verboseOIDCLogging", False, True),
        ("oidc", "OIDCClientUsePKCE", True, False),
        ("oidc", "BoundIssuer", None, "a"),
        ("jwt", "OIDCScopes", [], ["a"]),
    ],
)
def test_a_key_is_accepted_if_it_asks_for_what_happens_anyway(kind: str, key: str, neutral: object, other: object) -> None:
    good, bad = (AuthMethod("a", kind, config=json.dumps({**REQUIRED[kind], key: value})) for value in (neutral, other))
    check_access_record(good)
    assert level_of_record(good) == 6, "version 0.5 refuses the key"
    with pytest.raises(BadRequest, match=f"(?i){key} can only be"):
        check_access_record(bad)


@pytest.mark.parametrize(("key", "empty", "other"), [("OIDCLogoutURL", "", "https://a"), ("oidcPostLogoutRedirectURIs", None, ["a"])])
def test_a_logout_key_is_dropped_if_it_is_empty_and_refused_otherwise(key, empty, other):
    good, bad = (AuthMethod("a", "oidc", config=json.dumps({**REQUIRED["oidc"], key: value})) for value in (empty, other))
    assert json.loads(without_empty_logout(good).config) == REQUIRED["oidc"]
    with pytest.raises(BadRequest, match=f"invalid keys: {key}"):
        check_access_record(without_empty_logout(bad))


async def test_a_sign_on_works_immediately_after_the_provider_has_changed_its_key() -> None:
    async with provider() as started:
        company = Company(started)
        server = company.server()
        await server.prepare()
        company.pages["/keys"] = key_set(two=STRANGER)
        query = company.answer(await server.start_login("company", BACK, "mine", {}), STRANGER)
        assert (await server.finish_login("company", OidcCallback(query["state"], "code", "mine"))).name == "7"
