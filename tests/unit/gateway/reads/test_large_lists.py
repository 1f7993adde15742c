"""Lists without a view. Two gateways with real hubs read one catalog; the hub of one has no room for any view."""

import asyncio
import gzip
from itertools import pairwise
from types import SimpleNamespace
from urllib.parse import quote

import pytest
from msgspec.structs import replace

from rostra.catalog.selection import large, pages
from rostra.catalog.selection.selector import Selector
from rostra.catalog.store import key_groups, topic_walks
from rostra.catalog.streams import topic_lists
from rostra.common.access.caller import unrestricted
from rostra.common.filters import schemas_of
from rostra.common.loop import time_slices
from rostra.common.model.catalog import Check, Deregistration, HealthStatus, Node, Registration, Service
from rostra.common.model.coordinates import Coordinate
from rostra.common.model.selections import Selection
from rostra.common.model.topics import ANY_CHECKS, NODES, SERVICES_WITH_INSTANCES, Topic, TopicKind
from rostra.common.role_clients.catalog import ReadOptions
from rostra.common.role_clients.topic_lists import TopicListClient
from rostra.common.rpc.caller import TOKEN
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.errors import VIEW_LIMIT, BadRequest, Busy, NoRoomForView, Unavailable, Unsupported
from rostra.gateway.api.discovery.catalog import CatalogReads
from rostra.gateway.http.compression import GZIP
from rostra.gateway.http.request import Parameters
from rostra.gateway.http.response import StreamedResponse
from rostra.gateway.reads import large_lists
from rostra.gateway.reads.reads import Reads
from rostra.gateway.settings import GatewaySettings
from rostra.views import read_rules
from rostra.views.access.callers import DownPolicy
from rostra.views.limits import HubLimits
from tests.support.virtual_time import skip, stopped_clock
from tests.support.waiting import until
from tests.support.work import counted_lines
from tests.unit.catalog.conftest import stop
from tests.unit.catalog.guarded import MANAGEMENT, settings, start, token
from tests.unit.catalog.streams.watching import add_hub as add_hub

from .blocking import block

META = ("node-meta=zone:1", "node-meta=zone:1&node-meta=zone:0")
LISTS = {
    "nodes/": ("", *META, "filter=Meta.zone==0", "near=n4"),
    "services/": ("", *META, "filter=ServiceName==web", "filter=ServiceMeta.rest==1", "filter=t1 in ServiceTags&node-meta=zone:0"),
    "service/WEB": ("", *META, "tag=T1", "filter=ServiceMeta.rest==1", "near=n4"),
    "health_service/web": ("passing", "tag=t1&tag=all", "filter=Checks.Status==warning", "cached", "stale", "consistent"),
    "health_checks/web": ("", *META, "filter=Status==passing", "near=n4"),
    "health_state/any": ("", *META, "filter=ServiceName==web", "near=n4", "near=unknown"),
    "health_state/warning": ("",),
    "health_state/odd": ("",),
}
SOME = 'node_prefix "n" { policy = "read" } service "web" { policy = "read" } service "db4" { policy = "read" }'


def instance(number, name="web"):
    node = Node(f"{'nnN'[number % 3]}{number}", "10.0.0.1", meta={"zone": str(number % 2)}, tagged_addresses={"wan": f"192.0.2.{number}"})
    service = Service(name, name, tags=(f"t{number % 4}", "all"), meta={"rest": str(number % 3)})
    own = Check(node.name, f"of-{name}", "<up>", HealthStatus.PASSING if number % 4 else HealthStatus.WARNING, service_id=name)
    return Registration(node, service=service, checks=(own, Check(node.name, "disk", "disk", HealthStatus.PASSING)))


async def coordinates():
    return {f"n{number}": replace(Coordinate(), height=1 / number) for number in (3, 4, 7, 9)}


class Gateway:
    def __init__(self, catalog, hub, in_process=None):
        self.hub = hub
        self.lists = TopicListClient(InProcessChannel(catalog.handlers, verify=True), in_process=in_process)
        self.reads = Reads(hub, self.lists, coordinates, GatewaySettings())
        self.endpoints = CatalogReads(self.reads, GatewaySettings())

    async def get(self, path, query="", secret=MANAGEMENT, *, encoding="", without_views=False):
        TOKEN.set(secret)
        name, _, tail = path.partition("/")
        parameters, permissions = Parameters(quote(query, safe="&=")), await self.hub.callers.permissions(secret)
        request = SimpleNamespace(tail=tail, parameters=parameters, headers={"accept-encoding": encoding}, permissions=permissions)
        prepared = getattr(self.endpoints, name)(request)
        if name == "services":
            response = await prepared
        else:
            response = await (self.reads.serve_without_views if without_views else self.reads.serve)(prepared)
        is_streamed = isinstance(response, StreamedResponse)
        body = b"".join([chunk async for chunk in response.chunks]) if is_streamed else response.body
        return SimpleNamespace(
            status=200 if is_streamed else response.status,
            headers=[header for header in response.headers if header != GZIP],
            index=int(dict(response.headers)[b"X-Consul-Index"]),
            body=gzip.decompress(body) if GZIP in response.headers else body,
        )


@pytest.fixture(autouse=True)
def small_parts(monkeypatch):
    monkeypatch.setattr(topic_walks, "ENTRY_BATCH_SIZE", 3)
    monkeypatch.setattr(topic_walks, "COPIES_PER_JOIN", 1000)
    monkeypatch.setattr(pages, "PAGE_RECORDS", 3)
    monkeypatch.setattr(topic_lists, "MAX_PART_ENTRIES", 3)
    monkeypatch.setattr(large_lists, "CHUNK_BYTES", 100)


@pytest.fixture
async def catalog(tmp_path):
    catalog = await start(settings(tmp_path))
    for number in range(2, 14):
        await catalog.role.writes.write(instance(number, "Web" if number == 6 else "web"))
        await catalog.role.writes.write(instance(number, f"db{number}"))
    await catalog.role.writes.write(Deregistration("n4", check_id="disk"))
    await catalog.role.writes.write(Registration(Node("bare", "10.0.0.2")))
    yield catalog
    await stop(catalog.task)


async def report_sizes(catalog, gateway):
    """Sends a heartbeat, after a test has changed which lists are small."""
    servicer = catalog.role.stream_servicer
    servicer.report_to_all()
    await until(lambda: gateway.hub.stream.ready and gateway.hub.contact.small_lists == servicer.lists.small_lists())


@pytest.fixture
async def roomy(catalog, add_hub):
    return Gateway(catalog, add_hub(catalog, down_policy=DownPolicy.KEEP))


@pytest.fixture
async def tight(catalog, add_hub):
    return Gateway(catalog, add_hub(catalog, down_policy=DownPolicy.KEEP, limits=HubLimits(view_bytes=1)))


@pytest.fixture
async def on_server(catalog, add_hub):
    return Gateway(catalog, add_hub(catalog, down_policy=DownPolicy.KEEP), catalog.role.in_process_lists)


@pytest.mark.ci
@pytest.mark.parametrize("way", ["direct", "packed", "protobuf"])
@pytest.mark.parametrize("who", ["management", "limited", "anonymous"])
async def test_each_list_is_the_same_with_and_without_a_view(catalog, roomy, tight, who, way, monkeypatch):
    unused = {"direct": ("_packed_messages", "_entry_messages"), "packed": ("_entry_messages",), "protobuf": ("_packed_messages",)}[way]
    for name in unused:
        monkeypatch.delattr(topic_lists, name)
    if way == "direct":
        tight = Gateway(catalog, tight.hub, catalog.role.in_process_lists)
    if way == "protobuf":
        monkeypatch.setattr(topic_lists, "LAYOUT", 99)
    secret = {"management": MANAGEMENT, "limited": await token(catalog, SOME), "anonymous": ""}[who]
    for path, queries in LISTS.items():
        for query in queries:
            for pretty, encoding in (("", ""), ("&pretty", "gzip")):
                expected = await roomy.get(path, query + pretty, secret, encoding=encoding)
                assert expected.status == 200
                is_forced = not secret or way != "packed"  # else the size decides; an empty view fits
                found = await tight.get(path, query + pretty, secret, encoding=encoding, without_views=is_forced)
                assert found == expected, (path, query)


async def test_a_large_list_gets_a_view_only_when_it_is_read_again(catalog, roomy, monkeypatch):
    monkeypatch.setattr(topic_lists, "SMALL_TOPIC_ENTRIES", 20)
    await report_sizes(catalog, roomy)
    await roomy.get("nodes/")
    first = await roomy.get("health_state/any")
    assert roomy.hub.health.stats()["views"]["topics"] == "1"
    assert await roomy.get("health_state/any") == first
    assert roomy.hub.health.stats()["views"]["topics"] == "3"  # the checks, and the services as their signal


@pytest.mark.ci
@pytest.mark.parametrize(
    ("path", "query"),
    [(path, "") for path in LISTS if not path.endswith(("warning", "odd"))] + [("services/", "node-meta=zone:1")],
)
async def test_the_first_read_at_a_server_needs_no_view(on_server, monkeypatch, path, query):
    selected, select = [], Selector.pages
    monkeypatch.setattr(Selector, "pages", lambda *arguments: selected.append(arguments) or select(*arguments))
    monkeypatch.setattr(large, "LARGE_THRESHOLD", 5)
    first = await on_server.get(path, query)
    assert on_server.hub.health.stats()["views"]["topics"] == "0"
    assert len(selected) == 1
    assert await on_server.get(path, query) == first
    assert len(selected) == 1


@pytest.fixture
def very_large(monkeypatch):
    """Makes every list very large, and returns the selections that the catalog has run."""
    selected, select = [], Selector.pages
    monkeypatch.setattr(Selector, "pages", lambda *arguments: selected.append(arguments) or select(*arguments))
    monkeypatch.setattr(large, "LARGE_THRESHOLD", 5)
    monkeypatch.setattr(topic_lists, "SMALL_TOPIC_ENTRIES", 5)
    monkeypatch.setattr("rostra.common.role_clients.topic_lists.SMALL_TOPIC_ENTRIES", 5)
    return selected


async def warmed_up(gateway):
    await until(lambda: not gateway.reads._warmup._builds)


@pytest.mark.parametrize("path", [path for path in LISTS if not path.endswith(("warning", "odd"))])
async def test_no_read_of_a_very_large_list_waits_for_its_view(catalog, on_server, very_large, monkeypatch, path):
    secret, may_load, read = await token(catalog, SOME), asyncio.Event(), on_server.hub.read

    async def slow_read(*arguments):
        await may_load.wait()
        return await read(*arguments)

    monkeypatch.setattr(on_server.hub, "read", slow_read)
    async with asyncio.timeout(60):
        first = await on_server.get(path, "", secret)
        await on_server.get(path, "node-meta=zone:1", secret)
        assert await on_server.get(path, "", secret) == first
        assert on_server.hub.health.stats()["views"]["topics"] == "0"
        for _ in range(read_rules.READS_PER_VIEW):
            assert await on_server.get(path, "", secret) == first
    may_load.set()
    await warmed_up(on_server)
    assert await on_server.get(path, "", secret) == first
    assert len(very_large) == 3 + read_rules.READS_PER_VIEW


@pytest.mark.ci
async def test_many_different_queries_get_a_view(catalog, roomy, very_large):
    await report_sizes(catalog, roomy)
    for number in range(2 * read_rules.READS_PER_VIEW):
        assert (await roomy.get("nodes/", f"filter=Node==n{number}")).status == 200
        await warmed_up(roomy)
    assert len(very_large) == read_rules.READS_PER_VIEW


async def test_a_very_large_list_is_served_if_its_view_cannot_be_built(catalog, tight, very_large):
    await report_sizes(catalog, tight)
    first = await tight.get("nodes/")
    for _ in range(4):
        assert await tight.get("nodes/") == first
        await warmed_up(tight)


@pytest.mark.ci
async def test_a_burst_of_reads_of_a_very_large_list_shares_the_view(on_server, very_large):
    first = await on_server.get("nodes/")
    assert await asyncio.gather(*(on_server.get("nodes/") for _ in range(50))) == [first] * 50
    assert len(very_large) <= 1 + read_rules.READS_PER_VIEW


@pytest.mark.ci
@pytest.mark.parametrize("topic", [Topic(TopicKind.SERVICE, "web"), ANY_CHECKS, NODES, SERVICES_WITH_INSTANCES])
async def test_a_list_is_that_of_one_moment(catalog, topic, monkeypatch):
    monkeypatch.setattr(key_groups, "MAX_TUPLE", 2)
    await catalog.role.writes.write(replace(instance(9), checks=tuple(Check("n9", f"c{each}", "more") for each in range(4))))
    selector, store = Selector(Selection(topic), schemas_of("dc1")), catalog.role.driver.state.store
    expected = list(selector.pages(store, selector.sieve(unrestricted())))
    begun = selector.pages(store, selector.sieve(unrestricted()))
    await catalog.role.writes.write(Deregistration("n9"))
    assert list(begun) == expected != list(selector.pages(store, selector.sieve(unrestricted())))


@pytest.mark.ci
async def test_a_page_has_a_limit_in_bytes(catalog, on_server, monkeypatch):
    monkeypatch.setattr(pages, "PAGE_BYTES", 5000)
    checks = tuple(Check("n3", f"long{each}", "long", output="x" * 3000) for each in range(9))
    await catalog.role.writes.write(replace(instance(3), checks=checks))
    TOKEN.set(MANAGEMENT)
    found = await on_server.lists.list(Selection(ANY_CHECKS), ReadOptions())
    sizes = [sum(len(check.output) for check in page) async for page in found.pages]
    assert (sum(sizes), max(sizes)) == (27_000, 3000)


async def test_a_moved_instance_wakes_the_list_of_all_checks(catalog, roomy, tight):
    before = await roomy.get("health_state/any")
    waiting = asyncio.gather(*(each.get("health_state/any", f"index={before.index}") for each in (roomy, tight)))
    await until(lambda: roomy.reads.query_slots.taken and tight.reads.query_slots.taken)
    old = instance(2, "web")
    await catalog.role.writes.write(old)
    index = await catalog.role.writes.write(replace(old, service=replace(old.service, port=81)))
    assert [(each.index, each.body) for each in await waiting] == [(index, before.body)] * 2


@pytest.mark.ci
@pytest.mark.parametrize("limit", ["MAX_WATCHED_SERVICES", "MAX_WATCHED_INSTANCES"])
async def test_a_filter_on_many_services_subscribes_to_none_of_them(roomy, monkeypatch, limit):
    monkeypatch.setattr(read_rules, limit, 5)
    assert (await roomy.get("services/", "filter=Node==n4")).body == b'{"db4":["all","t0"],"web":["all","t0"]}'
    assert roomy.hub.health.stats()["views"]["topics"] == "1"


@pytest.mark.ci
@pytest.mark.parametrize("path", ["health_state/any", "health_service/web", "services/", "nodes/"])
async def test_a_blocking_query_waits_for_a_change_or_its_time(catalog, tight, path):
    before = await tight.get(path, "node-meta=zone:1")
    query = f"node-meta=zone:1&index={before.index}"
    waiting = asyncio.create_task(tight.get(path, query))
    await until(lambda: tight.reads.query_slots.taken)
    assert await tight.get(path, f"{query}&wait=50ms") == before
    assert not waiting.done()
    index = await catalog.role.writes.write(Registration(Node("n4", "10.0.0.1", meta={"zone": "1"})))
    after = await waiting
    assert (after.index, after.body == before.body) == (index, False)
    assert await tight.get(path, query) == after


@pytest.mark.ci
async def test_a_watcher_that_is_always_behind_is_slowed_down_by_the_size_of_the_list(world, monkeypatch):
    monkeypatch.setattr(large, "MIN_WAIT_PER_RECORD_S", 100.0)
    world.hub.apply_all([instance(1), instance(2)])
    waiting = asyncio.create_task(TopicListClient(world.hub.channel).list(Selection(NODES), ReadOptions(wait_index=1)))
    await skip(100)
    assert not waiting.done()
    await skip(200)
    await (await waiting).pages.aclose()


async def test_a_blocking_query_whose_server_is_lost_gets_the_present_list(tight, monkeypatch):
    async def lost(*_):
        raise Unavailable("the server has stopped")

    before = await tight.get("nodes/")
    monkeypatch.setattr(large.LargeReads, "_block", lost)
    assert await tight.get("nodes/", f"index={before.index}") == before


@pytest.mark.ci
async def test_with_a_server_that_has_no_lists_views_answer_or_refuse(roomy, tight, monkeypatch):
    def unknown(*_):
        raise Unsupported("Method not found!")

    monkeypatch.setattr(topic_lists, "_selection", unknown)
    monkeypatch.setattr(read_rules, "MAX_WATCHED_SERVICES", 5)
    assert b"db4" in (await roomy.get("services/", "node-meta=zone:0")).body
    assert [(await gateway.get("nodes/")).status for gateway in (roomy, tight)] == [200, 429]


@pytest.mark.ci
@pytest.mark.parametrize("path", ["health_state/any", "health_service/web", "services/"])
async def test_no_turn_grows_with_the_list(catalog, tight, monkeypatch, path):
    monkeypatch.setattr(time_slices, "OVERRUN_S", float("inf"))  # a rest after the first read would never end on the stopped clock
    longest = []
    for numbers in (range(14, 40), range(40, 320)):
        await asyncio.gather(*(catalog.role.writes.write(instance(number)) for number in numbers))
        with monkeypatch.context() as patch, stopped_clock(), counted_lines() as lines:
            patch.setattr(time_slices, "SLICE_S", 0.0)
            reading, counts = asyncio.create_task(tight.get(path, "node-meta=zone:1", without_views=True)), [0]
            while not reading.done():
                await asyncio.sleep(0)
                counts.append(lines())
        assert reading.result().status == 200
        longest.append(max(after - before for before, after in pairwise(counts)))
    assert longest[1] < 2.5 * longest[0]


@pytest.mark.parametrize("query", ["pretty", "pretty&near=n4", "pretty&passing"])
async def test_a_long_list_of_a_view_is_indented_in_parts(world, monkeypatch, query):
    world.hub.apply_all([instance(number) for number in range(6)])
    whole = await world.get(f"/v1/health/service/web?{query}")
    monkeypatch.setattr(large_lists, "MAX_INDENT_BYTES", 100)
    monkeypatch.setattr(large_lists, "PART_ROWS", 1)
    parts = await world.get(f"/v1/health/service/web?{query}&consistent")
    assert (parts.body, parts.index, parts.headers["transfer-encoding"]) == (whole.body, whole.index, "chunked")


async def test_lists_that_are_not_read_have_a_limit(world, monkeypatch):
    monkeypatch.setattr(large, "MAX_UNSENT", 10)
    world.hub.apply_all([instance(number) for number in range(10)])
    servicer = topic_lists.TopicLists(world.hub.catalog.role._parts)
    request = topic_lists.ListTopicRequest(topic={"kind": "TOPIC_KIND_CHECKS", "name": "any"})
    unread = servicer.ListTopic(request, None)
    await anext(unread)
    with pytest.raises(Busy):
        await anext(servicer.ListTopic(request, None))
    await unread.aclose()
    assert sum([len(part.entries) async for part in servicer.ListTopic(request, None)]) == 20


async def test_only_topics_of_discovery_are_listed(world):
    with pytest.raises(BadRequest, match=r"topic\.kind"):
        await TopicListClient(world.hub.channel).list(Selection(Topic(TopicKind.KEYS)), ReadOptions())


async def test_another_datacenter_filters_by_the_addresses_that_it_shows(world, dc2):
    dc2.apply_all([instance(3), instance(4)])
    lists = TopicListClient(world.hub.servers, translates_wan=True).of("dc2")
    found = await lists.list(Selection(NODES), ReadOptions(filter='Address == "192.0.2.4" and Datacenter == dc2'))
    assert [(node.name, node.address) async for page in found.pages for node in page] == [("n4", "192.0.2.4")]


async def test_a_parked_query_is_answered_when_its_view_becomes_too_large(world):
    def refuse(*_):
        raise NoRoomForView(VIEW_LIMIT)

    async def wait(*_, timeout_s):
        await grown.wait()
        refuse()

    grown, world.hub.wait = asyncio.Event(), wait
    waiting = await block(world, f"/v1/health/state/any?index={world.hub.apply(instance(1))}")
    index, world.hub.peek = world.hub.apply_all([instance(2), instance(3)]), refuse
    grown.set()
    response = await waiting.receive()
    assert (len(response.json), response.index, response.headers["transfer-encoding"]) == (6, index, "chunked")


async def test_a_stale_filter_on_many_instances_is_served_without_a_catalog_if_its_views_fit(roomy, tight, monkeypatch):
    async def no_server(*_, **__):
        raise Unavailable("no server")

    monkeypatch.setattr(read_rules, "MAX_WATCHED_INSTANCES", 5)
    query, expected = "stale&filter=Node==n4", b'{"db4":["all","t0"],"web":["all","t0"]}'
    assert [(await each.get("services/", query)).body for each in (roomy, tight)] == [expected, expected]
    monkeypatch.setattr(TopicListClient, "list", no_server)
    assert (await roomy.get("services/", query)).body == expected
    monkeypatch.setattr(read_rules, "MAX_WATCHED_INSTANCES_STALE", 5)
    assert (await roomy.get("services/", query)).status == 500
