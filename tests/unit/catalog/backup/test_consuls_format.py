"""Consul's format carries all that the catalog stores, and a file from Consul keeps its indexes and lock delays."""

import pytest
from msgspec.structs import replace

from rostra.catalog.store.record_types import RECORDS
from rostra.common.backup.consul_fields import NAMES, _fields
from rostra.common.backup.frames import FRAME_KINDS
from rostra.common.backup.reader import SnapshotReader
from rostra.common.backup.records import ServiceOnNode
from rostra.common.model.access import AuthMethod, Membership, Policy, SetAccess
from rostra.common.model.catalog import SERF_HEALTH, HealthStatus, Locality
from rostra.common.model.commands import encode_command
from rostra.common.model.key_history import HistoryPrefix, PastChange, VersionStamp
from rostra.common.model.keys import KeyValue
from rostra.common.model.links import ClusterLink
from rostra.common.model.topics import key_topic
from rostra.errors import Conflict
from rostra.v1 import command_pb2

from ...common.backup.consul_files import NODE, consuls_file, key, session
from ..helpers import ID_1, ID_2, Book, alive, load, op, save, service
from .every_field import every_field, stored, types_in
from .restoring import file_of, parts_of, restore, without_batches

SECOND = 10**9


def book_at(index: int) -> Book:
    book = Book()
    book.state.applied_index = index
    return book


def indexes(record: KeyValue | None) -> tuple[int, int]:
    assert record is not None
    return record.create_index, record.modify_index


def test_both_formats_bring_back_every_field_of_every_type() -> None:
    source, own, consuls = every_field(), Book(), Book()
    restore(own, file_of(source))
    restore(consuls, file_of(source, in_consuls_format=True))
    anew = {HistoryPrefix: {"complete_from": 1, "complete_from_ns": 1000, "base": 5}}
    expected = [replace(each, create_index=1, modify_index=1, **anew.get(type(each), {})) for each in stored(source)]
    expected = [each for each in expected if not isinstance(each, ClusterLink)]  # another cluster's links are never restored
    assert stored(own.state) == expected
    assert stored(consuls.state) == expected
    consuls.state.autopilot = own.state.autopilot
    assert save(consuls.state) == save(own.state)


def test_consuls_format_has_the_indexes_too() -> None:
    source = every_field()
    records = SnapshotReader().read([file_of(source, in_consuls_format=True)])
    node, coordinate, *others = (each.service if isinstance(each, ServiceOnNode) else each for each in records)
    assert [replace(node, coordinate=coordinate.coordinate), *others] == stored(source)


def test_equal_states_have_equal_bytes() -> None:
    one, other = Book(), Book()
    one.register("a", meta={"x": "1", "y": "2"})
    other.register("a", meta={"y": "2", "x": "1"})
    assert file_of(one.state, in_consuls_format=True) == file_of(other.state, in_consuls_format=True)


def test_each_frame_of_the_state_is_in_backups_or_belongs_to_this_log() -> None:
    of_this_log = {"preamble", "trailer", "topic_index", "result", "staged", "lock_delay", "key_deletion", "secrets", "key_batch"}
    assert set(command_pb2.StateFrame.DESCRIPTOR.fields_by_name) == {*FRAME_KINDS, *of_this_log}
    assert (*(row.frame for row in RECORDS), "autopilot") == FRAME_KINDS


def test_each_field_has_consuls_name_or_is_known_to_be_ours() -> None:
    """A new field that Consul has too needs a row in ``consul_fields.NAMES``. Otherwise it is lost on the way to and from Consul."""
    kinds = types_in(stored(every_field())) - {HistoryPrefix, PastChange, VersionStamp, ClusterLink}  # these are in the file as frames
    assert {f"{kind.__name__}.{field.attribute}" for kind in kinds for field in _fields(kind) if field.is_extra} == {
        "Token.invitation", "Invitation.for_servers", "Invitation.max_uses", "Invitation.uses", "Invitation.policies",
        "Invitation.for_edges", "Token.membership", "Token.account", *(f"Membership.{name}" for name in Membership.__struct_fields__),
        "Check.status_since_ns", "CheckDefinition.h2ping_plaintext", "CheckDefinition.success_before_passing",
        "CheckDefinition.failures_before_critical", "CheckDefinition.failures_before_warning", "Session.owns_node", "Policy.origin",
        "Role.origin", "Token.origin", "Bootstrap.accessor_id", "Bootstrap.create_index", "ServiceQuery.written_empty", "Invitation.link",
        "Token.replaces", "Token.replaced_digests",
    }  # fmt: skip
    assert [name for kind, names in NAMES.items() for name in names if name not in kind.__struct_fields__] == []


@pytest.mark.parametrize("in_consuls_format", [False, True])
def test_a_restore_has_the_level_of_its_records(in_consuls_format: bool) -> None:
    def level() -> int:
        (part,) = parts_of(file_of(book.state, in_consuls_format=in_consuls_format))
        return encode_command(without_batches(part), b"").level

    book = Book()
    book.register("a")
    assert level() == 1
    book.ok(op("set", b"k"))
    assert level() == 2
    book.register("a", service=service(locality=Locality("eu")))
    assert level() == 3
    book = Book()
    book.ok(SetAccess(Policy(ID_1, "a/b"), create=True))
    assert level() == 3
    assert encode_command(parts_of(consuls_file())[0], b"").level == 3


def test_what_exceeds_only_the_limits_of_the_api_survives_later_backups() -> None:
    book, meta = Book(), {"note": "x" * 600}
    restore(book, consuls_file((0, {**NODE, "NodeMeta": meta}), (0, {**NODE, "Service": {"ID": "s", "Service": "s", "Port": 70_000}})))
    for in_consuls_format in (False, True):
        restore(book, file_of(book.state, in_consuls_format=in_consuls_format))
    assert (book.node("n").meta, book.state.store.services_on("n")[0].port) == (meta, 70_000)


def test_json_that_msgpack_cannot_hold_comes_back_as_it_was() -> None:
    source, book, config = Book(), Book(), f'{{"BoundAudiences": {"[" * 600}{10**400}{"]" * 600}, "ClockSkewLeeway": {10**400}}}'
    source.ok(SetAccess(AuthMethod("m", "jwt", config=config)))
    restore(book, file_of(source.state, in_consuls_format=True))
    assert book.state.store.access.auth_methods.get("m").config == config


def test_indexes_are_kept_in_a_log_that_is_above_the_file() -> None:
    data = consuls_file((0, NODE), key("k", 20, 30), key("future", 20, 2000), index=100)
    high, low = book_at(1000), book_at(50)
    restore(high, data)
    restore(low, data)
    assert (indexes(high.key(b"k")), indexes(low.key(b"k"))) == ((20, 30), (51, 51))
    assert indexes(high.key(b"future")) == indexes(high.node("n")) == (1001, 1001), "the node has none, as in Consul 1.7"
    assert [state.topics.of(key_topic(b"k")) for state in (high.state, load(save(high.state)))] == [1001, 1001], "a view never goes back"


def test_a_record_for_which_this_cluster_has_shown_a_higher_index_gets_a_new_one() -> None:
    book = book_at(1000)
    restore(book, consuls_file(*(key(name, 20, 30) for name in ("same", "newer", "older", "other", "written", "deleted"))))
    book.ok(op("set", b"written", b"here"))
    book.ok(op("delete", b"deleted"))
    again = [key("newer", 20, 40), key("older", 20, 25), key("other", 20, 30, Value="2"), key("written", 20, 40), key("deleted", 20, 40)]
    restore(book, consuls_file(key("same", 20, 30), *again))
    assert {name: record.modify_index for name, record in book.state.store.keys.capture()} == {
        b"same": 30, b"newer": 40, b"older": 1004, b"other": 1004, b"written": 1004, b"deleted": 1004,
    }  # fmt: skip


def test_our_own_file_never_keeps_its_indexes() -> None:
    """Clients may have seen later ones in the same log."""
    source, book = Book(), book_at(1000)
    source.ok(op("set", b"k"))
    restore(book, file_of(source.state, in_consuls_format=True))
    assert indexes(book.key(b"k")) == (1001, 1001)


@pytest.mark.parametrize(("node_id", "holder"), [(ID_1, ID_2), (ID_1[:-1] + "9", "")])
def test_a_lock_lasts_if_the_agent_has_consuls_node_id(node_id: str, holder: str) -> None:
    book, node = book_at(1000), {**NODE, "ID": ID_1}
    book.register("n", node_id=node_id, checks=alive())
    serf = {"Node": "n", "CheckID": SERF_HEALTH, "Status": "passing", "CreateIndex": 5, "ModifyIndex": 5}
    coordinates = (6, [{"Node": "n", "Coord": {"Vec": [0.5] * 8}}])
    lock = key("k", 20, 30, Session=ID_2, LockIndex=7)
    restore(book, consuls_file((0, node), (0, {**node, "Check": serf}), coordinates, session(ID_2, NodeChecks=[SERF_HEALTH]), lock))
    assert (book.key(b"k").session, book.key(b"k").lock_index) == (holder, 7)
    assert book.check("n", SERF_HEALTH).status is (HealthStatus.PASSING if holder else HealthStatus.CRITICAL)
    assert book.node("n").coordinate is None, "gossip measures it"


@pytest.mark.ci
@pytest.mark.parametrize(("longest_s", "delay_s"), [(1, 15), (40, 40), (3600, 60)])
def test_free_locks_and_deleted_keys_are_delayed_on_every_server(longest_s: int, delay_s: int) -> None:
    keys = [
        key("free", LockIndex=1),
        key("held", LockIndex=1, Session=ID_1),
        (5, {"Key": "deleted"}),
        *(key(f"plain{n}") for n in range(1100)),
    ]
    first, last = parts_of(consuls_file((0, NODE), session(ID_1, LockDelay=longest_s * SECOND), *keys))
    book = Book()
    book.ok(first)
    until_ns, follower = book.state.time_ns + delay_s * SECOND, Book(load(save(book.state)))
    assert not dict(book.state.store.keys.locks.delays())
    for each in (book, follower):
        each.ok(last)
        assert dict(each.state.store.keys.locks.delays()) == {b"free": until_ns, b"deleted": until_ns}
    book.refusal(op("lock", b"free", session=ID_1))
    assert isinstance(Book().refusal(replace(first, lock_delay_ns=0)), Conflict), "a server of level 2 does not know the frames"


def test_a_free_lock_cannot_be_taken_immediately_after_a_restore() -> None:
    book = Book()
    for part in parts_of(consuls_file((0, NODE), session(ID_1), key("free", LockIndex=1))):
        book.ok(part)
    assert "lock delay" in str(book.refusal(op("lock", b"free", session=ID_1)))
