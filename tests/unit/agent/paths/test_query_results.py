"""The result of a prepared query is reused for DNS and HTTP, but never after a write that changes it, and never for another token."""

import json
from base64 import urlsafe_b64encode
from contextlib import asynccontextmanager

import dns.message
import pytest

from rostra.catalog.queries.execution import QueryExecution
from rostra.common.model.access import ANONYMOUS_TOKEN
from rostra.common.role_clients.queries import QueryClient
from tests.support.waiting import until

from .live_node import LAYOUTS, ROOT, live_node

pytestmark = pytest.mark.ci

OWN = "aaaaaaaa-0000-4000-8000-000000000002"
A, B, DB = "10.0.0.1", "10.0.0.2", "10.0.0.3"


def instance(node, address, service="web", status="passing", tags=("v1",)):
    check = {"Name": service, "ServiceID": service, "Status": status}
    return {"Node": node, "Address": address, "Service": {"Service": service, "Tags": tags}, "Check": check}


def reading(node_prefix):
    return f'service_prefix "" {{ policy = "read" }} node_prefix "{node_prefix}" {{ policy = "read" }}'


class Scene:
    """``calls`` counts the requests to the catalog, and ``selections`` those for which it selected instances."""

    def __init__(self, node, client, monkeypatch):
        self.node, self.client, self.calls, self.selections, self._policies = node, client, 0, 0, {}
        execute, selected = QueryClient.execute, QueryExecution._selected

        def counted_execute(*arguments, **options):
            self.calls += 1
            return execute(*arguments, **options)

        def counted_selected(*arguments):
            self.selections += 1
            return selected(*arguments)

        monkeypatch.setattr(QueryClient, "execute", counted_execute)
        monkeypatch.setattr(QueryExecution, "_selected", counted_selected)

    async def allow(self, policy, node_prefix):
        path = f"/v1/acl/policy/{self._policies[policy]}" if policy in self._policies else "/v1/acl/policy"
        self._policies[policy] = (await self.client.write(path, {"Name": policy, "Rules": reading(node_prefix)}))["ID"]

    async def register(self, *arguments, **options):
        await self.client.write("/v1/catalog/register", instance(*arguments, **options))

    async def create(self, name, service, **more):
        return (await self.client.write("/v1/query", {"Name": name, "Service": service, **more}, "POST"))["ID"]

    async def resolve(self, name):
        question = urlsafe_b64encode(dns.message.make_query(f"{name}.query.consul", "A").to_wire()).decode().rstrip("=")
        message = dns.message.from_wire((await self.client.ask(f"/dns-query?dns={question}", "")).body)
        return [str(record) for each in message.answer for record in each]

    async def execute(self, name, token="", parameters=""):
        response = await self.client.ask(f"/v1/query/{name}/execute?{parameters}", token)
        return None if response.status == 404 else [each["Node"]["Address"] for each in json.loads(response.body)["Nodes"]]

    async def expect(self, name, addresses):
        """Checks the first lookups after a write, and repeats them until they are reused."""
        for _ in range(1000):
            calls = self.calls
            assert sorted(await self.resolve(name)) == (addresses or [])
            assert ((found := await self.execute(name)) and sorted(found)) == addresses
            if self.calls == calls or addresses == []:
                return
        raise AssertionError(f"{name} is never reused")


@asynccontextmanager
async def scene_in(layout, monkeypatch):
    async with live_node(layout, monkeypatch) as node, node.new_gateway() as client:
        scene = Scene(node, client, monkeypatch)
        await scene.allow("dns", "")
        await client.write(f"/v1/acl/token/{ANONYMOUS_TOKEN}", {"Policies": [{"Name": "dns"}]})
        for each in (("a", A), ("b", B), ("c", DB, "db")):
            await scene.register(*each)
        await until(lambda: node.hub.stream.read_hint() or layout != "separate")
        yield scene


@pytest.mark.parametrize("layout", LAYOUTS)
async def test_a_result_follows_each_write(layout, monkeypatch):
    async with scene_in(layout, monkeypatch) as scene:
        write = scene.client.write
        await scene.expect("q-web", None)
        await scene.create("q-", {"Service": "${name.suffix}", "Tags": ["v1"]}, Template={"Type": "name_prefix_match"})
        await scene.expect("q-web", [A, B])
        await scene.expect("q-db", [DB])
        backup = (await scene.client.ask("/v1/snapshot")).body

        selections = scene.selections
        await write("/v1/kv/unrelated")
        await scene.register("c", DB, "db", tags=["v1", "v2"])
        await scene.expect("q-web", [A, B])
        assert scene.selections == selections, "after unrelated writes, the catalog only confirms the result"

        await write("/v1/catalog/register", {"Node": "a", "Address": "10.0.1.1"})
        await scene.expect("q-web", [B, "10.0.1.1"])
        await scene.register("a", A, status="critical")
        await scene.expect("q-web", [B])
        await scene.register("b", B, tags=["v2"])
        await scene.expect("q-web", [])
        await write("/v1/snapshot", backup)
        await scene.expect("q-web", [A, B])

        shadow = await scene.create("q-web", {"Service": "db"})
        await scene.expect("q-web", [DB])
        await write(f"/v1/query/{shadow}", {"Name": "q-web", "Service": {"Service": "web", "NodeMeta": {"no": "node"}}})
        await scene.expect("q-web", [])
        await write(f"/v1/query/{shadow}", method="DELETE")
        await scene.expect("q-web", [A, B])

        session = (await write("/v1/session/create", {"NodeChecks": []}))["ID"]
        await scene.create("bound", {"Service": "db"}, Session=session)
        await scene.expect("bound", [DB])
        await write(f"/v1/session/destroy/{session}")
        await scene.expect("bound", None)


@pytest.mark.parametrize("layout", LAYOUTS)
async def test_a_result_follows_the_permissions_of_the_token_that_executes_it(layout, monkeypatch):
    async with scene_in(layout, monkeypatch) as scene:
        await scene.allow("own", "b")
        await scene.client.write("/v1/acl/token", {"SecretID": OWN, "Policies": [{"Name": "own"}]})
        await scene.create("plain", {"Service": "web"})
        await scene.create("owned", {"Service": "web"}, Token=OWN)
        await scene.expect("plain", [A, B])
        assert await scene.execute("plain", OWN) == [B]
        await scene.allow("dns", "a")
        await scene.expect("plain", [A])
        assert sorted(await scene.execute("plain", ROOT)) == [A, B]
        await scene.expect("owned", [B])
        await scene.register("b", "10.0.1.2")  # DNS's own token cannot see this change
        await scene.expect("owned", ["10.0.1.2"])
        await scene.allow("own", "a")
        await scene.expect("owned", [A])


async def test_a_reused_result_is_shuffled_and_a_sorted_or_limited_one_is_not_reused(monkeypatch):
    async with scene_in("one process", monkeypatch) as scene:
        await scene.create("q", {"Service": "web"})
        await scene.expect("q", [A, B])
        selections = scene.selections
        assert {(await scene.execute("q"))[0] for _ in range(40)} == {A, B}
        assert {(await scene.resolve("q"))[0] for _ in range(40)} == {A, B}
        assert scene.selections == selections

        assert {tuple(await scene.execute("q", parameters="limit=1")) for _ in range(40)} == {(A,), (B,)}
        assert {tuple(await scene.execute("q", parameters="near=b")) for _ in range(10)} == {(B, A)}
        await scene.create("by-client", {"Service": "web", "Near": "_ip"})
        for ask in (lambda: scene.execute("by-client"), lambda: scene.resolve("by-client")):
            selections = scene.selections
            assert [len(await ask()) for _ in range(3)] == [2, 2, 2]
            assert scene.selections == selections + 3, "the next client may be a node"

        calls = scene.calls
        assert len(await scene.execute("q", parameters="consistent")) == 2
        assert scene.calls == calls + 1


async def test_a_token_that_is_about_to_expire_gets_no_reusable_result(monkeypatch):
    async with scene_in("one process", monkeypatch) as scene:
        await scene.client.write("/v1/acl/token", {"SecretID": OWN, "Policies": [{"Name": "dns"}], "ExpirationTTL": "1h"})
        await scene.create("q", {"Service": "web"}, Token=OWN)
        await scene.expect("q", [A, B])
        access = scene.node.parts["catalog"].access
        clock_ns = access.clock_ns
        monkeypatch.setattr(access, "clock_ns", lambda: clock_ns() + 3595 * 10**9)
        await scene.client.write("/v1/kv/unrelated")
        assert len(await scene.resolve("q")) == 2
        monkeypatch.setattr(access, "clock_ns", lambda: clock_ns() + 3601 * 10**9)
        assert not await scene.resolve("q")


async def test_a_commit_ends_the_version_also_if_a_restore_has_raised_the_indexes(monkeypatch):
    async with scene_in("separate", monkeypatch) as scene:
        stream = scene.node.hub.stream
        await until(stream.current_version)
        scope, index = stream.read_hint()
        stream.applied.advance(index + 1_000_000)
        monkeypatch.setattr(stream, "read_hint", lambda: (scope, index + 1))
        assert stream.current_version() is None
