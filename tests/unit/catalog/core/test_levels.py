"""The levels of commands and of their fields (docs/design/versions.md)."""

import typing

import pytest

from rostra.common.model import commands
from rostra.common.model.changes import Command
from rostra.common.model.commands import COMMANDS, FIELD_LEVELS, level_of
from rostra.v1 import catalog_pb2, command_pb2
from rostra.version import COMMAND_LEVEL


@pytest.fixture
def newer(monkeypatch: pytest.MonkeyPatch):
    """Gives fields a level."""

    def give(levels):
        monkeypatch.setattr(commands, "FIELD_LEVELS", levels)
        commands._newer_fields.cache_clear()

    yield give
    monkeypatch.undo()
    commands._newer_fields.cache_clear()


def registration(**fields):
    return command_pb2.Command(register=catalog_pb2.Registration(**fields))


def classes_of(alias):
    return {kind for each in typing.get_args(alias.__value__) for kind in ({each} if isinstance(each, type) else classes_of(each))}


def test_every_type_of_command_has_a_row() -> None:
    assert {row.type for row in COMMANDS} == classes_of(Command)
    assert {row.field for row in COMMANDS} == {field.name for field in command_pb2.Command.DESCRIPTOR.oneofs_by_name["kind"].fields}


def test_the_newest_level_is_the_one_that_this_version_announces() -> None:
    assert max([*(row.level for row in COMMANDS), *FIELD_LEVELS.values()]) == COMMAND_LEVEL


def test_a_group_needs_what_its_newest_part_needs(newer) -> None:
    newer({"rostra.v1.Service.port": 7})
    old, new = registration(node=catalog_pb2.Node(name="a")), registration(service=catalog_pb2.Service(port=80))
    assert level_of(old) == 1
    assert level_of(command_pb2.Command(group=command_pb2.CommandGroup(commands=[old, new]))) == 7


@pytest.mark.parametrize(
    ("field", "fields"),
    [
        ("rostra.v1.Registration.skip_node_update", {"skip_node_update": True}),
        ("rostra.v1.Service.tags", {"service": catalog_pb2.Service(tags=["a"])}),
        ("rostra.v1.Node.meta", {"node": catalog_pb2.Node(meta={"a": "b"})}),
        ("rostra.v1.Node.id", {"node": catalog_pb2.Node(id="x")}),
        ("rostra.v1.Check.output", {"checks": [catalog_pb2.Check(), catalog_pb2.Check(output="x")]}),
        ("rostra.v1.ServiceAddress.port", {"service": catalog_pb2.Service(tagged_addresses={"lan": catalog_pb2.ServiceAddress(port=1)})}),
    ],
)
def test_a_field_raises_the_level_of_a_command_that_sets_it_and_of_no_other(newer, field, fields) -> None:
    newer({field: 3})
    assert level_of(registration(**fields)) == 3
    assert level_of(registration(node=catalog_pb2.Node(name="a"), service=catalog_pb2.Service(name="b"))) == 1
