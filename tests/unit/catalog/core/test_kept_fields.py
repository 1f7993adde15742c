"""No field of a record gets lost. The values come from the types, so a new field is tested without a change here."""

import msgspec
import pytest
from msgspec import inspect
from msgspec.structs import asdict, fields, replace

from rostra.catalog.backup import backup
from rostra.catalog.cluster import reconcile
from rostra.catalog.cluster.trust import Trust
from rostra.common.model.autopilot import AutopilotChange, AutopilotConfiguration
from rostra.common.model.catalog import Node, Registration
from rostra.common.model.commands import FIELD_LEVELS, encode_command
from rostra.common.model.keys import CatalogVerb, Transaction
from rostra.gateway.api.kv.transaction_requests import CheckBody, NodeBody, ServiceBody, parse_transaction

from ..backup.restoring import file_of, parts_of
from ..helpers import ID_1, Book, member

SET_BY_CATALOG = {"create_index", "modify_index", "coordinate", "status_since_ns", "service_name", "service_tags"}
VALID = {"session_name": "", "id": ID_1, "service_id": ID_1, "verb": CatalogVerb.SET.value, "status": "passing", "sidecar_service": None}
VALID |= {"proxy": {"DestinationServiceName": "db"}, "h2ping_use_tls": False}
"""Values for the fields that refuse an arbitrary one."""


def sample(kind):
    match kind:
        case inspect.StructType():
            return kind.cls(**{each.name: VALID[each.name] if each.name in VALID else sample(each.type) for each in kind.fields})
        case inspect.UnionType():
            return sample(next(each for each in kind.types if not isinstance(each, inspect.NoneType)))
        case inspect.DictType():
            return {"key": sample(kind.value_type)}
        case inspect.CollectionType():
            return (sample(kind.item_type),)
    return {inspect.StrType: "7s", inspect.IntType: 7, inspect.FloatType: 7.0, inspect.BoolType: True, inspect.BytesType: b"7"}[type(kind)]


def given(record):
    return {name: value for name, value in asdict(record).items() if name not in SET_BY_CATALOG}


RECORD_LEVELS = {1, *(level for field, level in FIELD_LEVELS.items() if field != "rostra.v1.NodeOperation.name_first")}
"""A backup contains no operations."""


@pytest.mark.parametrize("level", sorted(RECORD_LEVELS))
def test_a_restore_has_the_level_of_its_records(level, monkeypatch):
    book = Book()
    book.register("a")
    monkeypatch.setattr(backup, "level_of_fields", lambda _: level)
    levels = {encode_command(part, bytes(16)).level for part in parts_of(file_of(book.state))}
    assert levels == {level}, "PartMaker.first_part must give the part this level"


@pytest.mark.parametrize(("tags", "level"), [({}, 1), ({"redundancy_zone_tag": "az"}, 9), ({"upgrade_version_tag": "build"}, 9)])
def test_only_the_tags_of_autopilot_need_level_9_in_a_write_and_in_its_restore(tags, level):
    book, change = Book(), AutopilotChange(AutopilotConfiguration(**tags))
    book.ok(change)
    commands = [change, *parts_of(file_of(book.state))]
    assert {encode_command(command, bytes(16)).level for command in commands} == {level}


@pytest.mark.parametrize("has_newer_field", [False, True])
def test_an_address_change_keeps_all_other_fields(has_newer_field):
    kind = msgspec.defstruct("NewerNode", [("newer", str, "")], bases=(Node,)) if has_newer_field else Node
    book, node = Book(), replace(sample(inspect.type_info(kind)), name="a")
    book.ok(Registration(node))
    moved = member("a", id=node.id)
    book.ok(reconcile._reconcile_alive(book.state.store, moved, Trust.TRUSTED, "dc1").command)
    stored = book.node("a")
    assert stored.tagged_addresses.items() > node.tagged_addresses.items()
    assert given(stored) == given(replace(node, address=moved.address, tagged_addresses=stored.tagged_addresses))


def test_a_transaction_can_set_every_field():
    book = Book()
    for name, body in (("node", NodeBody), ("service", ServiceBody), ("check", CheckBody)):
        (operation,) = parse_transaction(msgspec.json.encode([{name: sample(inspect.type_info(body))}])).transaction.operations
        record = getattr(operation, name)
        defaults = {each.name: each.default for each in fields(record)}
        assert [field for field, value in given(record).items() if not value or value == defaults[field]] == [], f"{body} lacks these"
        (stored,) = book.run(*encode_command(Transaction((operation,)), bytes(16)).command.operations).results
        assert given(stored) == given(record)
