"""Large topics are walked and loaded in steps, and their watchers get the same as those of small ones."""

import asyncio
import random
from itertools import pairwise

import pytest

from rostra.catalog.store import topic_walks
from rostra.catalog.store.topic_types import topic_entries
from rostra.catalog.store.topic_walks import in_key_order, walk
from rostra.catalog.store.visibility import shows
from rostra.catalog.streams.watch_stream import SendPart, SendResumed
from rostra.catalog.topics.topic_parts import encode_entry
from rostra.catalog.topics.view_sizes import estimate_view_bytes
from rostra.common.loop import time_slices
from rostra.common.model.catalog import Deregistration, HealthStatus
from rostra.common.model.topics import ANY_CHECKS, NODES, SERVICES, SERVICES_WITH_INSTANCES, SESSIONS_TOPIC, Topic, TopicKind, weight
from tests.support.work import counted_lines

from ..helpers import check, registration, service, session
from .watched_server import WEB, Server, decoded, reader

TOPICS = (NODES, SERVICES, SERVICES_WITH_INSTANCES, WEB, ANY_CHECKS, Topic(TopicKind.CHECKS, "critical"), SESSIONS_TOPIC)
CALLERS = (None, reader('node_prefix "n"', 'service_prefix ""'), reader('node_prefix "n"', 'service_prefix ""', '-service "unused"'))


@pytest.fixture(autouse=True)
def small_steps(monkeypatch):
    monkeypatch.setattr(topic_walks, "ENTRY_BATCH_SIZE", 3)
    monkeypatch.setattr(time_slices, "SLICE_S", 0.0)


def instance(number, status=HealthStatus.CRITICAL, name="web"):
    checks = (check("own"), check(f"of-{name}", status, service_id=f"{name}-ID"))
    return registration(f"{'nN'[number % 2]}{number}", service=service(name, f"{name}-ID", tags=("b", "a")), checks=checks)


def filled(nodes):
    server = Server()
    for number in range(nodes):
        server.do(instance(number))
        server.do(instance(number, HealthStatus.PASSING, f"db{number}"))
        server.do(session(f"00000000-0000-0000-0000-{number:012}", f"n{number}"))
    return server


async def loaded(server):
    while server.publications._loading:  # noqa: ASYNC110
        await asyncio.sleep(0)
    return server.drain()


@pytest.mark.parametrize("topic", TOPICS)
def test_a_walk_shows_the_topic_as_it_was_at_its_start(topic):
    server = filled(10)
    state = server.book.state
    expected, steps = topic_entries(state.store, state.topics, topic), walk(state.store, state.topics, topic)
    server.do(Deregistration("n4"))
    server.do(instance(2, HealthStatus.PASSING))
    server.do(instance(11, name="db0"))
    assert len(expected) > topic_walks.ENTRY_BATCH_SIZE
    assert list(filter(None, in_key_order(steps))) == expected


@pytest.mark.parametrize("seed", range(8))
async def test_watchers_get_what_they_may_see_although_the_state_changes_while_it_is_loaded(seed):
    rng, server = random.Random(seed), filled(8)
    watches = dict(enumerate(((topic, caller) for topic in rng.sample(TOPICS, 3) for caller in CALLERS), 1))
    for number, (topic, caller) in watches.items():
        server.watch(number, topic, caller)
    for turn in range(400):
        await asyncio.sleep(0)
        if turn == seed * 60:
            server.publications.reload(server.book.state)
        if rng.random() < 0.2:
            node = rng.randrange(12)
            server.do(Deregistration(f"n{node}") if rng.random() < 0.3 else instance(node, rng.choice(list(HealthStatus))))
        server.drain()
    await loaded(server)
    state = server.book.state
    for number, (topic, caller) in watches.items():
        entries = topic_entries(state.store, state.topics, topic)
        shown = [each for each in entries if not caller or shows(topic, each, caller, state.store)]
        assert server.views[number] == decoded(b"".join(map(encode_entry, shown)))  # ``status_since_ns`` is not sent
        assert server.indexes[number] == state.topics.of(topic)


async def test_tokens_that_see_the_same_share_a_loaded_part():
    server = filled(8)
    first, second = (server.publications.open(WEB, caller) for caller in CALLERS[1:])
    await loaded(server)
    assert first.origin is second.origin
    assert (len(first.origin), first.origin.hides) == (4, True)


async def test_a_watcher_that_is_up_to_date_resumes_after_the_loading():
    server = filled(8)
    index = server.book.state.topics.of(WEB)
    server.watch(1, WEB, resume_index=index)
    server.watch(2, WEB, resume_index=index - 1)
    assert server.drain() == []
    assert {(send.subscription, type(send)) for send in await loaded(server)} == {(1, SendResumed), (2, SendPart)}


@pytest.mark.ci
@pytest.mark.parametrize("topic", [NODES, WEB, ANY_CHECKS, SESSIONS_TOPIC])
async def test_no_turn_of_the_loading_grows_with_the_topic(topic):
    longest = []
    for nodes in (10, 80):
        server, counts = filled(nodes), [0]
        with counted_lines() as lines:
            server.publications.open(topic, CALLERS[1])
            while server.publications._loading:
                counts.append(lines())
                await asyncio.sleep(0)
        longest.append(max(after - before for before, after in pairwise(counts)))
    assert longest[1] < 3 * longest[0]


@pytest.mark.ci
@pytest.mark.parametrize("caller", CALLERS[:2])
@pytest.mark.parametrize("topic", TOPICS[:-1])
def test_the_estimate_of_a_view_is_close_to_its_weight(topic, caller):
    state = filled(20).book.state
    entries = topic_entries(state.store, state.topics, topic)
    size = sum(weight(each) for each in entries if not caller or shows(topic, each, caller, state.store))
    assert estimate_view_bytes(state.store, topic, caller) == pytest.approx(size, rel=0.2)
