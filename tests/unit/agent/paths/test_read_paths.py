"""Every path by which records are read gives what a plain model gives: content, order, index, freshness, permissions and conditions."""

import asyncio
import json
from base64 import urlsafe_b64encode
from dataclasses import replace

import dns.message
import pytest

from rostra.common.model.catalog import CoordinateUpdate
from rostra.common.model.coordinates import Coordinate
from rostra.common.model.queries import PreparedQuery, ServiceQuery, SetQuery
from rostra.common.role_clients.gossip import GossipClient
from tests.support.virtual_time import in_virtual_time

from . import readers
from .expectations import (
    ASKS,
    CHECKS,
    CHOSEN,
    DIRECTORY,
    KEY,
    LARGE,
    NODES,
    PLAIN,
    SMALL,
    WEB,
    assert_right,
    assert_waits_for_the_leader,
    at_follower,
)
from .expectations import slices_never_end as slices_never_end
from .model import PERMISSIONS, Ask
from .readers import http
from .site import site_with

pytestmark = pytest.mark.ci

LISTS = ("instances", "nodes", "checks", "names")
GRPC = {
    readers.whole: LISTS,
    readers.pages: LISTS,
    readers.watch: ("instances",),
    readers.list_topic: LISTS,
    readers.get_keys: ("key", "directory"),
}
"""The kinds that each method reads."""

FIRST_WAY = {
    ("server", SMALL): {"instances": "local", "key": "local", "directory": "local", "other": "local subscribes"},
    ("client", SMALL): {"instances": "asks", "key": "asks", "directory": "asks", "other": "asks subscribes"},
    ("server", LARGE): {"other": "local"},
    ("client", LARGE): {"instances": "asks subscribes", "other": "asks"},
}
"""The ways that a first read may take (``Tap.way``)."""


def in_order_of(read, ask):
    """CatalogService orders by the names of nodes without regard to case."""
    return replace(ask, ignores_case=ask.kind != "names" and read in (readers.whole, readers.pages, readers.watch))


def assert_first_way(agent, agent_kind, size, ask):
    ways = FIRST_WAY[agent_kind, size]
    assert agent.tap.way() in ways.get(ask.kind, ways["other"]).split(), (agent_kind, ask)


@in_virtual_time
async def test_permissions_and_conditions_each_hide_something(tmp_path):
    async with site_with(tmp_path, 1, SMALL) as site:
        for ask in set(ASKS) - {KEY, CHOSEN}:
            assert len({tuple(site.model.rows(ask, who)) for who in PERMISSIONS}) == len(PERMISSIONS)
        assert len({tuple(site.model.rows(ask, "management")) for ask in ASKS}) >= len(ASKS) - 1  # two select the same nodes


@pytest.mark.parametrize("agent_kind", ["server", "client"])
@pytest.mark.parametrize(("seed", "who"), list(enumerate(PERMISSIONS, 1)))
@in_virtual_time
async def test_first_watched_and_repeated_reads(tmp_path, agent_kind, seed, who):
    async with site_with(tmp_path, seed, SMALL) as site:
        for ask in ASKS:
            async with site.agent(agent_kind) as agent:
                first = await http(agent, ask, who)
                assert_right(site, ask, who, first)
                assert_first_way(agent, agent_kind, SMALL, ask)
                assert await http(agent, ask, who) == first, ask

                watching = asyncio.create_task(http(agent, ask, who, index=first[1]))
                await asyncio.sleep(1)
                assert not watching.done(), ask
                site.model.change(ask)
                changed = await watching
                assert changed == (site.model.rows(ask, who), site.model.index), ask
                assert int(agent.hub.health.stats()["views"]["live_topics"]) > 0, ask

                assert await http(agent, ask, who) == changed, ask
                agent.tap.way()
                for more in ({}, {"stale": "1"}, {"consistent": "1"}):
                    assert await http(agent, ask, who, **more) == changed, (ask, more)
                    assert ask in (KEY, DIRECTORY) or agent.tap.way() == "local", (ask, more)


@pytest.mark.parametrize("who", PERMISSIONS)
@in_virtual_time
async def test_a_client_without_room_for_views(tmp_path, who):
    async with site_with(tmp_path, 4, SMALL) as site, site.agent("client") as roomy:
        for ask in (each for each in ASKS if each.kind in LISTS):
            async with site.agent("tight") as agent:
                found = await http(agent, ask, who, index=1)
                assert_right(site, ask, who, found)
                assert "exchange" in agent.tap.seen, ask
                assert agent.hub.health.stats()["views"]["live_topics"] == "0", ask
            assert found == await http(roomy, ask, who), ask
            async with site.agent("tight") as agent:
                watching = asyncio.create_task(http(agent, ask, who, index=found[1]))
                await asyncio.sleep(1)
                assert not watching.done(), ask
                site.model.change(ask)
                assert await watching == (site.model.rows(ask, who), site.model.index), ask


@pytest.mark.parametrize("agent_kind", ["server", "client"])
@pytest.mark.parametrize("has_lease", [True, False])
@in_virtual_time
async def test_default_reads_at_a_lagging_server_wait_for_the_leader(tmp_path, agent_kind, has_lease):
    async with at_follower(tmp_path, SMALL) as site:
        site.has_lease = has_lease
        for ask in PLAIN:
            async with site.agent(agent_kind) as agent:
                for _ in ("first", "second", "from a view"):
                    await assert_waits_for_the_leader(site, ask, "narrow", http(agent, ask, "narrow"))


@in_virtual_time
async def test_large_lists_are_fresh_and_make_no_view(tmp_path):
    async with at_follower(tmp_path, LARGE) as site:
        for agent_kind, other in (("server", "anonymous"), ("client", "narrow")):
            for ask, who in ((NODES, "management"), (Ask("checks", zone="z0", filtered=True), other), (CHOSEN, other)):
                async with site.agent(agent_kind) as agent:
                    await assert_waits_for_the_leader(site, ask, who, http(agent, ask, who))
                    assert_first_way(agent, agent_kind, LARGE, ask)
        for read in (readers.pages, readers.watch, readers.list_topic):
            ask = in_order_of(read, WEB)
            await assert_waits_for_the_leader(site, ask, "management", read(site.channel, ask, "management"))
        assert len(site.channel.seen) > 3, "there was only one page"


@pytest.mark.parametrize("who", PERMISSIONS)
@in_virtual_time
async def test_a_name_that_was_asked_once_answers_in_an_outage(tmp_path, who):
    async with site_with(tmp_path, 6, SMALL) as site, site.agent("client") as agent:
        first = await http(agent, WEB, who)
        assert agent.tap.way() == "asks"
        agent.tap.is_cut = True
        await asyncio.sleep(5)
        assert await http(agent, WEB, who, stale="1") == first
        assert_right(site, CHOSEN, who, await http(agent, CHOSEN, who, stale="1"))
        assert (await agent.get(WEB.url(), who)).status >= 500


@pytest.mark.parametrize("read", GRPC)
@in_virtual_time
async def test_grpc_methods(tmp_path, read):
    async with at_follower(tmp_path, SMALL) as site:
        for ask in (in_order_of(read, each) for each in ASKS if each.kind in GRPC[read]):
            for who in PERMISSIONS:
                assert_right(site, ask, who, await read(site.channel, ask, who))
                await assert_waits_for_the_leader(site, ask, who, read(site.channel, ask, who))


@pytest.mark.parametrize("at_once", [4, 1000], ids=["loaded in steps", "loaded at once"])
@in_virtual_time
async def test_repeated_grpc_lists_from_cached_fragments(tmp_path, monkeypatch, at_once):
    monkeypatch.setattr("rostra.catalog.store.topic_walks.ENTRY_BATCH_SIZE", at_once)
    monkeypatch.setattr("rostra.catalog.topics.listing.BLOCK_RECORDS", 4)
    monkeypatch.setattr("rostra.common.rpc.pages.PAGE_BYTES", 1000)
    asks = [in_order_of(readers.pages, each) for each in ASKS if each.kind in ("instances", "nodes", "checks")]
    async with at_follower(tmp_path, SMALL) as site:
        for ask in asks:
            assert_right(site, ask, "narrow", await readers.pages(site.channel, ask, "narrow"))
        await asyncio.sleep(1)
        monkeypatch.delattr("rostra.catalog.discovery.record_lists.Entries.__init__")  # from now on, a read of the store fails
        for ask in asks:
            for who in PERMISSIONS:
                await assert_waits_for_the_leader(site, ask, who, readers.pages(site.channel, ask, who))
                assert_right(site, ask, who, await readers.whole(site.channel, ask, who))


@in_virtual_time
async def test_near_gives_the_same_order_in_http_and_grpc(tmp_path, monkeypatch):
    async with site_with(tmp_path, 10, SMALL) as site, site.agent("server") as agent:
        *located, unlocated = dict.fromkeys(["b-sound", *(each.node.name for each in site.model.instances)])
        coordinates = {name: Coordinate(height=0.001 * number) for number, name in enumerate(located, 1)}

        async def of_members(*_):
            return {name: coordinates[name] for name in located[1::2]}

        monkeypatch.setattr(GossipClient, "list_coordinates", of_members)
        for name in located[::2]:
            site.log.do(CoordinateUpdate(name, coordinates[name]))
        site.log.do(CoordinateUpdate(located[1], Coordinate(height=1.0)))  # gossip takes precedence
        await site.applied()
        for ask in (WEB, CHOSEN, NODES, CHECKS):
            for who in PERMISSIONS:
                rows = site.model.rows(in_order_of(readers.whole, ask), who)
                nearest = sorted(rows, key=lambda row: [*located, unlocated].index(row[0]))
                assert (await http(agent, ask, who, near="b-sound"))[0] == nearest, (ask, who)
                assert (await readers.whole(site.channel, ask, who, near="b-sound"))[0] == nearest, (ask, who)
                assert (await readers.whole(site.channel, ask, who, near=unlocated))[0] == rows, (ask, who)


@pytest.mark.parametrize("agent_kind", ["server", "client"])
@in_virtual_time
async def test_a_hidden_key_is_refused(tmp_path, agent_kind):
    async with site_with(tmp_path, 7, SMALL) as site, site.agent(agent_kind) as agent:
        statuses = [(await agent.get("/v1/kv/app/b", who)).status for who in (*PERMISSIONS, *PERMISSIONS)]
        assert statuses == [200, 403, 403] * 2


@pytest.mark.parametrize(("agent_kind", "first_way"), [("server", "local"), ("client", "asks")])
@in_virtual_time
async def test_dns_has_what_is_not_critical(tmp_path, agent_kind, first_way):
    async with site_with(tmp_path, 8, SMALL) as site, site.agent(agent_kind) as agent:
        for number, tags in enumerate([(), ("bLUE",), ("V1",), ()]):
            question = dns.message.make_query(".".join((*tags, "Web.service.consul")), "SRV").to_wire()
            response = await agent.get(f"/dns-query?dns={urlsafe_b64encode(question).decode().rstrip('=')}", "anonymous")
            records = [record for each in dns.message.from_wire(response.body).answer for record in each]
            rows = site.model.rows(Ask("instances", "web", tags=tags), "anonymous")
            expected = sorted((row[0].lower(), row[2]) for row in rows if row[4] != "critical")
            assert sorted((each.target.labels[0].decode().lower(), each.port) for each in records) == expected != []
            assert number or agent.tap.way() == first_way
        assert agent.tap.way() in ("subscribes", "local")


@pytest.mark.parametrize("agent_kind", ["server", "client"])
@in_virtual_time
async def test_console_and_prepared_query(tmp_path, agent_kind):
    async with site_with(tmp_path, 9, SMALL) as site, site.agent(agent_kind) as agent:
        ask = Ask("instances", "WEB", tags=("bLUE",), zone="z0", passing=True)
        wanted = ServiceQuery(ask.name, only_passing=True, tags=ask.tags, node_meta=ask.node_meta)
        site.log.do(SetQuery(PreparedQuery("cccccccc-0000-4000-8000-000000000001", "chosen", service=wanted), create=True))
        for who in PERMISSIONS:
            found = json.loads((await agent.get("/v1/query/chosen/execute", who)).body)["Nodes"]
            assert sorted(map(readers.FROM_JSON["instances"], found)) == sorted(site.model.rows(ask, who))
            assert agent.tap.way() == "asks"
            rows = json.loads((await agent.get("/v1/console/instances?service=web", who)).body)["rows"]
            assert sorted((row["node"], row["id"]) for row in rows) == sorted(row[:2] for row in site.model.rows(WEB, who))
            assert "exchange" in agent.tap.seen
            agent.tap.way()
