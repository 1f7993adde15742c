"""Logins, explanations and templated policies, as clients see them."""

import json
import time
from typing import Any

import pytest

from rostra.gateway.api.acl.logins import MAX_FAILURES
from tests.unit.catalog.acl.logins.credentials import STRANGER, signed

from ...conftest import World
from .logins import CONFIG, METHOD, ask
from .logins import guarded as guarded

KEYS = 'key_prefix "app/" { policy = "read" }\n\nkey "app/x" { policy = "write" }'


async def log_in(world: World, **claims: Any) -> Any:
    token = signed({"iat": int(time.time()), **claims})
    return await ask(world, "POST", "acl/login", {"AuthMethod": "sso", "BearerToken": token}, "unknown")


async def test_a_login_makes_a_token_that_a_logout_removes(guarded: World) -> None:
    await ask(guarded, "PUT", "acl/auth-method", METHOD)
    assert await log_in(guarded, user="web") == (403, "Permission denied")
    await ask(guarded, "PUT", "acl/binding-rule", {"AuthMethod": "sso", "BindType": "service", "BindName": "${value.user}"})
    token = await log_in(guarded, user="web")
    assert (token["ServiceIdentities"], token["Local"], token["AuthMethod"]) == ([{"ServiceName": "web"}], True, "sso")
    assert token["ExpirationTime"] > token["CreateTime"]
    assert (await ask(guarded, "GET", "acl/token/self", token=token["SecretID"]))["AccessorID"] == token["AccessorID"]
    clone = await ask(guarded, "PUT", f"acl/token/{token['AccessorID']}/clone", {})
    assert clone == (500, "Cannot clone a token created from an auth method")
    assert await ask(guarded, "POST", "acl/logout", token=token["SecretID"]) is True
    assert await ask(guarded, "POST", "acl/logout", token=token["SecretID"]) == (403, "ACL not found")
    assert await ask(guarded, "POST", "acl/logout") == (403, "ACL not found")
    made = await ask(guarded, "PUT", "acl/token", {})
    assert await ask(guarded, "POST", "acl/logout", token=made["SecretID"]) == (403, "Permission denied")


@pytest.mark.ci
async def test_a_login_can_give_policies_and_templated_policies(guarded: World) -> None:
    await ask(guarded, "PUT", "acl/auth-method", METHOD)
    await ask(guarded, "PUT", "acl/policy", {"Name": "Keys", "Rules": KEYS})
    rules: list[dict[str, Any]] = [
        {"BindType": "policy", "BindName": "${value.user}"},
        {"BindType": "templated-policy", "BindName": "builtin/service", "BindVars": {"Name": "${value.user}"}},
    ]
    for rule in rules:
        made = await ask(guarded, "PUT", "acl/binding-rule", {"AuthMethod": "sso", **rule})
        assert made["BindName"] == rule["BindName"]
        assert made.get("BindVars") == rule.get("BindVars")
    token = await log_in(guarded, user="keys")
    assert [policy["Name"] for policy in token["Policies"]] == ["Keys"]
    assert token["TemplatedPolicies"] == [{"TemplateName": "builtin/service", "TemplateVariables": {"Name": "keys"}}]
    asked = [{"Resource": "service", "Segment": "keys", "Access": "write"}, {"Resource": "key", "Segment": "app/y", "Access": "write"}]
    responses = await ask(guarded, "POST", "internal/acl/authorize", asked, token["SecretID"])
    assert responses == [{**asked[0], "Allow": True}, {**asked[1], "Allow": False}]


@pytest.mark.ci
async def test_a_program_that_fails_too_often_is_refused_but_good_credentials_from_its_address_pass(guarded: World) -> None:
    await ask(guarded, "PUT", "acl/auth-method", METHOD)
    await ask(guarded, "PUT", "acl/binding-rule", {"AuthMethod": "sso", "BindType": "service", "BindName": "${value.user}"})
    body = {"AuthMethod": "sso", "BearerToken": signed(key=STRANGER)}
    failures = 0
    while (refused := await ask(guarded, "POST", "acl/login", body))[0] == 403:
        failures += 1
        assert failures < 20 * MAX_FAILURES
    assert failures >= MAX_FAILURES
    assert refused == (429, "too many failed logins from this address")
    assert (await log_in(guarded, user="web"))["ServiceIdentities"] == [{"ServiceName": "web"}]


async def test_a_rule_selects_only_what_its_type_of_auth_method_has(guarded: World) -> None:
    await ask(guarded, "PUT", "acl/auth-method", METHOD)
    rule = {"AuthMethod": "sso", "BindType": "service", "BindName": "web", "Selector": "serviceaccount.name != guest"}
    problem = 'invalid Binding Rule: Selector is invalid: 1:1 (0): Selector "serviceaccount.name" is not valid'
    assert await ask(guarded, "PUT", "acl/binding-rule", rule) == (500, problem)


async def test_a_stored_rule_that_cannot_be_read_grants_nothing_and_the_others_still_count(
    guarded: World, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr("rostra.catalog.acl.writes.check_selector", lambda *_: None)  # as another version that accepts them
    await ask(guarded, "PUT", "acl/auth-method", METHOD)
    for name, selector in (("later", "value.user is new"), ("foreign", "serviceaccount.name != x"), ("web", "")):
        made = await ask(
            guarded, "PUT", "acl/binding-rule", {"AuthMethod": "sso", "BindType": "service", "BindName": name, "Selector": selector}
        )
        assert made["BindName"] == name
    assert (await log_in(guarded))["ServiceIdentities"] == [{"ServiceName": "web"}]
    assert caplog.messages.count("binding rule ignored: its selector is invalid") == 1


@pytest.mark.ci
async def test_an_auth_method_without_a_limit_for_its_tokens_is_warned_about(guarded: World) -> None:
    response = await guarded.put("/v1/acl/auth-method", json.dumps({**METHOD, "MaxTokenTTL": ""}))
    assert "has no MaxTokenTTL" in response.headers["x-rostra-warning"]


async def test_an_explanation_names_the_rule_that_decides(guarded: World) -> None:
    first = await ask(guarded, "PUT", "acl/bootstrap")
    await ask(guarded, "PUT", "acl/policy", {"Name": "kv-read", "Rules": KEYS})
    token = await ask(guarded, "PUT", "acl/token", {"Policies": [{"Name": "kv-read"}]})
    wish = {"Method": "PUT", "Path": "/v1/kv/app/y"}
    decision = {
        "Resource": "key", "Name": "app/y", "Access": "write", "Allowed": False, "Granted": "read", "Policy": "kv-read",
        "Rule": 'key_prefix "app/" { policy = "read" }', "Line": 1,
    }  # fmt: skip
    expected = {"AccessorID": token["AccessorID"], "Allowed": False, "Decisions": [decision]}
    assert await ask(guarded, "PUT", "acl/explain", wish, token["SecretID"]) == expected
    assert await ask(guarded, "PUT", "acl/explain", {**wish, "Token": token["SecretID"]}) == expected
    assert await ask(guarded, "PUT", "acl/explain", {**wish, "Token": token["AccessorID"]}, first["SecretID"]) == expected
    status, text = await ask(guarded, "PUT", "acl/explain", {**wish, "Token": first["AccessorID"]}, token["SecretID"])
    assert (status, text.endswith("lacks permission 'acl:read'")) == (403, True)
    listed = await ask(guarded, "PUT", "acl/explain", {"Path": "/v1/kv/?keys"}, token["SecretID"])
    assert (listed["Allowed"], listed["Decisions"][0]["Hides"], listed["Decisions"][0]["Granted"]) == (True, True, "deny")
    assert await ask(guarded, "PUT", "acl/explain", {"Path": "/v1/x"}) == (400, "Bad request: unknown endpoint GET /v1/x")
    assert await ask(guarded, "PUT", "acl/explain", wish, "unknown") == (403, "ACL not found")


async def test_templated_policies_are_shown_to_those_who_may_read(guarded: World) -> None:
    secret = (await ask(guarded, "PUT", "acl/bootstrap"))["SecretID"]
    nobody = (await ask(guarded, "PUT", "acl/token", {}, secret))["SecretID"]
    assert await ask(guarded, "GET", "acl/templated-policies", token=nobody) == (403, "Permission denied")
    templates = await ask(guarded, "GET", "acl/templated-policies", token=secret)
    one = await ask(guarded, "GET", "acl/templated-policy/name/builtin/service", token=secret)
    assert templates["builtin/service"] == one
    assert json.loads(one["Schema"])["required"] == ["name"]
    preview = await ask(guarded, "POST", "acl/templated-policy/preview/builtin/service", {"Name": "web"}, secret)
    assert 'service "web-sidecar-proxy"' in preview["Rules"]
    nameless = await ask(guarded, "POST", "acl/templated-policy/preview/builtin/service", token=secret)
    assert nameless == (400, "Bad request: builtin/service requires a name")
    unknown = await ask(guarded, "PUT", "acl/token", {"TemplatedPolicies": [{"TemplateName": "builtin/x"}]}, secret)
    assert unknown[0] == 500


async def test_a_login_gets_a_name_and_built_in_permissions(guarded: World) -> None:
    config = {**CONFIG, "ClaimMappings": [{"user": "user"}, {"team": "team"}]}
    method = {**METHOD, "Config": config, "TokenNameFormat": "${auth_method_type}-${auth_method_name}-${value.team}"}
    assert (
        "unknown variable accessed: value.x"
        in (await ask(guarded, "PUT", "acl/auth-method", {**method, "TokenNameFormat": "${value.x}"}))[1]
    )
    assert (await ask(guarded, "PUT", "acl/auth-method", method))["Config"] == config
    assert (await ask(guarded, "PUT", "acl/auth-method/sso", {**method, "Type": ""}))["Type"] == "jwt"
    for kind, name in (("policy", "builtin/global-read-only"), ("templated-policy", "builtin/nomad-client")):
        await ask(guarded, "PUT", "acl/binding-rule", {"AuthMethod": "sso", "BindType": kind, "BindName": name})
    token = await log_in(guarded, team="Ops")
    assert (token["Name"], token["Policies"][0]["Name"]) == ("jwt-sso-Ops", "builtin/global-read-only")
    checks = [{"Resource": resource, "Segment": "x", "Access": "write"} for resource in ("service", "key")]
    assert [response["Allow"] for response in await ask(guarded, "POST", "internal/acl/authorize", checks, token["SecretID"])] == [
        True,
        False,
    ]
