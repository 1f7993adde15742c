"""User events over HTTP: the responses, texts and indexes of Consul."""

import pytest

from rostra.common.model.events import Event
from rostra.gateway.api.agent.events import index_of

from ...conftest import World
from ...reads.blocking import block

TOO_LARGE = 'error broadcasting event to segment "": user event exceeds configured limit of 512 bytes before encoding'


def test_the_index_is_made_from_the_id_of_the_newest_event_as_in_consul() -> None:
    assert index_of([]) == 1
    assert index_of([Event("c68a10fc-4b85-0d53-48bd-2bdf780b85b8", "deploy")]) == 10247724499479726315
    assert index_of([Event("00000000-0000-0001-0000-000000000001", "deploy")]) == 1


async def test_an_event_is_fired_and_listed(world: World) -> None:
    response = await world.put("/v1/event/fire/a%2Fb%20c?node=n&service=s&tag=t&dc=dc2", b"\xff")
    event, datacenter = world.events.fired[0]
    expected = {"ID": event.id, "Name": "a/b c", "Payload": "/w==", "NodeFilter": "n", "ServiceFilter": "s", "TagFilter": "t", "Version": 1}
    assert (response.status, response.json, datacenter) == (200, {**expected, "LTime": 0}, "dc2")
    listed = await world.get("/v1/event/list")
    assert listed.json == [{**expected, "LTime": 1}]
    assert listed.headers["x-consul-index"] == str(index_of([event]))
    assert "x-consul-knownleader" not in listed.headers
    assert (await world.get("/v1/event/list?name=other")).json == []


@pytest.mark.ci
@pytest.mark.parametrize(
    ("target", "status", "text"),
    [
        ("/v1/event/fire/", 400, "Missing name"),
        ("/v1/event/fire/x?tag=a", 500, "Cannot provide tag filter without service filter"),
        ("/v1/event/fire/x?node=(", 500, "Invalid node filter: error parsing regexp: missing closing ): `(`"),
        ("/v1/event/fire/x?dc=dc9", 500, "No path to datacenter"),
        ("/v1/event/fire/x?ns=a", 400, "Namespaces are a Consul Enterprise feature"),
        (f"/v1/event/fire/{'x' * 460}", 500, f"1 error occurred:\n\t* {TOO_LARGE}\n\n"),
    ],
)
async def test_an_event_that_is_wrong_is_refused_and_not_sent(world: World, target: str, status: int, text: str) -> None:
    response = await world.put(target)
    assert response.status == status
    assert text in response.text
    assert not world.events.fired


async def test_a_blocking_query_waits_for_an_event_with_its_name(world: World) -> None:
    waiting = await block(world, "/v1/event/list?name=b&index=1&wait=60s")
    assert (await world.put("/v1/event/fire/a")).status == 200
    assert world.blocked == 1
    assert (await world.put("/v1/event/fire/b")).status == 200
    response = await waiting.receive()
    assert [event["Name"] for event in response.json] == ["b"]
    assert response.headers["x-consul-index"] == str(index_of([world.events.fired[1][0]]))
    # Any other index is answered at once, because events have no order in time.
    assert (await world.get("/v1/event/list?name=b&index=99&wait=60s")).json == response.json
    ended = await world.get(f"/v1/event/list?name=b&index={response.headers['x-consul-index']}&wait=10ms")
    assert (ended.json, world.blocked) == (response.json, 0)


async def test_the_list_leaves_out_events_that_were_sent_with_another_filter(world: World) -> None:
    for event in ("all", "web?service=web&tag=blue", "db?service=db&node=n1"):
        await world.put(f"/v1/event/fire/{event}")
    for query, names in (("service=^w", ["all", "web"]), ("node=n2", ["all", "web"]), ("tag=green", ["all", "db"])):
        assert [event["Name"] for event in (await world.get(f"/v1/event/list?{query}")).json] == names
    assert (await world.get("/v1/event/list?node=(")).status == 400
    waiting = await block(world, f"/v1/event/list?service=web&index={index_of([world.events.fired[1][0]])}&wait=60s")
    for event in ("other?service=db", "again?service=web"):
        await world.put(f"/v1/event/fire/{event}")
    assert [event["Name"] for event in (await waiting.receive()).json] == ["all", "web", "again"]
