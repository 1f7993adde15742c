"""What is to be there after a power cut is synced by its content and by its name, in that order."""

import os
import random
from collections.abc import Callable
from pathlib import Path

import pytest

from rostra.agent.directory import DataDirectory
from rostra.common.files.durable import make_directory, replace_file
from rostra.common.model.known_peers import KnownPeers
from rostra.consensus.core.configuration import Configuration
from rostra.consensus.core.model import Member, Suffrage
from rostra.consensus.core.timing import DEVELOPMENT_TIMING
from rostra.consensus.raft.bootstrap import Promises
from rostra.consensus.raft.driver import Consensus
from rostra.consensus.storage.lmdb_store import LmdbStore
from rostra.consensus.storage.snapshots import FileSnapshots, MemorySnapshots
from rostra.consensus.storage.storage import MemoryStore
from rostra.gossip.storage import PoolStorage
from rostra.local.storage import LocalStore

from ..recorded_disk import disk as disk


def test_a_file_is_synced_before_it_gets_its_name_and_its_directory_after(tmp_path: Path, disk: list[str]) -> None:
    file = tmp_path / "file"
    replace_file(file, b"old")
    disk.clear()
    replace_file(file, b"new")
    assert disk == [f"{file}.new", f"{file}.new -> {file}", str(tmp_path)]
    assert file.read_bytes() == b"new"
    assert file.stat().st_mode & 0o777 == 0o600
    assert os.listdir(tmp_path) == ["file"]


def test_a_directory_is_synced_where_it_was_made(tmp_path: Path, disk: list[str]) -> None:
    make_directory(tmp_path / "one" / "two")
    make_directory(tmp_path / "one" / "two")
    assert disk == [str(tmp_path), str(tmp_path / "one")]
    assert (tmp_path / "one" / "two").stat().st_mode & 0o777 == 0o700


def promise(directory: Path) -> None:
    consensus = Consensus(
        node_id="n1", store=MemoryStore(), snapshots=MemorySnapshots(), timing=DEVELOPMENT_TIMING, random=random.Random(1)
    )
    directory.mkdir()
    Promises(consensus, directory, 1).promise(Configuration("cluster", (Member(consensus.core.id, Suffrage.VOTER, "n1"),)), 1)


@pytest.mark.parametrize(
    ("keep", "synced"),
    [
        (lambda directory: DataDirectory(directory, []).node_id(), ["", "kept"]),
        (lambda directory: PoolStorage(directory, "lan").save_peers(KnownPeers(("10.0.0.1:8301",))), ["", "kept"]),
        (lambda directory: PoolStorage(directory, "lan").save_keys([bytes(16)]), ["", "kept"]),
        (lambda directory: LocalStore(directory).open(), ["", "kept"]),
        (lambda directory: LmdbStore(directory).close(), ["", "kept"]),
        (lambda directory: FileSnapshots(directory), [""]),
        (promise, ["kept"]),
    ],
    ids=["node ID", "known peers", "keyring", "registrations", "log", "snapshots", "promise"],
)
def test_what_is_kept_has_its_directory_synced(tmp_path: Path, disk: list[str], keep: Callable[[Path], object], synced: list[str]) -> None:
    keep(tmp_path / "kept")
    for relative in synced:
        assert str(tmp_path / relative).rstrip("/") in disk
