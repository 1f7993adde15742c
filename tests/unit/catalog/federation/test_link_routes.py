"""The router and the views of a link, between real catalogs in virtual time."""

import asyncio
from contextlib import aclosing, asynccontextmanager
from types import SimpleNamespace
from unittest.mock import patch

import pytest

from rostra.agent.upstream.datacenters import DatacenterViews
from rostra.catalog.federation.datacenter_route import UNUSED_S
from rostra.common.model.consistency import Consistency
from rostra.common.model.links import LinkState
from rostra.common.model.topics import NODES
from rostra.common.role_clients.catalog import CatalogClient
from rostra.common.rpc.caller import acting_for
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.common.rpc.wrapping import behaviour_of, refuse, with_behaviour
from rostra.errors import NoLeader, NoPath, RostraError, Unavailable
from rostra.v1.queries_pb2 import ExecuteQueryRequest, ExecuteQueryResponse
from rostra.views.access.callers import DownPolicy
from rostra.views.failover.upstreams import FixedUpstreams, Upstream
from rostra.views.hub import Hub
from rostra.views.link_hub import LinkHub
from tests.support.virtual_time import in_virtual_time
from tests.support.waiting import until

from ..two_datacenters import OTHER, two_datacenters

pytestmark = pytest.mark.ci

WATCH = "/rostra.v1.CatalogStreamService/Watch"


class Linked:
    """West has a link to east, which hides the WAN datacenter. Its channels have no filter."""

    def __init__(self, both) -> None:
        self.provider, reader = both.east[0], both.west[0]
        self.router = reader.role.datacenters
        self.link = self.new_link("first")
        channel = InProcessChannel(reader.listener)
        upstreams = FixedUpstreams([Upstream(reader.address, channel)])
        self.home = Hub(upstreams, reader.identity, down_policy=DownPolicy.ALLOW)
        self.views = DatacenterViews(
            "west", CatalogClient(channel), None, lambda name: LinkHub(self.home, upstreams, reader.identity, datacenter=name)
        )
        self.home.stream.on_datacenters = self.views.update

    def new_link(self, link_id):
        session = {"generation": 1, "has_certificate": True, "state": LinkState.UP, "error": "", "report_soon": lambda: None}
        return SimpleNamespace(name="east", id=link_id, datacenter="east", servers=(self.provider.address,), **session)

    async def update(self) -> None:
        self.router.set_links([self.link], lambda link, address: InProcessChannel(self.provider.listener))
        await asyncio.sleep(10)

    async def read(self, consistency=Consistency.DEFAULT):
        with acting_for(OTHER.secret_id):
            return await self.views.reach("east").read((NODES,), consistency)

    async def states(self):
        return [(each.name, each.link_state) for each in await self.router.list()]


@asynccontextmanager
async def linked():
    async with two_datacenters(east=1) as both, asyncio.TaskGroup() as tasks:
        found = Linked(both)
        running = [tasks.create_task(part.run()) for part in (found.home, found.views)]
        await found.update()
        yield found
        for task in running:
            assert task.cancel()


@in_virtual_time
async def test_a_link_hides_its_wan_namesake_and_survives_a_long_partition() -> None:
    async with linked() as west:
        assert await west.states() == [("west", ""), ("east", "up")]
        await west.read()
        west.provider.hang()
        await asyncio.sleep(180)
        assert await west.states() == [("west", ""), ("east", "down")]
        assert not (await west.read(Consistency.STALE)).contact.known_leader
        with pytest.raises(NoPath, match="link east is down"):
            await west.read()
        with pytest.raises(NoPath, match="link east is down"):
            await west.views.reach("east").callers.permissions("root")
        west.provider.recover()
        await asyncio.sleep(30)
        assert (await west.read()).contact.known_leader


@in_virtual_time
async def test_a_new_certificate_keeps_the_views_and_a_new_link_drops_them() -> None:
    async with linked() as west:
        await west.read()
        hub, streams = west.views.reach("east"), west.provider.open["Watch"]
        permissions = await hub.callers.permissions(OTHER.secret_id)
        west.link.generation += 1
        await west.update()
        assert (west.views.reach("east"), permissions.is_current, west.provider.open["Watch"]) == (hub, True, streams)
        west.link = west.new_link("second")
        await west.update()
        assert (west.views.in_use(), permissions.is_current, west.provider.open["Watch"]) == ([], False, streams - 1)
        assert (await west.read()).contact.known_leader


@in_virtual_time
async def test_a_refusal_ends_a_request_that_waits_for_its_permissions() -> None:
    async with linked() as west:
        await west.read()
        west.provider.hang()
        waiting = asyncio.create_task(west.views.reach("east").callers.permissions("root"))
        await asyncio.sleep(0.5)
        west.link.state = LinkState.REFUSED
        west.router.set_links([west.link], lambda link, address: pytest.fail("a refused link must not connect"))
        with pytest.raises(NoPath, match="refused by its provider"):
            await asyncio.wait_for(waiting, 0.5)


@in_virtual_time
async def test_a_link_with_only_silent_streams_is_probed_rarely_until_the_next_request() -> None:
    async with linked() as west:
        route = west.router.kept_routes()["east"]

        async def barriers_in(seconds):
            with patch.object(route, "_next_barrier", wraps=route._next_barrier) as sent:
                await asyncio.sleep(seconds)
            return sent.call_count

        for _ in range(2):
            await west.read()
            streams = west.provider.open["Watch"]
            assert await barriers_in(20) >= 19
            assert route._failover._report.next_within_ms == 0
            await asyncio.sleep(UNUSED_S)
            assert await barriers_in(20) <= 4
            assert route._failover._report.next_within_ms == west.views.reach("east").contact.next_within_ms == 4000
            assert (west.provider.open["Watch"], route.health().is_up) == (streams, True)


@pytest.mark.parametrize("fault", ["hang", "lose_leader", "lose_log"])
@in_virtual_time
async def test_agents_learn_that_an_unused_link_is_down_and_up_again(fault) -> None:
    async with linked() as west:
        for _ in range(4):
            getattr(west.provider, fault)()
            await until(lambda: west.views._known["east"].link_state == "down", 13)
            west.provider.recover()
            await until(lambda: west.views._known["east"].link_state == "up", 13)
            await asyncio.sleep(11.3)


def unknown_access_mode(response) -> None:
    if response.HasField("hello"):
        response.hello.access = 99


def corrupt_grants(response) -> None:
    for each in (response, *response.batch.responses):
        for state in each.tokens.states:
            state.grants = 99


@pytest.mark.parametrize("corrupt", [unknown_access_mode, corrupt_grants])
@in_virtual_time
async def test_a_malformed_response_stops_neither_the_server_nor_the_agent(corrupt) -> None:
    async with linked() as west:
        west.router._keep_routes(())  # the WAN route would get the same responses
        await asyncio.sleep(70)
        methods, is_corrupt = west.provider.listener.methods, True
        watch = behaviour_of(methods[WATCH])

        async def corrupted(requests, context):
            async with aclosing(watch(requests, context)) as responses:
                async for response in responses:
                    copy = type(response).FromString(response.SerializeToString())
                    corrupt(copy)
                    yield copy if is_corrupt else response

        methods[WATCH] = with_behaviour(methods[WATCH], None, corrupted)
        west.link.generation += 1
        await west.update()
        with pytest.raises(RostraError):
            await west.read()
        is_corrupt = False
        await asyncio.sleep(30)
        assert (await west.read()).contact.known_leader


@in_virtual_time
async def test_the_error_of_a_provider_is_shortened_and_printable() -> None:
    async with linked() as west:

        async def failing(requests, context):
            yield await refuse(WATCH, NoLeader("first\n\x1b[2J" + "x" * 700), context)

        methods = west.provider.listener.methods
        methods[WATCH] = with_behaviour(methods[WATCH], None, failing)
        west.link.generation += 1
        await west.update()
        error = west.router.health("east").error
        assert ("first" in error, error.isprintable(), len(error)) == (True, True, 300)


@in_virtual_time
async def test_a_query_in_flight_survives_a_new_certificate() -> None:
    async def execute(request, **_):
        await asyncio.sleep(0.2)
        return ExecuteQueryResponse(service="web")

    async with linked() as west:
        asking = asyncio.create_task(west.router.forward_hedged(lambda channel: execute, ExecuteQueryRequest(), "east", 1.0))
        await asyncio.sleep(0.1)
        west.link.generation += 1
        await west.update()
        assert (await asking).service == "web"


@in_virtual_time
async def test_the_wan_datacenters_stay_listed_while_gossip_does_not_respond() -> None:
    async with two_datacenters(east=1) as both:
        router = both.west[0].role.datacenters
        await asyncio.sleep(1)
        with patch.object(router._gossip, "list_members", side_effect=Unavailable("gossip is down")):
            assert [each.name for each in await router.list()] == ["west", "east"]
