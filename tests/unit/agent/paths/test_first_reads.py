"""Reads that the catalog serves without a view: the first ones of a session, and the services of some nodes."""

import json

import pytest

from rostra.views import read_rules

from .live_node import LAYOUTS, ROOT, live_node

pytestmark = [pytest.mark.ci, pytest.mark.parametrize("layout", LAYOUTS)]

NARROW = "aaaaaaaa-0000-4000-8000-000000000002"
FILTERED = "X-Consul-Results-Filtered-By-ACLs"


async def narrow_token(client, rules):
    policy = (await client.write("/v1/acl/policy", {"Name": "narrow", "Rules": rules}))["ID"]
    await client.write("/v1/acl/token", {"SecretID": NARROW, "Policies": [{"ID": policy}]})
    await client.ask("/v1/catalog/nodes", NARROW)
    return policy


async def test_a_session_gets_a_view_only_if_it_is_read_repeatedly(layout, monkeypatch):
    async with live_node(layout, monkeypatch) as node, node.new_gateway() as client:
        await narrow_token(client, 'session "other" { policy = "read" }')
        first, second, unknown = [(await client.write("/v1/session/create", {}))["ID"] for _ in range(3)]
        await client.write(f"/v1/session/destroy/{unknown}")

        async def read(session, token=ROOT):
            response = await client.ask(f"/v1/session/info/{session}", token)
            return [each["ID"] for each in json.loads(response.body)], node.path

        assert [await read(first), await read(second)] == [([first], "small read"), ([second], "small read")]
        assert not [topic for topic in node.hub.stream.subscriptions._topics if topic.name in (first, second)]
        assert [(await read(second.upper()))[0], (await client.ask("/v1/session/info/short")).status] == [[second], 500]
        hidden, missing = [await client.ask(f"/v1/session/info/{each}", NARROW) for each in (first, unknown)]
        assert (hidden.body, hidden.headers.keys(), node.path) == (b"[]", missing.headers.keys(), "small read")
        await client.write(f"/v1/session/destroy/{first}")
        assert (await read(first))[0] == []
        await node.read_by("view", client, f"/v1/session/info/{first}")


async def test_the_catalog_selects_the_services_of_some_nodes_as_the_views_do(layout, monkeypatch):
    async with live_node(layout, monkeypatch) as node, node.new_gateway() as client:

        async def register(name, rack, service, **more):
            body = {"Node": name, "Address": "10.0.0.1", "NodeMeta": {"rack": rack}, "Service": service and {"Service": service}}
            await client.write("/v1/catalog/register", body | more)

        async def expect(of_root, of_narrow, *, hides):
            for token, names in ((ROOT, of_root), (NARROW, of_narrow)):
                found = []
                for limit in (0, 0, 256):  # the catalog, its last list, and the views
                    monkeypatch.setattr(read_rules, "MAX_WATCHED_FOR_NODES", limit)
                    response = await client.ask("/v1/catalog/services?node-meta=rack:1", token)
                    found.append((list(json.loads(response.body)), FILTERED in response.headers))
                    assert int(response.headers["X-Consul-Index"]) >= changed or limit
                assert found == [(names, hides and token == NARROW)] * 3

        rules = " ".join(f'{kind}_prefix "" {{ policy = "read" }} {kind} "hidden" {{ policy = "deny" }}' for kind in ("node", "service"))
        await narrow_token(client, rules)
        changed = 0
        for each in (("a", "1", "web"), ("b", "2", "db"), ("hidden", "2", None)):
            await register(*each)
        await expect(["web"], ["web"], hides=False)
        await register("b", "1", None)
        await expect(["db", "web"], ["db", "web"], hides=False)
        await register("hidden", "2", "db")
        await expect(["db", "web"], ["db", "web"], hides=True)
        await client.write("/v1/catalog/deregister", {"Node": "hidden"})
        await register("c", "2", "hidden")
        await expect(["db", "web"], ["db", "web"], hides=True)
        await register("c", "1", None)
        await register("a", "1", None, Check={"Name": "up", "ServiceID": "web"})
        changed = int((await client.ask("/v1/health/service/web")).headers["X-Consul-Index"])
        await expect(["db", "hidden", "web"], ["db", "web"], hides=True)
