"""The life of topics on Watch streams, without a stream."""

import itertools
from collections.abc import Callable
from types import SimpleNamespace

import pytest

from rostra.common.model.catalog import ServiceSummary
from rostra.common.model.consistency import Consistency
from rostra.common.model.log_position import LogPosition, Relation
from rostra.common.model.topics import NODES, SERVICES, Entry, Topic, TopicKind, key_topic
from rostra.common.role_clients.messages import Delta, Ended, KeptNotice, Resumed, SnapshotPart, Subscribe, Unsubscribe
from rostra.errors import NoLeader, NotReady, Resync
from rostra.views.barriers import Barrier
from rostra.views.subscriptions.confirmations import MAX_IN_FLIGHT
from rostra.views.subscriptions.response_cache import MAX_MISSING
from rostra.views.subscriptions.subscription import Pins, TopicSubscription
from rostra.views.subscriptions.table import Subscriptions

WEB = Topic(TopicKind.SERVICE, "web")
API = Topic(TopicKind.SERVICE, "api")
CLUSTER = "0c6a3b1e-0000-4000-8000-000000000001"
OTHER_CLUSTER = "0c6a3b1e-0000-4000-8000-000000000002"


class Line:
    """The positions of events, for which tests need barriers too."""

    def __init__(self) -> None:
        self._positions = itertools.count(1)

    def __iter__(self) -> Line:
        return self

    def __next__(self) -> int:
        return next(self._positions)


@pytest.fixture
def line() -> Line:
    return Line()


@pytest.fixture
def subscriptions(line: Line) -> Subscriptions:
    return Subscriptions(line, max_topics=4, idle_s=600.0)


def entry(key: str, index: int) -> Entry:
    return Entry(key, index, ServiceSummary(key, (), 1))


def sent(subscriptions: Subscriptions) -> list[Subscribe | Unsubscribe]:
    return list(iter(subscriptions.take, None))


def make_live(subscriptions: Subscriptions, subscription: TopicSubscription, index: int = 10) -> None:
    assert subscriptions.snapshot(SnapshotPart(subscription.number, index, ())) is subscription


def barrier(sent_at: int, reached_at: int) -> Barrier:
    return Barrier(Consistency.DEFAULT, 1, sent_at, reached_at)


def nodes_of(subscriptions: Subscriptions) -> TopicSubscription:
    return subscriptions.get_or_add(NODES, 0.0)


def test_nothing_is_subscribed_that_nobody_reads(subscriptions: Subscriptions) -> None:
    subscriptions.open(CLUSTER)
    assert sent(subscriptions) == []
    assert subscriptions.lists_live


def test_whatever_changes_what_is_in_the_views_is_counted(subscriptions: Subscriptions) -> None:
    """What was made from views is given again unlooked-at while the count stays: nothing may slip by."""

    def counts(number: int) -> bool:
        return subscriptions.changes > number

    before = subscriptions.changes
    web = subscriptions.get_or_add(WEB, 0.0)
    assert counts(before), "a view came"
    subscriptions.open(CLUSTER)
    before = subscriptions.changes
    make_live(subscriptions, web)
    assert counts(before), "a snapshot"
    before = subscriptions.changes
    subscriptions.delta(Delta(web.number, 11, (entry("a", 11),)))
    assert counts(before), "a delta"
    before = subscriptions.changes
    assert subscriptions.get_or_add(WEB, 1.0) is web
    assert subscriptions.changes == before, "being used changes nothing"
    subscriptions.sweep(700.0)
    assert counts(before), "a view was let go"
    api = subscriptions.get_or_add(API, 700.0)
    before = subscriptions.changes
    subscriptions.ended(Ended(api.number, NotReady("gone")))
    assert counts(before), "a view was ended"


def test_a_topic_is_live_after_the_last_part_of_its_snapshot(subscriptions: Subscriptions) -> None:
    subscriptions.open(CLUSTER)
    web = subscriptions.get_or_add(WEB, 0.0)
    assert subscriptions.snapshot(SnapshotPart(web.number, 10, (entry("a", 9),), more=True)) is None
    assert not web.loaded
    assert subscriptions.snapshot(SnapshotPart(web.number, 10, (entry("b", 10),))) is web
    assert [one.key for one in web.view.entries()] == ["a", "b"]
    assert (web.view.index, web.view.history) == (10, subscriptions.history.name)


def test_on_the_next_stream_a_topic_is_resumed_where_it_was(subscriptions: Subscriptions) -> None:
    subscriptions.open(CLUSTER)
    make_live(subscriptions, nodes_of(subscriptions), 7)
    subscriptions.close()
    assert nodes_of(subscriptions).live_seq is None
    subscriptions.open(CLUSTER)
    nodes = nodes_of(subscriptions)
    assert Subscribe(nodes.number, NODES, 7, CLUSTER) in sent(subscriptions)
    assert subscriptions.resumed(Resumed(nodes.number, 7)) is nodes


def test_a_resumed_topic_is_live_only_when_its_deltas_have_come(subscriptions: Subscriptions) -> None:
    subscriptions.open(CLUSTER)
    make_live(subscriptions, nodes_of(subscriptions), 7)
    subscriptions.close()
    subscriptions.open(CLUSTER)
    nodes = nodes_of(subscriptions)
    assert subscriptions.resumed(Resumed(nodes.number, 9)) is None
    assert subscriptions.delta(Delta(nodes.number, 8, ())) is None
    assert subscriptions.delta(Delta(nodes.number, 9, ())) is nodes


def test_another_cluster_is_never_resumed_and_replaces_the_view(subscriptions: Subscriptions) -> None:
    subscriptions.open(CLUSTER)
    make_live(subscriptions, nodes_of(subscriptions), 70)
    subscriptions.close()
    sent(subscriptions)
    subscriptions.open(OTHER_CLUSTER)
    assert Subscribe(nodes_of(subscriptions).number, NODES) in sent(subscriptions)
    make_live(subscriptions, nodes_of(subscriptions), 3)
    assert (nodes_of(subscriptions).view.history, nodes_of(subscriptions).view.index) == (subscriptions.history.name, 3)


def test_a_view_does_not_go_back_to_the_snapshot_of_a_catalog_that_lags(subscriptions: Subscriptions) -> None:
    subscriptions.open(CLUSTER)
    subscriptions.snapshot(SnapshotPart(nodes_of(subscriptions).number, 70, (entry("a", 70),)))
    subscriptions.close()
    subscriptions.open(CLUSTER)
    assert subscriptions.snapshot(SnapshotPart(nodes_of(subscriptions).number, 60, ())) is nodes_of(subscriptions)
    assert (nodes_of(subscriptions).view.index, len(nodes_of(subscriptions).view)) == (70, 1)


def test_deltas_that_cannot_be_are_a_broken_stream(subscriptions: Subscriptions) -> None:
    subscriptions.open(CLUSTER)
    nodes = nodes_of(subscriptions)
    with pytest.raises(Resync):
        subscriptions.delta(Delta(nodes.number, 5, ()))
    with pytest.raises(Resync):
        subscriptions.resumed(Resumed(nodes.number, 5))
    subscriptions.snapshot(SnapshotPart(nodes.number, 5, (), more=True))
    with pytest.raises(Resync):
        subscriptions.delta(Delta(nodes.number, 6, ()))


def test_a_barrier_covers_a_topic_that_was_live_before_it_was_sent(subscriptions: Subscriptions, line: Line) -> None:
    subscriptions.open(CLUSTER)
    make_live(subscriptions, nodes_of(subscriptions))
    assert subscriptions.covers(barrier(next(line), next(line)), nodes_of(subscriptions))


def test_a_barrier_does_not_cover_a_topic_whose_snapshot_was_under_way(subscriptions: Subscriptions, line: Line) -> None:
    subscriptions.open(CLUSTER)
    sent_at = next(line)
    make_live(subscriptions, nodes_of(subscriptions))
    assert not subscriptions.covers(barrier(sent_at, next(line)), nodes_of(subscriptions))


def test_a_barrier_covers_a_topic_that_was_subscribed_after_it_was_reached(subscriptions: Subscriptions, line: Line) -> None:
    subscriptions.open(CLUSTER)
    reached = barrier(next(line), next(line))
    web = subscriptions.get_or_add(WEB, 0.0)
    assert not subscriptions.covers(reached, web), "not before it is live"
    make_live(subscriptions, web)
    assert subscriptions.covers(reached, web)


def test_a_barrier_of_another_stream_covers_nothing(subscriptions: Subscriptions, line: Line) -> None:
    subscriptions.open(CLUSTER)
    make_live(subscriptions, nodes_of(subscriptions))
    reached = barrier(next(line), next(line))
    subscriptions.close()
    assert not subscriptions.covers(reached, nodes_of(subscriptions))
    subscriptions.open(CLUSTER)
    make_live(subscriptions, nodes_of(subscriptions))
    assert not subscriptions.covers(reached, nodes_of(subscriptions)), "this stream's server may lag behind the other's"


def test_the_least_recently_used_topic_gives_way(subscriptions: Subscriptions) -> None:
    subscriptions.open(CLUSTER)
    numbers = [subscriptions.get_or_add(Topic(TopicKind.SERVICE, name), now).number for now, name in enumerate("abcda")]
    sent(subscriptions)
    subscriptions.get_or_add(WEB, 5.0)
    assert sent(subscriptions)[0] == Unsubscribe(numbers[1])
    assert len(subscriptions) == 4


@pytest.mark.parametrize("pins", [0, 1])
def test_no_number_of_keys_displaces_a_service(subscriptions: Subscriptions, pins: int) -> None:
    web = subscriptions.get_or_add(WEB, 0.0)
    for number in range(50):
        subscriptions.get_or_add(key_topic(b"%d" % number), 1.0).pins = pins
    subscriptions.get_or_add(API, 2.0)
    assert subscriptions.get(WEB, 2.0) is web
    assert len(subscriptions) == 52 if pins else len(subscriptions) <= 6


def test_an_idle_topic_is_let_go_also_a_list(subscriptions: Subscriptions) -> None:
    subscriptions.open(CLUSTER)
    subscriptions.get_or_add(SERVICES, 0.0)
    subscriptions.get_or_add(API, 500.0)
    subscriptions.sweep(600.0)
    assert len(subscriptions) == 1
    subscriptions.sweep(10_000.0)
    assert len(subscriptions) == 0


def answer(subscriptions: Subscriptions, topic: Topic, *keys: str, now: float = 0.0) -> bool:
    """Asks, and lets the server answer. Returns whether it was a one-shot read."""
    subscriptions.request_once(topic, now)
    request = sent(subscriptions)[-1]
    assert isinstance(request, Subscribe)
    subscriptions.snapshot(SnapshotPart(request.subscription, 10, tuple(entry(key, 10) for key in keys), once=request.once))
    return request.once


def test_kept_answers_are_bounded_in_bytes_and_random_names_displace_none(line: Line) -> None:
    subscriptions = Subscriptions(line, max_topics=4, idle_s=600.0, cache_bytes=20_000)
    subscriptions.open(CLUSTER)
    topics = [Topic(TopicKind.SERVICE, f"s{number}") for number in range(MAX_MISSING + 30)]
    for topic in topics[:20]:
        answer(subscriptions, topic, "a")
    for topic in topics[20:]:
        answer(subscriptions, topic)
    kept = [subscriptions.get_cached(topic) is not None for topic in topics]
    assert (any(kept[:11]), all(kept[15:20])) == (False, True)
    assert kept[20:] == [False] * 10 + [True] * MAX_MISSING
    assert len(subscriptions) == 0


@pytest.mark.ci
def test_random_names_that_are_asked_again_and_again_become_few_subscriptions(subscriptions: Subscriptions) -> None:
    subscriptions.open(CLUSTER)
    asked = [answer(subscriptions, Topic(TopicKind.SERVICE, f"s{number}")) for number in range(MAX_MISSING + 30) for _ in range(3)]
    assert asked.count(False) == MAX_MISSING


def test_only_a_one_shot_read_that_is_not_sent_yet_is_shared(subscriptions: Subscriptions) -> None:
    subscriptions.open(CLUSTER)
    web = subscriptions.request_once(WEB, 0.0)
    subscriptions.request_once(WEB, 0.0)
    (first,) = sent(subscriptions)
    since = subscriptions.next_sequence_number()
    subscriptions.request_once(WEB, 0.0)
    assert subscriptions.snapshot(SnapshotPart(first.subscription, 10, (), once=True)) is None
    assert subscriptions.snapshot(SnapshotPart(sent(subscriptions)[-1].subscription, 10, (), once=True)) is web
    assert web.response_seq > since


def test_an_answer_counts_until_its_server_stops_tracking_it_and_is_then_resumed(subscriptions: Subscriptions) -> None:
    subscriptions.open(CLUSTER)
    answer(subscriptions, WEB, "a")
    subscriptions.confirmations.heard_at = 500.0
    subscriptions.on_cache_notice(KeptNotice(subscriptions.get_cached(WEB).mark))
    assert subscriptions.get_cached(WEB) is None
    web = subscriptions.request_once(WEB, 500.0)
    assert subscriptions.get_cached(WEB) is None, "a one-shot read without a response does not renew it"
    subscriptions.resumed(Resumed(sent(subscriptions)[-1].subscription, 10, once=True))
    assert subscriptions.get_cached(WEB) is web


def move(subscriptions: Subscriptions, relation: Relation = Relation.SAME) -> None:
    """Opens a stream to another server, which confirms every cached response that it is asked about."""
    subscriptions.close()
    subscriptions.open(CLUSTER, relation)
    for request in subscriptions.confirmations.take(subscriptions.history.name):
        subscriptions.on_cache_notice(KeptNotice(request.mark, is_confirmed=True))


def ask_a_server_that_lags(subscriptions: Subscriptions, topic: Topic = WEB) -> TopicSubscription:
    """Opens a stream to a server that has not reached index 50, and sends a one-shot read at time 100."""
    subscriptions.history.reached(LogPosition(50, 1))
    move(subscriptions, Relation.AHEAD)
    asked = subscriptions.request_once(topic, 100.0)
    assert len(sent(subscriptions)) == 1
    return asked


def one_shot_reads(subscriptions: Subscriptions) -> list[Topic]:
    return [request.topic for request in sent(subscriptions) if isinstance(request, Subscribe) and request.once]


@pytest.mark.parametrize(
    ("index", "keys", "wanted", "kept_at"), [(11, "b", "b", 100.0), (10, "a", "a", 100.0), (9, "b", "a", 0.0), (9, "", "a", 0.0)]
)
def test_the_answer_of_a_server_that_lags_is_kept_unless_the_one_that_is_here_is_newer(
    subscriptions: Subscriptions, index: int, keys: str, wanted: str, kept_at: float
) -> None:
    subscriptions.open(CLUSTER)
    answer(subscriptions, WEB, "a")
    since, web = subscriptions.next_sequence_number(), ask_a_server_that_lags(subscriptions)
    assert subscriptions.snapshot(SnapshotPart(web.number, index, tuple(entry(key, index) for key in keys), once=True)) is web
    assert subscriptions.get_cached(WEB) is web
    assert ([each.key for each in web.view.entries()], web.cached_at) == ([wanted], kept_at)
    assert web.response_seq < since, "it is not fresh"


DENIALS: dict[str, Callable[[Subscriptions, int], TopicSubscription | None]] = {
    "empty": lambda table, number: table.snapshot(SnapshotPart(number, 11, (), visible_set="shop", once=True)),
    "empty subscription": lambda table, number: table.snapshot(SnapshotPart(number, 11, (), visible_set="shop")),
    "other permissions": lambda table, number: table.snapshot(SnapshotPart(number, 11, (entry("b", 11),), visible_set="more", once=True)),
    "unknown token": lambda table, number: table.ended(Ended(number, NoLeader())),
}


@pytest.mark.parametrize("visible_set", ["", "shop"], ids=["anonymous", "token"])
@pytest.mark.parametrize("denial", DENIALS)
def test_after_a_denial_of_a_server_that_lags_the_one_shot_read_waits_until_it_has_caught_up(
    subscriptions: Subscriptions, denial: str, visible_set: str
) -> None:
    topic = Topic(TopicKind.SERVICE, "web", visible_set)
    subscriptions.open(CLUSTER)
    subscriptions.request_once(topic, 0.0)
    subscriptions.snapshot(SnapshotPart(sent(subscriptions)[-1].subscription, 10, (entry("a", 10),), visible_set="shop", once=True))
    web = ask_a_server_that_lags(subscriptions, topic)
    assert DENIALS[denial](subscriptions, web.number) is None
    assert (one_shot_reads(subscriptions), web.loaded, list(subscriptions.dropped)) == ([], False, [])
    assert subscriptions.get_cached(topic) is web
    assert [each.key for each in web.view.entries()] == ([] if denial == "empty" else ["a"]), "a removed instance does not return"
    subscriptions.history.reached(LogPosition(50, 1))
    assert one_shot_reads(subscriptions) == [topic]
    assert subscriptions.snapshot(SnapshotPart(web.number, 11, (), visible_set="shop", once=True)) is web


def test_a_server_that_has_caught_up_since_a_one_shot_read_is_asked_again(subscriptions: Subscriptions) -> None:
    """It may have made the response before that."""
    subscriptions.open(CLUSTER)
    web = ask_a_server_that_lags(subscriptions)
    subscriptions.history.reached(LogPosition(50, 1))
    assert subscriptions.snapshot(SnapshotPart(web.number, 10, (entry("a", 10),), once=True)) is None
    assert one_shot_reads(subscriptions) == [WEB]


def test_a_large_service_is_subscribed_at_a_server_that_lags(subscriptions: Subscriptions) -> None:
    subscriptions.open(CLUSTER)
    web = ask_a_server_that_lags(subscriptions)
    assert subscriptions.snapshot(SnapshotPart(web.number, 10, (entry("a", 10),))) is web
    assert subscriptions.snapshot(SnapshotPart(web.number, 11, ())) is web
    assert (web.loaded, len(web.view), sent(subscriptions)) == (True, 0, [])


@pytest.mark.parametrize("relations", [(Relation.OTHER,), (Relation.UNKNOWN, Relation.AHEAD)])
def test_nothing_is_kept_of_another_log(subscriptions: Subscriptions, relations: tuple[Relation, ...]) -> None:
    subscriptions.open(CLUSTER)
    answer(subscriptions, WEB, "a")
    for relation in relations:
        move(subscriptions, relation)
    assert subscriptions.get_cached(WEB) is None
    subscriptions.request_once(WEB, 0.0)
    assert sent(subscriptions)[-1].resume_index == 0


def test_what_is_under_way_for_a_topic_that_was_let_go_is_passed_over(subscriptions: Subscriptions) -> None:
    subscriptions.open(CLUSTER)
    number = subscriptions.get_or_add(WEB, 0.0).number
    subscriptions.sweep(10_000.0)
    assert subscriptions.snapshot(SnapshotPart(number, 5, ())) is None
    assert subscriptions.delta(Delta(number, 6, ())) is None


def test_a_subscription_that_the_server_ended_is_made_anew_when_wanted_again(subscriptions: Subscriptions) -> None:
    subscriptions.open(CLUSTER)
    web = subscriptions.get_or_add(WEB, 0.0)
    assert subscriptions.ended(Ended(web.number, NotReady("no"))) is web
    assert subscriptions.get_or_add(WEB, 0.0) is not web


def test_a_topic_that_was_subscribed_while_no_token_was_known_is_subscribed_again_for_a_new_reader(subscriptions: Subscriptions) -> None:
    """After all permissions were forgotten, the topics of a token are on the next stream before the token is."""
    web = subscriptions.get_or_add(Topic(TopicKind.SERVICE, "web", "shop"), 0.0)
    subscriptions.open(CLUSTER)
    first = sent(subscriptions)[-1]
    subscriptions.token_of = lambda topic, refused: "" if "secret" in refused else "secret"
    assert subscriptions.snapshot(SnapshotPart(web.number, 10, (), visible_set="anonymous")) is None
    ended, again = sent(subscriptions)
    assert (first.token, ended, again.token) == ("", Unsubscribe(first.subscription), "secret")
    assert (web.loaded, list(subscriptions.dropped)) == (False, [])
    assert subscriptions.snapshot(SnapshotPart(web.number, 10, (), visible_set="less")) is None
    assert list(subscriptions.dropped) == [web]


@pytest.mark.parametrize("example_index", [None, 11])
def test_a_snapshot_like_a_view_that_is_gone_or_ahead_is_asked_for_again(example_index: int | None) -> None:
    subscriptions = Subscriptions(itertools.count(1), max_topics=8, idle_s=60.0)
    subscriptions.open("cluster")
    example, other = (subscriptions.get_or_add(Topic(TopicKind.NODES, "", name), 0.0) for name in "ab")
    number = example.number
    subscriptions.snapshot(SnapshotPart(number, example_index or 10, (), visible_set="a"))
    if example_index is None:
        other.pins += 1
        subscriptions.sweep(60.0)
    assert subscriptions.snapshot(SnapshotPart(other.number, 10, (), visible_set="b", like=number)) is None
    *_, request = iter(subscriptions.take, None)
    assert isinstance(request, Subscribe)
    assert (request.topic, request.may_share, other.loaded) == (other.topic, False, False)


def test_a_server_that_lags_does_not_bring_back_an_answer_that_is_known_to_have_changed(subscriptions: Subscriptions) -> None:
    subscriptions.open(CLUSTER)
    answer(subscriptions, WEB, "a")
    subscriptions.on_cache_notice(KeptNotice(subscriptions.get_cached(WEB).mark, changed_index=20))
    web = ask_a_server_that_lags(subscriptions)
    subscriptions.resumed(Resumed(web.number, 10, once=True))
    assert subscriptions.get_cached(WEB) is None


def test_a_name_that_is_read_faster_than_it_is_answered_is_subscribed_despite_random_names(
    subscriptions: Subscriptions, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("rostra.views.subscriptions.table.MAX_MISSING", 0)
    subscriptions.open(CLUSTER)
    replaced = []
    for _ in range(20):
        subscriptions.request_once(WEB, 0.0).pins += 1
        replaced = sent(subscriptions)
    assert replaced == [], "each read would discard the answer for all earlier ones"


def test_an_answer_of_a_former_cluster_does_not_serve_while_it_is_asked_again(subscriptions: Subscriptions) -> None:
    subscriptions.open(CLUSTER)
    answer(subscriptions, WEB, "a")
    subscriptions.close()
    assert subscriptions.request_once(WEB, 0.0) is subscriptions.get_cached(WEB)
    subscriptions.open(OTHER_CLUSTER)
    assert subscriptions.get_cached(WEB) is None


def test_after_a_move_an_answer_serves_once_the_new_server_has_confirmed_it(subscriptions: Subscriptions) -> None:
    subscriptions.open(CLUSTER)
    answer(subscriptions, WEB, "a")
    subscriptions.close()
    assert subscriptions.get_cached(WEB) is not None
    subscriptions.open(CLUSTER)
    assert subscriptions.get_cached(WEB) is None
    move(subscriptions)
    assert subscriptions.get_cached(WEB) is not None


def test_confirmations_that_a_lost_server_owes_are_requested_from_the_next(subscriptions: Subscriptions) -> None:
    subscriptions.open(CLUSTER)
    for number in range(MAX_IN_FLIGHT):
        answer(subscriptions, Topic(TopicKind.SERVICE, f"s{number}"), "a")
    for _ in range(2):
        subscriptions.close()
        subscriptions.open(CLUSTER)
        assert len(subscriptions.confirmations.take(subscriptions.history.name)) == MAX_IN_FLIGHT


def test_a_key_that_is_released_before_its_turn_is_never_subscribed(subscriptions: Subscriptions) -> None:
    subscriptions.open(CLUSTER)
    subscriptions.get_or_add(key_topic(b"a"), 0.0)
    subscriptions.sweep(700.0)
    assert sent(subscriptions) == []


@pytest.mark.parametrize("gives_up", [False, True])
def test_a_topic_stays_until_its_last_reader_has_left(subscriptions: Subscriptions, *, gives_up: bool) -> None:
    subscriptions.open(CLUSTER)
    with Pins() as first:
        web = first.add(subscriptions.get_or_add(WEB, 0.0))
        with Pins() as second:
            second.add(web)
            if gives_up:
                second.remove(web)
        subscriptions.sweep(700.0)
        assert subscriptions.holds(web)
    subscriptions.sweep(700.0)
    assert not subscriptions.holds(web)


def test_the_entries_of_snapshots_and_deltas_are_translated(subscriptions: Subscriptions) -> None:
    subscriptions.translate = lambda each: entry(each.key.upper(), 10)
    subscriptions.open(CLUSTER)
    web = subscriptions.get_or_add(WEB, 0.0)
    subscriptions.snapshot(SnapshotPart(web.number, 10, (entry("a", 10),)))
    subscriptions.delta(Delta(web.number, 11, (entry("b", 11),)))
    assert [each.key for each in web.view.entries()] == ["A", "B"]


def test_direct_reads_follow_the_catalog_and_record_its_position_for_the_next_server(subscriptions: Subscriptions) -> None:
    in_process = SimpleNamespace(
        version=lambda _: (in_process.position.index,),
        read=lambda *_: SnapshotPart(0, in_process.position.index, (entry("a", in_process.position.index),)),
    )
    subscriptions.open(CLUSTER)
    for index in (10, 10, 11, 11):
        in_process.position = LogPosition(index, 500)
        assert subscriptions.read_in_process(WEB, in_process, 0.0).get("a") == entry("a", index)
        assert subscriptions.history.position == in_process.position
