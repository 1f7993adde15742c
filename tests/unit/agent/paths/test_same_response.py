"""Each path of an HTTP read gives the response of a consistent read (docs/design/gateway.md#read-paths)."""

import json
import os
import random
from collections import Counter

import pytest

from rostra.common.model.consistency import Consistency
from rostra.gateway.http.response import DateHeader
from tests.support.waiting import until

from .live_node import LAYOUTS, PATHS, ROOT, live_node

NARROW = "aaaaaaaa-0000-4000-8000-000000000002"
RULES = 'key_prefix "app/a" { policy = "read" } service "web" { policy = "read" } node_prefix "n" { policy = "read" }'
INDEX = "X-Consul-Index"
FRESHNESS = ("stale", "consistent", "leader", "max_stale", "cached")
OF_FRESHNESS = ("X-Consul-Effective-Consistency", "X-Cache", "Age", "X-Consul-Lastcontact")
"""The headers that show the requested mode or the time."""
VALUES = {
    **dict.fromkeys(("stale", "consistent", "leader", "cached", "pretty", "passing", "raw", "recurse", "keys"), ""),
    "dc": "=dc1",
    "max_stale": "=1h",
    "index": "=1&wait=1ms",
    "wait": "=1ms",
    "token": f"={NARROW}",
    "node-meta": "=zone:a",
    "near": "=n2",
    "tag": "=blue",
    "separator": "=/",
    "start-after": "=app/a",
    "limit": "=1",
    "wan": "=1",
    "hash": "=none",
    "format": "=text",
    "segment": "=none",
    **dict.fromkeys(("expanded", "global"), ""),
    **dict.fromkeys(("name", "node", "service", "servicename", "authmethod"), "=web"),
    **dict.fromkeys(("policy", "role"), "=00000000-0000-0000-0000-000000000001"),
}
FILTERS = {
    "/v1/catalog/services": "ServiceName",
    "/v1/catalog/node/{node}": "Service",
    "/v1/catalog/node-services/{node}": "Service",
    "/v1/health/service/{service}": "Service.ID",
    "/v1/agent/members": "Name",
    "/v1/agent/services": "Service",
    "/v1/internal/ui/services": "Name",
    "/v1/acl/tokens": "Description",
    "/v1/acl/binding-rules": "Description",
    **dict.fromkeys(("/v1/acl/policies", "/v1/acl/roles", "/v1/acl/auth-methods"), "Name"),
}
"""A selector for the routes that have no ``Node``."""
UNREACHED = {"one process": "key view", "separate": "request bytes"}


@pytest.fixture(autouse=True)
def one_second(monkeypatch):
    """The cached responses of views end with their ``DateHeader``, which would hide an outdated one."""
    monkeypatch.setattr(DateHeader, "now", lambda _: b"one second")


def instance(node, service, status="passing", **more):
    return {
        "Node": node,
        "Address": "10.0.0.1",
        "NodeMeta": {"zone": "a"},
        "Service": {"Service": service, "Tags": ["blue"]},
        "Check": {"Name": service, "ServiceID": service, "Status": status},
        **more,
    }


async def fill(client):
    """Returns the IDs of a session, and of the policy and the token of ``NARROW``."""
    for node, service in (("n2", "web"), ("n2", "db"), ("other", "web")):
        await client.write("/v1/catalog/register", instance(node, service))
    for key in ("app/a", "app/b", "app/a/deep"):
        await client.write(f"/v1/kv/{key}", b"on")
    policy = await client.write("/v1/acl/policy", {"Name": "narrow", "Rules": RULES})
    token = await client.write("/v1/acl/token", {"SecretID": NARROW, "Policies": [{"Name": "narrow"}]})
    session = await client.write("/v1/session/create", {"LockDelay": "0s"})
    return session["ID"], policy["ID"], token["AccessorID"]


def writes(rng, session, policy, token, backup):
    """Returns each kind of write as a list of requests. Some leave a value as it was."""
    key, register, deregister = "/v1/kv/app/a", "/v1/catalog/register", "/v1/catalog/deregister"
    operations = [
        {"KV": {"Verb": "set", "Key": "app/a", "Value": "eA=="}},
        {"Node": {"Verb": "set", "Node": {"Node": "n3", "Address": "::1"}}},
    ]
    unordered = [
        [(key, b"off"), (key, b"on")],
        [(key, b"", "DELETE"), (f"{key}?cas=0", b"on")],
        [(f"{key}?flags=7", b"on")],
        [(key, b"compressed" * 150), ("/v1/kv/app/b", bytes(3000))],
        [(key, b"")],
        [(key, b"", "DELETE")],
        [("/v1/kv/app?recurse", b"", "DELETE")],
        [("/v1/txn", operations)],
        [(register, instance("n2", "web", "critical"))],
        [(register, instance("n2", "web", Address="10.0.0.2", NodeMeta={"zone": "b"}))],
        [(register, instance("hidden", "db"))],
        [(deregister, {"Node": "n2", "CheckID": "web"})],
        [(deregister, {"Node": "n2", "ServiceID": "db"})],
        [(deregister, {"Node": "other"})],
        [("/v1/coordinate/update", {"Node": "n2", "Coord": {"Vec": [0.1] * 8, "Error": 1, "Height": 0.1}})],
        [("/v1/agent/service/register", {"Name": "web", "Check": {"TTL": "1h"}}), ("/v1/agent/check/pass/service:web",)],
        [("/v1/acl/role", {"Name": "narrow"})],
        [("/v1/session/create", {})],
    ]
    rng.shuffle(unordered)
    return [
        [],
        [(key, b"off"), (key, b"on")],
        [("/v1/snapshot", backup)],
        *unordered,
        [(f"{key}?acquire={session}", b"on")],
        [(f"{key}?release={session}", b"on"), (f"/v1/kv/app/b?acquire={session}", b"on")],
        [(f"/v1/session/destroy/{session}",)],
        [("/v1/snapshot", backup)],
        [(f"/v1/acl/policy/{policy}", {"Name": "narrow", "Rules": RULES.replace("app/a", "app/b").replace('"n"', '"o"')})],
        [("/v1/agent/service/deregister/web",)],
        [(f"/v1/acl/token/{token}", b"", "DELETE")],
    ]


def reads(rng, routes, session, policy, token, query_id):
    """Yields each route without parameters, with each one, and with random pairs. A parameter without a value here fails the test."""
    names = {
        "key": ["app/a", "app/b", "app/"],
        "service": ["web", "db", "WEB", "none"],
        "node": ["n2", "n1", "other", "none"],
        "state": ["any", "critical"],
        "session": [session],
        "accessor": ["self", token],
        "policy": [policy],
        "name": ["narrow"],
        "query": [query_id],
        **{name: [policy] for name in ("role", "rule")},
    }
    for route in routes:
        values = VALUES | {"filter": f"={FILTERS.get(route.path, 'Node')}!=db"}
        others = [name for name in route.parameters if name not in FRESHNESS]
        pairs = [(rng.choice(route.parameters), rng.choice(others)) for _ in range(3 if route.read else 0)]
        # The parameters of a last response are only a part of its key, so one of them suffices.
        singles = route.parameters if route.read else rng.sample(route.parameters, min(1, len(route.parameters)))
        for chosen in [(), *((name,) for name in singles), *pairs]:
            query = {name: name + values[name] for name in chosen}
            path = route.path.format_map({kind: rng.choice(each) for kind, each in names.items()})
            yield path, query, rng.choice([ROOT, NARROW, NARROW, ""]), rng.choice(["", "Accept-Encoding: gzip\r\n"])
            if "{key}" in route.path:
                yield "/v1/kv/app/a", query, ROOT, ""


def without(response, *names):
    if b'"ConsistencyLevel"' in response.body:  # the usage and an explained query repeat the headers of freshness in their body
        body = json.loads(response.body)
        response, names = response._replace(body=body.get("Usage") or body["Query"]), (*names, "Content-Length")
    return response._replace(headers={name: value for name, value in response.headers.items() if name not in names})


class Comparison:
    def __init__(self, node):
        self.reached = Counter()
        self._node = node
        self._synced = None

    def _version(self):
        return self._node.parts["catalog"].driver.state.applied_index, self._node.parts["hint of gossip"].mark()

    async def check(self, client, new, path, query, token, more):
        """Compares repeated reads with a consistent one of the same gateway, and with a gateway that is ``new`` since the write."""
        target = f"{path}?{'&'.join(query.values())}"
        consistent = "&".join([f"{path}?consistent", *(text for name, text in query.items() if name not in FRESHNESS)])
        while True:
            if self._synced != self._version():
                self._synced = self._version()
                await self._node.hub.barrier(Consistency.CONSISTENT)
            found = [(await client.ask(target, token, more=more), self._node.path) for _ in range(3)]
            own, independent = [await each.ask(consistent, token, more=more) for each in (client, new)]
            if self._synced == self._version():  # otherwise the agent itself has changed something meanwhile
                break
        for response, way in found:
            assert without(response, *OF_FRESHNESS) == without(own, *OF_FRESHNESS), (way, target, token)
            assert response.headers.keys() == found[0][0].headers.keys(), (way, target, token)
            self.reached[way] += response.status == 200
        # An unchanged list keeps its older index, but check-and-set needs that of the key.
        is_key = path.startswith("/v1/kv/") and own.status == 200 and not {"keys", "recurse"} & query.keys()
        ignored = OF_FRESHNESS if is_key else (*OF_FRESHNESS, INDEX)
        assert without(own, *ignored) == without(independent, *ignored), (target, token)


@pytest.mark.parametrize(
    ("layout", "is_whole"), [("separate", False), *(pytest.param(each, True, marks=pytest.mark.ci) for each in LAYOUTS)]
)
async def test_each_path_responds_as_a_consistent_read_does(layout, is_whole, monkeypatch):
    rng = random.Random(int(os.environ.get("ROSTRA_FUZZ_SEED", "1")))
    monkeypatch.setattr("rostra.gateway.api.operator.node_coordinates.CACHE_S", 0)  # on every path, "near" may lag by this time
    async with live_node(layout, monkeypatch) as node, node.new_gateway() as client:
        session, policy, token = await fill(client)
        definition = {"Name": "q", "Session": session, "Token": NARROW, "Service": {"Service": "web"}}
        query = (await client.write("/v1/query", definition, "POST"))["ID"]
        backup = (await client.ask("/v1/snapshot")).body
        routes = [each for each in client.gateway.table.routes if each.read or each.version]  # any other route has only the task
        asked, steps = list(reads(rng, routes, session, policy, token, query)), writes(rng, session, policy, token, backup)
        if not is_whole:
            asked, steps = [each for each in asked if each[0] == "/v1/kv/app/a" or not each[1]], steps[:3]
        if layout == "separate":
            await node.read_by("key view", client, "/v1/kv/app/a")
            await client.write("/v1/kv/large", bytes(2048))
            assert {await client.ask("/v1/kv/large") and node.path for _ in range(20)} == {"small read"}
        comparison = Comparison(node)
        # An outdated last response would stay in the cache, so most of those routes need not be read after every write.
        seldom = [each for each in asked if each[0].startswith(("/v1/acl/", "/v1/operator/", "/v1/coordinate/", "/v1/internal/"))]
        often = [each for each in asked if each not in seldom]
        for number, requests in enumerate(steps):
            asked = often + seldom[number % 4 :: 4]
            for request in requests:
                await client.write(*request)
            async with node.new_gateway() as new:
                for read in rng.sample(asked, len(asked)):
                    await comparison.check(client, new, *read)
                async with node.new_gateway() as cold:  # only now, because a gateway closes a connection that sends no request
                    for read in rng.sample(asked, len(asked) // 5):  # only the first read of a name is a small read
                        await comparison.check(cold, new, *read)
        assert set(+comparison.reached) == PATHS.keys() - {UNREACHED[layout]}


@pytest.mark.parametrize("layout", ["separate", pytest.param("one process", marks=pytest.mark.ci)])
async def test_a_last_response_ends_with_its_source_and_its_permissions(layout, monkeypatch):
    members, services = "/v1/agent/members", "/v1/agent/services"
    async with live_node(layout, monkeypatch) as node, node.new_gateway() as client:

        async def reused(target, token=NARROW):
            return json.loads((await node.read_by("last response", client, target, token)).body)

        _, policy, _ = await fill(client)
        assert await reused(services) == {}
        await client.write("/v1/agent/service/register", {"Name": "web"})
        assert list(await reused(services)) == ["web"]

        assert await reused(members)
        pool = node.parts["gossip"].pools["lan"]
        pool.set_tags({**pool.config.tags, "new": "tag"})
        assert (await reused(members))[0]["Tags"]["new"] == "tag"
        assert await reused(members, token="") == []

        before = node.parts["hint of local"].mark()
        await client.write(f"/v1/acl/policy/{policy}", method="DELETE")
        await node.hub.barrier(Consistency.CONSISTENT)
        await until(lambda: node.parts["hint of local"].mark() != before)
        assert (await reused(members), await reused(services)) == ([], {})
