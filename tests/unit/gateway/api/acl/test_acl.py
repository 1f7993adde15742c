"""``/v1/acl``, as clients of Consul see it. ``tests/interop/gateway/test_acl_against_consul.py`` compares many more answers."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from rostra.gateway.api.acl.records import NO_TIME, format_time, parse_time
from rostra.gateway.http.request import Parameters, Request
from rostra.gateway.http.request_token import request_token

from ...conftest import World
from ...guarded import guarded_gateway

ID = "11111111-1111-1111-1111-111111111111"


@pytest.fixture
async def guarded(tmp_path: Path) -> AsyncIterator[World]:
    async with guarded_gateway(tmp_path, is_open=True) as world:
        yield world


async def made(world: World, path: str, body: str) -> dict[str, Any]:
    answer = await world.put(f"/v1/acl/{path}", body)
    assert answer.status == 200, answer.text
    record: Any = answer.json
    return dict(record)


async def test_without_access_control_every_path_says_so(world: World) -> None:
    for method, path in (("PUT", "bootstrap"), ("GET", "tokens"), ("PUT", "policy"), ("POST", "login")):
        answer = await world.ask(method, f"/v1/acl/{path}")
        assert (answer.status, answer.text) == (401, "ACL support disabled")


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


async def test_what_a_client_reads_it_may_write_back(guarded: World) -> None:
    """As provisioning tools do."""
    await made(guarded, "policy", '{"Name":"p1"}')
    body = '{"Policies":[{"Name":"p1"}],"ServiceIdentities":[{"ServiceName":"web"}],"ExpirationTTL":"1h30m"}'
    token = await made(guarded, "token", body)
    shown = await guarded.get(f"/v1/acl/token/{token['AccessorID']}")
    again = await made(guarded, f"token/{token['AccessorID']}", shown.text)
    assert {**again, "ModifyIndex": 0} == {**token, "ModifyIndex": 0}


async def test_what_has_no_effect_in_rules_is_named_in_a_header(guarded: World) -> None:
    answer = await guarded.put("/v1/acl/policy", '{"Name":"p1","Rules":"foo = 1"}')
    assert (answer.status, answer.headers["x-rostra-warning"]) == (200, "foo is no resource?of ours")


async def test_a_blocking_list_waits_for_a_change(guarded: World) -> None:
    index = (await guarded.get("/v1/acl/policies")).index
    waiting = asyncio.create_task(guarded.get(f"/v1/acl/policies?index={index}"))
    while not guarded.blocked:  # noqa: ASYNC110 (the condition is the gateway's state, not an event)
        await asyncio.sleep(0)
    await made(guarded, "policy", '{"Name":"p1"}')
    answer = await waiting
    assert answer.index > index
    assert "p1" in answer.text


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
def test_the_token_of_a_request_has_three_places(query: str, headers: dict[str, str], token: str) -> None:
    assert request_token(Request(parameters=Parameters(query), headers=headers)) == token
