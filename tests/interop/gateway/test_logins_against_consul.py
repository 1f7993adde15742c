"""The same logins to a real Consul 1.8.7 and to rostra: what a client gets, and which credentials are refused.

A refused login is 403 in rostra, and often 500 in Consul. So only success and failure are compared, and the links of the token.
"""

import asyncio
import json
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.unit.catalog.acl.logins.credentials import CURVE, ED25519, RSA, STRANGER, pem, signed
from tests.unit.gateway.guarded import guarded_gateway

from .acl_server import bootstrap, guarded_consul
from .conftest import Server

pytestmark = [pytest.mark.interop("consul"), pytest.mark.timeout(120)]

__all__ = ["guarded_consul"]
CONFIG = {
    "JWTValidationPubKeys": [pem(CURVE), pem(RSA), pem(ED25519)],
    "ClaimMappings": {"user": "user", "/a/b": "deep"},
    "ListClaimMappings": {"groups": "groups"},
}
METHODS: dict[str, dict[str, Any]] = {
    "plain": {},
    "bound": {"BoundIssuer": "them", "BoundAudiences": ["me", "you"]},
    "strict": {"ClockSkewLeeway": 20 * 10**9, "ExpirationLeeway": 30 * 10**9, "NotBeforeLeeway": -1},
}
RULES = [
    ("service", "svc-${value.user}", ""),
    ("service", "deep-${ value.deep }", "value.deep == c"),
    ("node", "n-${value.user}", "value.user == Bob"),
    ("role", "${value.user}", "value.user matches `^o`"),
    ("role", "absent", ""),
    ("service", "ops", "`ops` in list.groups"),
]
CLAIMS: list[dict[str, Any]] = [
    {"user": "Bob"}, {"user": "ops"}, {"user": 5}, {"user": True}, {"user": 1.5}, {"user": None}, {"user": {}}, {"user": ["a"]}, {},
    {"user": "a b"}, {"user": "x", "a": {"b": "c"}}, {"user": "x", "a": "b"}, {"user": "x", "groups": "ops"},
    {"user": "x", "groups": ["a", "ops"]}, {"user": "x", "groups": [1, True]}, {"user": "x", "groups": {"a": 1}},
    {"user": "x", "groups": [{"a": 1}]}, {"user": "x", "groups": 5}, {"user": "x", "aud": "me"}, {"user": "x", "aud": []},
    {"user": "x", "iss": "them", "aud": "me"}, {"user": "x", "iss": "them", "aud": ["a", "you"]}, {"user": "x", "iss": "them", "aud": "z"},
    {"user": "x", "iss": "z", "aud": "me"}, {"user": "x", "aud": "me"}, {"user": "x", "iss": "them"},
    {"user": "x", "aud": 0}, {"user": "x", "aud": False}, {"user": "x", "aud": {}},
    {"user": "x", "iss": "them", "aud": ["me", 5]}, {"user": "x", "exp": False}, {"user": "x", "exp": ""}, {"user": "x", "exp": []},
    {"user": "x", "exp": None}, {"user": "x", "exp": 0}, {"user": "x", "nbf": {}},
]  # fmt: skip
TIMES: list[dict[str, Any]] = [
    {"iat": None}, {"iat": None, "exp": 100}, {"iat": None, "exp": 3600}, {"exp": 3600}, {"exp": -40}, {"exp": -80}, {"iat": -190},
    {"iat": -230}, {"iat": 40}, {"iat": 80}, {"iat": None, "nbf": 40}, {"iat": None, "nbf": 80}, {"iat": None, "nbf": -190},
    {"iat": None, "nbf": -230}, {"iat": -3600, "nbf": 0}, {"iat": 3600, "nbf": 0}, {"iat": 3600, "nbf": 0, "exp": 100},
    {"iat": None, "exp": -40}, {"iat": -3600, "exp": -40}, {"iat": -3600}, {"iat": None, "nbf": -3600, "exp": 3600},
]  # fmt: skip

QUERIES = [
    "", "[]", "[{}]", '[{"Resource":"key","Segment":"a","Access":"read","Foo":1}]',
    '[{"Resource":"key","Segment":"a","Access":"read"}]', '[{"Resource":"key","Segment":"a","Access":"foo"}]',
    '[{"Resource":"KEY","Access":"read"}]', '[{"Resource":"acl","Access":"read"}]', '[{"Resource":"node","Access":"list"}]',
    '[{"Resource":"key"}]', '[{"resource":"key","segment":"a","access":"WRITE"}]', f'[{",".join(["{}"] * 65)}]',
]  # fmt: skip


def credentials() -> Iterator[tuple[str, str]]:
    """Tokens with names."""
    now = int(time.time())
    for claims in CLAIMS:
        yield str(claims), signed({"iat": now, **claims})
    for times in TIMES:
        absolute = {name: None if offset is None else now + offset for name, offset in times.items()}
        claims = {name: value for name, value in {"iat": now, "user": "x", **absolute}.items() if value is not None}
        yield str(times), signed(claims)
    for key, algorithm in ((RSA, "RS256"), (RSA, "PS512"), (ED25519, "EdDSA"), (STRANGER, "ES256"), (b"x" * 64, "HS256"), (None, "none")):
        yield algorithm, signed({"iat": now, "user": "x"}, key, algorithm)
    yield "a string as time", signed({"iat": str(now), "user": "x"})
    yield "zero as time", signed({"iat": 0, "user": "x"})
    yield "critical header", signed({"iat": now, "user": "x"}, headers={"crit": ["foo"], "foo": 1})
    yield "a line end", signed({"iat": now, "user": "x"}) + "\r\n"
    yield "a blank in front", " " + signed({"iat": now, "user": "x"})
    yield from (("empty", ""), ("garbled", "abc"), ("three parts", "a.b.c"))


def log_in(server: Server) -> dict[str, Any]:
    """Sets all up, and returns the result of each login."""
    header = {"X-Consul-Token": bootstrap(server)["SecretID"]}

    def put(path: str, body: Any) -> None:
        response = server.ask("PUT", f"/v1/acl/{path}", json.dumps(body), header)
        assert response.status == 200, response.body

    put("role", {"Name": "Ops"})
    for name, more in METHODS.items():
        put("auth-method", {"Name": name, "Type": "jwt", "MaxTokenTTL": "5m", "Config": {**CONFIG, **more}})
        for kind, bound, selector in RULES:
            put("binding-rule", {"AuthMethod": name, "BindType": kind, "BindName": bound, "Selector": selector})
    results = {}
    for method in (*METHODS, "absent"):
        for case, token in credentials():
            body = {"AuthMethod": method, "BearerToken": token, "Meta": {"b": "1", "a": "<é>"}}
            response = server.ask("POST", "/v1/acl/login", json.dumps(body))
            results[f"{method}: {case}"] = granted(json.loads(response.body)) if response.status == 200 else "refused"
    for query in QUERIES:
        response = server.ask("POST", "/v1/internal/acl/authorize", query, header)
        results[query[:80]] = (response.status, response.body.decode().partition(": json:")[0])
    return results


def granted(token: dict[str, Any]) -> dict[str, Any]:
    names = ("Description", "ServiceIdentities", "NodeIdentities", "Local", "AuthMethod")
    return {name: token.get(name) for name in names} | {"Roles": [role["Name"] for role in token.get("Roles", ())]}


async def test_the_same_credentials_get_the_same(guarded_consul: Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("rostra.gateway.api.acl.logins.MAX_FAILURES", 1000)
    async with guarded_gateway(tmp_path) as world:
        host, _, port = world.role.addresses[0].rpartition(":")
        ours = await asyncio.to_thread(log_in, Server(host, int(port)))
    theirs = await asyncio.to_thread(log_in, guarded_consul)
    different = [f"{case}\n  rostra {result}\n  consul {theirs[case]}" for case, result in ours.items() if result != theirs[case]]
    assert not different, "\n".join(different)
