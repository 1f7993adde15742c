"""The check of a store at start: what it finds, and that a child that dies of it is explained."""

import asyncio
import os
import signal
import sys
from pathlib import Path

import lmdb
import pytest

from rostra.consensus.core.model import Entry, HardState, Write
from rostra.consensus.storage import check
from rostra.consensus.storage.check import StoreCheck
from rostra.consensus.storage.lmdb_file import LmdbFile
from rostra.consensus.storage.lmdb_store import LOG_FILE, LmdbStore
from rostra.consensus.storage.storage import StorageDamaged

from .stored import role_on


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    """A store of 500 entries, closed."""
    store = LmdbStore(tmp_path / "raft")
    store.perform([Write(1, HardState(1), entries=[Entry(index, 1, 2, 0, b"x" * 500) for index in range(1, 501)])])
    store.close()
    return tmp_path / "raft"


def used(path: Path) -> bytes:
    """Without the spare room at the end."""
    return path.read_bytes().rstrip(b"\0")


@pytest.mark.ci
def test_a_whole_store_passes_and_so_does_none(directory: Path, tmp_path: Path) -> None:
    StoreCheck(directory).before_start()
    StoreCheck(tmp_path / "nothing").before_start()
    assert check.check_here(directory) == 500


@pytest.mark.ci
def test_a_file_that_is_cut_short_is_found_before_it_is_read(directory: Path) -> None:
    path = directory / LOG_FILE
    os.truncate(path, len(used(path)) // 2)
    with pytest.raises(StorageDamaged, match="is truncated"):
        StoreCheck(directory).before_start()


@pytest.mark.ci
def test_a_flipped_bit_in_the_data_is_found(directory: Path) -> None:
    path = directory / LOG_FILE
    content = bytearray(path.read_bytes())
    for position in range(len(used(path)) // 2, len(used(path)) - 2000, 4096):
        content[position + 2000] ^= 1
    path.write_bytes(bytes(content))
    with pytest.raises(StorageDamaged):
        StoreCheck(directory).before_start()


@pytest.mark.ci
def test_rubbish_is_not_taken_for_a_store(directory: Path) -> None:
    (directory / LOG_FILE).write_bytes(os.urandom(64 * 1024))
    with pytest.raises(StorageDamaged):
        StoreCheck(directory).before_start()


def test_a_child_that_a_signal_ended_is_explained(directory: Path, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    dies = tmp_path / "python"
    dies.write_text(f"#!/bin/sh\nkill -{int(signal.SIGBUS)} $$\n")
    dies.chmod(0o700)
    monkeypatch.setattr(sys, "executable", str(dies))
    with pytest.raises(StorageDamaged, match="terminated by SIGBUS"):
        StoreCheck(directory).before_start()


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGKILL])
def test_a_child_that_somebody_ended_has_found_nothing(
    directory: Path, monkeypatch: pytest.MonkeyPatch, tmp_path: Path, number: signal.Signals, caplog: pytest.LogCaptureFixture
) -> None:
    """The kernel does so for want of memory."""
    dies = tmp_path / "python"
    dies.write_text(f"#!/bin/sh\nkill -{int(number)} $$\n")
    dies.chmod(0o700)
    monkeypatch.setattr(sys, "executable", str(dies))
    StoreCheck(directory).before_start()
    (record,) = caplog.records
    assert vars(record)["reason"] == number.name


async def test_a_server_goes_on_when_the_check_beside_it_is_killed(
    directory: Path, monkeypatch: pytest.MonkeyPatch, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(check, "MAX_CHECK_BEFORE_START_BYTES", 1000)
    waits = tmp_path / "python"
    waits.write_text(f"#!/bin/sh\necho {check.OPENED}\nexec sleep 60\n")
    waits.chmod(0o700)
    monkeypatch.setattr(sys, "executable", str(waits))
    started = StoreCheck(directory)
    started.before_start()
    assert started._child is not None
    assert os.getsid(started._child.pid) == started._child.pid, "Ctrl-C in the server's terminal does not reach it"
    os.kill(started._child.pid, signal.SIGKILL)
    await started.wait_for_result()
    assert [vars(record)["reason"] for record in caplog.records] == ["SIGKILL"]


@pytest.mark.ci
@pytest.mark.parametrize("content", ["nothing", "zeros", "no tables"])
def test_a_first_start_that_was_ended_before_it_wrote_is_no_damage(tmp_path: Path, content: str) -> None:
    directory = tmp_path / "raft"
    directory.mkdir()
    if content == "nothing":
        (directory / LOG_FILE).touch()
    elif content == "zeros":
        (directory / LOG_FILE).write_bytes(bytes(8192))
    else:
        lmdb.open(str(directory / LOG_FILE), subdir=False, max_dbs=4).close()
    StoreCheck(directory).before_start()
    LmdbStore(directory).close()
    assert check.check_here(directory) == 0


def test_a_first_start_that_created_only_empty_tables_is_no_damage(tmp_path: Path) -> None:
    LmdbFile(tmp_path / LOG_FILE, 1024**2).close()
    assert check.check_here(tmp_path) == 0


def flip_a_bit_of_an_entry(directory: Path) -> None:
    path = directory / LOG_FILE
    content = bytearray(path.read_bytes())
    content[content.index(b"x" * 400) + 100] ^= 1
    path.write_bytes(bytes(content))


@pytest.mark.ci
def test_the_role_does_not_open_a_corrupt_store(directory: Path) -> None:
    flip_a_bit_of_an_entry(directory)
    with pytest.raises(StorageDamaged, match=r"checksum mismatch in entry \d+"):
        role_on(directory)


@pytest.mark.ci
async def test_a_large_log_is_walked_while_the_server_runs_which_ends_at_what_is_found(
    directory: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(check, "MAX_CHECK_BEFORE_START_BYTES", 1000)
    flip_a_bit_of_an_entry(directory)
    with pytest.raises(ExceptionGroup) as failure:
        await asyncio.wait_for(role_on(directory).run(), 60)
    assert failure.group_contains(StorageDamaged, match=r"checksum mismatch in entry \d+", depth=1)


def test_entries_that_wait_to_be_deleted_behind_a_snapshot_are_not_missed(directory: Path) -> None:
    store = LmdbStore(directory)
    try:
        assert store.verify() == 500
        store.perform([Write(2, entries=[Entry(400, 2, 2, 0, b"")], compact_to=300)])
        assert store.verify() == 100
    finally:
        store.close()
