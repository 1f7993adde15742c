"""The journal before the log: what a crash, a corrupt disk or an older version makes of it. ``test_store`` has what all stores promise."""

import os
import shutil
from collections.abc import Iterator
from pathlib import Path
from random import Random

import pytest

from rostra.consensus.core.model import Entry, EntryKind, HardState, SnapshotMeta, Write
from rostra.consensus.storage.check import _check_length
from rostra.consensus.storage.disk_store import JOURNAL_FILE, DiskStore
from rostra.consensus.storage.journal import Journal, read_records
from rostra.consensus.storage.lmdb_store import LOG_FILE, LmdbStore
from rostra.consensus.storage.storage import StorageDamaged, StorageFailed, StorageFull
from rostra.errors import Unsupported

from .stored import entries, entry, snapshot

WRITES = 6


@pytest.fixture
def directory(tmp_path: Path) -> Iterator[Path]:
    """Of a process that was killed after ``WRITES`` writes of one entry, all but the first in the journal."""
    store = DiskStore(tmp_path / "raft")
    for number in range(1, WRITES + 1):
        store.perform([Write(number, HardState(number), entries=entries(number, number + 1))])
    shutil.copytree(tmp_path / "raft", tmp_path / "killed")
    yield tmp_path / "killed"
    store.close()


def records(journal: bytes) -> list[int]:
    """Where each one begins: with the generation, as the first."""
    return [offset for offset in range(len(journal)) if journal.startswith(journal[:8], offset)][: WRITES - 1]


def test_a_start_finds_what_was_only_in_the_journal(directory: Path) -> None:
    store = DiskStore(directory)
    found = store.recover()
    assert (found.hard_state.term, found.last_index) == (WRITES, WRITES)
    assert store.entries(1, WRITES + 1) == entries(1, WRITES + 1)


def test_a_server_starts_on_a_full_disk_and_then_refuses(directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(LmdbStore, "free_bytes", lambda _: 1000)
    store = DiskStore(directory)
    assert store.recover().last_index == WRITES
    with pytest.raises(StorageFull):
        store.perform([Write(1, entries=entries(7, 8))])


@pytest.mark.ci
def test_a_record_that_is_half_there_was_never_acknowledged(directory: Path) -> None:
    journal = bytearray((directory / JOURNAL_FILE).read_bytes())
    last = records(journal)[-1]
    journal[last + 20 : last + 4096] = bytes(4096 - 20)
    (directory / JOURNAL_FILE).write_bytes(journal)
    assert DiskStore(directory).recover().last_index == WRITES - 1


@pytest.mark.ci
def test_a_corrupt_record_with_others_after_it_is_found(directory: Path) -> None:
    journal = bytearray((directory / JOURNAL_FILE).read_bytes())
    journal[records(journal)[2] + 20] ^= 1
    (directory / JOURNAL_FILE).write_bytes(journal)
    with pytest.raises(StorageDamaged, match="journal: the record at byte"):
        DiskStore(directory)


def test_a_journal_whose_records_are_zeroed_is_damage(directory: Path) -> None:
    with (directory / JOURNAL_FILE).open("r+b") as journal:
        journal.write(bytes(4096))
    with pytest.raises(StorageDamaged, match="the record at byte 0"):
        DiskStore(directory)


def test_a_corrupt_record_before_a_good_one_is_found_without_a_seal(tmp_path: Path) -> None:
    path = tmp_path / JOURNAL_FILE
    journal = Journal(path, 1000)
    journal.start_generation(7)
    journal.append(b"first")
    journal.append(b"second")
    journal.close()
    path.write_bytes(path.read_bytes().replace(b"first", b"wrong"))
    with pytest.raises(StorageDamaged, match="the record at byte 0"):
        list(read_records(path, 1000, 7, sealed_before=None))


def test_a_journal_that_is_missing_or_cut_short_is_damage(directory: Path) -> None:
    os.truncate(directory / JOURNAL_FILE, 3000)
    with pytest.raises(StorageDamaged, match="truncated: 3000 of"):
        DiskStore(directory)
    (directory / JOURNAL_FILE).unlink()
    with pytest.raises(StorageDamaged, match="journal is missing"):
        DiskStore(directory)


def test_an_older_version_opens_the_directory_after_a_clean_stop_and_refuses_it_after_a_crash(directory: Path) -> None:
    with pytest.raises(Unsupported, match="format 2; this version of rostra reads format 1"):
        LmdbStore(directory)
    DiskStore(directory).close()
    assert LmdbStore(directory).recover().last_index == WRITES


def test_another_size_of_the_journal_loses_nothing(directory: Path) -> None:
    store = DiskStore(directory, journal_bytes=5000)
    store.perform([Write(1, entries=entries(WRITES + 1, WRITES + 2))])
    store.perform([Write(2, entries=entries(WRITES + 2, WRITES + 3))])
    shutil.copytree(directory, directory.with_name("again"))
    assert DiskStore(directory.with_name("again")).entries(1, WRITES + 3) == entries(1, WRITES + 3)


def test_a_full_disk_refuses_before_the_journal_has_it(directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    store = DiskStore(directory)
    store.perform([Write(1, entries=entries(7, 8))])
    with monkeypatch.context() as full:
        full.setattr(store._lmdb, "free_bytes", lambda: 1000)
        for data in (b"x", bytes(2 << 20)):
            with pytest.raises(StorageFull):
                store.perform([Write(2, entries=[entry(8, data=data)])])
    store.perform([Write(2, entries=entries(8, 9))])
    assert store.entries(1, 9) == entries(1, 9)


def test_a_failed_write_of_the_journal_is_never_followed_by_another(directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    store = DiskStore(directory)
    store.perform([Write(1)])

    def failing(*_: object) -> int:
        raise OSError(5, "Input/output error")

    monkeypatch.setattr(os, "pwrite", failing)
    with pytest.raises(StorageFailed, match="Input/output error"):
        store.perform([Write(2)])
    monkeypatch.undo()
    with pytest.raises(AssertionError, match="not written again"):
        store.perform([Write(2)])
    store.close()


@pytest.mark.ci
def test_a_log_from_which_much_was_removed_does_not_look_as_if_it_was_cut_short(tmp_path: Path) -> None:
    """LMDB does not write all pages that it counts."""
    store, rng, last = DiskStore(tmp_path / "raft"), Random(1), 0
    for number in range(1, 400):
        batch = [entry(last + offset, data=bytes(rng.choice([50, 300, 900]))) for offset in range(1, rng.randint(2, 7))]
        last += len(batch)
        if number % 25:
            store.perform([Write(number, entries=batch)])
        else:
            store.perform([Write(number, entries=batch, snapshot=snapshot(last), compact_to=max(0, last - 50))])
            _check_length(Path(shutil.copy(tmp_path / "raft" / LOG_FILE, tmp_path)))
    store.close()
    _check_length(tmp_path / "raft" / LOG_FILE)


def test_a_snapshot_from_the_leader_may_use_the_reserve_but_later_entries_may_not(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    store = DiskStore(tmp_path)
    received = SnapshotMeta("received", "cluster", 50, 2, 0, b"", 1)
    restore = Write(1, restore=True, snapshot=received)
    try:
        monkeypatch.setattr(LmdbStore, "free_bytes", lambda _: 0)
        with pytest.raises(StorageFull):
            store.perform([restore])
        monkeypatch.setattr(LmdbStore, "free_bytes", lambda _: 10 * 1024**2)
        store.perform([restore])
        assert store.latest_snapshot == received
        with pytest.raises(StorageFull):
            store.perform([Write(2, entries=[Entry(51, 2, EntryKind.COMMAND, 0, b"x")])])
    finally:
        store.close()
