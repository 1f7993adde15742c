"""Each field of a command or a snapshot that the released contract lacks has a level, or a listed reason.

A released server skips a field that it does not know. Without a level, its catalog then differs from the others, and nothing says so.
"""

import re
import subprocess
import sys
from pathlib import Path

import pytest
from google.protobuf.descriptor_pb2 import FieldDescriptorProto, FileDescriptorSet
from google.protobuf.descriptor_pool import DescriptorPool

from rostra.common.model.commands import COMMANDS, FIELD_LEVELS
from rostra.v1 import command_pb2
from tests.process.deploy.previous import LAST, ROOT, NoHistory, commit_of

STORED = ("rostra.v1.Command", "rostra.v1.StateFrame")
LEVELS = {**FIELD_LEVELS, **{f"rostra.v1.Command.{row.field}": row.level for row in COMMANDS}}
WITHOUT_LEVEL = {
    "rostra.v1.StatePreamble.never_locked": "decides only what a server proposes; without it, the records decide",
    "rostra.v1.StatePreamble.awaits_raise": "decides only what a server proposes",
}
"""New fields and enum values, by full name, each with the reason why a released server may skip it."""


def git(*arguments):
    return subprocess.run(["git", "-C", ROOT, *arguments], capture_output=True, check=True).stdout


@pytest.fixture(scope="module")
def commit():
    try:
        return commit_of(LAST)
    except NoHistory as reason:
        pytest.skip(str(reason))


@pytest.fixture(scope="module")
def released_level(commit):
    return int(re.search(rb"COMMAND_LEVEL = (\d+)", git("show", f"{commit}:services/rostra/version.py"))[1])


@pytest.fixture(scope="module")
def released_files(commit, tmp_path_factory):
    directory = tmp_path_factory.mktemp("contract")
    subprocess.run(["tar", "-x"], input=git("archive", commit, "proto/rostra/v1/*.proto"), cwd=directory, check=True)
    compiler = [sys.executable, "-m", "grpc_tools.protoc", "-Iproto", "--include_imports", "--descriptor_set_out=files"]
    subprocess.run([*compiler, command_pb2.DESCRIPTOR.name], cwd=directory, check=True)
    return FileDescriptorSet.FromString(Path(directory, "files").read_bytes())


def pool_of(files):
    pool = DescriptorPool()
    for file in files.file:
        pool.Add(file)
    return pool


def new_names(pool, released):
    """Returns the fields and enum values below ``STORED`` that ``released`` lacks. A new field stands for all that is inside it."""
    found, seen, waiting = set(), set(), list(STORED)
    while waiting:
        name = waiting.pop()
        seen.add(name)
        known = released.FindMessageTypeByName(name).fields_by_number
        for field in pool.FindMessageTypeByName(name).fields:
            if field.number not in known:
                found.add(field.full_name)
            elif enum := field.enum_type:
                numbers = known[field.number].enum_type.values_by_number
                found.update(f"{enum.full_name}.{value.name}" for value in enum.values if value.number not in numbers)
            elif field.message_type and field.message_type.full_name not in seen:
                waiting.append(field.message_type.full_name)
    return found


@pytest.mark.ci
def test_each_new_field_has_a_level_above_the_released_one_or_a_reason(released_files, released_level):
    new = new_names(command_pb2.DESCRIPTOR.pool, pool_of(released_files))
    unguarded = {name for name in new if LEVELS.get(name, 1) <= released_level}
    assert unguarded == WITHOUT_LEVEL.keys(), f"give each level {released_level + 1} in FIELD_LEVELS, or a reason in WITHOUT_LEVEL"


def test_each_level_is_that_of_a_field_in_the_contract():
    pool = command_pb2.DESCRIPTOR.pool
    assert [pool.FindFieldByName(name).full_name for name in LEVELS] == list(LEVELS)


def test_new_fields_and_values_are_found_at_any_depth(released_files):
    files = FileDescriptorSet(file=released_files.file)
    types = {each.name: each for file in files.file for each in (*file.message_type, *file.enum_type)}
    stored = ("Command", "StateFrame", "Service", "ServiceAddress", "AclMembership")
    for name in (*stored, "ListNodesRequest"):
        types[name].field.add(name="owner", number=999, type=FieldDescriptorProto.TYPE_STRING)
    types["HealthStatus"].value.add(name="HEALTH_STATUS_NEW", number=99)
    expected = {*(f"rostra.v1.{name}.owner" for name in stored), "rostra.v1.HealthStatus.HEALTH_STATUS_NEW"}
    assert new_names(pool_of(files), pool_of(released_files)) == expected
