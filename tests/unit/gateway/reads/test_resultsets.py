"""The index of a response: for one read an index names one answer, and whoever holds the response sleeps."""

import random
import weakref

import pytest

from rostra.common.model.catalog import Node
from rostra.common.model.consistency import Contact
from rostra.common.model.topics import NODES, Entry
from rostra.gateway.reads.resultsets import EncodedResponse, ResultSet, ResultSets
from rostra.views.view import View


def node(name: str, index: int) -> Entry:
    return Entry(name, index, Node(name, "127.0.0.1", modify_index=index))


def rendered(views: tuple[View, ...]) -> bytes:
    """What the reads under test see: the nodes whose name begins with "a"."""
    return b",".join(f"{entry.key}@{entry.index}".encode() for entry in views[0].entries() if entry.key.startswith("a"))


def results_of(view: View) -> ResultSet:
    return ResultSet(rendered)


def view_at(index: int, *entries: Entry) -> View:
    view = View(NODES)
    view.load("cluster", index, entries)
    return view


def test_the_first_answer_takes_the_index_of_its_views() -> None:
    view = view_at(7, node("a", 3))
    assert results_of(view).refresh((view,)).index == 7


def test_an_answer_that_is_older_than_its_views_has_both_indexes() -> None:
    view = view_at(1000)
    results = ResultSet(rendered, earlier_index=lambda views: sum(entry.index for entry in views[0].entries())).refresh((view,))
    view.load("cluster", 1005, [node("a", 21)])
    assert (results.refresh((view,)).index, results.is_due(21)) == (21, False)
    assert (results.is_due(1000), results.index) == (True, 1005), "a client of this log sees no index fall"
    assert [results.is_due(index) for index in (20, 21, 1005)] == [True, False, False]


def test_an_answer_that_stays_the_same_keeps_its_index_whatever_changes_around_it() -> None:
    view = view_at(7, node("a", 3))
    results = results_of(view).refresh((view,))
    for index in range(8, 100):
        view.apply(index, [node("b", index)])
        assert results.refresh((view,)).index == 7
        assert not results.is_due(7)


def test_an_answer_that_changes_takes_the_index_of_the_change() -> None:
    view = view_at(7, node("a", 3))
    results = results_of(view).refresh((view,))
    view.apply(9, [node("ab", 9)])
    assert results.refresh((view,)).index == 9
    assert results.is_due(7)
    assert not results.is_due(9)


def test_an_index_that_was_not_given_out_here_is_answered_at_once_with_one_that_is_not_behind_it() -> None:
    view = view_at(7, node("a", 3))
    results = results_of(view).refresh((view,))
    view.apply(20, [node("b", 20)])
    results.refresh((view,))
    assert results.is_due(15)
    assert results.index == 20
    assert not results.is_due(20)


def test_those_who_already_wait_are_not_woken_by_such_a_stranger() -> None:
    view = view_at(7, node("a", 3))
    results = results_of(view).refresh((view,))
    view.apply(20, [node("b", 20)])
    results.refresh((view,))
    assert results.is_due(15)
    assert not results.is_due(7)


def test_an_index_that_the_views_just_reached_names_their_answer() -> None:
    view = view_at(7, node("a", 3))
    results = results_of(view).refresh((view,))
    assert not results.is_due(12)
    view.apply(12, [node("b", 12)])
    results.refresh((view,))
    assert not results.is_due(12)
    assert results.index == 12


def test_an_index_that_the_views_passed_over_is_answered() -> None:
    view = view_at(7, node("a", 3))
    results = results_of(view).refresh((view,))
    assert not results.is_due(12)
    view.apply(13, [node("b", 13)])
    results.refresh((view,))
    assert results.is_due(12)


def test_another_cluster_starts_over_even_backwards() -> None:
    view = view_at(70, node("a", 3))
    results = results_of(view).refresh((view,))
    other = View(NODES)
    other.load("another cluster", 5, [node("a", 5)])
    assert results.refresh((other,)).index == 5


def test_an_index_is_never_zero() -> None:
    view = View(NODES)
    assert results_of(view).refresh((view,)).index == 1


@pytest.mark.ci
@pytest.mark.parametrize("seed", range(20))
def test_a_client_that_wanders_between_gateways_never_misses_a_change(seed: int) -> None:
    """Against a client's own memory: two gateways see the same history at their own pace, forget at random, and a client that asks one
    or the other with the index it was last given must never be left waiting with another answer than the gateway has."""
    rng = random.Random(seed)
    log: list[tuple[int, Entry]] = []
    for index in range(2, 120):
        name = rng.choice(["a1", "a2", "b1", "b2"])
        log.append((index, Entry(name, index, None) if rng.random() < 0.3 else node(name, index)))
    views = [view_at(1), view_at(1)]
    positions = [0, 0]
    results = [results_of(view).refresh((view,)) for view in views]
    held = (results[0].index, results[0].body)
    for _ in range(400):
        which = rng.randrange(2)
        for _ in range(rng.randrange(3)):
            if positions[which] < len(log):
                index, entry = log[positions[which]]
                views[which].apply(index, [entry])
                positions[which] += 1
        if rng.random() < 0.05:
            results[which] = results_of(views[which])
        if rng.random() < 0.6:
            results[which].refresh((views[which],))
        if rng.random() < 0.5:
            current = results[which].refresh((views[which],))
            if current.is_due(held[0]):
                held = (current.index, current.body)
            elif held[0] <= current.views_index:
                assert held[1] == current.body, f"seed {seed}: left waiting at {held[0]} with another answer"


def test_the_answers_used_longest_ago_are_forgotten_first() -> None:
    sets = ResultSets(limit=2)
    first = sets.get("a", rendered)
    sets.get("b", rendered)
    assert sets.get("a", rendered) is first
    sets.get("c", rendered)
    assert sets.get("a", rendered) is first
    assert len(sets) == 2


def test_an_answer_does_not_go_back_to_views_that_were_let_go() -> None:
    old, new = view_at(7, node("a", 3)), view_at(9, node("a", 9))
    results = results_of(old).refresh((old,))
    assert results.refresh((new,)).body == b"a@9"
    assert results.refresh((old,)).body == b"a@9"
    assert results.index == 9


def as_json(views: tuple[View, ...]) -> bytes:
    return b"[%b]" % b",".join(b'"%b"' % entry.key.encode() for entry in views[0].entries())


def test_no_more_bytes_are_kept_than_that_however_many_answers_there_are() -> None:
    view = view_at(7, *(node(f"a{number:04}", 3) for number in range(100)))
    body = as_json((view,))
    sets = ResultSets(max_bytes=5 * len(body))
    responses = [sets.get(key, as_json).refresh((view,)) for key in range(50)]
    assert sum(each.cached_bytes for each in responses) <= sets.max_bytes
    assert [each.refresh((view,)).body for each in responses] == [body] * 50
    for each in responses:
        each.refresh((view,)).formatted_body(True)
        each.cache_compressed(False, body)
        each.cache_response((False, False, False, 0), EncodedResponse(body, b"", Contact()))
    assert sum(each.cached_bytes for each in responses) <= sets.max_bytes


def test_who_waits_for_an_answer_whose_bytes_were_dropped_sleeps_until_it_changes() -> None:
    view = view_at(7, node("a", 3))
    sets = ResultSets(max_bytes=0)
    held = sets.get("held", rendered).refresh((view,))
    sets.get("other", rendered).refresh((view,))
    assert held.is_body_dropped
    view.apply(9, [node("b", 9)])
    assert not held.refresh((view,)).is_due(7)
    assert (held.body, held.index) == (b"a@3", 7)
    sets.get("other", rendered).refresh((view,))
    assert held.is_body_dropped
    view.apply(10, [node("ab", 10)])
    assert held.refresh((view,)).is_due(7)
    assert (held.body, held.index) == (b"a@3,ab@10", 10)


def test_an_answer_holds_no_view_that_was_let_go() -> None:
    view = view_at(7, node("a", 3))
    results = results_of(view).refresh((view,))
    gone = weakref.ref(view)
    del view
    assert gone() is None
    assert results.body == b"a@3"


def test_after_the_log_was_put_back_a_client_with_an_index_of_the_old_one_gets_a_lower_one() -> None:
    view = view_at(40, node("a", 3), node("ab", 40))
    results = results_of(view).refresh((view,))
    outdated = view.frozen()
    view.load("put back", 20, [node("a", 3)])
    assert (results.refresh((view,)).index, results.body) == (20, b"a@3")
    assert [results.is_due(index) for index in (40, 30, 20, 41)] == [True, True, False, False]
    assert results.refresh((outdated,)).body == b"a@3", "a slow render of the old log changes nothing"


def test_another_answer_at_the_same_index_of_another_log_wakes_the_client() -> None:
    view = view_at(40, node("ab", 40))
    results = results_of(view).refresh((view,))
    view.load("put back", 40, [node("ac", 40)])
    assert results.refresh((view,)).is_due(40)
    assert not results.is_due(results.index)


def test_an_answer_that_the_new_log_has_too_wakes_nobody() -> None:
    view = view_at(7, node("a", 3))
    results = results_of(view).refresh((view,))
    view.load("put back", 20, [node("a", 3), node("b", 20)])
    assert not results.refresh((view,)).is_due(7)


def test_equal_answers_of_different_reads_are_kept_once() -> None:
    sets, view = ResultSets(), view_at(1)
    one, other, different = (sets.get(key, lambda _, key=key: key[:1] * 10_000) for key in (b"a1", b"a2", b"b"))
    for results in (one, other, different):
        results.refresh((view,))
        results.cache_response((False, False, False, 1), EncodedResponse(b"head" + results.body, b"date", Contact()))
    assert one.body is other.body
    assert len({id(response.encoded) for results in (one, other) for response in results.encoded_responses.values()}) == 1
    assert different.body == b"b" * 10_000
