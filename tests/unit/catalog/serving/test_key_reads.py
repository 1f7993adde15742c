"""Lists, indexes and the topics of keys."""

import asyncio

import pytest

from rostra.catalog.serving.key_reads import get_keys, list_keys, prefix_index
from rostra.catalog.store.deletions import Deletions
from rostra.catalog.topics.publications import Publications
from rostra.common.model.sessions import DestroySession
from rostra.common.model.topics import SESSIONS_TOPIC, TopicKind, key_topic, keys_topic
from rostra.v1 import catalog_stream_pb2

from ..helpers import ID_1, ID_2, Book, load, op, save, session


def filled(*keys: bytes) -> Book:
    book = Book()
    for key in keys:
        book.ok(op("set", key, b"v"))
    return book


def names(book: Book, prefix: bytes, **options) -> list[bytes]:
    return [record.key for part in list_keys(book.state, prefix, **options).parts() for record in part]


def test_a_list_is_in_order_of_bytes_and_shows_one_moment() -> None:
    book = filled(b"o/9", b"o/10", b"o", "o/é".encode(), b"o/a", b"o/B", b"o2", b"p")
    found = list_keys(book.state, b"o")
    book.ok(op("delete-tree", b""))
    assert [record.key for part in found.parts() for record in part] == [b"o", b"o/10", b"o/9", b"o/B", b"o/a", "o/é".encode(), b"o2"]
    assert found.index == 7


@pytest.mark.parametrize(
    ("prefix", "separator", "found"),
    [
        (b"p/", b"", [b"p/a", b"p/b", b"p/c", b"p/c/1", b"p/c/2"]),
        (b"p/", b"/", [b"p/a", b"p/b", b"p/c", b"p/c/"]),
        (b"p", b"/", [b"p/"]),
        (b"p/c", b"/", [b"p/c", b"p/c/"]),
        (b"p/", b"c", [b"p/a", b"p/b", b"p/c"]),
        (b"p/", b"c/", [b"p/a", b"p/b", b"p/c", b"p/c/"]),
        (b"", b"/", [b"p/", b"q"]),
        (b"x", b"/", []),
    ],
)
def test_names_are_cut_behind_the_separator(prefix, separator, found) -> None:
    book = filled(b"p/a", b"p/b", b"p/c", b"p/c/1", b"p/c/2", b"q")
    assert names(book, prefix, names_only=True, separator=separator) == found
    for position, last in enumerate(found):
        assert names(book, prefix, names_only=True, separator=separator, after=last) == found[position + 1 :]
        assert names(book, prefix, names_only=True, separator=separator, limit=position + 1) == found[: position + 1]


def test_names_have_no_values_and_the_end_of_the_key_space_is_no_trap() -> None:
    book = filled(b"\xff/a", b"\xff\xff/b", b"\xff\xff\xff")
    assert names(book, b"\xff", names_only=True, separator=b"\xff") == [b"\xff/a", b"\xff\xff"]
    assert names(book, b"\xff\xff", after=b"\xff\xff/b") == [b"\xff\xff\xff"]
    assert next(list_keys(book.state, b"", names_only=True).parts())[0].value == b""


def test_a_long_list_has_short_parts() -> None:
    book = filled(*(b"%04d" % number for number in range(1000)))
    sizes = [len(part) for part in list_keys(book.state, b"").parts()]
    assert sum(sizes) == 1000
    assert max(sizes) <= 256


def test_the_index_of_a_key_and_of_a_prefix_is_that_of_their_last_change() -> None:
    book = filled(b"p/a", b"p/b", b"q")
    assert [found.index for found in get_keys(book.state, [b"p/a", b"q", b"none"])] == [1, 3, 1]
    assert [prefix_index(book.state, prefix) for prefix in (b"p/", b"", b"none")] == [2, 3, 1]
    book.ok(op("delete", b"p/b"))
    assert [prefix_index(book.state, prefix) for prefix in (b"p/", b"p/b", b"p/a", b"q")] == [4, 4, 1, 3]
    book.ok(op("delete-tree", b"p"))
    assert [prefix_index(book.state, prefix) for prefix in (b"p/", b"p/b/below", b"", b"q")] == [5, 5, 5, 3]
    assert next(get_keys(book.state, [b"p/a"])).index == 5


def test_an_emptied_prefix_wakes_with_its_parent() -> None:
    """Consul 1.8.7 sleeps through it if a key with the prefix was deleted before."""
    book = filled(b"z1/a", b"z1/b", b"z2")
    book.ok(op("delete", b"z1/a"))
    seen = prefix_index(book.state, b"z1/")
    book.ok(op("delete-tree", b"z"))
    assert prefix_index(book.state, b"z1/") > seen


def test_forgotten_deletions_leave_a_floor_that_hides_no_change() -> None:
    deletions = Deletions(limit=3)
    for index, key in enumerate([b"a", b"b", b"c", b"d", b"e"], 1):
        deletions.note(index, [key])
    assert (deletions.floor, len(deletions)) == (2, 3)
    assert [deletions.of(key) for key in (b"a", b"b", b"c", b"e", b"never")] == [1, 2, 3, 5, 0]
    deletions.note(6, [b"f", b"g", b"h", b"i"])
    assert (deletions.floor, len(deletions)) == (6, 0)


def test_a_deletion_of_a_prefix_replaces_those_below_it() -> None:
    deletions = Deletions()
    deletions.note(1, [b"p/a", b"q"], [b"p/x/", b"r"])
    deletions.note(2, [], [b"p/"])
    assert deletions.capture() == [(1, (False, b"q")), (1, (True, b"r")), (2, (True, b"p/"))]
    deletions.note(3, [], [b""])
    assert deletions.capture() == [(3, (True, b""))]


def test_sessions_by_id_and_by_node() -> None:
    book = Book()
    book.register("A")
    book.register("b")
    book.ok(session(ID_2, "a"))
    book.ok(session(ID_1, "b"))
    assert [each.id for each in book.state.store.sessions] == [ID_1, ID_2]
    assert [each.id for each in book.state.store.sessions.on("a")] == [ID_2]
    assert book.state.topics.of(SESSIONS_TOPIC) == 4
    book.ok(DestroySession(ID_1))
    assert Book(load(save(book.state))).state.topics.of(SESSIONS_TOPIC) == 5


# --- topics ---


class Follower:
    """Follows publishers by their deltas, as a stream does."""

    def __init__(self, book: Book) -> None:
        self.book = book
        self.publications = Publications(book.state)

    def do(self, command) -> None:
        applied = self.book.ok(command)
        self.publications.publish(applied.outcome.index, applied)

    def deltas(self, topic, after: int = 0) -> list[tuple[int, dict[str, bytes | None]]]:
        deltas = self.publications.open(topic).after(after)
        return [(delta.index, _content(delta.entries)) for delta in deltas]


def _content(data: bytes) -> dict[str, bytes | None]:
    entries = catalog_stream_pb2.TopicDelta.FromString(data).entries
    return {entry.key: entry.key_value.value if entry.HasField("key_value") else None for entry in entries}


def test_a_watched_prefix_gets_what_happens_below_it_and_nothing_else() -> None:
    follower = Follower(filled(b"p/a", b"q"))
    topics = [keys_topic(b"p/"), key_topic(b"p/a"), keys_topic(b""), keys_topic(b"p/b")]
    for topic in topics:
        follower.publications.open(topic)
    follower.do(op("set", b"p/a", b"1"))
    follower.do(op("set", b"q", b"2"))
    follower.do(op("set", b"p/b/c", b"3"))
    follower.do(op("delete-tree", b"p"))
    first, second, last = (3, {"p/a": b"1"}), (5, {"p/b/c": b"3"}), (6, {"p/a": None, "p/b/c": None})
    assert follower.deltas(topics[0], 2) == [first, second, last]
    assert follower.deltas(topics[1], 2) == [first, (6, {"p/a": None})]
    assert follower.deltas(topics[2], 2) == [first, (4, {"q": b"2"}), second, last]
    assert follower.deltas(topics[3], 2) == [second, (6, {"p/b/c": None})]


def test_many_removed_keys_are_sent_as_a_new_snapshot() -> None:
    follower = Follower(filled(*(b"p/%04d" % number for number in range(2000)), b"q"))
    publisher = follower.publications.open(keys_topic(b""))
    follower.do(op("delete-tree", b"p/"))
    assert publisher.after(2001) is None
    part = publisher.snapshot().next_part()
    assert (part.index, part.more, _content(part.entries)) == (2002, False, {"q": b"v"})


async def test_a_reader_wakes_for_its_own_keys_only() -> None:
    follower = Follower(filled(b"p/a", b"q"))
    waiting = {
        topic: asyncio.ensure_future(follower.publications.changed([topic]))
        for topic in (keys_topic(b"p/"), key_topic(b"x"), key_topic(b"q"))
    }
    await asyncio.sleep(0)

    async def awake() -> set[str]:
        await asyncio.sleep(0)
        await asyncio.sleep(0)
        return {topic.name for topic, task in waiting.items() if task.done()}

    follower.do(op("set", b"y", b"1"))
    assert await awake() == set()
    follower.do(op("set", b"x", b"1"))
    assert await awake() == {"x"}
    follower.do(op("delete-tree", b""))
    assert await awake() == {"x", "p/", "q"}
    assert len(follower.publications._watched_keys) == 0


def test_a_key_has_its_own_spelling_in_topics() -> None:
    book = filled("É".encode())
    assert set(book.topic(TopicKind.KEYS)) == {"É".encode().decode("latin-1")}
