"""An uploaded file is checked as a whole before its first part is proposed, and the result names what did not come back."""

import logging
import os
import tempfile
from pathlib import Path
from random import Random
from types import SimpleNamespace

import pytest

from rostra.common.backup.archive import BadSnapshot
from rostra.common.backup.records import RestoreProgress
from rostra.common.model.catalog import SERF_HEALTH
from rostra.common.model.keys import MAX_VALUE_BYTES
from rostra.errors import Unavailable

from ...common.backup.consul_files import NODE, consuls_file, key, session
from ..helpers import ID_1, Book
from .uploading import upload

KEYS = [key(f"k{number}", Value=Random(number).randbytes(20_000)) for number in range(5)]


async def test_the_result_and_the_log_name_what_did_not_come_back(caplog: pytest.LogCaptureFixture) -> None:
    serf = (0, {**NODE, "Check": {"Node": "n", "CheckID": SERF_HEALTH, "Status": "passing"}})
    data = consuls_file(
        (0, NODE), serf, session(ID_1, NodeChecks=[SERF_HEALTH]), (19, {"ID": ID_1, "Name": "p", "Rules": "acl = 1"}), *KEYS
    )
    with caplog.at_level(logging.WARNING):
        progress, *_, restored = await upload(Book(), data)
    assert isinstance(progress, RestoreProgress)
    assert [(each.kind, each.name) for each in restored.findings] == [("session", ID_1), ("policy", "p")]
    assert [vars(line).get("record") for line in caplog.records] == [None, ID_1, "p"]
    assert "raft_first_index = 1000000100" in restored.warnings[0]


async def test_a_file_that_is_corrupt_at_its_end_proposes_nothing() -> None:
    book = Book()
    with pytest.raises(BadSnapshot, match=r"its state is \d+ bytes, expected"):
        await upload(book, consuls_file(*KEYS, Size=1))
    assert book.state.applied_index == 0


async def test_the_temporary_file_has_no_name_and_leaves_room_for_the_log(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    def small_disk(descriptor: int) -> object:
        assert (os.fstat(descriptor).st_mode & 0o077, list(tmp_path.iterdir())) == (0, [])
        return SimpleNamespace(f_blocks=1, f_bavail=150_000 - os.fstat(descriptor).st_size, f_frsize=1)

    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    monkeypatch.setattr(os, "fstatvfs", small_disk)
    book = Book()
    with pytest.raises(Unavailable, match=r"cannot store the snapshot in a temporary file .* Set TMPDIR"):
        await upload(book, consuls_file(*KEYS))
    assert book.state.applied_index == 0


@pytest.mark.ci
async def test_the_largest_value_is_restored_and_a_larger_one_is_named() -> None:
    book, value = Book(), Random(1).randbytes(MAX_VALUE_BYTES)
    *_, restored = await upload(book, consuls_file(key("largest", Value=value), key("larger", Value=bytes(MAX_VALUE_BYTES + 1))))
    assert book.key(b"largest").value == value
    assert [each.name for each in restored.findings] == ["larger"]
