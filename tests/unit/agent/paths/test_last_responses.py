"""When a last response is reused, and when it ends (docs/design/gateway.md#last-responses)."""

import asyncio
import json
import time
from contextlib import asynccontextmanager, closing
from functools import partial

import pytest
from msgspec.structs import replace

from rostra.agent.upstream.datacenters import DatacenterViews
from rostra.common.hints import COUNT_VALID_S
from rostra.common.model.consistency import Consistency
from rostra.common.role_clients.access import AccessClient
from rostra.gateway.api.base.versions import Versions
from rostra.gateway.api.operator.status import StatusReads
from rostra.gateway.http.response import DateHeader, HttpResponse
from rostra.gateway.server.cycle import RequestCycle
from rostra.local.servicer import AgentServicer
from tests.support.waiting import until

from .live_node import LAYOUTS, ROOT, live_node

pytestmark = pytest.mark.ci

NARROW = "aaaaaaaa-0000-4000-8000-000000000002"
RULES = 'service "web" { policy = "read" } node_prefix "" { policy = "read" } acl = "read" operator = "read"'
BY_ID, BY_NAME, OTHER = "/v1/agent/health/service/id/web-1", "/v1/agent/health/service/name/web", "/v1/agent/health/service/id/db"
REUSED = "last response"
in_each_layout = pytest.mark.parametrize("layout", LAYOUTS)


class Site:
    """A node with the services ``web`` and ``db``, and the token ``NARROW``."""

    def __init__(self, node, client):
        self.node, self.client, self.write = node, client, client.write

    async def fill(self):
        async def has_management_token():
            return await self.status("/v1/acl/policies?consistent") == 200

        await until(has_management_token)
        for service in ({"ID": "web-1", "Name": "web"}, {"Name": "db"}):
            await self.write("/v1/agent/service/register", service | {"Check": {"TTL": "1h", "Status": "passing"}})
        self.policy = (await self.write("/v1/acl/policy", {"Name": "narrow", "Rules": RULES}))["ID"]
        self.token = (await self.write("/v1/acl/token", {"SecretID": NARROW, "Policies": [{"Name": "narrow"}]}))["AccessorID"]

    async def cache(self, *targets, token=ROOT):
        """Reads until all targets are served from the cache in a row."""

        async def are_reused():
            await self.node.hub.barrier(Consistency.CONSISTENT)  # saves the wait for the catalog's next report
            return all([await self.is_reused(target, token) for target in targets])

        await until(are_reused)

    async def is_reused(self, target, token=ROOT, more=""):
        await self.client.ask(target, token, more=more)
        return self.node.path == REUSED

    async def ask_once(self, target, more=""):
        """Returns the bytes of a response on a connection of its own."""
        reader, writer = await self.client.gateway.connect()
        with closing(writer):
            writer.write(f"GET {target} HTTP/1.0\r\nX-Consul-Token: {ROOT}\r\n{more}\r\n".encode())
            return await reader.read()

    async def status(self, target, token=ROOT):
        return (await self.client.ask(target, token)).status

    async def json(self, target, token=ROOT):
        return json.loads((await self.client.ask(target, token)).body)


@asynccontextmanager
async def running(layout, monkeypatch):
    async with live_node(layout, monkeypatch) as node, node.new_gateway() as client:
        site = Site(node, client)
        await site.fill()
        yield site


@in_each_layout
async def test_a_poll_on_a_new_connection_is_served_from_the_cache_with_its_own_date(layout, monkeypatch):
    async with running(layout, monkeypatch) as site:
        await site.write("/v1/agent/check/fail/service:web-1")
        await site.cache(BY_ID)
        monkeypatch.setattr(DateHeader, "now", lambda _: b"much later")
        response = await site.ask_once(BY_ID)
        assert (site.node.path, response[9:12]) == (REUSED, b"503")
        assert b"\r\nDate: much later\r\n" in response
        assert b"\r\nConnection: close\r\n" in response


@in_each_layout
async def test_health_shows_each_write_at_once(layout, monkeypatch):
    steps = [
        (429, "/v1/agent/check/warn/service:web-1"),
        (200, "/v1/agent/check/pass/service:web-1"),
        (503, "/v1/agent/check/register", {"Name": "disk", "TTL": "1h"}),
        (429, "/v1/agent/check/warn/disk"),
        (200, "/v1/agent/check/deregister/disk"),
        (503, "/v1/agent/service/maintenance/web-1?enable=true"),
        (200, "/v1/agent/service/maintenance/web-1?enable=false"),
        (503, "/v1/agent/check/register", {"Name": "alias", "ServiceID": "web-1", "AliasService": "none"}),
        (404, "/v1/agent/service/deregister/web-1"),
        (200, "/v1/agent/service/register", {"ID": "web-1", "Name": "web"}),
    ]
    async with running(layout, monkeypatch) as site:
        for status, *write in steps:
            await site.cache(BY_ID, BY_NAME, "/v1/agent/checks")
            await site.write(*write)
            assert (await site.status(BY_ID), await site.status(BY_NAME)) == (status, status), write
            assert await site.json("/v1/agent/checks") == await site.json("/v1/agent/checks?consistent"), write


@in_each_layout
async def test_a_new_output_ends_only_the_responses_that_show_it_and_a_miss_takes_one_call(layout, monkeypatch):
    unaffected = (OTHER, "/v1/agent/services", "/v1/agent/service/web-1", "/v1/event/list")
    calls = []
    guard = AgentServicer._guard
    async with running(layout, monkeypatch) as site:
        await site.cache(BY_ID, *unaffected)
        await site.write("/v1/agent/check/pass/service:web-1?note=new")
        monkeypatch.setattr(AgentServicer, "_guard", lambda *arguments: calls.append(1) or guard(*arguments))
        assert [each["Output"] for each in (await site.json(BY_ID))["Checks"]] == ["new"]
        assert [await site.is_reused(target) for target in unaffected] == [True] * len(unaffected)
        assert len(calls) == 1


@in_each_layout
async def test_an_event_ends_the_list_and_blocking_queries_still_wait(layout, monkeypatch):
    async with running(layout, monkeypatch) as site:
        await site.cache("/v1/event/list")
        await site.write("/v1/event/fire/deploy")
        await until(lambda: site.json("/v1/event/list"))
        for path, header, parameter in [
            ("/v1/event/list", "X-Consul-Index", "index"),
            ("/v1/agent/service/web-1", "X-Consul-Contenthash", "hash"),
            ("/v1/acl/policies", "X-Consul-Index", "%69ndex"),
        ]:
            await site.cache(path)
            target = f"{path}?{parameter}={(await site.client.ask(path)).headers[header]}&wait=1ms"
            assert [await site.is_reused(target) for _ in range(3)] == [False] * 3, target


async def test_a_response_is_kept_for_its_token_headers_and_datacenter(monkeypatch):
    async with running("separate", monkeypatch) as site:
        ask = site.client.ask
        await site.write("/v1/agent/check/pass/service:web-1?note=" + "long" * 500)
        await site.cache(BY_ID, OTHER, "/v1/acl/token/self", "/v1/status/peers?dc=dc1")
        for _ in range(3):
            assert (await site.status(OTHER, NARROW), await site.status(BY_ID, "")) == (403, 403)
            assert (await site.json("/v1/acl/token/self", NARROW))["SecretID"] == NARROW
            assert (await ask(BY_ID, more="Accept: text/plain\r\n")).body == b"passing"
            assert (await ask(BY_ID, more="Accept-Encoding: gzip\r\n")).headers["Content-Encoding"] == "gzip"
            assert "Content-Encoding" not in (await ask(BY_ID)).headers
            assert (await ask(BY_ID, more="X-Consul-Namespace: other\r\n")).status == 400
        assert (await site.ask_once(BY_ID, "Host: rebound.example\r\nOrigin: http://rebound.example\r\n"))[9:12] == b"403"
        monkeypatch.setattr(DatacenterViews, "servers", lambda *_: ["10.2.0.1:8300"])
        assert [await site.is_reused("/v1/status/peers?dc=far") for _ in range(3)] == [False] * 3


async def test_a_response_for_a_new_default_token_is_not_kept_for_the_former_one(monkeypatch):
    async with running("one process", monkeypatch) as site:
        guard, send_later = site.client.gateway.listener.guard, RequestCycle.send_later

        def replace_token(cycle, make):
            guard.default_token = lambda: ROOT
            send_later(cycle, make)

        await site.cache(BY_ID, token=NARROW)
        guard.default_token = lambda: NARROW
        with monkeypatch.context() as patch:
            patch.setattr(RequestCycle, "send_later", replace_token)
            assert (await site.json("/v1/acl/token/self", ""))["SecretID"] == ROOT
        assert (await site.json("/v1/acl/token/self", NARROW))["SecretID"] == NARROW


@in_each_layout
async def test_no_response_survives_its_policy_or_its_token(layout, monkeypatch):
    of_catalog = ("/v1/acl/policies", "/v1/operator/raft/configuration", "/v1/operator/autopilot/configuration", "/v1/operator/usage")
    async with running(layout, monkeypatch) as site:
        lists = ("/v1/agent/members", "/v1/agent/services", "/v1/agent/checks")
        await site.cache(BY_ID, *lists, *of_catalog, token=NARROW)
        await site.write(f"/v1/acl/policy/{site.policy}", {"Name": "narrow", "Rules": ""})
        assert {await site.status(target, NARROW) for target in of_catalog} == {403}

        async def sees_nothing():
            return await site.status(BY_ID, NARROW) == 403 and not any([await site.json(target, NARROW) for target in lists])

        await until(sees_nothing)  # the local role learns of the policy on its own stream
        await site.cache("/v1/acl/token/self", *lists, token=NARROW)
        await site.write(f"/v1/acl/token/{site.token}", method="DELETE")
        assert {await site.status(target, NARROW) for target in ("/v1/acl/token/self", *lists)} == {403}


async def test_a_response_ends_when_a_token_in_it_expires(monkeypatch):
    async with running("one process", monkeypatch) as site:
        token = await site.write("/v1/acl/token", {"ExpirationTTL": "1h"})
        one = f"/v1/acl/token/{token['AccessorID']}"
        reads = [(one, ROOT), (f"{one}?expanded", ROOT), ("/v1/acl/tokens", ROOT), ("/v1/acl/token/self", token["SecretID"])]
        for target, secret in reads:
            await site.cache(target, token=secret)
            with monkeypatch.context() as patch:
                patch.setattr("rostra.gateway.server.last_responses.time", later_by(3601))
                assert not await site.is_reused(target, secret), target


def later_by(seconds):
    return type("Clock", (), {"time_ns": staticmethod(lambda: time.time_ns() + seconds * 10**9)})


@in_each_layout
async def test_a_commit_does_not_end_the_responses_that_it_cannot_change(layout, monkeypatch):
    targets = ("/v1/status/peers", "/v1/status/leader", "/v1/catalog/datacenters", BY_ID)
    async with running(layout, monkeypatch) as site:
        await site.cache(*targets)
        await site.write("/v1/kv/busy", b"1")
        assert [await site.is_reused(target) for target in targets] == [True] * len(targets)


@pytest.mark.parametrize(("cache_s", "is_own_update"), [(3600, True), (0, False)])
async def test_coordinates_show_an_update_of_this_gateway_at_once_and_any_other_after_their_time(cache_s, is_own_update, monkeypatch):
    monkeypatch.setattr("rostra.gateway.api.operator.node_coordinates.CACHE_S", cache_s)
    async with running("one process", monkeypatch) as site, site.node.new_gateway() as other:
        await site.write("/v1/catalog/register", {"Node": "n2", "Address": "10.0.0.2"})
        for height in (0.1, 0.2):
            await site.status("/v1/coordinate/nodes")
            assert await site.is_reused("/v1/coordinate/nodes") == is_own_update
            update = {"Node": "n2", "Coord": {"Vec": [0.1] * 8, "Error": 1, "Height": height}}
            await (site if is_own_update else other).write("/v1/coordinate/update", update)
            assert (await site.json("/v1/coordinate/nodes"))[-1]["Coord"]["Height"] == height


async def test_lists_of_keys_and_missing_keys_are_reused_until_the_next_write(monkeypatch):
    targets = ("/v1/kv/app/?recurse", "/v1/kv/app/?keys", "/v1/kv/?keys&separator=/", "/v1/kv/app/none?recurse", "/v1/kv/app/a")
    async with running("separate", monkeypatch) as site:
        await site.write("/v1/kv/app/b", b"1")
        await site.cache(*targets)
        assert {await site.status(target, NARROW) for target in targets[::4]} <= {403, 404}
        await site.write("/v1/kv/app/a", b"1")
        assert await site.json(targets[1]) == ["app/a", "app/b"]
        assert await site.status(targets[-1]) == 200
        await site.cache(*targets[:-1])
        assert [await site.is_reused(targets[-1]) for _ in range(5)] == [False] * 5, "a key that exists gets a view"


async def test_a_key_that_is_polled_on_new_connections_is_read_from_its_view(monkeypatch):
    async with running("separate", monkeypatch) as site:

        async def needs_no_catalog(value):
            site.node.path = ""
            assert (await site.ask_once("/v1/kv/app/a?raw")).endswith(b"\r\n\r\n" + value)
            return not site.node.path

        for value in (b"first", b"second"):
            await site.write("/v1/kv/app/a", value)
            await until(partial(needs_no_catalog, value))
        await site.write("/v1/kv/app/a", method="DELETE")
        deleted = await site.client.ask("/v1/kv/app/a?consistent")
        assert f"\r\nX-Consul-Index: {deleted.headers['X-Consul-Index']}\r\n".encode() in await site.ask_once("/v1/kv/app/a?raw")


@in_each_layout
async def test_a_request_with_a_body_is_reused_only_for_that_body_and_only_if_it_reads(layout, monkeypatch):
    async with running(layout, monkeypatch) as site:

        async def send(method, path, item, token=ROOT):
            return json.loads((await site.client.ask(path, token, method=method, body=json.dumps([item]).encode())).body)

        async def reused(request):
            async def is_reused():
                return await request() and site.node.path == REUSED

            await until(is_reused)
            return await request()

        def txn(verb, key):
            return send("PUT", "/v1/txn", {"KV": {"Verb": verb, "Key": key}})

        def may_read(service):
            return send("POST", "/v1/internal/acl/authorize", {"Resource": "service", "Segment": service, "Access": "read"}, NARROW)

        for key in "baaa":
            written = (await txn("set", key))["Results"]
            assert site.node.path != REUSED
        assert (await reused(lambda: txn("get", "a")))["Results"] == written
        assert (await txn("get", "b"))["Results"][0]["KV"]["Key"] == "b"
        await txn("delete", "a")
        assert (await txn("get", "a"))["Errors"]

        await site.status(BY_ID, NARROW)
        assert (await reused(lambda: may_read("web")))[0]["Allow"]
        assert not (await may_read("db"))[0]["Allow"]
        site.node.hub.callers._forget(NARROW)  # as at its expiry
        await may_read("web")
        assert site.node.path != REUSED


async def test_the_replication_status_is_reused_only_in_the_primary_datacenter(monkeypatch):
    async with running("one process", monkeypatch) as site:
        await site.cache("/v1/acl/replication")
        status = AccessClient.replication

        async def as_secondary(client):
            return replace(await status(client), primary="dc0")

        monkeypatch.setattr(AccessClient, "replication", as_secondary)
        assert [await site.is_reused("/v1/acl/replication?pretty") for _ in range(3)] == [False] * 3


async def test_services_by_node_metadata_are_reused_unless_the_read_may_be_stale(monkeypatch):
    target = "/v1/catalog/services?node-meta=rack:a"
    async with running("separate", monkeypatch) as site:
        for rack, services in (("a", ["api"]), ("b", [])):
            await site.cache(target)
            node = {"Node": "n2", "Address": "10.0.0.2", "NodeMeta": {"rack": rack}, "Service": {"Service": "api"}}
            await site.write("/v1/catalog/register", node)
            assert list(await site.json(target)) == services
        assert [await site.is_reused(f"{target}&stale") for _ in range(3)] == [False] * 3


async def test_a_catalog_that_lags_or_is_silent_gives_no_version(monkeypatch):
    async with running("separate", monkeypatch) as site:
        stream, targets = site.node.hub.stream, ("/v1/acl/token/self", "/v1/catalog/datacenters")
        await site.cache(*targets)
        page, index = stream.read_hint()
        with monkeypatch.context() as patch:
            patch.setattr(stream, "read_hint", lambda: (page, index + 1000))
            assert [await site.is_reused(targets[0]) for _ in range(3)] == [False] * 3
        await site.cache(*targets)
        monkeypatch.setattr(stream, "_on_report", lambda *_: None)
        stream._reported_at = asyncio.get_running_loop().time() - COUNT_VALID_S
        assert [await site.is_reused(target) for target in targets] == [False, False]


async def test_a_response_is_not_kept_for_a_version_that_changed_meanwhile_and_returns(monkeypatch):
    leaders = ["old", "", "old"]

    async def lose_the_leader_once(self, request):
        if len(leaders) == 3:
            leaders.pop()
        return HttpResponse(body=json.dumps(leaders[-1]).encode())

    monkeypatch.setattr(Versions, "leader", lambda self, request: leaders[-1] or None)
    monkeypatch.setattr(StatusReads, "leader", lose_the_leader_once)
    async with running("separate", monkeypatch) as site:
        assert await site.json("/v1/status/leader") == ""
        leaders.pop()
        assert await site.json("/v1/status/leader") == "old"
        assert await site.is_reused("/v1/status/leader")
