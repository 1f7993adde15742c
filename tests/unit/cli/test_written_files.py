"""The files that commands write are complete and durable, and no other file in the directory changes."""

import errno
import os
from pathlib import Path
from unittest.mock import Mock

import pytest

from rostra.cli.acl.token_file import TokenFile
from rostra.cli.files import FOR_OWNER, replacing, write_new
from rostra.errors import Unavailable
from tests.unit.common.recorded_disk import disk  # noqa: F401

# ruff: noqa: F811


def test_a_new_key_is_synced_with_its_directory(tmp_path: Path, disk: list[str]) -> None:
    write_new(str(tmp_path / "key"), b"secret", FOR_OWNER)
    assert disk == [str(tmp_path / "key"), str(tmp_path)]


def test_a_key_that_cannot_be_stored_leaves_no_file_that_blocks_a_retry(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(descriptor: int) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(os, "fsync", fail)
    with pytest.raises(Unavailable, match="space left"):
        write_new(str(tmp_path / "key"), b"secret", FOR_OWNER)
    assert not list(tmp_path.iterdir())


def test_a_replaced_file_is_synced_with_its_directory(tmp_path: Path, disk: list[str]) -> None:
    with replacing(str(tmp_path / "token")) as file:
        file.write(b"secret")
    assert disk[1:] == [f"{disk[0]} -> {tmp_path / 'token'}", str(tmp_path)]


def test_a_file_with_the_suffix_new_is_not_used_as_a_temporary_file(tmp_path: Path) -> None:
    (tmp_path / "admin.env.new").write_text("the operator's")
    TokenFile(tmp_path / "admin.env").write("secret", "")
    assert (tmp_path / "admin.env.new").read_text() == "the operator's"
    assert (tmp_path / "admin.env").stat().st_mode & 0o777 == FOR_OWNER


def test_a_link_to_redirected_standard_output_keeps_the_other_output(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    file, link = tmp_path / "job.env", tmp_path / "stdout"
    file.write_text("TOKEN=")
    link.symlink_to(file)
    with file.open("a") as output, monkeypatch.context() as patch:
        patch.setattr("sys.stdout", output)
        with replacing(str(link)) as sink:
            sink.write(b"secret")
        output.write("\n")
    assert file.read_text() == "TOKEN=secret\n"
    assert file.stat().st_mode & 0o777 == FOR_OWNER


def test_redirected_output_of_another_user_is_replaced_by_a_private_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    file, link = tmp_path / "token", tmp_path / "stdout"
    link.symlink_to(file)
    with file.open("w+") as output, monkeypatch.context() as patch:
        patch.setattr("sys.stdout", output)
        patch.setattr("os.chmod", Mock(side_effect=PermissionError))
        with replacing(str(link)) as sink:
            sink.write(b"secret")
        output.seek(0)
        assert not output.read()
    assert file.read_text() == "secret"
    assert file.stat().st_mode & 0o777 == FOR_OWNER
