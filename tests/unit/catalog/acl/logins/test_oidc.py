"""Logins in a browser, with a provider that gives the responses that a real one does not give on demand."""

from base64 import b64encode
from hashlib import sha256
from typing import Any

import pytest

from rostra.catalog.acl.logins import fetch, key_sets, oidc_requests
from rostra.catalog.acl.logins.oidc_state import VALID_S, base64url
from rostra.common.filters import compile_filter
from rostra.common.filters.logins import LOGIN
from rostra.common.model.access import OidcCallback
from rostra.errors import BadRequest, PermissionDenied, Unavailable

from .company import BACK, DISCOVERY, SECRET, Company
from .company import company as company
from .credentials import CURVE, STRANGER, signed
from .provider import ELSEWHERE, key_set, redirect


async def test_another_server_finishes_the_login_with_the_verifier_of_its_challenge(company: Company) -> None:
    url = await company.server(OIDCScopes=["email", "openid"], OIDCACRValues=["a", "b"]).start_login("company", BACK, "mine", {"a": "b"})
    query = company.answer(url, email="ada@example.org", email_verified=True)
    assert (query["p"], query["scope"], query["acr_values"], query["redirect_uri"]) == ("1", "openid email", "a b", BACK)
    person = await company.finish(query["state"])
    assert (person.identity["list"], person.name, person.meta) == ({"groups": ("ops",)}, "ada@example.org", {"a": "b"})
    ((head, form),) = company.asked("/token")
    assert base64url(sha256(form["code_verifier"].encode()).digest()) == query["code_challenge"]
    assert form["code_verifier"] not in url
    assert f"Basic {b64encode(b'rostra:the%20secret%2B').decode()}\r\n" in head
    assert ("client_secret" in form, company.asked("/me")) == (False, [])


async def test_the_secret_is_in_the_form_if_the_provider_takes_it_only_there(company: Company) -> None:
    company.describe(token_endpoint_auth_methods_supported=["client_secret_post"])
    assert (await company.finish(await company.begin())).name == "7"
    ((head, form),) = company.asked("/token")
    assert (form["client_id"], form["client_secret"], "Authorization" in head) == ("rostra", SECRET, False)


@pytest.mark.parametrize("uri", ["", f"{BACK}/", f"{BACK}?a", BACK.upper(), BACK[:-1]])
async def test_a_redirect_uri_must_equal_a_listed_one(company: Company, uri: str) -> None:
    with pytest.raises(BadRequest, match="is not in AllowedRedirectURIs"):
        await company.server().start_login("company", uri, "", {})


async def test_a_state_is_for_one_method_client_and_secret_and_for_ten_minutes(company: Company) -> None:
    state, other = await company.begin(), await company.begin()
    for wrong in ("", "é.é", state[:-1], f"{other.partition('.')[0]}.{state.partition('.')[2]}"):
        with pytest.raises(PermissionDenied, match="State is not valid for this auth method"):
            await company.finish(wrong)
    with pytest.raises(PermissionDenied, match="the client secret has changed"):
        await company.finish(state, OIDCClientSecret="new")
    with pytest.raises(PermissionDenied, match="no longer in AllowedRedirectURIs"):
        await company.finish(state, AllowedRedirectURIs=["http://localhost/"])
    for method, code, nonce, problem in (
        ("b", "c", "mine", "another auth"),
        ("company", "c", "", "ClientN"),
        ("company", "", "mine", "Code"),
    ):
        with pytest.raises(PermissionDenied, match=problem):
            await company.server().finish_login(method, OidcCallback(state, code, nonce))
    company.now_s += VALID_S + 1
    with pytest.raises(PermissionDenied, match=r"has expired.*the clocks of the servers differ"):
        await company.finish(state)
    assert company.asked("/token") == []


@pytest.mark.ci
@pytest.mark.parametrize(
    ("claims", "config", "problem"),
    [
        ({"aud": "other"}, {}, "aud claim does not match"),
        ({"aud": None}, {}, "aud claim does not match"),
        ({}, {"BoundAudiences": ["other"]}, "aud claim does not match"),
        ({"aud": "other"}, {"BoundAudiences": ["other"]}, "for another client"),
        ({"aud": ["rostra", "other"], "azp": "other"}, {}, "for another client"),
        ({"nonce": "other"}, {}, "belongs to another login"),
        ({"nonce": None}, {}, "belongs to another login"),
        ({"sub": ""}, {}, "has no subject"),
        ({"sub": "a\nb"}, {}, "control character"),
        ({"sub": "a" * 256}, {}, "exceeds 255"),
        ({"iss": "https://other.example"}, {}, "a different provider"),
        ({"exp": 1}, {}, "token is expired"),
        ({"exp": None}, {}, "no expiration time"),
        ({"key": STRANGER}, {}, "no known key"),
        ({}, {"JWTSupportedAlgs": ["RS256"]}, "no known key"),
    ],
)
async def test_a_wrong_id_token_is_refused(company: Company, claims: dict[str, Any], config: dict[str, Any], problem: str) -> None:
    with pytest.raises(PermissionDenied, match=problem):
        await company.finish(await company.begin(**claims), **config)


async def test_a_clock_that_is_behind_the_providers_needs_more_leeway(company: Company) -> None:
    state = await company.begin()
    company.now_s -= 120
    with pytest.raises(PermissionDenied, match="not valid yet"):
        await company.finish(state)
    await company.finish(state, ClockSkewLeeway="5m")


async def test_user_info_adds_absent_claims_of_the_same_person_or_ends_the_login(company: Company) -> None:
    state = await company.begin(groups=None, email="signed@example.org", email_verified=True)
    company.pages["/me"] = (200, {"sub": "7", "groups": ["staff"], "email": "other@example.org"})
    person = await company.finish(state)
    assert (person.identity["list"], person.name) == ({"groups": ("staff",)}, "signed@example.org")
    assert "Bearer access\r\n" in company.asked("/me")[0][0]
    company.pages["/me"] = (200, {"sub": "8", "groups": ["ops"]})
    with pytest.raises(PermissionDenied, match="for a different subject"):
        await company.finish(state)
    company.pages["/me"] = (500, "")
    with pytest.raises(Unavailable, match=r"the UserInfo request .* 500"):
        await company.finish(state)
    company.describe(userinfo_endpoint=None)
    assert (await company.finish(state)).identity["list"] == {}


@pytest.mark.ci
@pytest.mark.parametrize(
    ("page", "problem"),
    [
        ((503, ""), "503 Service Unavailable"),
        ((401, {"error": "invalid_client", "error_description": SECRET}), "rejected OIDCClientID or OIDCClientSecret"),
        ((400, {"error": "unauthorized_client"}), "400 Bad Request: unauthorized_client"),
        ((400, {"error": SECRET}), r"400 Bad Request \(client_secret_post\)$"),
        ((403, {"error": "x", "error_description": "has\nexpired"}), "403 Forbidden: x: has expired"),
        ((500, {"error": "x", "error_description": "got the%20secret%2B"}), r"Error: x \(client_secret_basic\)$"),
        ((200, {"id_token": 5}), "no ID token"),
        ((200, []), "not a JSON object"),
        ((200, {"id_token": "x" * fetch.MAX_BYTES}), "exceeds the limit of"),
        (SECRET.encode(), "not HTTP"),
        (redirect("http://127.45.1.2:9/", 307), "credentials are sent only to the configured host"),
    ],
    ids=range(11),
)
async def test_a_failure_of_the_provider_names_it_and_no_secret(company: Company, page: Any, problem: str) -> None:
    state = await company.begin()
    company.pages["/token"] = page
    with pytest.raises(Unavailable, match=f"the token request to the provider {company.url} failed: .*{problem}") as raised:
        await company.finish(state)
    assert SECRET not in str(raised.value)


async def test_all_requests_of_a_login_share_one_time_limit(company: Company, monkeypatch: pytest.MonkeyPatch) -> None:
    server, state = company.server(), await company.begin()
    await server.prepare()
    company.pages["/token"] = b""
    monkeypatch.setattr(oidc_requests, "TIMEOUT_S", 0.05)
    with pytest.raises(Unavailable, match=f"{company.url} failed: no response within"):
        await server.finish_login("company", OidcCallback(state, "code", "mine"))


async def test_strangers_cannot_make_a_server_flood_a_provider_that_is_down(company: Company) -> None:
    server = company.server()
    company.pages[DISCOVERY] = (503, "")
    for _ in range(5):
        with pytest.raises(Unavailable, match=company.url):
            await server.start_login("company", BACK, "", {})
    company.describe()
    company.now_s += key_sets.MIN_FETCH_INTERVAL_S + 1
    for _ in range(5):
        await server.start_login("company", BACK, "", {})
    assert len(company.asked(DISCOVERY)) == 2


async def test_unsafe_settings_and_addresses_are_refused(company: Company) -> None:
    with pytest.raises(BadRequest, match=r"OIDCDiscoveryURL.*not encrypted"):
        company.server(OIDCDiscoveryURL=f"http://{ELSEWHERE}")
    with pytest.raises(BadRequest, match="OIDCClientSecret is required"):
        company.server(OIDCClientSecret="")
    with pytest.raises(BadRequest, match="error checking AllowedRedirectURIs"):
        company.server(AllowedRedirectURIs=["localhost:8550"])
    for name in ("authorization_endpoint", "token_endpoint"):
        for url in (None, "javascript:void(0)", f"http://{ELSEWHERE}/"):
            company.describe(**{name: url})
            with pytest.raises(BadRequest, match=f"no usable {name}"):
                await company.server().prepare()


@pytest.mark.parametrize("is_announced", [False, True])
async def test_a_code_leaves_only_for_its_issuer(company: Company, is_announced: bool) -> None:
    company.describe(authorization_response_iss_parameter_supported=is_announced)
    server, state = company.server(), await company.begin()
    for iss in ("https://other.example", f"{company.url}/", company.url.upper(), *([""] if is_announced else [])):
        with pytest.raises(PermissionDenied, match=r"^Iss is"):
            await server.finish_login("company", OidcCallback(state, "code", "mine", iss))
    for iss, problem in (("other", "^Iss is"), (company.url, "rejected the authorization request: invalid_scope")):
        with pytest.raises(PermissionDenied, match=problem):
            await server.finish_login("company", OidcCallback(state, "code", "mine", iss, "invalid_scope"))
    assert company.asked("/token") == []
    for valid_issuer in (company.url, None, *([] if is_announced else [""])):
        assert (await server.finish_login("company", OidcCallback(state, "code", "mine", valid_issuer))).account == f"{company.url}#7"


async def test_signed_user_info_needs_the_providers_key_and_this_client(company: Company) -> None:
    def answer(key: Any = CURVE, **changes: str) -> None:
        token = signed({"iss": company.url, "aud": "rostra", "sub": "7", "groups": ["staff"], **changes}, key)
        company.pages["/me"] = f"HTTP/1.0 200 OK\r\nContent-Type: application/jwt\r\n\r\n{token}\n".encode()

    state = await company.begin(groups=None)
    answer()
    assert (await company.finish(state)).identity["list"] == {"groups": ("staff",)}
    wrong: dict[str, Any]
    for wrong in ({"key": STRANGER}, {"aud": "other"}, {"iss": "other"}, {"sub": "8"}):
        answer(**wrong)
        with pytest.raises(PermissionDenied, match="UserInfo"):
            await company.finish(state)


async def test_claims_of_refused_user_info_match_no_selector(company: Company, caplog: pytest.LogCaptureFixture) -> None:
    async def matches(**config: Any) -> list[bool]:
        person = await company.finish(state, ListClaimMappings={"groups": "groups", "/realm/roles": "roles"}, **config)
        return [compile_filter(each, LOGIN)(person.identity) for each in ("ops in list.groups", "guest not in list.roles")]

    state = await company.begin()
    company.pages["/me"] = b'HTTP/1.0 401 x\r\nWWW-Authenticate: Bearer error="invalid_token", error_description="MSIS9921"\r\n\r\n'
    assert (await matches(OIDCDisableUserInfo=True), company.asked("/me")) == ([True, True], [])
    assert await matches() == [True, False]
    logged = [vars(each)["error"] for each in caplog.records if "UserInfo" in each.message]
    assert logged == [f"the UserInfo request to the provider {company.url} failed: 401 Unauthorized: invalid_token: MSIS9921"]
    with pytest.raises(BadRequest, match="OIDCDisableUserInfo"):
        company.server(OIDCDisableUserInfo="false")


@pytest.mark.ci
@pytest.mark.parametrize(
    ("own", "info", "name", "is_seen_by_rules"),
    [
        ({"email": "a@b", "email_verified": "true"}, {}, "a@b", True),
        ({"email": "a@b", "email_verified": False}, {}, "7", False),
        ({"email": "a@b", "email_verified": "false"}, {}, "7", False),
        ({"email": "a@b"}, {}, "7", True),
        ({"email": "a@b"}, {"email": "a@b", "email_verified": True}, "a@b", True),
        ({"email": "a@b"}, {"email": "own@b", "email_verified": True}, "7", True),
        ({"email_verified": True}, {"email": "a@b", "email_verified": False}, "7", False),
        ({"email": "a\nb", "email_verified": True}, {}, "a\ufffdb", False),
    ],
)
async def test_only_a_verified_address_is_a_name(
    company: Company, own: dict[str, Any], info: dict[str, Any], name: str, is_seen_by_rules: bool
) -> None:
    company.pages["/me"] = (200, {"sub": "7", **info})
    person = await company.finish(await company.begin(**own), ClaimMappings={"email": "mail"})
    assert (person.name, compile_filter('value.mail == "a@b"', LOGIN)(person.identity)) == (name, is_seen_by_rules)


async def test_a_provider_that_signs_with_the_secret_gets_an_error_that_says_so(company: Company) -> None:
    company.pages["/keys"] = key_set()
    assert await company.server().prepare() == [key_sets.NO_KEYS]
    state = await company.begin()
    company.pages["/token"] = (200, {"id_token": signed(None, SECRET * 3, "HS256")})
    with pytest.raises(PermissionDenied, match="it is signed with HS256"):
        await company.finish(state)
