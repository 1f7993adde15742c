"""``/v1/catalog/services``: a filter applies to instances, and the tags listed are those of the instances it leaves."""

from urllib.parse import quote

import pytest

from rostra.common.model.catalog import Node, Registration, Service

from ...conftest import World
from ...reads.blocking import block, still_blocked

pytestmark = pytest.mark.ci


def fill(world: World) -> None:
    for node, env, service in (
        ("n1", "prod", Service("web1", "web", tags=("a",), port=80, address="192.0.2.1", meta={"x": "1"})),
        ("n2", "test", Service("web2", "web", tags=("b",), port=81)),
        ("n2", "test", Service("db", "db", port=5432)),
    ):
        world.hub.apply(Registration(Node(node, "127.0.0.1", meta={"env": env}), service=service))


@pytest.mark.parametrize(
    ("text", "found"),
    [
        ('NodeMeta.env == "prod"', {"web": ["a"]}),
        ('NodeMeta.env == "test"', {"web": ["b"], "db": []}),
        ('Node == "n1"', {"web": ["a"]}),
        ('ServiceMeta.x == "1"', {"web": ["a"]}),
        ("ServicePort == 5432", {"db": []}),
        ('ServiceAddress == "192.0.2.1"', {"web": ["a"]}),
        ('ServiceName == "web"', {"web": ["a", "b"]}),
        ('"a" in ServiceTags', {"web": ["a"]}),
        ('not "a" in ServiceTags', {"web": ["b"], "db": []}),
        ('"a" in ServiceTags and "b" in ServiceTags', {}),
        ('ServiceName == "web" and Datacenter == "dc1" and ServiceID != "web1"', {"web": ["b"]}),
    ],
)
async def test_every_selector_of_an_instance_is_understood(world: World, text: str, found: dict[str, list[str]]) -> None:
    fill(world)
    assert (await world.get(f"/v1/catalog/services?filter={quote(text)}")).json == found


async def test_with_node_meta_both_must_hold_and_what_no_instance_has_is_refused(world: World) -> None:
    fill(world)
    assert (await world.get("/v1/catalog/services?node-meta=env:test&filter=ServicePort==81")).json == {"web": ["b"]}
    refused = await world.get("/v1/catalog/services?filter=Foo==1")
    assert (refused.status, 'Selector "Foo" is not valid' in refused.text) == (400, True)


@pytest.mark.parametrize("query", ["node-meta=env:test", "filter=NodeMeta.env==test"])
async def test_a_service_that_is_new_wakes_who_waits(world: World, query: str) -> None:
    fill(world)
    index = (await world.get(f"/v1/catalog/services?{query}")).index
    waiting = await block(world, f"/v1/catalog/services?{query}&index={index}")
    assert await still_blocked(waiting)
    world.hub.apply(Registration(Node("n2", "127.0.0.1", meta={"env": "test"}), service=Service("new", "new")))
    assert (await waiting.receive()).json == {"web": ["b"], "db": [], "new": []}


@pytest.mark.parametrize("query", ["node-meta=env:prod", "filter=a+in+ServiceTags"])
async def test_only_a_cached_read_needs_no_leader(world: World, query: str) -> None:
    fill(world)
    before = await world.get(f"/v1/catalog/services?{query}&cached")
    world.hub.leader = False
    after = await world.get(f"/v1/catalog/services?{query}&cached")
    assert after.text == before.text == '{"web":["a"]}'
    assert (await world.get(f"/v1/catalog/services?{query}")).status == 500
