"""Lists that are read repeatedly join cached fragments, and equal the lists that are encoded from the store."""

import random
import time

import pytest

from rostra.catalog.core.state import CatalogState
from rostra.catalog.discovery import forms, record_lists
from rostra.catalog.discovery.repeated_lists import RepeatedLists
from rostra.catalog.store import topic_walks
from rostra.catalog.topics import listing, publisher
from rostra.catalog.topics.publications import IDLE_TIMEOUT_S
from rostra.catalog.topics.topic_parts import encode_entry
from rostra.common.access.caller import ReportingCaller
from rostra.common.loop import time_slices
from rostra.common.model.catalog import Check, CoordinateUpdate, Deregistration, HealthStatus, Node, Registration, Service
from rostra.common.model.coordinates import Coordinate
from rostra.common.model.proto import check_to_proto
from rostra.common.model.topics import ANY_CHECKS, NODES, Entry
from rostra.common.rpc import pages
from rostra.common.rpc.fragments import fragment_in_entry, fragment_of
from rostra.v1 import catalog_pb2
from rostra.v1.common_pb2 import ReadMeta
from tests.support.work import counted_lines

from ..conftest import stop
from ..guarded import MANAGEMENT, settings, start, token
from .paging import RULES, ask, entries, offer, offer_many, pages_of

LISTS = [
    ("ListNodes", {}),
    ("ListNodes", {"node_meta": {"rack": "0"}}),
    ("ListServiceInstances", {"service": "WEB"}),
    ("ListServiceInstances", {"service": "web", "passing_only": True}),
    ("ListServiceInstances", {"service": "web", "without_check_outputs": True}),
    ("ListChecks", {"node": "B"}),
    ("ListChecks", {"service": "web"}),
    ("ListChecks", {"state": 0}),
    ("ListChecks", {"state": 0, "node_meta": {"rack": "0"}}),
    ("ListChecks", {"state": 0, "options": {"filter": "Status != passing"}}),
    ("ListChecks", {"state": "HEALTH_STATUS_WARNING", "without_check_outputs": True}),
]


@pytest.fixture
async def world(tmp_path):
    world = await start(settings(tmp_path))
    yield world
    await stop(world.task)


def random_change(rng):
    node, service = rng.choice([*"aAbBcDéÉ", "a-1", "hidden"]), rng.choice("xXyZ")
    host = Node(node, "10.0.0.2", meta={"rack": rng.choice("01")})
    check = Check(node, rng.choice("pPqR"), "up", rng.choice(list(HealthStatus)), output="text", service_id=rng.choice((service, "")))
    changes = (
        Registration(host, service=Service(service, rng.choice(("web", "Web", "hidden"))), checks=(check,)),
        Registration(host),
        CoordinateUpdate(node, Coordinate(height=rng.random())),
        Deregistration(node, service_id=service),
        Deregistration(node),
    )
    return rng.choices(changes, (10, 3, 2, 1, 1))[0]


@pytest.mark.ci
@pytest.mark.parametrize(("seed", "at_once"), [(1, 1), (2, 1000)])
async def test_cached_pages_equal_those_of_the_store_under_random_changes(world, monkeypatch, seed, at_once):
    monkeypatch.setattr(topic_walks, "ENTRY_BATCH_SIZE", at_once)
    monkeypatch.setattr(time_slices, "SLICE_S", 0.0)  # so that reads and changes happen during the loading
    monkeypatch.setattr(publisher, "MAX_PART_ENTRIES", 1)
    monkeypatch.setattr(listing, "BLOCK_RECORDS", 3)
    monkeypatch.setattr(pages, "PAGE_BYTES", 400)
    rng, limited, driver = random.Random(seed), await token(world, RULES), world.role.driver
    for step in range(25):
        for _ in range(rng.choice((1, 2, 8)) if step else 40):
            world.consensus.do(random_change(rng))
        await world.role.writes.write(Deregistration("none"))
        if step == 12:
            driver.publications.reload(driver.state)
        for name, fields in LISTS:
            secret = rng.choice((MANAGEMENT, limited))
            with monkeypatch.context() as uncached:
                uncached.setattr(RepeatedLists, "find", lambda *_: None)
                expected = await pages_of(world, name, secret, **fields)
            assert await pages_of(world, name, secret, **fields) == expected, (step, name, fields)
            assert entries(await ask(world, name, secret, **fields)) == entries(*expected), (step, name, fields)
    assert not driver.publications.whole(ANY_CHECKS).listings[forms.CHECKS].pending


def test_a_listing_follows_changes_while_it_loads_and_frees_what_is_removed():
    def entry(number, address):
        return Entry(f"{number:03}", 1, address and Node(f"{number:03}", address))

    feed = publisher.Publisher(NODES, 1, [entry(number, "old") for number in range(200)], encode_entry)
    assert not feed.load_listing(forms.NODES)
    feed.publish(2, [entry(0, None), entry(1, "new"), entry(198, None), entry(199, "new"), entry(200, "new")])
    assert feed.load_listing(forms.NODES)
    nodes = feed.listings[forms.NODES]
    blocks = nodes.capture(())
    for name in range(3 * listing.MAX_SELECTIONS):
        nodes.select(blocks[0], list, bytes([name]))
    assert len(blocks[0].selections) == listing.MAX_SELECTIONS
    feed.publish(3, [entry(number, None) for number in range(201)])
    captured = b"".join(fragment for block in blocks for fragment in nodes.select(block, list, b"all").fragments)
    assert [node.address for node in catalog_pb2.ListNodesResponse.FromString(captured).nodes] == ["new", *["old"] * 196, "new", "new"]
    assert (nodes.size, len(nodes.capture(()))) == (0, 1)


@pytest.mark.parametrize("length", [0, 100, 116, 117, 127, 128, 20_000])
def test_a_fragment_is_what_protobuf_encodes(length):
    check = Check("n", "c", "c", output="x" * length)
    expected = catalog_pb2.ListChecksResponse(checks=[check_to_proto(check)]).SerializeToString()
    assert fragment_of(check_to_proto(check)) == fragment_in_entry(encode_entry(Entry("é" * length, length**3, check))) == expected


@pytest.mark.ci
async def test_a_repeated_read_after_a_change_does_no_work_for_each_record(world):
    await offer_many(world, range(640))
    limited = await token(world, RULES)
    big = [
        ("ListNodes", {}),
        ("ListServiceInstances", {"service": "big"}),
        ("ListChecks", {"service": "big"}),
        ("ListChecks", {"state": 0}),
    ]
    for number, (name, fields) in enumerate(big):
        for _ in range(2):
            await ask(world, name, limited, **fields)
        await world.role.writes.write(offer(f"m0100-{number}"))
        with counted_lines(("rostra.common.model.proto", "rostra.catalog.store.visibility")) as count:
            found = await ask(world, name, limited, **fields)
        assert count() < 640 < len(entries(found)), name


async def test_only_repeated_reads_of_existing_lists_use_memory_and_only_for_a_while(world, monkeypatch):
    monkeypatch.setattr(pages, "PAGE_BYTES", 100)
    await offer_many(world, range(20))
    publications = world.role.driver.publications
    assert len(await pages_of(world, "ListNodes")) > 2
    for _ in range(3):
        await ask(world, "ListServiceInstances", service="unknown")
    assert len(publications) == 0
    watched = publications.open(NODES)
    watched.listen(lambda: None)
    before = publications.size
    await ask(world, "ListNodes")
    assert publications.size > before
    for seconds in (0, IDLE_TIMEOUT_S):
        publications.sweep(time.monotonic() + seconds)
    assert publications.size == before


async def test_a_list_beyond_the_memory_limit_is_not_loaded_again_by_each_read(world, monkeypatch):
    publications = world.role.driver.publications
    publications._max_bytes = publications._trim_at = 30_000
    for number in range(20):
        await world.role.writes.write(offer(f"m{number}", "x" * 4000))
    opened, open_topic = [], publications.open
    monkeypatch.setattr(publications, "open", lambda topic: opened.append(topic) or open_topic(topic))
    for _ in range(5):
        assert len((await ask(world, "ListServiceInstances", service="big")).instances) == 20
        assert publications.size == 0
    assert len(opened) == 1


async def test_writes_encode_nothing_for_a_list_and_a_later_watcher_misses_nothing(world):
    publications = world.role.driver.publications
    for _ in range(2):
        await ask(world, "ListNodes")
    await offer_many(world, range(5))
    assert len(publications.whole(NODES)) == 1
    watched = publications.open(NODES)
    assert len(watched) == 6
    await ask(world, "ListNodes")
    await offer_many(world, [5])
    assert len(watched) == 7


async def test_a_list_is_dropped_when_most_of_it_changes_between_reads(world, monkeypatch):
    monkeypatch.setattr("rostra.catalog.topics.publications.MAX_PART_ENTRIES", 2)
    publications = world.role.driver.publications
    await offer_many(world, range(20))
    await ask(world, "ListNodes")
    for first in range(20, 60, 5):
        assert len((await ask(world, "ListNodes")).nodes) == first + 1
        await offer_many(world, range(first, first + 5))
        assert len(publications) == 1
    await offer_many(world, range(60, 150))
    assert len(publications) == 0
    assert len((await ask(world, "ListNodes")).nodes) == 151


async def test_a_replaced_state_leaves_no_cached_records(world):
    await offer_many(world, range(20))
    for _ in range(3):
        await ask(world, "ListNodes")
    publications = world.role.driver.publications
    assert publications.open(NODES).listings
    publications.reload(CatalogState())
    assert not publications.whole(NODES).listings


async def test_report_mode_logs_missing_permissions_for_cached_lists_too(world):
    await offer_many(world, range(20))
    driver, reports = world.role.driver, []
    blind = await world.role.access.caller(await token(world, ""))
    lists = record_lists.RecordLists(lambda: driver.state.store, driver.publications, None)
    for accessor in ("first", "second", "third"):
        await lists.nodes(catalog_pb2.ListNodesRequest(), ReadMeta(), ReportingCaller(accessor, blind.permissions, reports.append), None)
        assert accessor in reports[-1]
