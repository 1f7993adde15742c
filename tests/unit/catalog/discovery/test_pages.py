"""The lists of the catalog in pages, and the watch of a service in parts."""

import asyncio

import grpc
import pytest
from grpc import aio
from sortedcontainers import SortedList

from rostra.catalog.discovery import lists, record_lists
from rostra.catalog.federation.datacenters import DatacenterRouter
from rostra.catalog.store import topic_walks
from rostra.common.loop import time_slices
from rostra.common.model.catalog import Check, CoordinateUpdate, Deregistration, HealthStatus, Node, Registration, Service
from rostra.common.model.coordinates import Coordinate
from rostra.common.model.sessions import CreateSession, Session
from rostra.common.role_clients.calls import ServerClient
from rostra.common.rpc import pages
from rostra.common.rpc.caller import acting_for
from rostra.errors import Unsupported
from rostra.v1 import catalog_pb2
from tests.support.work import counted_lines

from ..conftest import stop
from ..guarded import MANAGEMENT, settings, start, token
from ..helpers import set_query
from ..serving.callers import delete_token, watch
from .paging import RULES, ask, entries, offer, offer_many, pages_of

NAMES = ("a", "B", "c", "hidden-1", "hidden-2", 'x"/y', "Z")
LISTS = [
    ("ListNodes", {}),
    ("ListNodes", {"node_meta": {"rack": "0"}}),
    ("ListNodes", {"options": {"filter": "Node != c"}}),
    ("ListNodeCoordinates", {}),
    ("ListServices", {}),
    ("ListServices", {"node_meta": {"rack": "0"}}),
    ("ListInventory", {}),
    ("ListServiceInstances", {"service": "web"}),
    ("ListServiceInstances", {"service": "WEB", "tags": ["one"]}),
    ("ListNodeServices", {"node": "b"}),
    ("ListChecks", {"node": "b"}),
    ("ListChecks", {"service": "web"}),
    ("ListChecks", {"state": "HEALTH_STATUS_UNSPECIFIED"}),
    ("ListChecks", {"state": "HEALTH_STATUS_WARNING", "node_meta": {"rack": "0"}}),
    ("ListSessions", {}),
    ("ListSessions", {"node": "b"}),
    ("ListQueries", {}),
]


@pytest.fixture
async def world(tmp_path, monkeypatch):
    world = await start(settings(tmp_path))
    for number, name in enumerate(NAMES):
        node = Node(name, "10.0.0.2", meta={"rack": str(number % 2)})
        world.consensus.do(Registration(node, checks=(Check(name, "own", "own", output="text"),)))
        for service in (Service("one", "web", tags=("one",)), Service("Two", "Web"), Service("three", name), Service("hidden", "hidden")):
            checks = tuple(
                Check(name, f"{each.value}-{service.id}", "check", each, output="text", service_id=service.id) for each in HealthStatus
            )
            world.consensus.do(Registration(node, service=service, checks=checks))
        world.consensus.do(CoordinateUpdate(name, Coordinate()))
        for digit in "12":
            world.consensus.do(CreateSession(Session(f"{digit * 8}-0000-4000-8000-{number:012}", name)))
        world.consensus.do(set_query(f"33333333-0000-4000-8000-{number:012}", f"{name[:6]}{number}" if name.isalnum() else f"q{number}"))
    await world.role.writes.write(Deregistration("n1"))

    async def of_members():
        return {"Member": Coordinate(), "c": Coordinate(height=0.5), "hidden-member": Coordinate()}

    monkeypatch.setattr(DatacenterRouter, "node_coordinates", lambda _: of_members())
    yield world
    await stop(world.task)


@pytest.fixture
def one_entry_a_page(monkeypatch):
    monkeypatch.setattr(pages, "PAGE_BYTES", 1)


async def whole_list(call):
    parts = [await call.read()]
    while parts[-1].more:
        parts.append(await call.read())
    return parts


@pytest.mark.ci
@pytest.mark.usefixtures("one_entry_a_page")
@pytest.mark.parametrize("at_once", [1, 1000])
async def test_the_pages_are_the_whole_list_and_reveal_nothing_of_hidden_entries(world, monkeypatch, at_once):
    monkeypatch.setattr(topic_walks, "ENTRY_BATCH_SIZE", at_once)
    limited = await token(world, RULES)
    for secret in (MANAGEMENT, limited):
        for name, fields in LISTS:
            whole, found = await ask(world, name, secret, **fields), await pages_of(world, name, secret, **fields)
            expected = entries(whole)
            if name == "ListNodeCoordinates":
                assert [each.name for each in expected] == sorted(each.name for each in expected)
                expected.sort(key=lambda each: each.name.lower())
            assert entries(*found) == expected, (name, fields)
            assert len(found) == len(expected) > 1, (name, fields)
            assert not whole.next
            assert secret is MANAGEMENT or "hidden" not in "".join(map(str, found)), (name, fields)
    assert [page.hides for page in await pages_of(world, "ListInventory", limited)][:2] == [True, False]
    assert not (await ask(world, "ListInventory")).hides


@pytest.mark.usefixtures("one_entry_a_page")
async def test_an_entry_that_stays_is_in_one_page_whatever_else_changes(world):
    await offer_many(world, (1, 3, 5))
    first = await ask(world, "ListServiceInstances", service="big", paged=True)
    world.consensus.do(Deregistration("m0001"))
    await offer_many(world, (0, 4))
    rest = await pages_of(world, "ListServiceInstances", service="big", after=first.next)
    assert [each.node.name for each in entries(first, *rest)] == ["m0001", "m0003", "m0004", "m0005"]
    assert rest[0].meta.index > first.meta.index


@pytest.mark.usefixtures("one_entry_a_page")
async def test_the_clients_of_the_gateway_read_all_pages(world):
    with acting_for(MANAGEMENT):
        assert (await world.client.list_inventory()).value.services == (await ask(world, "ListInventory")).services
        assert set(await world.client.list_node_coordinates(stored_only=True)) == set(NAMES)
        assert len((await world.queries.list()).value) == len(NAMES) + 1


@pytest.mark.usefixtures("one_entry_a_page")
async def test_the_clients_of_the_gateway_take_the_lowest_index_and_each_entry_once(world, monkeypatch):
    call = ServerClient._call

    async def lagging_and_older(self, method, request, *more, **options):
        if not request.after:
            return await call(self, method, request, *more, **options)
        response = await ask(world, method)
        response.meta.index = 2
        return response

    with acting_for(MANAGEMENT):
        inventory, queries = await world.client.list_inventory(), await world.queries.list()
        monkeypatch.setattr(ServerClient, "_call", lagging_and_older)
        found = await world.client.list_inventory()
        assert (found.index, found.value.services) == (2, inventory.value.services)
        found = await world.queries.list()
        assert (found.index, found.value) == (2, queries.value)


@pytest.mark.parametrize("at_once", [1, 1000])
async def test_a_whole_list_is_that_of_one_moment(world, monkeypatch, at_once):
    asked = [(name, fields) for name, fields in LISTS if name not in ("ListInventory", "ListSessions", "ListQueries")]
    before = [entries(await ask(world, name, **fields)) for name, fields in asked]
    monkeypatch.setattr(topic_walks, "ENTRY_BATCH_SIZE", at_once)
    all_wait, is_removed = asyncio.Barrier(len(asked) + 1), asyncio.Event()

    async def begin_later():
        await all_wait.wait()
        await is_removed.wait()
        return time_slices.TimeSlice()

    monkeypatch.setattr(lists, "start_request", begin_later)
    monkeypatch.setattr(record_lists, "start_request", begin_later)
    responses = asyncio.gather(*(ask(world, name, **fields) for name, fields in asked))
    await all_wait.wait()
    for name in NAMES:
        await world.role.writes.write(Deregistration(name))
    is_removed.set()
    assert list(map(entries, await responses)) == before


@pytest.mark.ci
@pytest.mark.usefixtures("one_entry_a_page")
async def test_a_wrong_cursor_is_refused_by_name(world):
    of_another = (await ask(world, "ListServiceInstances", service="hidden", paged=True)).next
    for name, fields in LISTS:
        own = (await ask(world, name, paged=True, **fields)).next
        for after in ("a", "[]", "[" * 3000, own[:-3], own[:-2] + ',""]]', own[:-3] + '\\ud800"]]', of_another):
            with pytest.raises(aio.AioRpcError, match='after must be the "next" value') as refused:
                await ask(world, name, paged=True, after=after, **fields)
            assert refused.value.code() is grpc.StatusCode.INVALID_ARGUMENT
        with pytest.raises(aio.AioRpcError, match='after requires "paged"'):
            await ask(world, name, after=own, **fields)


@pytest.mark.usefixtures("one_entry_a_page")
async def test_each_page_needs_the_permissions_of_its_own_token(world):
    blind, deleted = await token(world, ""), await token(world, RULES)
    cursors = [(await ask(world, name, deleted, paged=True, **fields)).next for name, fields in LISTS]
    await delete_token(world, deleted)
    for (name, fields), after in zip(LISTS, cursors, strict=True):
        page = await ask(world, name, blind, paged=True, after=after, **fields)
        assert (entries(page), page.next) == ([], ""), name
        with pytest.raises(aio.AioRpcError, match="PERMISSION_DENIED"):
            await ask(world, name, deleted, paged=True, after=after, **fields)


@pytest.mark.usefixtures("one_entry_a_page")
async def test_the_pages_of_a_query_have_the_instances_that_its_caller_may_see(world):
    limited, query = await token(world, RULES), {"service": {"service": "web", "ignore_check_ids": ["own", "critical-one"]}}
    found = await pages_of(world, "ExecuteQuery", limited, forwarded=query)
    assert [each.node.name for each in entries(*found)] == [name for name in NAMES if "hidden" not in name]


async def test_outputs_are_left_out_after_the_filter_has_seen_them(world):
    for name, fields in (
        ("ListServiceInstances", {"service": "web", "options": {"filter": "Checks.Output == text"}}),
        ("ListChecks", {"node": "a", "options": {"filter": "Output == text"}}),
        ("ListNodeServices", {"node": "a"}),
        ("ExecuteQuery", {"forwarded": {"service": {"service": "web", "ignore_check_ids": ["own", "critical-one"]}}}),
    ):
        full, short = await ask(world, name, **fields), await ask(world, name, without_check_outputs=True, **fields)
        assert len(entries(full)) == len(entries(short)) > 0
        assert ("output:" in str(full), "output:" in str(short)) == (True, False)


def test_an_entry_that_no_page_holds_names_the_way_out():
    with pytest.raises(Unsupported, match=r"a single entry exceeds the limit of 12 MiB: .*without_check_outputs"):
        pages.Page(paged=True).add([], "key", catalog_pb2.Check(output="x" * pages.RAISED_BYTES))


@pytest.mark.ci
@pytest.mark.usefixtures("one_entry_a_page")
async def test_a_watch_sends_each_list_in_parts_and_ends_between_them_with_its_token(world):
    secret = await token(world, RULES)
    call = watch(world, secret, in_parts=True)
    parts = await whole_list(call)
    assert entries(*parts) == entries(await ask(world, "ListServiceInstances", secret, service="web"))
    assert len(parts) == 10
    await world.role.writes.write(Deregistration("a"))
    assert len(await whole_list(call)) == 8
    call.cancel()
    await offer_many(world, range(300))  # more parts than a stream buffers
    call = watch(world, secret, "big", in_parts=True)
    assert (await call.read()).more
    await delete_token(world, secret)
    with pytest.raises(aio.AioRpcError, match="PERMISSION_DENIED"):
        await whole_list(call)


async def test_a_watch_without_outputs_is_silent_if_only_an_output_changes(world):
    await world.role.writes.write(offer("m1", "first"))
    call = watch(world, service="big", without_check_outputs=True)
    full = watch(world, service="big")
    assert [(await each.read()).instances[0].checks[0].output for each in (call, full)] == ["", "first"]
    await world.role.writes.write(offer("m1", "second"))
    assert (await full.read()).instances[0].checks[0].output == "second"
    await world.role.writes.write(offer("m2"))
    assert len((await call.read()).instances) == 2
    call.cancel()
    full.cancel()


@pytest.mark.ci
@pytest.mark.usefixtures("one_entry_a_page")
async def test_the_work_for_a_page_does_not_grow_with_the_list(world, monkeypatch):
    big = [
        ("ListNodes", {}),
        ("ListServiceInstances", {"service": "big"}),
        ("ListChecks", {"service": "big"}),
        ("ListChecks", {"state": "HEALTH_STATUS_CRITICAL"}),
        ("ListChecks", {"state": "HEALTH_STATUS_PASSING"}),
        ("ExecuteQuery", {"forwarded": {"service": {"service": "big", "ignore_check_ids": ["c"]}}}),
    ]
    each_key = SortedList.__iter__
    monkeypatch.setattr(SortedList, "__iter__", lambda keys: (key for key in each_key(keys)))  # so that a copy counts too
    monkeypatch.setattr(time_slices, "SLICE_S", 1000.0)
    # Not the event loop and its timers: more of them run during a call on a busy machine.
    paging = ("rostra.catalog.discovery", "rostra.catalog.queries", "rostra.catalog.store", "rostra.common.rpc.pages", __name__)

    async def lines(name, fields, after):
        with counted_lines(paging) as count:
            await ask(world, name, paged=True, after=after, **fields)
        return count()

    async def work():
        """Of the most expensive page of each list. A timer of the catalog may run during one of the two tries."""
        return [
            max([min([await lines(*each, after) for _ in "12"]) for after in afters]) for each, afters in zip(big, cursors, strict=True)
        ]

    await offer_many(world, range(70))  # more than a chunk, and than a small group of keys
    cursors = [[page.next for page in await pages_of(world, name, **fields)][:24:2] for name, fields in big]
    few = await work()
    await offer_many(world, range(70, 1070))
    assert [each for each, before, after in zip(big, few, await work(), strict=True) if after > before + 700] == []


@pytest.mark.ci
@pytest.mark.parametrize(
    ("name", "fields"),
    [
        ("ListServiceInstances", {"service": "big", "tags": ["none"]}),
        ("ListServiceInstances", {"service": "big", "tags": ["none"], "paged": True}),
        ("ListChecks", {"service": "big", "node_meta": {"no": "ne"}, "paged": True}),
        ("ListServices", {"node_meta": {"no": "ne"}}),
        ("ListInventory", {"paged": True}),
    ],
)
async def test_other_tasks_run_while_many_instances_give_few_entries(world, monkeypatch, name, fields):
    await offer_many(world, range(320))
    monkeypatch.setattr(time_slices, "SLICE_S", 0.0)
    asked, turns = asyncio.ensure_future(ask(world, name, **fields)), 0
    while not asked.done():
        await asyncio.sleep(0)
        turns += 1
    assert len(entries(asked.result())) < 20 <= turns
