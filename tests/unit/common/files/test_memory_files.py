"""Files for secrets, also in a Python without ``os.memfd_create``."""

import os
import tempfile
from pathlib import Path

import pytest

from rostra.common.files import memory_files
from rostra.common.files.memory_files import memory_file


def refuse(name: str) -> int:
    raise PermissionError


@pytest.mark.parametrize("lacks", ["nothing", "function", "system call", "shared memory"])
def test_the_file_is_readable_and_in_no_directory(monkeypatch: pytest.MonkeyPatch, tmp_path: Path, lacks: str) -> None:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    monkeypatch.setattr(memory_files, "IN_MEMORY", str(tmp_path / "missing" if lacks == "shared memory" else tmp_path))
    if lacks == "system call":
        monkeypatch.setattr(os, "memfd_create", refuse, raising=False)
    elif lacks != "nothing":
        monkeypatch.delattr(os, "memfd_create", raising=False)
    with memory_file(b"secret") as path:
        assert (Path(path).read_bytes(), Path(path).stat().st_nlink, list(tmp_path.iterdir())) == (b"secret", 0, [])
    assert not Path(path).exists()
