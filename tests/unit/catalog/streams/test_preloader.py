"""A server's separate DNS resolves names that nobody has looked up, also without a catalog."""

import asyncio
from contextlib import asynccontextmanager, contextmanager
from functools import partial

import pytest

from rostra.common.model.catalog import Check, Deregistration, HealthStatus, Node, Registration, Service
from rostra.dns.first_lookups import FirstLookups
from rostra.dns.responder import MAX_ROUNDS
from rostra.views import preloader
from rostra.views.access.callers import DownPolicy
from rostra.views.hub import Hub
from rostra.views.limits import HubLimits
from rostra.views.preloader import BATCH_SIZE, INTERVAL_S, RETRY_S, Preloader
from rostra.views.read_rules import CATALOG_READS
from tests.support.virtual_time import in_virtual_time

from . import dns_agent
from .dns_agent import SECRET, hide
from .dns_client import dns_client

FRESH_LOOKUPS = CATALOG_READS + 1

ci = pytest.mark.ci


def instance(service, host=1, output=""):
    check = Check(f"host{host}", service, "alive", HealthStatus.PASSING, output=output, service_id=service)
    return Registration(Node(f"host{host}", f"10.1.0.{host}"), service=Service(service, service), checks=(check,))


async def next_round():
    await asyncio.sleep(2 * INTERVAL_S)


async def resolve(client, *services):
    return [await client.ask(f"{name}.service.consul", "A") for name in services]


@asynccontextmanager
async def preloading(*registrations, **settings):
    async with dns_client(**settings) as client:
        await client.write(*registrations)
        client.is_useful = True
        client.responder.first_lookups = FirstLookups(client.hub)
        client.preloader = Preloader(client.hub, lambda: client.hub.callers.cached_permissions(SECRET), lambda: client.is_useful)
        task = client.agent.tasks.create_task(client.preloader.run())
        await next_round()
        yield client
        task.cancel()


@in_virtual_time
async def test_without_a_catalog_every_name_resolves_and_none_is_denied():
    async with preloading(instance("Early")) as client:
        await client.write(instance("late", 2))
        await next_round()
        await client.cut()
        assert await resolve(client, "early", "late", "missing") == ["10.1.0.1", "10.1.0.2", "SERVFAIL"]
        assert [await client.node(name) for name in ("host2", "missing")] == ["10.1.0.2", "SERVFAIL"]
        assert await client.reverse("10.1.0.2") == "host2.node"


@in_virtual_time
async def test_only_unknown_names_go_to_the_catalog():
    async with preloading(instance("db")) as client:
        client.requests()
        assert (await resolve(client, "db"), await client.node("host1"), client.requests()) == (["10.1.0.1"], "10.1.0.1", [])
        assert (await resolve(client, "missing"), await client.node("missing")) == (["NXDOMAIN"], "NXDOMAIN")
        assert client.requests() == ["SERVICE", "NODE"]


@contextmanager
def late_deltas(client, delay_s):
    """Delays each message of the catalog."""
    stream = client.hub.stream._stream
    receive = stream.receive

    async def receive_late():
        event = await receive()
        await asyncio.sleep(delay_s)
        return event

    stream.receive, stream.local_barrier_index = receive_late, lambda consistency: 0
    yield
    del stream.receive, stream.local_barrier_index


async def timed(lookup):
    clock = asyncio.get_running_loop().time
    began = clock()
    return await lookup, clock() - began


@ci
@pytest.mark.parametrize("name", ["db.service", "host1.node"])
@in_virtual_time
async def test_a_name_follows_each_write_until_it_is_popular_and_again_after_idle_time(name):
    async with preloading(instance("db")) as client:
        for first in (10, 20):
            await asyncio.sleep(HubLimits().idle_s)
            with late_deltas(client, 0.05):
                await client.write(instance("other", first))
                fresh = []
                for address in (f"10.2.0.{first + number}" for number in range(FRESH_LOOKUPS + 1)):
                    await client.role.writes.write(Registration(Node("host1", address)))
                    fresh.append(await client.ask(f"{name}.consul", "A") == address)
                    await asyncio.sleep(0.5)
            assert fresh == [True] * FRESH_LOOKUPS + [False]
        client.responder.first_lookups.forget_idle(client.responder.freshness.now + HubLimits().idle_s)
        assert not client.responder.first_lookups._lookups


@ci
@in_virtual_time
async def test_a_cached_response_is_no_second_lookup(monkeypatch):
    async with preloading(instance("db")) as client:
        with monkeypatch.context() as patch:
            patch.setattr(client.hub, "immediate_barrier", lambda *_: "as with a hint")
            assert await timed(resolve(client, "db")) == (["10.1.0.1"], 0)
        waits = []
        monkeypatch.setattr(client.responder.first_lookups, "must_wait", lambda: waits.append(1))
        await resolve(client, "db")
        assert waits


@ci
@in_virtual_time
async def test_a_hung_catalog_delays_one_lookup_and_a_lost_one_none():
    async with preloading(*map(instance, "abc")) as client:
        with late_deltas(client, 3):
            await client.write(instance("other", 2))
            assert await timed(resolve(client, "a")) == (["10.1.0.1"], pytest.approx(HubLimits().timeout_s))
            assert await timed(resolve(client, "b")) == (["10.1.0.1"], 0)
        await client.cut()
        assert await timed(resolve(client, "c")) == (["10.1.0.1"], 0)


@ci
@in_virtual_time
async def test_a_burst_of_first_lookups_at_a_hung_catalog_loses_none():
    async with preloading(*map(instance, "abcdefgh"), max_pending=4) as client:
        with late_deltas(client, 3):
            await client.write(instance("other", 2))
            assert await asyncio.gather(*(resolve(client, name) for name in "abcdefgh")) == [["10.1.0.1"]] * 8


@ci
@in_virtual_time
async def test_an_answer_from_many_new_names_needs_one_barrier():
    hosts = range(1, MAX_ROUNDS + 5)
    aliases = [Registration(Node(f"n{host}", "10.3.0.1"), service=Service("db", "db", address=f"host{host}.node.consul")) for host in hosts]
    async with preloading(*(instance("other", host) for host in hosts), *aliases) as client:
        with late_deltas(client, 0.05):
            response, elapsed_s = await timed(client.ask("db.service.consul", "SRV"))
        assert (response.count("node.consul"), elapsed_s < 0.2) == (len(hosts), True)


@ci
@in_virtual_time
async def test_views_outlast_idle_time_unread_changes_and_the_limit_of_topics(monkeypatch):
    monkeypatch.setattr(dns_agent, "Hub", partial(Hub, limits=HubLimits(idle_s=8.0, max_topics=4)))
    names = [f"s{number}" for number in range(2 * BATCH_SIZE + 1)]
    async with preloading(*map(instance, names)) as client:
        await client.write(Deregistration("a", service_id="web"))
        await asyncio.sleep(20)
        client.requests()
        for number in range(10):
            await client.write(instance("s0", output=f"{number}" * 4000))
        assert (len(client.hub._subscriptions), client.requests()) == (2 + len(names), []), "only the removed service is released"
        await client.cut()
        assert set(await resolve(client, *names)) == {"10.1.0.1"}


@ci
@in_virtual_time
async def test_a_burst_of_registrations_costs_few_passes_and_rest_none(monkeypatch):
    async with preloading(instance("db")) as client:
        await asyncio.sleep(10)
        passes, choose = [], client.preloader._choose
        monkeypatch.setattr(client.preloader, "_choose", lambda view: passes.append(len(view)) or choose(view))
        for number in range(15):
            await client.write(instance(f"s{number}"))
        assert client.hub.stream.activity.is_idle, "preloading is no request"
        await asyncio.sleep(10)
        assert (len(passes) <= 3, passes[-1]) == (True, 17)


@ci
@pytest.mark.parametrize(("limit", "known"), [("MAX_SERVICES", "abc"), ("MAX_INSTANCES", "acd")])
@in_virtual_time
async def test_services_beyond_a_limit_are_read_on_demand(monkeypatch, caplog, limit, known):
    monkeypatch.setattr(preloader, limit, 3)
    caplog.set_level("INFO")
    async with preloading(*map(instance, "abcde"), instance("b", 2), instance("b", 3)) as client:
        await client.write(instance("f"))
        await next_round()
        assert caplog.messages.count("too many services to preload") == 1
        assert client.preloader.stats() == {"dns": {"preloaded_services": "3"}}
        assert await resolve(client, "f") == ["10.1.0.1"]
        await client.cut()
        assert [name for name in "abcdef" if await resolve(client, name) != ["SERVFAIL"]] == [*known, "f"]


@ci
@pytest.mark.parametrize(("hidden", "code"), [("db", "SERVFAIL"), ("host1", "NXDOMAIN")])
@in_virtual_time
async def test_it_follows_the_permissions_of_the_dns_token(hidden, code):
    async with preloading(instance("db"), instance("cache", 2)) as client:
        await client.write(hide(hidden))
        await client.agent.catch_up()
        await next_round()
        await client.cut()
        assert await resolve(client, "db", "cache") == [code, "10.1.0.2"]
        assert len({each.visible_set for each in client.preloader._pinned}) == 1


@ci
@pytest.mark.parametrize("policy", [DownPolicy.KEEP, DownPolicy.DENY])
@in_virtual_time
async def test_it_goes_on_after_a_restart_of_the_catalog(monkeypatch, policy):
    monkeypatch.setattr(dns_agent, "Hub", lambda *arguments, **options: Hub(*arguments, **options | {"down_policy": policy}))
    async with preloading(instance("db")) as client:
        await client.reconnect()
        await client.write(instance("cache", 2))
        await client.agent.catch_up()
        await next_round()
        client.requests()
        assert (await resolve(client, "db", "cache"), client.requests()) == (["10.1.0.1", "10.1.0.2"], [])


@ci
@in_virtual_time
async def test_preloaded_views_yield_their_memory_and_return_rarely(monkeypatch):
    monkeypatch.setattr(preloader, "MAX_INSTANCES", 12)
    monkeypatch.setattr(dns_agent, "Hub", partial(Hub, limits=HubLimits(view_bytes=360_000, idle_s=60.0)))
    large = [instance("large", host) for host in range(1, 71)]
    async with preloading(*large, *(instance(f"s{number}", output="x" * 1000) for number in range(10))) as client:
        assert client.preloader.stats() == {"dns": {"preloaded_services": "11"}}
        assert len((await resolve(client, "large"))[0].split()) == len(large)
        assert client.preloader.stats() != {"dns": {"preloaded_services": "11"}}
        client.requests()
        await asyncio.sleep(RETRY_S / 2)
        assert client.requests() == []
        await asyncio.sleep(RETRY_S)
        assert client.preloader.stats() == {"dns": {"preloaded_services": "11"}}


@ci
@in_virtual_time
async def test_a_node_list_without_room_blocks_no_service_and_is_not_fetched_again(monkeypatch):
    monkeypatch.setattr(dns_agent, "Hub", partial(Hub, limits=HubLimits(view_bytes=20_000)))
    async with preloading(instance("db"), *(Registration(Node(f"n{number}", "10.2.0.1")) for number in range(100))) as client:
        client.requests()
        await asyncio.sleep(60)
        assert client.requests() == []
        assert await client.node("n7") == "10.2.0.1"
        await client.cut()
        assert await resolve(client, "db") == ["10.1.0.1"]


@ci
@in_virtual_time
async def test_without_allow_stale_no_preloaded_view_answers_in_an_outage():
    async with preloading(instance("db"), allow_stale=False) as client:
        assert await resolve(client, "db") == ["10.1.0.1"]
        await client.cut()
        assert (await resolve(client, "db"), await client.node("host1")) == (["SERVFAIL"], "SERVFAIL")


@in_virtual_time
async def test_a_reload_ends_and_resumes_the_preloading():
    async with preloading(instance("db")) as client:
        for client.is_useful, pins in ((False, 0), (True, 4)):
            await next_round()
            assert sum(each.pins for each in client.hub._subscriptions._topics.values()) == pins


@ci
@in_virtual_time
async def test_preloaded_services_do_not_displace_node_names_that_were_looked_up(monkeypatch):
    monkeypatch.setattr(dns_agent, "Hub", partial(Hub, limits=HubLimits(view_bytes=50_000)))
    async with preloading(instance("db")) as client:
        assert await client.node("host1") == "10.1.0.1"
        await client.write(*(instance(f"s{number}", output="x" * 1000) for number in range(20)))
        await next_round()
        await client.cut()
        assert await client.node("host1") == "10.1.0.1"


@ci
@in_virtual_time
async def test_changes_of_preloaded_services_do_not_accumulate_in_the_catalog():
    async with preloading(instance("db"), instance("db", 2)) as client:
        for number in range(100):
            await client.write(instance("db", output=f"{number:04}" * 1000))
        assert client.role.driver.publications.size < 30_000
        upstreams = client.agent.upstreams
        await client.cut()
        await client.write(Deregistration("host1"))
        for number in range(5):
            await client.write(instance("db", 2, output=f"{number:04}" * 1000))
        client.agent.upstreams = upstreams
        await asyncio.sleep(10)
        assert await resolve(client, "db") == ["10.1.0.2"]
