"""Verifiers with a provider of keys, and with the API server of Kubernetes."""

import asyncio
import json
import time
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import jwt
import pytest
from cryptography.hazmat.primitives.asymmetric import ec

from rostra.catalog.acl.logins import fetch, key_sets, kubernetes
from rostra.catalog.acl.logins.settings import MAX_KEYS
from rostra.catalog.acl.logins.verifiers import Verifier, Verifiers
from rostra.common.listener import failed_logins
from rostra.common.model.access import AuthMethod
from rostra.errors import BadRequest, Busy, PermissionDenied, Unavailable

from .credentials import CURVE, STRANGER, certificate, pem, signed
from .provider import ELSEWHERE, HOST, KEY_SET, Provider, key_set, redirect
from .provider import provider as started

REVIEW = "/apis/authentication.k8s.io/v1/tokenreviews"
ACCOUNT = "/api/v1/namespaces/ns1/serviceaccounts/web"


class Clock:
    def __init__(self) -> None:
        self.now_s = float(int(time.time()))

    def __call__(self) -> float:
        return self.now_s


@pytest.fixture
async def provider() -> AsyncIterator[Provider]:
    async with started() as made:
        yield made


@pytest.fixture
def clock() -> Clock:
    return Clock()


def method(kind: str = "jwt", **config: Any) -> AuthMethod:
    return AuthMethod("m", kind, config=json.dumps(config))


async def test_keys_are_fetched_once_and_again_for_an_unknown_id_at_a_limited_rate(provider: Provider, clock: Clock) -> None:
    provider.pages["/keys"] = key_set(one=CURVE)
    verifier = Verifiers(clock).of(method(JWKSURL=f"{provider.url}/keys", ClaimMappings={"user": "user"}))
    await verifier.prepare()
    claims = {"iat": clock.now_s, "user": "bob"}
    for headers in ({"kid": "one"}, None):
        assert await verifier.verify(signed(claims, headers=headers)) == {"value": {"user": "bob"}, "list": {}}
    assert len(provider.requests) == 1

    provider.pages["/keys"] = key_set(two=STRANGER)
    renewed = signed(claims, STRANGER, headers={"kid": "two"})
    with pytest.raises(PermissionDenied, match="no known key"):
        await verifier.verify(renewed)
    clock.now_s += key_sets.MIN_FETCH_INTERVAL_S + 1
    await verifier.verify(renewed)
    for _ in range(5):
        with pytest.raises(PermissionDenied, match="no known key"):
            await verifier.verify(signed(claims, headers={"kid": "three"}))
    assert len(provider.requests) == 2


async def test_an_unreadable_key_is_not_a_bad_signature(provider, clock):
    _, document = provider.pages["/keys"] = key_set(one=CURVE)
    good = document["keys"][0]
    document["keys"] = [{**good, "kid": "two", "crv": "P-999"}]
    reason = 'cannot parse the provider key "two": Unsupported crv'
    verifier = Verifiers(clock).of(method(JWKSURL=f"{provider.url}/keys"))
    consequence, cause = await verifier.prepare()
    assert (consequence, cause.startswith(reason)) == (key_sets.NO_KEYS, True)
    with pytest.raises(PermissionDenied, match=f"^{reason}"):
        await verifier.verify(signed())
    with pytest.raises(PermissionDenied, match="it is signed with HS256"):
        await verifier.verify(signed(None, "secret" * 10, "HS256"))

    document["keys"] += [good, {"kty": "OKP", "crv": "X25519"}]
    assert await verifier.prepare() == []
    await verifier.verify(signed(headers={"kid": "one"}))
    with pytest.raises(PermissionDenied, match=f"^{reason}"):
        await verifier.verify(signed(headers={"kid": "two"}))
    for headers in (None, {"kid": "one"}, {"kid": "three"}):
        with pytest.raises(PermissionDenied, match="no known key"):
            await verifier.verify(signed(None, STRANGER, headers=headers))


async def test_a_changed_library_does_not_empty_the_key_set(provider, clock, monkeypatch):
    provider.pages["/keys"] = key_set(one=CURVE)
    monkeypatch.setattr(jwt, "PyJWK", lambda: None)
    with pytest.raises(TypeError, match="positional argument"):
        await Verifiers(clock).of(method(JWKSURL=f"{provider.url}/keys")).verify(signed())


async def test_keys_stay_in_use_for_a_while_if_the_provider_is_down(provider: Provider, clock: Clock) -> None:
    provider.pages["/keys"] = key_set(one=CURVE)
    verifier = Verifiers(clock).of(method(JWKSURL=f"{provider.url}/keys"))
    await verifier.prepare()
    provider.pages["/keys"] = (500, "")
    clock.now_s += key_sets.REFRESH_AFTER_S + 1
    await verifier.verify(signed({"iat": clock.now_s}))
    clock.now_s += key_sets.MAX_AGE_S
    for _ in range(2):
        with pytest.raises(Unavailable):
            await verifier.verify(signed({"iat": clock.now_s}))
    assert len(provider.requests) == 3


async def test_a_slow_provider_delays_only_the_login_that_asks_it(provider: Provider, clock: Clock) -> None:
    provider.pages["/keys"] = key_set(one=CURVE)
    verifier = Verifiers(clock).of(method(JWKSURL=f"{provider.url}/keys"))
    await verifier.prepare()
    provider.release.clear()
    clock.now_s += key_sets.REFRESH_AFTER_S + 1
    provider.asked.clear()
    first = asyncio.create_task(verifier.verify(signed({"iat": clock.now_s})))
    await provider.asked.wait()
    await verifier.verify(signed({"iat": clock.now_s}))
    assert not first.done()
    provider.release.set()
    await first


async def test_a_client_that_hangs_up_does_not_prevent_the_fetch(provider: Provider, clock: Clock) -> None:
    provider.pages["/keys"] = key_set(one=CURVE)
    verifier = Verifiers(clock).of(method(JWKSURL=f"{provider.url}/keys"))
    provider.release.clear()
    first = asyncio.create_task(verifier.verify(signed(key=STRANGER)))
    await provider.asked.wait()
    first.cancel()
    provider.release.set()
    await verifier.verify(signed())
    assert len(provider.requests) == 1


@pytest.mark.parametrize("headers", [{"kid": "one"}, None])
async def test_a_new_key_under_the_same_id_is_fetched_at_a_limited_rate(provider: Provider, clock: Clock, headers: Any) -> None:
    provider.pages["/keys"] = key_set(one=CURVE)
    verifier = Verifiers(clock).of(method(JWKSURL=f"{provider.url}/keys"))
    await verifier.prepare()
    provider.pages["/keys"] = key_set(one=STRANGER)
    clock.now_s += key_sets.MIN_FETCH_INTERVAL_S + 1
    await asyncio.gather(*(verifier.verify(signed(key=STRANGER, headers=headers)) for _ in range(5)))
    for _ in range(5):
        with pytest.raises(PermissionDenied, match="no known key"):
            await verifier.verify(signed(headers=headers))
    assert len(provider.requests) == 2


async def test_every_key_of_a_large_set_counts_but_one_login_tries_only_so_many(provider: Provider, clock: Clock) -> None:
    others = {f"k{number}": STRANGER for number in range(MAX_KEYS)}
    provider.pages["/keys"] = key_set(**others, last=CURVE)
    verifier = Verifiers(clock).of(method(JWKSURL=f"{provider.url}/keys"))
    await verifier.verify(signed(headers={"kid": "last"}))
    with pytest.raises(PermissionDenied, match="it must have a key ID"):
        await verifier.verify(signed())
    given = [pem(ec.generate_private_key(ec.SECP256R1())) for _ in range(40)]
    await Verifiers(clock).of(method(JWTValidationPubKeys=[*given, pem(CURVE)])).verify(signed())


async def test_keys_are_asked_for_by_their_media_type_and_may_follow_an_interim_answer(provider: Provider, clock: Clock) -> None:
    provider.types["/keys"] = KEY_SET
    provider.pages["/keys"] = (
        b"HTTP/1.1 103 Early Hints\r\n\r\nHTTP/1.1 200 OK\r\n\r\n" + b" " * 70_000 + json.dumps(key_set(a=CURVE)[1]).encode()
    )
    await Verifiers(clock).of(method(JWKSURL=f"{provider.url}/keys")).verify(signed())


@pytest.mark.ci
@pytest.mark.parametrize("status", [301, 302, 303, 307, 308])
async def test_redirects_are_followed_also_to_https(provider: Provider, clock: Clock, tmp_path: Path, status: int) -> None:
    async with started(tmp_path) as secure:
        provider.pages["/a/keys"] = redirect("next?x=1#part", status)
        provider.pages["/a/next?x=1"] = redirect(f"{secure.url}/a/../keys", status)
        secure.pages["/keys"] = key_set(one=CURVE)
        authority = (tmp_path / "certificate.pem").read_text()
        await Verifiers(clock).of(method(JWKSURL=f"{provider.url}/a/keys", JWKSCACert=authority)).verify(signed())


async def test_redirects_are_limited(provider: Provider, clock: Clock) -> None:
    provider.pages["/keys"] = redirect("/keys")
    with pytest.raises(BadRequest, match="stopped after 10 redirects"):
        await Verifiers(clock).of(method(JWKSURL=f"{provider.url}/keys")).prepare()
    assert len(provider.requests) == fetch.MAX_REDIRECTS + 1


@pytest.mark.parametrize("scheme", ["http", "HTTP"])
async def test_https_never_leads_to_plain_http(provider: Provider, clock: Clock, tmp_path: Path, scheme: str) -> None:
    plain = provider.url.replace("http", scheme) + "/keys?secret"
    async with started(tmp_path) as secure:
        secure.pages["/keys"] = redirect(plain)
        secure.pages["/.well-known/openid-configuration"] = (200, {"issuer": secure.url, "jwks_uri": plain})
        authority = (tmp_path / "certificate.pem").read_text()
        for config in (
            {"JWKSURL": f"{secure.url}/keys", "JWKSCACert": authority},
            {"OIDCDiscoveryURL": secure.url, "OIDCDiscoveryCACert": authority},
        ):
            with pytest.raises(BadRequest, match=f"points to {provider.url}/keys, which is not encrypted"):
                await Verifiers(clock).of(method(**config)).prepare()
    assert not provider.requests


@pytest.mark.parametrize("way", ["JWKSURL", "redirect", "OIDCDiscoveryURL", "jwks_uri"])
async def test_plain_http_to_another_machine_is_logged_or_forbidden(
    provider: Provider, clock: Clock, caplog: pytest.LogCaptureFixture, way: str
) -> None:
    other = provider.url.replace(HOST, ELSEWHERE)
    issuer = other if way == "OIDCDiscoveryURL" else provider.url
    provider.pages["/keys"] = key_set(one=CURVE)
    provider.pages["/moved"] = redirect(f"{other}/keys")
    provider.pages["/.well-known/openid-configuration"] = (200, {"issuer": issuer, "jwks_uri": f"{other}/keys"})
    urls = {"JWKSURL": f"{other}/keys", "redirect": f"{provider.url}/moved"}
    made = method(JWKSURL=urls[way]) if way in urls else method(OIDCDiscoveryURL=issuer)
    token = signed({"iss": issuer, "exp": clock.now_s + 60})

    with pytest.raises(BadRequest, match=r"is not encrypted: .* acl\.require_https_for_jwks"):
        await Verifiers(clock, requires_https=True).of(made).prepare()
    with pytest.raises(Unavailable, match=r"acl\.require_https_for_jwks"):
        await Verifiers(clock, requires_https=True).of(made).verify(token)
    assert not any(ELSEWHERE in head for head in provider.heads)

    verifier = Verifiers(clock).of(made)
    for _ in range(2):
        assert await verifier.prepare() == [f"{key_sets.EXPOSED} ({other})"]
    await verifier.verify(token)
    assert caplog.messages.count(key_sets.EXPOSED) == 1


async def test_plain_http_on_this_machine_needs_no_warning(provider: Provider, clock: Clock, caplog: pytest.LogCaptureFixture) -> None:
    provider.pages["/keys"] = key_set(one=CURVE)
    assert not await Verifiers(clock, requires_https=True).of(method(JWKSURL=f"{provider.url}/keys")).prepare()
    assert not caplog.messages


async def test_a_provider_is_discovered_and_must_be_the_issuer(provider: Provider, clock: Clock) -> None:
    issuer = f"{provider.url}/d"
    provider.pages["/d/.well-known/openid-configuration"] = (200, {"issuer": issuer, "jwks_uri": f"{provider.url}/keys"})
    provider.pages["/keys"] = key_set(one=CURVE)
    verifier = Verifiers(clock).of(method(OIDCDiscoveryURL=issuer))
    await verifier.prepare()
    times = {"iat": clock.now_s, "exp": clock.now_s + 60}
    await verifier.verify(signed({**times, "iss": issuer}))
    for claims in ({**times, "iss": "other"}, times, {"iat": clock.now_s, "iss": issuer}):
        with pytest.raises(PermissionDenied):
            await verifier.verify(signed(claims))
    provider.pages["/d/.well-known/openid-configuration"] = (200, {"issuer": "other", "jwks_uri": f"{provider.url}/keys"})
    with pytest.raises(BadRequest, match="error checking OIDCDiscoveryURL: issuer did not match"):
        await Verifiers(clock).of(method(OIDCDiscoveryURL=issuer)).prepare()


async def test_a_provider_with_tls_needs_a_certificate_of_the_given_authority(clock: Clock, tmp_path: Path) -> None:
    async with started(tmp_path) as provider:
        provider.pages["/keys"] = key_set(one=CURVE)
        authority = (tmp_path / "certificate.pem").read_text()
        for text in (authority, f"# Főtanúsítvány\n{authority}# 证书\n", f"\ufeff{authority}"):
            await Verifiers(clock).of(method(JWKSURL=f"{provider.url}/keys", JWKSCACert=text)).prepare()
        with pytest.raises(BadRequest, match="cannot fetch"):
            await Verifiers(clock).of(method(JWKSURL=f"{provider.url}/keys", JWKSCACert="é")).prepare()
        for config in ({"JWKSCACert": certificate(key=STRANGER)}, {}):
            with pytest.raises(BadRequest, match="certificate verify failed"):
                await Verifiers(clock).of(method(JWKSURL=f"{provider.url}/keys", **config)).prepare()


@pytest.mark.parametrize(
    ("page", "problem"),
    [
        ((404, ""), "404 Not Found"),
        ((302, ""), "302 Found"),
        (b"HTTP/1.1 200 OK\r\n\r\nhello", "not a JSON object"),
        (b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n{}", "closed too early"),
        (b"HTTP/1.1 200 OK\r\nContent-Length: x\r\n\r\n{}", "closed too early"),
        (b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n", "closed too early"),
        (b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n{}\r\nz\r\n", "malformed"),
        (b"HTTP/1.1 200 OK\r\n", "closed too early"),
        (b"hello", "cannot fetch(?!.*hello)"),
        (b"HTTP/1.1 101 x\r\nConnection: upgrade\r\nUpgrade: x\r\n\r\n", "cannot fetch"),
        (redirect("gopher://" + HOST), "must start with https"),
        (redirect(f"//user:password@{HOST}"), "must not contain a user name"),
        (redirect("http://[::1"), "cannot fetch"),
        (redirect("/é"), "printable ASCII"),
        (b"HTTP/1.1 200 OK\r\n\r\n" + b" " * (fetch.MAX_BYTES + 1), "exceeds the limit of"),
        (b"HTTP/1.1 200 OK\r\n\r\n" + b"[" * 200_000, "not a JSON object"),
    ],
)
async def test_a_bad_answer_of_the_provider_refuses_the_auth_method(provider: Provider, clock: Clock, page: Any, problem: str) -> None:
    provider.pages["/keys"] = page
    with pytest.raises(BadRequest, match=f"(?s)error checking JWKSURL: .*({problem})"):
        await Verifiers(clock).of(method(JWKSURL=f"{provider.url}/keys")).prepare()
    assert len(provider.requests) == 1


async def test_a_provider_that_does_not_answer_has_little_time(provider: Provider, clock: Clock, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(fetch, "TIMEOUT_S", 0.05)
    provider.pages["/keys"] = b""
    with pytest.raises(BadRequest, match=r"did not respond within 0\.05 s"):
        await Verifiers(clock).of(method(JWKSURL=f"{provider.url}/keys")).prepare()


async def test_the_api_server_verifies_a_service_account(provider: Provider, clock: Clock) -> None:
    own = signed({"iat": 1, "sub": "rostra"})
    verifier = Verifiers(clock).of(method("kubernetes", Host=provider.url, CACert=certificate(), ServiceAccountJWT=own))
    await verifier.prepare()
    assert not provider.requests
    user = {"username": "system:serviceaccount:ns1:web", "uid": "u1"}
    provider.pages[REVIEW] = (201, {"status": {"authenticated": True, "user": user}})
    provider.pages[ACCOUNT] = (200, {"metadata": {"name": "web"}})
    pod = signed({"iat": 2})
    assert await verifier.verify(pod) == {"serviceaccount": {"namespace": "ns1", "name": "web", "uid": "u1"}}
    asked = json.loads(provider.requests[0][2])
    assert (asked["kind"], asked["spec"]) == ("TokenReview", {"token": pod})
    assert all(f"Authorization: Bearer {own}\r\n" in head for head in provider.heads)
    provider.pages[ACCOUNT] = (200, {"metadata": {"annotations": {"consul.hashicorp.com/service-name": "shop"}}})
    assert (await verifier.verify(pod))["serviceaccount"]["name"] == "shop"


@pytest.mark.parametrize(
    ("status", "problem"),
    [
        ({}, "lookup failed: service account jwt not valid"),
        ({"authenticated": "true"}, "lookup failed: service account jwt not valid"),
        ({"error": "bad token", "authenticated": True}, "lookup failed: bad token"),
        ({"authenticated": True, "user": {"username": "bob"}}, "unexpected username format"),
        ({"authenticated": True, "user": {"username": "system:serviceaccount:ns1:gone"}}, "service account ns1/gone does not exist"),
    ],
)
async def test_what_the_api_server_does_not_confirm_is_refused(provider: Provider, clock: Clock, status: Any, problem: str) -> None:
    provider.pages[REVIEW] = (201, {"status": status})
    verifier = Verifiers(clock).of(method("kubernetes", Host=provider.url, CACert=certificate(), ServiceAccountJWT=signed()))
    with pytest.raises(PermissionDenied, match=problem):
        await verifier.verify(signed())
    provider.pages[REVIEW] = (401, {})
    with pytest.raises(Unavailable, match="401 Unauthorized"):
        await verifier.verify(signed())


def reviewer(provider: Provider, clock: Clock, own: str) -> Verifier:
    """A verifier whose API server confirms every token."""
    provider.pages[REVIEW] = (201, {"status": {"authenticated": True, "user": {"username": "system:serviceaccount:ns1:web"}}})
    provider.pages[ACCOUNT] = (200, {})
    return Verifiers(clock).of(method("kubernetes", Host=provider.url, CACert=f"# é\n{certificate()}", ServiceAccountJWT=f"{own}\n"))


@pytest.mark.parametrize("path", [REVIEW, ACCOUNT])
async def test_the_permission_that_the_reviewer_lacks_is_named_but_no_credentials(provider: Provider, clock: Clock, path: str) -> None:
    own, pod = signed({"iat": 1}), signed({"iat": 2})
    verifier = reviewer(provider, clock, own)
    provider.pages[path] = (403, {"kind": "Status", "message": f'cannot create resource "tokenreviews"\n{own} {pod} ' + "x" * 9000})
    with pytest.raises(Unavailable, match=r'403 Forbidden: cannot create resource "tokenreviews" <hidden> <hidden> x{1,500}$'):
        await verifier.verify(pod)


@pytest.mark.parametrize("path", [REVIEW, ACCOUNT])
async def test_the_credentials_of_the_reviewer_follow_redirects_only_within_the_origin(provider: Provider, clock: Clock, path: str) -> None:
    own = signed({"iat": 1})
    verifier = reviewer(provider, clock, own)
    provider.pages["/moved"], provider.pages[path] = provider.pages[path], redirect("/moved", 307)
    await verifier.verify(signed())
    assert all(f"Authorization: Bearer {own}\r\n" in head for head in provider.heads)
    async with started() as other:
        provider.pages[path] = redirect(other.url + path, 307)
        with pytest.raises(Unavailable, match="credentials are sent only to the configured host"):
            await verifier.verify(signed())
    assert not other.requests


@pytest.mark.parametrize("response", [(201, {"status": {}}), (500, {})])
async def test_strangers_cause_only_so_many_reviews(
    provider: Provider, clock: Clock, monkeypatch: pytest.MonkeyPatch, response: Any
) -> None:
    monkeypatch.setattr(kubernetes, "FAILURE_BURST", 3)
    monkeypatch.setattr(kubernetes, "FAILURES_PER_S", 1e-6)
    monkeypatch.setattr(failed_logins, "MAX_WAIT_S", 0.01)
    verifier = reviewer(provider, clock, signed())
    provider.pages[REVIEW] = response
    results = await asyncio.gather(*(verifier.verify(signed({"iat": number})) for number in range(20)), return_exceptions=True)
    assert (len(provider.requests), sum(isinstance(result, Busy) for result in results)) == (3, 17)


def test_keys_that_must_not_verify_are_refused_when_the_method_is_written(clock: Clock) -> None:
    verifiers_ = Verifiers(clock)
    for key in ("x", pem(CURVE).replace("PUBLIC", "PRIVATE")):
        with pytest.raises(BadRequest, match=r"error parsing public key JWTValidationPubKeys\[1\]"):
            verifiers_.of(method(JWTValidationPubKeys=[pem(CURVE), key]))


async def test_a_clock_that_is_set_back_keeps_no_withdrawn_key_valid(provider: Provider, clock: Clock) -> None:
    provider.pages["/keys"] = key_set(one=CURVE)
    verifier = Verifiers(clock).of(method(JWKSURL=f"{provider.url}/keys"))
    await verifier.prepare()
    provider.pages["/keys"] = key_set(two=STRANGER)
    clock.now_s -= 86_400
    with pytest.raises(PermissionDenied, match="no known key"):
        await verifier.verify(signed({"iat": clock.now_s}))
    await verifier.verify(signed({"iat": clock.now_s}, STRANGER))
