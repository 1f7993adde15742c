"""The garbage collector stops the process for each object that it tracks, so the state has none for a record."""

import gc
import sys
import uuid

import pytest

from rostra.common.model.access import Link, NodeIdentity, SetAccess, Token
from rostra.common.model.catalog import CheckDefinition, CoordinateUpdate, HealthStatus
from rostra.common.model.commands import command_from_proto, command_to_proto
from rostra.common.model.coordinates import Coordinate
from rostra.common.model.key_history import HistoryChange
from rostra.common.model.virtual_nodes import VIRTUAL_META
from rostra.v1.keys_pb2 import HISTORY_VERB_ENABLE

from ..core.acl_state import book as book
from ..helpers import ID_1, Book, alive, check, load, op, registration, save, service, session

pytestmark = pytest.mark.ci

RECORDS = 1000


def tracked_objects():
    """Returns the number of tracked objects. The collector untracks one level of nested tuples in each run."""
    for _ in range(3):
        gc.collect()
    return len(gc.get_objects())


def identifier(number):
    return str(uuid.UUID(int=number + 100))


def node(number):
    yield registration(f"n{number}", node_id=identifier(number), meta={"rack": "1"}, checks=alive())
    yield CoordinateUpdate(f"n{number}", Coordinate())


def instance(number, status=HealthStatus.PASSING):
    definition = CheckDefinition(http="http://127.0.0.1/", header={"a": ("b",)}, interval_s=10)
    checks = (check(f"c{number}", status, service_id=f"i{number}", definition=definition),)
    yield registration(
        f"n{number // 10}", service=service(f"s{number // 3}", f"i{number}", tags=("a", "b"), meta={"v": "1"}), checks=checks
    )


def failed_instance(number):
    yield from instance(number, HealthStatus.CRITICAL)


def virtual_instance(number):
    checks = (check("ttl", service_id="i", definition=CheckDefinition(ttl_s=10)),)
    yield registration(f"n{number}", meta=dict(VIRTUAL_META), service=service("s", "i"), checks=checks)


def key_with_history(number):
    yield HistoryChange(HISTORY_VERB_ENABLE, b"k", 5)
    yield op("set", b"k%d" % number, b"1")
    yield op("set", b"k%d" % number, b"2")


def session_with_lock(number):
    yield from node(number)
    yield session(identifier(number), f"n{number}", node_checks=("serfHealth",))
    yield op("lock", b"k%d" % number, session=identifier(number))


def token(number):
    identities = (NodeIdentity(f"n{number}", "dc1"),)
    yield SetAccess(Token(identifier(number), identifier(number + RECORDS), policies=(Link(ID_1),), node_identities=identities), True)


@pytest.mark.parametrize("commands", [node, instance, failed_instance, virtual_instance, key_with_history, session_with_lock, token])
def test_a_record_adds_no_object_for_the_collector(book, commands):
    empty = tracked_objects()
    for number in range(RECORDS):
        for command in commands(number):
            book.ok(command_from_proto(command_to_proto(command)))
    applied = tracked_objects()
    assert applied - empty < RECORDS / 3
    loaded = load(save(book.state))
    assert tracked_objects() - applied < RECORDS / 3
    assert loaded.log_index == book.state.log_index


def test_the_collector_does_not_visit_the_records_of_a_table(book):
    book.register("a")
    assert not any(gc.is_tracked(each) for each in gc.get_referrers(book.node("a")) if isinstance(each, dict) and "a" in each)


def test_the_records_of_a_replaced_state_are_freed():
    """An untracked dictionary in a reference cycle would keep its records forever."""
    book = Book()
    for commands in (node, failed_instance, session_with_lock):
        for command in commands(0):
            book.ok(command)
    records = [book.node("n0"), book.service("n0", "i0"), book.check("n0", "c0"), book.state.store.sessions.get(identifier(0))]
    del book, command
    gc.collect()
    assert [sys.getrefcount(records[at]) for at in range(4)] == [2] * 4
