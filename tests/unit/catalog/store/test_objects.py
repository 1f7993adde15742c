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
from rostra.v1.keys_pb2 import HISTORY_VERB_ENABLE

from ..core.acl_state import book as book
from ..helpers import ID_1, alive, check, load, op, registration, save, service, session

pytestmark = pytest.mark.ci

RECORDS = 300


def tracked_objects(root):
    """How many tracked objects the root holds. The collector untracks one level of nested tuples in each run."""
    for _ in range(3):
        gc.collect()
    seen, found = {id(root)}, [root]
    for each in found:
        if type(each).__name__ not in ("type", "module", "function", "EnumType", "StructMeta", "ABCMeta"):
            new = {id(held): held for held in gc.get_referents(each) if id(held) not in seen}
            seen.update(new)
            found += new.values()
    return sum(map(gc.is_tracked, found))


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


HAS_DICT = pytest.mark.xfail(sys.version_info >= (3, 14), reason="since Python 3.14, the collector tracks every dict", strict=True)


@pytest.mark.parametrize(
    "commands",
    [node, instance, key_with_history, token, *(pytest.param(each, marks=HAS_DICT) for each in (failed_instance, session_with_lock))],
)
def test_a_record_adds_no_object_for_the_collector(book, commands):
    empty = tracked_objects(book.state)
    for number in range(RECORDS):
        for command in commands(number):
            book.ok(command_from_proto(command_to_proto(command)))
    loaded = load(save(book.state))
    assert tracked_objects(book.state) - empty < RECORDS / 10
    assert tracked_objects(loaded) - empty < RECORDS / 10
