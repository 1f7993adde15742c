"""``/v1/session``, as clients of Consul see it."""

import asyncio
from typing import Any

import pytest

from rostra.common.model.sessions import SessionBehavior
from rostra.gateway.api.kv.session_requests import new_session
from rostra.gateway.http.response import HttpError

from ...conftest import World
from .blocking import answered, parked

ID = "11111111-1111-1111-1111-111111111111"


async def create(world: World, body: str = '{"NodeChecks":[]}') -> str:
    response = await world.put("/v1/session/create", body)
    assert response.status == 200, response.text
    created: Any = response.json
    return str(created["ID"])


async def test_a_session_is_created_read_renewed_and_destroyed(world: World) -> None:
    world.hub.register("n1")
    session = await create(world, '{"Name":"lock","TTL":"10s","NodeChecks":[],"behavior":"delete","lock_delay":"2s"}')
    shown = await world.get(f"/v1/session/info/{session.upper()}")
    assert shown.text == (
        f'[{{"ID":"{session}","Name":"lock","Node":"n1","LockDelay":2000000000,"Behavior":"delete","TTL":"10s","NodeChecks":[],'
        f'"ServiceChecks":null,"CreateIndex":{shown.index},"ModifyIndex":{shown.index}}}]'
    )
    for target in ("/v1/session/list", "/v1/session/node/N1"):
        assert (await world.get(target)).body == shown.body
    renewed = await world.put(f"/v1/session/renew/{session}")
    assert renewed.body == shown.body
    assert renewed.headers["x-rostra-session-ends-in"] == "20.0"
    assert (await world.put(f"/v1/session/destroy/{session}")).text == "true"
    assert (await world.put(f"/v1/session/destroy/{session}")).text == "true"
    assert (await world.get(f"/v1/session/info/{session}")).json == []
    gone = await world.put(f"/v1/session/renew/{session}")
    assert (gone.status, gone.text) == (404, f"Session id '{session}' not found")


async def test_a_query_wakes_for_its_own_session(world: World) -> None:
    world.hub.register("n1")
    session = await create(world)
    index = (await world.get(f"/v1/session/info/{session}")).index
    connection = await parked(world, f"/v1/session/info/{session}?index={index}")
    await create(world)
    assert world.blocked == 1
    await world.put(f"/v1/session/destroy/{session}")
    assert (await answered(connection)).json == []


@pytest.mark.ci
@pytest.mark.parametrize(
    ("method", "target", "status", "text"),
    [
        ("PUT", "/v1/session/destroy/", 400, "Missing session"),
        ("PUT", "/v1/session/renew/abc", 500, "failed session lookup: index error: UUID must be 36 characters"),
        (
            "GET",
            f"/v1/session/info/z{ID[1:]}",
            500,
            "failed session lookup: index error: Invalid UUID: encoding/hex: invalid byte: U+007A 'z'",
        ),
        ("GET", "/v1/session/node/", 400, "Missing node name"),
        ("PUT", "/v1/session/create?dc=nope", 500, "No path to datacenter"),
        ("GET", "/v1/session/create", 405, "method GET not allowed"),
    ],
)
async def test_bad_requests_are_refused_as_in_consul(world: World, method: str, target: str, status: int, text: str) -> None:
    response = await world.ask(method, target)
    assert (response.status, response.text) == (status, text)


@pytest.mark.ci
async def test_a_session_needs_its_node(world: World) -> None:
    response = await world.put("/v1/session/create")
    assert (response.status, response.text) == (500, "Missing node registration")


@pytest.mark.ci
@pytest.mark.parametrize(
    ("given", "stored_s"),
    [
        ('"15s"', 15), ('"1500ms"', 1.5), ('"0s"', 0), ("0", 0), ("5", 5), ("999", 60), ("1000", 1e-6), ("15000000000", 15), ("1.5", 1),
        ("null", 15), ("true", 0), ("[]", 0), ('"2m"', 60), ("1e30", 60), ('"999ns"', 999e-9),
    ],
)  # fmt: skip
def test_a_lock_delay_is_text_or_a_number(given: str, stored_s: float) -> None:
    assert new_session(b'{"LockDelay":%b}' % given.encode(), "n1").lock_delay_ns == round(stored_s * 1e9)


@pytest.mark.parametrize(
    ("body", "status", "text"),
    [
        ('{"LockDelay":"5"}', 400, 'Request decode failed: time: missing unit in duration "5"'),
        ('{"LockDelay":-5}', 400, "Request decode failed: LockDelay must not be negative"),
        ('{"LockDelay":"-5s"}', 400, "Request decode failed: LockDelay must not be negative"),
        ('{"Behavior":"Release"}', 500, "Invalid Behavior setting 'Release'"),
        ('{"TTL":"abc"}', 500, "Session TTL 'abc' invalid: time: invalid duration \"abc\""),
        ('{"Node":""}', 500, "Must provide Node"),
        ("[]", 400, "Request decode failed: Expected `object`, got `array`"),
    ],
)
def test_an_invalid_field_is_named(body: str, status: int, text: str) -> None:
    with pytest.raises(HttpError) as caught:
        new_session(body.encode(), "n1")
    assert (caught.value.status, str(caught.value)) == (status, text)


@pytest.mark.parametrize(
    ("body", "node_checks", "checks"),
    [
        ("", ("serfHealth",), ()),
        ('{"NodeChecks":null}', (), ()),
        ('{"Checks":[]}', (), ()),
        ('{"NodeChecks":["c"]}', ("c",), ()),
        ('{"Checks":["c"]}', ("serfHealth", "c"), ("c",)),
        ('{"Checks":["serfHealth"]}', ("serfHealth",), ()),
        ('{"NodeChecks":["c"],"Checks":["d"]}', ("c",), ("d",)),
        ('{"NodeChecks":[],"Checks":["c"]}', (), ()),
    ],
)
def test_checks_may_be_in_the_old_field(body: str, node_checks: tuple[str, ...], checks: tuple[str, ...]) -> None:
    session = new_session(body.encode(), "n1")
    assert (session.node_checks, session.checks, session.behavior) == (node_checks, checks, SessionBehavior.RELEASE)


async def test_many_wait_for_one_lock(world: World) -> None:
    world.hub.register("n1")
    session = await create(world)
    await world.put(f"/v1/kv/lock?acquire={session}", b"me")
    index = (await world.get("/v1/kv/lock")).index
    waiting = [await parked(world, f"/v1/kv/lock?index={index}", number + 1) for number in range(20)]
    await world.put(f"/v1/session/destroy/{session}")
    responses = await asyncio.gather(*map(answered, waiting))
    assert len({response.body for response in responses}) == 1
    assert "Session" not in responses[0].text
