"""Large, busy and many topics at one hub, with a real catalog behind it: how much they take, and that others are not harmed."""

import asyncio
from collections.abc import AsyncIterator, Generator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from prometheus_client import REGISTRY

from rostra.catalog.store import topic_walks
from rostra.catalog.topics import publisher
from rostra.common.model.catalog import Service
from rostra.common.model.consistency import Consistency
from rostra.common.model.keys import Transaction
from rostra.common.model.topics import ANY_CHECKS, NODES, Topic, TopicKind, key_names_topic, key_topic, keys_topic
from rostra.common.role_clients.catalog_stream import CatalogStreamClient
from rostra.common.role_clients.messages import BarrierRequest, BarrierResponse, SnapshotPart, Subscribe, Unsubscribe
from rostra.errors import STILL_RECEIVING, Busy, NoLeader
from rostra.views.access.callers import DownPolicy
from rostra.views.hub import Hub
from rostra.views.limits import HubLimits
from rostra.views.subscriptions import table
from rostra.views.view import View, size_of
from tests.support.waiting import until

from ..conftest import World, stop
from ..fake_consensus_servicer import IDENTITY
from ..guarded import SESSION, settings, start, token
from ..helpers import check, op, registration
from .watching import AddHub
from .watching import add_hub as add_hub

WEB = Topic(TopicKind.SERVICE, "web")
LARGE = bytes(100_000)


@pytest.fixture
async def leader(in_process_world: World) -> World:
    in_process_world.consensus.lead(1, here=True)
    await in_process_world.role.writes.write(registration("n1", service=Service("web", "web")))
    return in_process_world


@pytest.fixture
async def guarded(tmp_path: Path) -> AsyncIterator[World]:
    world = await start(settings(tmp_path))
    yield world
    await stop(world.task)


async def read(hub: Hub, topic: Topic, consistency: Consistency = Consistency.DEFAULT) -> View:
    return (await hub.read((topic,), consistency)).views[0]


async def read_as(hub: Hub, secret: str, topic: Topic) -> View:
    return await read(hub, (await hub.callers.permissions(secret)).scope_topics((topic,))[0])


def keys(view: View) -> list[str]:
    return [entry.key for entry in view.entries()]


def watch(hub: Hub, topic: Topic, index: int) -> asyncio.Task[Any]:
    return asyncio.create_task(hub.wait((topic,), Consistency.STALE, lambda reading: reading.views[0].index > index, timeout_s=60.0))


def bytes_of(name: str) -> float:
    return REGISTRY.get_sample_value("rostra_views_bytes", {"of": name}) or 0.0


@pytest.mark.ci
async def test_a_watch_of_names_brings_no_values(leader: World, add_hub: AddHub) -> None:
    for number in range(5):
        await leader.role.writes.write(op("set", b"app/prod/%d" % number, LARGE))
    hub, root = add_hub(leader), key_names_topic(b"", b"/")
    view = await read(hub, root)
    assert (keys(view), len(await read(hub, key_names_topic(b"app/", b"")))) == (["app/"], 5)
    assert 0 < bytes_of("keys") < len(LARGE) / 10
    woken = watch(hub, root, view.index)
    index = await leader.role.writes.write(op("set", b"app/prod/1", b"small"))
    assert (await woken).views[0].index == index


@pytest.mark.ci
async def test_narrow_topics_show_only_what_the_token_may_see(guarded: World, add_hub: AddHub) -> None:
    hub = add_hub(guarded, down_policy=DownPolicy.KEEP)
    topics = (key_names_topic(b"", b"/"), Topic(TopicKind.SESSION, SESSION), Topic(TopicKind.NODE_SESSIONS, "N1"))
    for rules, expected in (
        ('key "app/x" { policy = "read" } session "n1" { policy = "read" }', [["app/"], [SESSION], [SESSION]]),
        ('key "app/y" { policy = "read" } session "n2" { policy = "read" }', [[], [], []]),
    ):
        secret = await token(guarded, rules)
        assert [keys(await read_as(hub, secret, topic)) for topic in topics] == expected


@pytest.mark.ci
async def test_a_topic_that_is_sent_again_holds_up_only_its_own_readers(
    leader: World, add_hub: AddHub, monkeypatch: pytest.MonkeyPatch
) -> None:
    await leader.role.writes.write(Transaction(tuple(op("set", b"t/%d" % number) for number in range(20))))
    hub, tree = add_hub(leader), keys_topic(b"t/")
    view = await read(hub, tree)
    next_part = publisher.Snapshot.next_part
    monkeypatch.setattr(publisher.Snapshot, "next_part", lambda self: publisher.EncodedPart(self.index, b"", more=True))
    monkeypatch.setattr(publisher, "MAX_DELTA_BYTES", 10)
    monkeypatch.setattr("rostra.views.reads.current_views.CATCH_UP_S", 600.0)
    monkeypatch.setattr("rostra.views.writer.CATCH_UP_S", 600.0)
    monkeypatch.setattr(table, "UNREAD_S", 600.0)
    index = await hub.writer.write(op("set", b"t/big", LARGE))
    assert hub.writer.is_visible(index)
    assert keys(await read(hub, WEB)) == ["n1\0web"]
    assert "t/big" not in view
    assert hub.peek((tree,)) is None, "a stale read would miss the write of this process"
    for timeout_s in (0.1, 1.0, 20.0):  # on a busy machine, the first ones may end before the barrier
        with pytest.raises(NoLeader) as caught:
            await hub.read((tree,), Consistency.DEFAULT, timeout_s=timeout_s)
        if STILL_RECEIVING in str(caught.value):
            break
    assert STILL_RECEIVING in str(caught.value)
    monkeypatch.setattr(publisher.Snapshot, "next_part", next_part)
    assert "t/big" in await read(hub, tree)


@pytest.mark.ci
async def test_a_large_service_arrives_although_its_first_reader_gives_up(
    leader: World, add_hub: AddHub, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(topic_walks, "ENTRY_BATCH_SIZE", 0)
    monkeypatch.setattr("rostra.catalog.selection.small.MAX_LISTED", 0)
    hub = add_hub(leader)
    with monkeypatch.context() as patch:
        patch.setattr("rostra.catalog.topics.topic_parts.TopicParts.load_step", lambda self: None)
        for timeout_s in (0.1, 1.0, 20.0):  # on a busy machine, the first ones may end before the barrier
            with pytest.raises(NoLeader) as caught:
                await hub.read((WEB,), Consistency.DEFAULT, timeout_s=timeout_s)
            if STILL_RECEIVING in str(caught.value):
                break
    assert STILL_RECEIVING in str(caught.value)
    await until(lambda: hub.health.stats()["views"]["live_topics"] == "1")
    assert keys(await read(hub, WEB)) == ["n1\0web"]


@pytest.mark.ci
async def test_a_topic_that_nobody_reads_stops_flowing(leader: World, add_hub: AddHub, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(table, "UNREAD_S", 0.0)
    hub, unread, watched = add_hub(leader), keys_topic(b"t/"), key_topic(b"t/big")
    for topic in (unread, watched):
        await read(hub, topic)
    watching = watch(hub, watched, 10**6)
    for value in range(4):
        await hub.writer.write(op("set", b"t/big", LARGE + bytes([value])))
    feeds = [leader.role.driver.publications.open(topic) for topic in (unread, watched)]
    await until(lambda: [feed.watched for feed in feeds] == [False, True])
    await stop(watching)


@pytest.mark.ci
async def test_idle_views_give_way_and_the_largest_in_use_is_refused(leader: World, add_hub: AddHub) -> None:
    hub = add_hub(leader, limits=HubLimits(view_bytes=1_000_000))
    nodes = await read(hub, NODES)
    for number in range(10):
        await leader.role.writes.write(op("set", b"t/%d" % number, LARGE))
        await read(hub, key_topic(b"t/%d" % number))
        assert bytes_of("keys") <= 1_000_000
    small = watch(hub, key_topic(b"t/0"), (await read(hub, key_topic(b"t/0"))).index)
    growing = watch(hub, keys_topic(b"u/"), 10**6)
    await read(hub, keys_topic(b"u/"))
    for _ in range(2):
        with pytest.raises(Busy, match=r"limits\.max_view_bytes"):
            await read(hub, keys_topic(b"t/"))
    await leader.role.writes.write(Transaction(tuple(op("set", b"u/%d" % number, LARGE) for number in range(4))))
    with pytest.raises(Busy, match=r"limits\.max_view_bytes"):
        await growing
    index = await leader.role.writes.write(op("delete", b"t/0"))
    assert (await small).views[0].index == index
    assert await read(hub, NODES) is nodes


@pytest.mark.ci
@pytest.mark.parametrize("is_estimated", [True, False])
async def test_a_view_that_cannot_fit_is_refused_before_others_are_dropped(
    leader: World, add_hub: AddHub, monkeypatch: pytest.MonkeyPatch, is_estimated: bool
) -> None:
    monkeypatch.setattr(topic_walks, "ENTRY_BATCH_SIZE", 100 if is_estimated else 1000)
    hub = add_hub(leader, limits=HubLimits(view_bytes=1_000_000))
    await leader.role.writes.write(registration("n1", checks=tuple(check(f"c{number}") for number in range(900))))
    nodes = await read(hub, NODES)
    with pytest.raises(Busy, match="caching this part" if is_estimated else "this is the largest"):
        await read(hub, ANY_CHECKS)
    assert await read(hub, NODES) is nodes


@pytest.mark.ci
async def test_tokens_that_see_the_same_share_their_views_until_they_do_not(guarded: World, add_hub: AddHub) -> None:
    hub = add_hub(guarded, down_policy=DownPolicy.KEEP)
    rules = 'node_prefix "n" {{ policy = "read" }} service "web" {{ policy = "read" }} node "own{0}" {{ policy = "read" }}'
    secrets = [await token(guarded, rules.format(number)) for number in range(5)]
    for topic in (WEB, NODES):
        views = await asyncio.gather(*(read_as(hub, secret, topic) for secret in secrets))
        assert size_of(views) == views[0].size > 0
    await guarded.role.writes.write(registration("n2"))
    views = [await read_as(hub, secret, NODES) for secret in secrets]
    assert size_of(views) == views[0].size
    await guarded.role.writes.write(registration("own1"))
    views = [await read_as(hub, secret, NODES) for secret in secrets]
    assert [("own1" in view, view.hides) for view in views] == [(number == 1, number != 1) for number in range(5)]
    assert size_of(views) == views[0].size + views[1].size


@pytest.mark.ci
async def test_discovery_does_not_wait_behind_many_watches(leader: World, add_hub: AddHub) -> None:
    hub = add_hub(leader, limits=HubLimits(max_topics=64))
    await read(hub, NODES)
    topics = [key_topic(b"%d" % number) for number in range(1500)]
    watches = [watch(hub, topic, 10**6) for topic in topics]
    await asyncio.sleep(0)
    assert keys(await read(hub, WEB)) == ["n1\0web"]
    assert int(hub.health.stats()["views"]["live_topics"]) < len(topics) / 2
    await until(lambda: int(hub.health.stats()["views"]["live_topics"]) > len(topics))
    await asyncio.gather(*map(stop, watches))


async def test_large_snapshots_arrive_through_the_window_and_what_the_server_keeps_counts_at_once(leader: World, add_hub: AddHub) -> None:
    for number in range(30):
        await leader.role.writes.write(op("set", b"app/%d" % number, LARGE))
    publications = leader.role.driver.publications
    publications.sweep = lambda now: None  # type: ignore[method-assign]
    hub, before = add_hub(leader), publications.open(NODES).size
    assert len(await read(hub, keys_topic(b"app/"))) == 30
    await read(hub, NODES)
    assert publications.size - publisher.TOPIC_BYTES == publications.open(NODES).size > before, "the keys are not copied"


@contextmanager
def others_have_their_turns(world: World) -> Generator[None]:
    """Makes the subscriptions of keys wait in their line until the block ends."""
    turns = world.role.stream_servicer._key_turns
    turns.left = 0
    yield
    turns._renew()


@pytest.mark.ci
async def test_a_stream_that_ends_while_its_keys_wait_in_line_leaves_no_subscription(leader: World) -> None:
    keys, servicer = [Subscribe(number, key_topic(b"%d" % number), 0, "") for number in (1, 2)], leader.role.stream_servicer
    before = leader.role.driver.publications.size
    with others_have_their_turns(leader):
        async with CatalogStreamClient(leader.channel, IDENTITY, "test").watch() as stream:
            await stream.send(*keys)
            await until(lambda: servicer._key_turns._waiting)
        await until(lambda: not servicer.watch_count)
    assert leader.role.driver.publications.size == before


@pytest.mark.ci
async def test_a_barrier_and_discovery_pass_a_batch_of_keys_at_the_server(leader: World) -> None:
    keys = [Subscribe(number, key_topic(b"%d" % number), 0, "") for number in range(1, 51)]
    async with CatalogStreamClient(leader.channel, IDENTITY, "test").watch() as stream:
        with others_have_their_turns(leader):
            await stream.send(*keys, Unsubscribe(1), Subscribe(99, WEB, 0, ""), BarrierRequest(1, Consistency.DEFAULT, 60.0))
            while not isinstance(event := await stream.receive(), BarrierResponse):
                assert not isinstance(event, SnapshotPart) or event.subscription == 99
        answered: set[int] = set()
        while 50 not in answered:
            if isinstance(event := await stream.receive(), SnapshotPart):
                answered.add(event.subscription)
    assert answered - {99} == set(range(2, 51))


@pytest.mark.ci
async def test_watchers_that_were_woken_together_find_their_views_again(leader: World, add_hub: AddHub) -> None:
    hub, topics = add_hub(leader, limits=HubLimits(max_topics=8)), [key_topic(b"%d" % number) for number in range(40)]
    watches = [watch(hub, topic, 10**6) for topic in topics]
    await until(lambda: hub.health.stats()["views"]["live_topics"] == "40")
    await asyncio.gather(*map(stop, watches))
    hub._subscriptions.sweep(0.0)
    assert hub.health.stats()["views"]["topics"] == "40"
    hub._subscriptions.sweep(0.0)
    assert int(hub.health.stats()["views"]["topics"]) < 40


@pytest.mark.ci
async def test_long_names_count_as_bytes_of_views(leader: World, add_hub: AddHub) -> None:
    hub = add_hub(leader, limits=HubLimits(view_bytes=100_000))
    for number in range(20):
        await read(hub, key_topic(b"%d" % number + b"x" * 10_000))
    assert 0 < int(hub.health.stats()["views"]["topics"]) <= 5


@pytest.mark.ci
async def test_texts_that_are_too_long_for_a_token_do_not_end_the_stream(guarded: World, add_hub: AddHub) -> None:
    hub = add_hub(guarded, down_policy=DownPolicy.KEEP)
    await read(hub, NODES)
    found = await asyncio.gather(*(hub.callers.permissions(f"{number}{'x' * 60_000}") for number in range(200)), return_exceptions=True)
    assert ({str(each) for each in found}, hub.health.stats()["views"]["reconnects"]) == ({"ACL not found"}, "0")
