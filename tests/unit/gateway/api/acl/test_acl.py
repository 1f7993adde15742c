"""``/v1/acl``, as clients of Consul see it. ``tests/interop/gateway/test_acl_against_consul.py`` compares many more answers."""

import asyncio
import json
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from rostra.common.model.access import READ_ONLY_POLICY
from rostra.gateway.api.acl.records import NO_TIME, format_time, parse_time
from rostra.gateway.http.request import Parameters
from rostra.gateway.http.request_token import token_in
from tests.support.waiting import until

from ...conftest import World
from ...guarded import guarded_gateway

ID = "11111111-1111-1111-1111-111111111111"


@pytest.fixture
async def guarded(tmp_path: Path) -> AsyncIterator[World]:
    async with guarded_gateway(tmp_path, is_open=True) as world:
        yield world


async def made(world: World, path: str, body: str) -> dict[str, Any]:
    response = await world.put(f"/v1/acl/{path}", body)
    assert response.status == 200, response.text
    record: Any = response.json
    return dict(record)


async def test_without_access_control_every_path_says_so(world: World) -> None:
    for method, path in (("PUT", "bootstrap"), ("GET", "tokens"), ("PUT", "policy"), ("POST", "login")):
        response = await world.ask(method, f"/v1/acl/{path}")
        assert (response.status, response.text) == (401, "ACL support disabled")


async def test_a_token_is_bootstrapped_and_shows_itself(guarded: World) -> None:
    first = await made(guarded, "bootstrap", "")
    assert first["ID"] == first["SecretID"]
    for headers in ({"X-Consul-Token": first["SecretID"]}, {"Authorization": f"bearer  {first['SecretID']}"}):
        shown: Any = (await guarded.get("/v1/acl/token/self", headers)).json
        assert shown == {name: value for name, value in first.items() if name != "ID"}
    closed = await guarded.put("/v1/acl/bootstrap")
    assert (closed.status, closed.text.startswith("Permission denied: ACL bootstrap no longer allowed (reset index: ")) == (403, True)
    nobody = await guarded.get("/v1/acl/token/self")
    assert (nobody.status, nobody.text) == (403, "ACL not found")


@pytest.mark.ci
@pytest.mark.parametrize(
    ("path", "status", "text"),
    [
        (f"token/{ID}", 403, "ACL not found"),
        (f"token/{ID}?expanded", 403, "ACL not found"),
        (f"policy/{ID}", 404, "Requested policy does not exist: ACL not found"),
        ("policy/name/absent", 404, "Requested policy does not exist: ACL not found"),
        (f"role/{ID}", 404, ""),
        ("role/name/absent", 404, ""),
        ("auth-method/absent", 404, ""),
        (f"binding-rule/{ID}", 404, ""),
    ],
)
async def test_a_missing_token_is_403_and_any_other_missing_record_is_404(guarded: World, path: str, status: int, text: str) -> None:
    secret = (await made(guarded, "bootstrap", ""))["SecretID"]
    missing = await guarded.get(f"/v1/acl/{path}", {"X-Consul-Token": secret})
    assert (missing.status, missing.text) == (status, text)
    unknown = await guarded.get(f"/v1/acl/{path}", {"X-Consul-Token": ID})
    assert (unknown.status, unknown.text) == (403, "ACL not found")


async def test_what_a_client_reads_it_may_write_back(guarded: World) -> None:
    """As provisioning tools do."""
    await made(guarded, "policy", '{"Name":"p1"}')
    body = '{"Policies":[{"Name":"p1"}],"ServiceIdentities":[{"ServiceName":"web"}],"ExpirationTTL":"1h30m"}'
    token = await made(guarded, "token", body)
    shown = await guarded.get(f"/v1/acl/token/{token['AccessorID']}")
    again = await made(guarded, f"token/{token['AccessorID']}", shown.text)
    assert {**again, "ModifyIndex": 0} == {**token, "ModifyIndex": 0}


async def test_what_has_no_effect_in_rules_is_named_in_a_header(guarded: World) -> None:
    response = await guarded.put("/v1/acl/policy", '{"Name":"p1","Rules":"foo = 1"}')
    assert (response.status, response.headers["x-rostra-warning"]) == (200, "foo is no resource?of ours")


async def test_a_blocking_list_waits_for_a_change(guarded: World) -> None:
    index = (await guarded.get("/v1/acl/policies")).index
    waiting = asyncio.create_task(guarded.get(f"/v1/acl/policies?index={index}"))
    while not guarded.blocked:  # noqa: ASYNC110 (the condition is the gateway's state, not an event)
        await asyncio.sleep(0)
    await made(guarded, "policy", '{"Name":"p1"}')
    response = await waiting
    assert response.index > index
    assert "p1" in response.text


def test_times_are_exact_to_the_nanosecond() -> None:
    for time_ns, text in ((0, "1970-01-01T00:00:00Z"), (1_500_000_000_120_000_001, "2017-07-14T02:40:00.120000001Z")):
        assert format_time(time_ns) == text
        assert parse_time(text) == time_ns
    assert parse_time("2017-07-14T04:40:00.5+02:00") == 1_500_000_000_500_000_000
    assert parse_time(NO_TIME) == 0


@pytest.mark.parametrize(
    ("query", "headers", "token"),
    [
        ("token=a", {"x-consul-token": "b"}, "a"),
        ("token=", {"x-consul-token": " b "}, "b"),
        ("", {"x-consul-token": "", "authorization": "Bearer  c"}, "c"),
        ("", {"authorization": "Basic c"}, ""),
        ("", {}, ""),
    ],
)
def test_the_token_of_a_request_has_three_sources(query: str, headers: dict[str, str], token: str) -> None:
    assert token_in(Parameters(query), headers) == token


async def test_the_read_only_policy_can_be_used_but_not_changed(guarded: World) -> None:
    path = "/v1/acl/policy/name/builtin/global-read-only"
    before: Any = (await guarded.get(path)).json
    assert (await guarded.get(f"/v1/acl/policy/{READ_ONLY_POLICY}")).json == before
    listed: Any = (await guarded.get("/v1/acl/policies")).json
    assert [policy["Name"] for policy in listed] == ["global-management", before["Name"]]
    for refused in (
        await guarded.ask("DELETE", f"/v1/acl/policy/{READ_ONLY_POLICY}"),
        await guarded.put(f"/v1/acl/policy/{READ_ONLY_POLICY}", json.dumps({**before, "Rules": 'acl = "write"'})),
        await guarded.put("/v1/acl/policy", '{"Name":"Builtin/mine"}'),
    ):
        assert (refused.status, "builtin/" in refused.text) == (500, True)
    token = await made(guarded, "token", '{"Policies":[{"Name":"builtin/global-read-only"}]}')
    checks = [{"Resource": resource, "Access": access} for access in ("read", "write") for resource in ("key", "acl", "operator")]
    responses: Any = (
        await guarded.ask("POST", "/v1/internal/acl/authorize", json.dumps(checks), {"X-Consul-Token": token["SecretID"]})
    ).json
    assert [response["Allow"] for response in responses] == [True] * 3 + [False] * 3
    assert (await made(guarded, "policy", '{"Name":"team/web"}'))["Name"] == "team/web"


async def test_a_token_can_ask_whether_it_may_write_any_key_below_a_prefix(guarded: World) -> None:
    rules = 'key_prefix "a/b/" { policy = "write" } key_prefix "a/b/c/" { policy = "read" } key "d/e" { policy = "write" }'
    await made(guarded, "policy", json.dumps({"Name": "some", "Rules": rules}))
    token = await made(guarded, "token", '{"Policies":[{"Name":"some"}]}')
    expected = {"": True, "a/": True, "a/b/x/": True, "a/b/c/": False, "a/c": False, "d/": True, "d/e/": False, "e": False}
    checks = json.dumps([{"Resource": "key", "Access": "write-any", "Segment": prefix} for prefix in expected])
    responses: Any = (await guarded.ask("POST", "/v1/internal/acl/authorize", checks, {"X-Consul-Token": token["SecretID"]})).json
    assert {response.get("Segment", ""): response["Allow"] for response in responses} == expected


async def test_an_expanded_token_has_its_policies_and_roles_but_no_secret_for_a_reader(guarded: World) -> None:
    await made(guarded, "policy", json.dumps({"Name": "look", "Rules": 'acl = "read"'}))
    await made(guarded, "role", '{"Name":"r1","Policies":[{"Name":"look"}]}')
    template = {"TemplateID": ID, "TemplateName": "builtin/service", "TemplateVariables": {"Name": "web"}}
    other = await made(guarded, "token", json.dumps({"Name": "n1", "Roles": [{"Name": "r1"}], "TemplatedPolicies": [template]}))
    reader = {"X-Consul-Token": other["SecretID"]}
    shown: Any = (await guarded.get(f"/v1/acl/token/{other['AccessorID']}?expanded=true", reader)).json
    assert (shown["Name"], shown["SecretID"], shown["AgentACLDefaultPolicy"]) == ("n1", "<hidden>", "deny")
    assert (shown["ExpandedPolicies"][0]["Rules"], shown["ExpandedRoles"][0]["Name"]) == ('acl = "read"', "r1")
    assert "Expanded" not in (await guarded.get(f"/v1/acl/token/{other['AccessorID']}?expanded=false")).text
    for headers, secret in ((reader, "<hidden>"), ({}, other["SecretID"])):
        listed: Any = (await guarded.get("/v1/acl/tokens?servicename=web", headers)).json
        assert [(token["Name"], token["SecretID"]) for token in listed] == [("n1", secret)]


@pytest.mark.ci
async def test_a_token_can_wait_for_its_own_change(guarded: World) -> None:
    token = await made(guarded, "token", "{}")
    own = {"X-Consul-Token": token["SecretID"]}
    index = (await guarded.get("/v1/acl/token/self", own)).index
    waiting = asyncio.create_task(guarded.get(f"/v1/acl/token/self?index={index}", own))
    await until(lambda: guarded.blocked)
    await made(guarded, f"token/{token['AccessorID']}", '{"Name":"new"}')
    assert '"new"' in (await waiting).text


async def test_no_path_claims_that_access_control_is_off(guarded: World) -> None:
    paths = ("acl/list", "acl/create", "acl/info/x", "acl/oidc/callback", "acl/other", "acl", "internal/acl/x")
    assert [(await guarded.get(f"/v1/{path}")).status for path in paths] == [410, 410, 410, 405, 404, 404, 501]


async def test_an_expiration_out_of_range_is_refused_with_its_reason(guarded: World) -> None:
    for body, reason in (
        ({"ExpirationTime": "1970-01-01T00:00:00Z"}, "before CreateTime"),
        ({"ExpirationTime": "1000-01-01T00:00:00Z"}, "before CreateTime"),
        ({"ExpirationTime": "9999-12-31T23:59:59Z"}, "more than 24h"),
        ({"ExpirationTTL": "2562047h47m16.854775807s"}, "more than 24h"),
    ):
        assert reason in (await guarded.put("/v1/acl/token", json.dumps(body))).text


async def test_the_empty_time_means_no_expiration_in_any_spelling(guarded: World) -> None:
    for text in (NO_TIME, "0001-01-01T00:00:00+00:00", "0001-01-01T00:00:00.000Z"):
        assert "ExpirationTime" not in await made(guarded, "token", json.dumps({"ExpirationTime": text}))
