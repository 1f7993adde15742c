"""Nodes with thousands of checks, and transactions that read more than fits into a message."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rostra.catalog.serving.key_reads import read_transaction, read_transaction_in_parts
from rostra.catalog.store import effects
from rostra.catalog.store.effects import FailingChecks
from rostra.catalog.store.health_summary import State
from rostra.catalog.store.undo import Journal
from rostra.common.model.catalog import HealthStatus, Node
from rostra.common.model.keys import CatalogVerb, NodeOperation, Transaction
from rostra.common.model.topics import Topic, TopicKind
from rostra.errors import BadRequest

from ..conftest import World
from ..helpers import Book, check, op, service


def test_the_work_for_a_node_grows_with_its_checks_and_not_faster(monkeypatch: pytest.MonkeyPatch) -> None:
    work, touch = 0, Journal.touch

    def counting_max(*values):
        nonlocal work
        values = list(values[0]) if len(values) == 1 else values
        work += len(values)
        return max(values)

    def counting_touch(*arguments) -> None:
        nonlocal work
        work += 1
        touch(*arguments)

    monkeypatch.setattr(effects, "max", counting_max, raising=False)
    monkeypatch.setattr(Journal, "touch", counting_touch)
    book = Book()
    for number in range(100):
        book.register("a", service=service(f"s{number}"))
    checks = tuple(check(f"c{number}", HealthStatus.CRITICAL) for number in range(1000))
    assert Topic(TopicKind.SERVICE, "s7") in book.register("a", checks=checks).touched
    assert Topic(TopicKind.SERVICE, "s7") in book.register("a", checks=(check("c1"),)).touched
    book.deregister("a")
    assert work < 20 * len(checks)


@pytest.mark.small_tables
@given(st.lists(st.tuples(st.sampled_from(["", "web"]), st.sampled_from("abc"), st.sampled_from([0, 1, 2]))))
def test_the_worst_state_is_that_of_the_worst_check(changes: list[tuple[str, str, int]]) -> None:
    passing, faults = int(State.PASSING), FailingChecks()
    states: dict[str, dict[str, int]] = {"": {}, "web": {}}
    for owner, check_id, worse in changes:
        before = max([passing, *states[owner].values()])
        old, new = states[owner].get(check_id, passing), passing + worse
        states[owner][check_id] = new
        if old != new:
            assert faults.change(("a", owner), old, new) == (before, max(states[owner].values()))
        assert faults.of_instance(("a", "web")) == max([*states[""].values(), *states["web"].values()])
        assert {owner for _, owner in faults.owners()} == {each for each in states if set(states[each].values()) - {passing}}


def test_the_parts_of_a_transaction_are_its_result_at_the_time_of_the_call() -> None:
    book = Book()
    book.register("a")
    for number in range(600):
        book.ok(op("set", b"t/%d" % number, b"old"))
    node = NodeOperation(CatalogVerb.GET, Node("a", ""))
    reads = Transaction((op("get", b"t/1"), op("get-tree", b"t/"), node, op("check-not-exists", b"x"), op("get-tree", b"t/5")))
    whole, parts = read_transaction(book.state, reads), read_transaction_in_parts(book.state, reads)
    book.ok(op("set", b"t/599", b"new"))
    book.ok(op("delete-tree", b"t/1"))
    assert tuple(record for part in parts for record in part.results) == whole.results
    failing = Transaction((op("get-tree", b"t/"), op("get", b"x"), op("get", b"y")))
    assert list(read_transaction_in_parts(book.state, failing)) == [read_transaction(book.state, failing)]


@pytest.mark.ci
async def test_a_transaction_is_streamed_only_if_it_reads(world: World) -> None:
    for number in range(12):
        await world.keys.write(op("set", b"t/%d" % number, bytes(500_000)))
    tree, nothing = Transaction((op("get-tree", b"t/"),)), Transaction((op("get-tree", b"none"),))
    assert sum([len(record.value) async for part in world.keys.read(tree) for record in part.results]) == 6_000_000
    assert [part.results async for part in world.keys.read(nothing)] == [()]
    with pytest.raises(BadRequest, match="must use Transact"):
        await anext(world.keys.read(Transaction((op("get-tree", b"t/"), op("delete", b"t/1")))))
