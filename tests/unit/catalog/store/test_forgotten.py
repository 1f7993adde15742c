"""Indexes in a catalog that has forgotten removals: they hide no change, never fall, and are the same on every server and in views."""

import asyncio
import random
import subprocess
from types import SimpleNamespace

import pytest

from rostra.catalog.driver.log_time import LogTimeKeeper
from rostra.catalog.store import forgotten
from rostra.catalog.topics.publications import Publications
from rostra.common.model.catalog import Deregistration
from rostra.common.model.changes import CommandGroup
from rostra.common.model.commands import command_from_proto, command_to_proto
from rostra.common.model.topics import SERVICES_WITH_INSTANCES, Topic, TopicKind, key_names_topic, key_topic, keys_topic
from tests.process.deploy.previous import NoHistory, commit_of, prepared_version
from tests.support.small_tables import SIZE, shrink_tables
from tests.support.virtual_time import run

from ..core.old_snapshots import as_old_snapshot
from ..helpers import Book, content, load, op, registration, save, service

pytestmark = pytest.mark.ci

QUIET = (keys_topic(b"config/app/"), key_topic(b"config/app/old"), key_topic(b"none"), Topic(TopicKind.SERVICE, "db"))
ALIGN = CommandGroup((), aligns_indexes=True)
SAVE_AGAIN = """
import sys
from rostra.catalog.core.snapshot import Loader, Saver
loader = Loader()
loader.feed(sys.stdin.buffer.read())
while loader.step():
    pass
sys.stdout.buffer.write(b"".join(Saver(loader.finish()).pieces()))
"""
"""Runs in version 0.5, so its names must not follow a rename in this tree."""


@pytest.fixture(autouse=True)
def small(monkeypatch):
    shrink_tables(monkeypatch)


def configured():
    book = Book()
    for command in (op("set", b"config/app/a"), op("set", b"config/app/old"), op("delete", b"config/app/old")):
        book.ok(command)
    return book


def churn(book, numbers):
    for number in numbers:
        book.ok(op("set", b"jobs/%d" % number))
        book.ok(op("delete", b"jobs/%d" % number))
        book.register(f"n{number}", service=service(f"web-{number}"))
        book.deregister(f"n{number}")


def indexes(book, topics=QUIET):
    return [book.state.topics.of(topic) for topic in topics]


def test_removals_elsewhere_move_no_index():
    book = configured()
    churn(book, range(200))
    assert indexes(book) == indexes(Book(load(save(book.state)))) == [3, 3, 0, 0]
    assert 0 < len(book.state.topics.forgotten) <= SIZE
    assert 0 < len(book.state.store.keys.deletions.forgotten) <= SIZE


def test_a_prefix_with_keys_is_spared_among_random_names(monkeypatch):
    monkeypatch.setattr(forgotten, "MAX_PREFIXES", 128)
    book, rng = configured(), random.Random(1)
    for _ in range(1000):
        key = rng.randbytes(8).hex().encode()
        book.ok(op("set", key))
        book.ok(op("delete", key))
    assert indexes(book)[0] == 3


@pytest.mark.parametrize("seed", range(3))
def test_an_index_hides_no_change_never_falls_and_is_the_same_in_views_and_after_a_snapshot(seed):
    rng, book, other = random.Random(seed), Book(), Book()
    names = [f"{directory}/{number}" for directory in ("a", "ab", "b/c") for number in range(14)]
    topics = [make(name.encode()) for name in (*names[::5], "a/", "a/none") for make in (key_topic, keys_topic)]
    topics += [key_names_topic(b"b/c/1", b"/"), *(Topic(TopicKind.NODE, name) for name in (*names[::5], "a/none"))]
    publications = Publications(book.state)
    publishers = [publications.open(topic) for topic in topics]
    seen = {topic: (0, {}) for topic in topics}
    for step in range(70):
        name = rng.choice(names)
        removal = op("delete-tree", name[:-1].encode()) if step % 20 == 0 else op("delete", name.encode())
        for command in (op("set", name.encode()), removal, registration(name), Deregistration(name)) if step != 60 else (ALIGN,):
            applied = book.ok(command)
            other.ok(command)
            publications.publish(applied.outcome.index, applied)
            publications.flush()
            for topic, publisher in zip(topics, publishers, strict=True):
                index, now = book.state.topics.of(topic), content(book.state, topic)
                assert index == publisher.index == other.state.topics.of(topic), topic
                assert index >= (seen[topic][0] if now == seen[topic][1] else applied.outcome.index), topic
                seen[topic] = index, now
        if step % 7 == 0:
            other = Book(load(save(other.state)))
            assert not other.state.needs_alignment
    assert save(book.state) == save(other.state)


def through_the_release(book):
    """The state after the released code has loaded and saved it."""
    try:
        program = prepared_version(commit_of("0.5.0"))
    except NoHistory as reason:
        pytest.skip(str(reason))
    command = [program.command[0], "-c", SAVE_AGAIN]
    return Book(load(subprocess.check_output(command, input=save(book.state), env=program.environment)))


async def run_time_keeper(follower, books):
    """Runs the keeper of a follower for some seconds. Its commands reach all books."""

    async def write(command, **_):
        for book in books:
            book.ok(command_from_proto(command_to_proto(command)))

    driver, leadership = SimpleNamespace(state=follower.state, caught_up=True), SimpleNamespace(current=SimpleNamespace(is_leader=False))
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(LogTimeKeeper(driver, leadership, SimpleNamespace(write=write), lambda: None).run(), 5)


def test_servers_agree_again_after_one_has_loaded_a_snapshot_of_the_release():
    book, topics = configured(), (*QUIET, key_topic(b"jobs/1"), Topic(TopicKind.NODE, "n1"), SERVICES_WITH_INSTANCES)
    churn(book, range(40))
    upgraded = Book(load(save(through_the_release(book).state)))
    before, last = indexes(upgraded, topics), book.state.applied_index
    assert before != indexes(book, topics)
    assert all(theirs >= ours for theirs, ours in zip(before, indexes(book, topics), strict=True))
    run(run_time_keeper(upgraded, (book, upgraded)))
    assert book.state.applied_index == last + 1
    for each in (book, upgraded):
        assert indexes(each, topics) == before
        churn(each, range(40, 80))
        assert indexes(each) == before[: len(QUIET)]
    assert as_old_snapshot(save(book.state)) == as_old_snapshot(save(upgraded.state))  # only one knows that there was no lock
