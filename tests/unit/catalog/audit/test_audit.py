"""The audit log: its lines, which writes it has, and its file."""

import asyncio
import contextlib
import json
import stat
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from grpc import aio

from rostra.catalog.audit import audit_file
from rostra.catalog.audit.audit_file import AuditFile, AuditSettings
from rostra.catalog.audit.lines import Change, Writer, changes, encode_line
from rostra.catalog.authorization.access_control import AccessSettings
from rostra.catalog.core.request_ids import audit_id
from rostra.catalog.core.results import CommandOutcome
from rostra.common.access.rules import read_rules
from rostra.common.model.access import (
    ANONYMOUS_TOKEN,
    AccessKind,
    Link,
    Policy,
    SetAccess,
    Token,
)
from rostra.common.model.changes import Command
from rostra.common.model.commands import COMMANDS
from rostra.common.model.keys import KeyOperation, KeyVerb
from rostra.common.role_clients.catalog_stream import NumberedWrite, prepare_write
from rostra.common.rpc.caller import acting_for
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.errors import Conflict, PermissionDenied, RostraError, Unavailable, UnknownOutcome
from rostra.v1 import keys_pb2, registration_pb2, sessions_pb2
from rostra.v1.keys_pb2_grpc import KeyValueServiceStub
from rostra.v1.registration_pb2_grpc import RegistrationServiceStub
from rostra.v1.sessions_pb2_grpc import SessionServiceStub
from tests.support.waiting import until

from ..conftest import World, stop
from ..serving.audited_commands import ID, SECRET, SET, TOUCHED


@pytest.mark.parametrize(("command", "expected"), TOUCHED)
def test_a_line_names_what_a_command_touches_and_has_no_values(command: Command, expected: list[Change]) -> None:
    touched = list(changes(command))
    assert touched == expected
    assert b"SECRET" not in encode_line(Writer(), touched, b"", 0, 0, CommandOutcome(1))


def test_every_kind_of_command_is_known() -> None:
    assert {type(command) for command, _ in TOUCHED} == {row.type for row in COMMANDS}


def test_a_line_says_who_what_and_when() -> None:
    text = encode_line(Writer(ID, "10.0.0.7", "10.0.0.1:3011"), list(changes(SET)), b"\x07", 10**18, 10**18 + 5_000_000, CommandOutcome(42))
    assert text.endswith(b"\n")
    assert json.loads(text) == {
        "created_at": "2001-09-09T01:46:40.005000Z",
        "event_type": "audit",
        "payload": {
            "id": "6f7d6965166bce6d55df70a5c2b68eb3",
            "version": "1",
            "type": "WriteEvent",
            "timestamp": "2001-09-09T01:46:40Z",
            "auth": {"accessor_id": ID},
            "request": {
                "changes": [{"verb": "set", "kind": "key", "name": "app/x"}],
                "remote_addr": "10.0.0.7",
                "agent_addr": "10.0.0.1:3011",
            },
            "response": {"outcome": "applied", "index": 42},
        },
    }


@pytest.mark.parametrize(
    ("error", "word"),
    [(PermissionDenied("no \udcff"), "refused"), (Conflict("taken"), "failed"), (UnknownOutcome("lost"), "unknown")],
)
def test_a_line_says_why_a_write_was_not_done(error: RostraError, word: str) -> None:
    response = json.loads(encode_line(Writer(), [], b"", 0, 0, CommandOutcome(0, error)))["payload"]["response"]
    assert response["outcome"] == word
    assert response["error"] == str(error).replace("\udcff", "\\udcff")


# --- which writes are recorded ---


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[World]:
    """With access control: the token SECRET may write keys under "app/"."""
    access = AccessSettings(check_rules=lambda text: read_rules(text).warnings, initial_management="root")
    world = World(access, AuditSettings(tmp_path / "logs" / "audit.json"))
    world.start(InProcessChannel(world.handlers))
    await world.role.start()
    await world.until(lambda: world.role.ready)
    world.consensus.lead(1, here=True)
    await world.until(lambda: world.role.access.caller_now("root") is not None)
    write = world.role.writes.write
    await write(SetAccess(Policy(ID, "app", rules='key_prefix "app/" { policy = "write" }'), create=True))
    await write(SetAccess(Token(ID, SECRET, policies=(Link(ID),)), create=True))
    yield world
    await stop(world.task)


def recorded(world: World) -> list[dict[str, Any]]:
    assert world.audit_settings is not None
    return [json.loads(text)["payload"] for text in world.audit_settings.path.read_text().splitlines()]


async def written(world: World, *writes: tuple[Command, str]) -> None:
    """Writes on one stream, and waits for the results."""
    numbered = [
        NumberedWrite(number, prepare_write(command, bytes([number]) * 16), 1.0, secret, "10.0.0.7")
        for number, (command, secret) in enumerate(writes, start=1)
    ]
    async with world.streams.write(1) as stream:
        await stream.send(numbered)
        left = len(numbered)
        while left:
            left -= len(await stream.receive())


async def test_each_write_on_a_stream_is_recorded_once(world: World) -> None:
    denied = KeyOperation(KeyVerb.SET, b"other", b"v")
    await written(world, (SET, SECRET), (denied, SECRET), (denied, ""), (denied, "no such token"))
    await world.until(lambda: len(recorded(world)) == 4)
    numbers = {audit_id(bytes([number]) * 16): f"0{number}" for number in range(1, 5)}
    lines = {numbers[line["id"]]: line for line in recorded(world)}
    assert [lines[each]["auth"]["accessor_id"] for each in ("01", "02", "03", "04")] == [ID, ID, ANONYMOUS_TOKEN, "unknown"]
    assert lines["01"]["response"] == {"outcome": "applied", "index": world.role.driver.state.applied_index}
    assert [lines[each]["response"]["outcome"] for each in ("02", "03", "04")] == ["refused"] * 3
    assert "lacks permission 'key:write' on \"other\"" in lines["02"]["response"]["error"]
    assert {line["request"]["remote_addr"] for line in lines.values()} == {"10.0.0.7"}


async def test_a_write_whose_client_left_is_recorded_as_unknown(world: World) -> None:
    world.consensus.deaf = world.consensus.knows_at_once = True
    async with world.streams.write(1) as stream:
        await stream.send([NumberedWrite(1, prepare_write(SET, b"1" * 16), 1.0, SECRET)])
        await world.until(lambda: len(world.role.writes) == 1)
    await world.until(lambda: len(recorded(world)) == 1)
    assert recorded(world)[0]["response"]["outcome"] == "unknown"


async def test_a_write_of_a_task_is_recorded_with_its_outcome(world: World) -> None:
    audit = world.role.audit
    with audit.record(SET, b"1") as recording:
        recording.outcome = CommandOutcome(7)
    with pytest.raises(Conflict), audit.record(Change("remove", "server", "n3")):
        raise Conflict("it leads")
    with pytest.raises(Unavailable), audit.record(SET):
        raise Unavailable("neither done nor refused: it has no line")
    await world.until(lambda: len(recorded(world)) == 2)
    first, second = recorded(world)
    assert first["response"] == {"outcome": "applied", "index": 7}
    assert second["request"]["changes"] == [{"verb": "remove", "kind": "server", "name": "n3"}]
    assert second["response"] == {"outcome": "failed", "error": "it leads"}


async def test_a_refused_acl_write_is_recorded_also_for_an_unknown_token(world: World) -> None:
    for secret in ("no such token", SECRET):
        with acting_for(secret), pytest.raises(PermissionDenied):
            await world.access.list(AccessKind.TOKEN)
        with acting_for(secret), pytest.raises(PermissionDenied):
            await world.access.set(Token(""), create=True)
    await world.until(lambda: any(line["auth"]["accessor_id"] == ID for line in recorded(world)))
    lines = [(line["auth"]["accessor_id"], line["response"]["outcome"]) for line in recorded(world)]
    assert lines == [("unknown", "refused"), (ID, "refused")]


async def transact(world: World, verb: str = "KEY_VERB_SET") -> None:
    request = keys_pb2.TransactRequest(transaction={"operations": [{"key": {"verb": verb, "key": b"other"}}]})
    await KeyValueServiceStub(world.channel).Transact(request)


async def register_program(world: World) -> None:
    call = RegistrationServiceStub(world.channel).RegisterProgram()
    program = {"node": {"id": ID, "name": "p", "address": "10.0.0.7"}, "service": {"name": "web"}}
    await call.write(registration_pb2.RegisterProgramRequest(registration=program))
    await call.read()


async def elect(world: World) -> None:
    call = SessionServiceStub(world.channel).Elect()
    await call.write(sessions_pb2.ElectRequest(key=b"other"))
    await call.read()


async def create_session_on_new_member(world: World) -> None:
    await SessionServiceStub(world.channel).CreateSession(sessions_pb2.CreateSessionRequest(session={"name": "s"}))


@pytest.mark.ci
@pytest.mark.parametrize("write", [transact, register_program, elect, create_session_on_new_member])
async def test_a_write_that_is_denied_early_is_recorded_once(world: World, write: Any) -> None:
    for secret in ("no such token", SECRET):
        for call in (write, partial(transact, verb="KEY_VERB_GET")):
            with acting_for(secret), contextlib.suppress(aio.AioRpcError):
                await call(world)
    await written(world, (SET, SECRET))
    await world.until(lambda: any(line["response"]["outcome"] == "applied" for line in recorded(world)))
    lines = [(line["auth"]["accessor_id"], line["response"]["outcome"]) for line in recorded(world)]
    assert lines == [("unknown", "refused"), (ID, "refused"), (ID, "applied")]


# --- the file ---


def ends_with(path: Path, text: bytes) -> bool:
    try:
        return path.read_bytes().endswith(text)
    except FileNotFoundError, IsADirectoryError:  # the writer's thread may rotate the file at any moment
        return False


async def test_the_file_is_rotated_and_only_for_its_owner(tmp_path: Path) -> None:
    path = tmp_path / "logs" / "audit.json"
    file = AuditFile(AuditSettings(path, rotate_bytes=250, rotate_max_files=2))
    await file.open()
    task = asyncio.create_task(file.run())
    for number in range(10):
        file.append(b"%090d\n" % number)
        await until(partial(ends_with, path, b"%d\n" % number))
    assert len(list(path.parent.glob("audit-*.json"))) == 2
    assert {stat.S_IMODE(each.stat().st_mode) for each in path.parent.iterdir()} == {0o600}
    file.append(b"last\n")
    await stop(task)
    assert path.read_bytes().endswith(b"last\n"), "a stopping catalog writes what is left"


async def test_a_file_that_cannot_be_opened_prevents_the_start(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    with pytest.raises(Unavailable, match=r"cannot open the audit log"):
        await AuditFile(AuditSettings(tmp_path / "file" / "audit.json")).open()


async def test_a_full_disk_delays_lines_and_a_full_queue_loses_them(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(audit_file, "RETRY_INTERVAL_S", 0.01)
    monkeypatch.setattr(audit_file, "MAX_QUEUE_BYTES", 10)
    path = tmp_path / "audit.json"
    path.symlink_to("/dev/full")
    file = AuditFile(AuditSettings(path))
    await file.open()
    task = asyncio.create_task(file.run())
    for text in (b"one\n", b"two\n", b"three\n"):
        file.append(text)
    await until(lambda: caplog.records)
    path.unlink()
    await until(lambda: "lines were dropped" in caplog.text)  # only now is there room in the queue
    file.append(b"four\n")
    with contextlib.suppress(asyncio.CancelledError):
        await stop(task)
    assert path.read_bytes() == b"one\ntwo\nfour\n"
