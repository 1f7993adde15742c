"""DNS lookups of many node names are answered from the node list."""

import asyncio
from functools import partial

import pytest

from rostra.common.model.catalog import Deregistration, Node, Registration
from rostra.dns.core.zone import Zone
from rostra.views.failover.upstreams import FixedUpstreams
from rostra.views.hub import Hub
from rostra.views.limits import HubLimits
from rostra.views.read_rules import MIN_NAMES, NODES_PER_NAME
from tests.support.virtual_time import in_virtual_time

from . import dns_agent
from .dns_agent import LOCATIONS, hide
from .dns_client import dns_client

pytestmark = pytest.mark.ci

IDLE_S = 8.0
FLEET = [Registration(Node(f"Host{number}", f"10.1.0.{number}")) for number in range(100)]


@pytest.fixture(autouse=True)
def short_idle_time(monkeypatch):
    monkeypatch.setattr(dns_agent, "Hub", partial(Hub, limits=HubLimits(idle_s=IDLE_S)))


async def resolve(client, *limits):
    for number in range(*limits):
        assert await client.node(f"hOST{number}") == f"10.1.0.{number}"
    await asyncio.sleep(0.1)


async def load_list(client):
    await client.write(*FLEET)
    await resolve(client, MIN_NAMES)
    assert "NODES" in client.requests()


@pytest.mark.parametrize("location", LOCATIONS)
@in_virtual_time
async def test_after_many_names_no_name_goes_to_a_server(location):
    async with dns_client(location) as client:
        await load_list(client)
        await resolve(client, 100)
        assert [await client.node(name) for name in ("new", "rack")] == ["NXDOMAIN"] * 2
        await client.write(Registration(Node("New", "10.2.0.1")), Registration(Node("x.y.Rack", "10.2.0.2")))
        await client.write(Deregistration("Host1"), Registration(Node("Host2", "10.2.0.3")))
        responses = [await client.node(name) for name in ("new", "rack", "y.rack", "ack", "host1", "host2")]
        assert responses == ["10.2.0.1", "NOERROR", "NOERROR", "NXDOMAIN", "NXDOMAIN", "10.2.0.3"]
        assert client.requests() == []


@pytest.mark.parametrize(("population", "names"), [(0, MIN_NAMES), (45 * NODES_PER_NAME, 45)])
@in_virtual_time
async def test_few_repeated_or_old_names_do_not_fetch_the_list(monkeypatch, population, names):
    monkeypatch.setattr(FixedUpstreams, "population", lambda _: population)
    async with dns_client() as client:
        await client.write(*FLEET)
        await resolve(client, 90, 100)
        await asyncio.sleep(2 * IDLE_S)
        for _ in range(2):
            await resolve(client, names - 1)
        assert "NODES" not in client.requests()
        await resolve(client, names)
        assert "NODES" in client.requests()


@in_virtual_time
async def test_a_cached_response_survives_a_change_of_another_node(monkeypatch):
    async with dns_client() as client:
        await load_list(client)
        await resolve(client, 50, 51)
        await client.write(Deregistration("Host1"))
        monkeypatch.delattr(Zone, "node")
        await resolve(client, 50, 51)


@in_virtual_time
async def test_the_list_follows_the_permissions_of_the_dns_token():
    async with dns_client() as client:
        await load_list(client)
        await resolve(client, 50, 52)
        await client.write(hide("Host50"))
        for _ in ("from a question", "from the list"):
            assert [await client.node(name) for name in ("host50", "host51")] == ["NXDOMAIN", "10.1.0.51"]
        await asyncio.sleep(2 * IDLE_S)
        assert client.subscribed == set()


@pytest.mark.parametrize("is_released", [False, True])
@in_virtual_time
async def test_names_from_the_list_resolve_throughout_an_outage_and_none_is_denied(is_released):
    async with dns_client() as client:
        await load_list(client)
        await resolve(client, 80)
        assert await client.node("missing") == "NXDOMAIN"
        if is_released:
            await asyncio.sleep(2 * IDLE_S)
            assert (client.subscribed, client.requests()) == (set(), ["NODE"] * (80 - MIN_NAMES))
        await client.cut()
        await asyncio.sleep(3 * IDLE_S)
        await resolve(client, 80)
        assert await client.node("missing") == "SERVFAIL"


@in_virtual_time
async def test_without_allow_stale_the_list_does_not_answer():
    async with dns_client(allow_stale=False) as client:
        assert await client.node("missing") == "NXDOMAIN"
        assert "NODES" in client.subscribed
        await client.cut()
        assert await client.node("a") == "SERVFAIL"


@in_virtual_time
async def test_names_resolve_without_room_for_the_list(monkeypatch):
    monkeypatch.setattr(dns_agent, "Hub", partial(Hub, limits=HubLimits(view_bytes=10_000)))
    async with dns_client() as client:
        await load_list(client)
        await resolve(client, 100)
        assert "NODES" not in client.requests()
