"""What each token is sent of a topic, what tokens share, and how much memory the publishers take."""

import itertools
import random
from collections.abc import Iterable

import pytest

from rostra.catalog.streams.watch_stream import SendDelta, SendPart
from rostra.catalog.topics.publisher import MAX_PART_ENTRIES
from rostra.common.access import Caller
from rostra.common.model.catalog import Deregistration
from rostra.common.model.changes import Command
from rostra.common.model.keys import KeyValue
from rostra.common.model.proto_topics import entry_from_proto
from rostra.common.model.sessions import DestroySession
from rostra.common.model.topics import ANY_CHECKS, NODES, Topic, TopicKind, key_names_topic, key_topic, keys_topic
from rostra.common.role_clients.messages import SnapshotPart
from rostra.errors import Busy
from rostra.v1.catalog_stream_pb2 import TopicDelta
from rostra.views.subscriptions.table import Subscriptions

from ..helpers import ID_1, ID_2, check, op, registration, service, session
from .watched_server import WEB, Server, reader


def random_command(rng: random.Random) -> Command:
    node, key = rng.choice(("n1", "n2", "m")), rng.choice((b"a", b"a/1", b"a/2", b"a/b/1", b"a/b/2", b"b/1"))
    commands: Iterable[Command] = (
        registration(node, service=service(rng.choice(("web", "db")), "id", port=rng.randrange(3))),
        registration(node),
        Deregistration(node),
        op("set", key, rng.randbytes(1)),
        op("set", key),
        op("delete", key),
        op("delete-tree", rng.choice((b"a/", b"a/b"))),
        session(rng.choice((ID_1, ID_2)), node, node_checks=()),
        DestroySession(rng.choice((ID_1, ID_2))),
    )
    return rng.choice(tuple(commands))


CALLERS = (
    reader('node_prefix "n"', 'service "web"', 'key_prefix "a/"', 'session "n1"'),
    reader('node_prefix "n"', 'service_prefix ""', 'key_prefix "a/"', 'key "b/1"', 'session_prefix "n"'),
    reader('node "n1"', 'service "web"', 'key_prefix "a"', '-key "a/b/1"', 'session "m"'),
    reader('node_prefix ""', 'service "db"', 'key "a/b/2"'),
    reader('node "other"', 'key "other"', 'session "other"'),
)
TOPICS = (
    *(NODES, WEB, Topic(TopicKind.NODE, "n1"), Topic(TopicKind.SESSION, ID_1), Topic(TopicKind.NODE_SESSIONS, "n1")),
    *(key_topic(b"a/b/1"), keys_topic(b"a/"), key_names_topic(b"", b"/"), key_names_topic(b"a/", b"/"), key_names_topic(b"a", b"")),
)


@pytest.mark.ci
@pytest.mark.parametrize("seed", range(4))
def test_each_token_has_exactly_what_it_may_see_whoever_shares_with_it(seed: int) -> None:
    rng, server = random.Random(seed), Server()
    watched: dict[int, tuple[Topic, Caller]] = {}
    for step in range(1, 150):
        server.do(random_command(rng))
        watched[step] = (rng.choice(TOPICS), rng.choice(CALLERS))
        server.watch(step, *watched[step])
        if rng.random() < 0.6:
            server.session.unsubscribe(gone := rng.choice(list(watched)))
            del watched[gone]
        if step % 40 == 0:
            server.publications.sweep(step * 100.0)
        if rng.random() < 0.3:
            server.drain()
            assert {number: server.views[number] for number in watched} == {number: server.truth(*each) for number, each in watched.items()}


def test_tokens_that_see_the_same_share_memory_and_messages_until_they_do_not() -> None:
    server = Server()
    for number in range(50):
        server.do(registration(f"n{number}"))
    sizes = []
    for number in range(1, 201):
        server.watch(number, NODES, reader('node_prefix "n"', f'node "own{number}"', f'service "own{number}"'))
        sizes.append(server.publications.size)
    assert sizes[-1] == sizes[0]
    assert sum(isinstance(send, SendPart) and not send.like for send in server.drain()) == 1
    server.do(registration("n1", "10.0.0.2"))
    assert len(server.drain()) == 1
    server.do(registration("own7"))
    assert [type(send) for send in server.drain()] == [SendDelta, SendDelta], "nothing tells the others that one token sees more"
    assert [number for number, view in server.views.items() if "own7" in view] == [7]


def test_permissions_to_other_keys_do_not_divide_a_prefix() -> None:
    server = Server()
    one, other = (server.publications.open(keys_topic(b"a/"), reader('key_prefix "a/b"', f'key_prefix "{own}"')) for own in "0z")
    assert one.origin is other.origin


def test_a_token_does_not_resume_from_a_time_before_it_shared_the_topic() -> None:
    server = Server()
    server.do(registration("n1"))
    server.watch(1, NODES, reader('node_prefix "n"', 'node "secret"'))
    server.do(registration("secret"))
    server.do(Deregistration("secret"))
    server.watch(2, NODES, reader('node_prefix "n"'), resume_index=1)
    assert not any(isinstance(send, SendDelta) for send in server.drain())


def test_a_topic_of_names_has_no_values_and_its_index_moves_with_them() -> None:
    server = Server()
    for key in (b"app/a", b"app/b"):
        server.do(op("set", key, b"value"))
    server.watch(1, key_names_topic(b"", b"/"))
    server.watch(2, key_names_topic(b"app/", b""))
    server.drain()
    server.do(op("set", b"app/a", b"another value"))
    assert b"value" not in repr(server.drain()).encode()
    assert server.views == {1: {"app/": KeyValue(b"app/")}, 2: {"app/a": KeyValue(b"app/a"), "app/b": KeyValue(b"app/b")}}
    assert server.indexes == {1: 3, 2: 3}


def test_a_topic_of_one_session_reveals_nothing_about_others_or_about_a_hidden_one() -> None:
    server = Server()
    server.do(registration("a"))
    server.watch(1, Topic(TopicKind.SESSION, ID_1))
    server.watch(2, Topic(TopicKind.SESSION, ID_2), reader('session "b"'))
    server.drain()
    server.do(session(ID_2, node_checks=()))
    assert server.drain() == []
    server.watch(3, Topic(TopicKind.SESSION, ID_2), reader('session "c"'))
    assert [(send.part.index, send.part.hides) for send in server.drain() if isinstance(send, SendPart)] == [(2, False)]


def test_rings_are_bounded_in_bytes_and_their_watchers_miss_nothing() -> None:
    server = Server(max_bytes=1_000_000)
    for number in range(1, 21):
        server.watch(number, key_topic(b"%d" % number))
    server.drain()
    for value in range(5):
        for number in range(1, 21):
            server.do(op("set", b"%d" % number, bytes([value]) * 100_000))
    assert sum(server.publications.open(key_topic(b"%d" % number)).size for number in range(1, 21)) <= 1_000_000
    server.drain()
    assert {record.value[0] for view in server.views.values() for record in view.values()} == {4}


def test_too_many_different_parts_are_refused_and_whole_topics_are_not() -> None:
    server = Server(max_bytes=20_000)
    for number in range(20):
        server.do(registration(f"n{number}"))

    def watch_many() -> None:
        for number in range(1, 20):
            server.watch(number, NODES, reader('node_prefix "n"', f'-node "n{number}"'))

    with pytest.raises(Busy, match="too many tokens see different parts"):
        watch_many()
    server.watch(100, NODES)
    server.session.close()
    server.publications.sweep(0.0)
    server.watch(1, NODES, reader('node "n1"'))


def test_a_rename_during_a_snapshot_leaves_no_deleted_or_hidden_entry_in_the_view() -> None:
    server, caller = Server(), reader('node_prefix ""', 'service "web"')
    server.do(registration("a", service=service("web", "id"), checks=(check("deleted"), check("hidden", service_id="id"))))
    server.do(registration("b", checks=tuple(check(f"c{number}") for number in range(MAX_PART_ENTRIES))))
    subscriptions = Subscriptions(itertools.count(1), max_topics=4, idle_s=600.0)
    subscriptions.open("cluster")
    checks = subscriptions.get_or_add(ANY_CHECKS, 0.0)
    server.watch(checks.number, ANY_CHECKS, caller)
    first = server.session.turn()
    server.do(Deregistration("a", check_id="deleted"))
    server.do(registration("a", service=service("db", "id")))
    for send in (*first, *server.drain()):
        entries = tuple(map(entry_from_proto, TopicDelta.FromString(send.part.entries).entries))
        subscriptions.snapshot(SnapshotPart(checks.number, send.part.index, entries, send.part.more, send.visible_set))
    assert {entry.key for entry in checks.view.entries()} == set(server.truth(ANY_CHECKS, caller))
