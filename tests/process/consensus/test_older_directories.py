"""The log of a killed server, passed between this version and the last release."""

import os
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

import pytest

from ..deploy.previous import LAST, NoHistory, commit_of, program_of

pytestmark = [pytest.mark.ci, pytest.mark.process]

WRITER = """
import importlib, os, pathlib, sys
if os.environ["PYTHONPATH"]:  # the release, whose names do not follow this tree's
    model, disk = (importlib.import_module(name, "rostra.consensus") for name in (".core.model", ".storage.disk_store"))
    Entry, Write, DiskStore = vars(model)["Entry"], vars(model)["Write"], vars(disk)["DiskStore"]
else:
    from rostra.consensus.core.model import Entry, Write
    from rostra.consensus.storage.disk_store import DiskStore
assert os.environ.get("PYTHONPATH", "/").split(":")[0] in sys.modules[DiskStore.__module__].__file__
store = DiskStore(pathlib.Path(sys.argv[1]))
last = store.recover().last_index
for index in range(last + 1, last + 11):
    store.perform([Write(index, entries=[Entry(index, 1, 2, 0, b"x" * 500)])])
print(last, flush=True)
os._exit(0)
"""


def write_and_crash(directory: Path, environment: Mapping[str, str]) -> int:
    """Adds ten entries. Returns how many were there."""
    command = [sys.executable, "-c", WRITER, str(directory)]
    variables = {**os.environ, "PYTHONPATH": "", **environment}
    done = subprocess.run(command, env=variables, capture_output=True, text=True, timeout=120, check=False)
    assert (done.returncode, done.stderr) == (0, "")
    return int(done.stdout)


def test_each_version_finds_what_the_other_left_in_the_journal(tmp_path: Path) -> None:
    try:
        older = program_of(commit_of(LAST), tmp_path / "code").environment
    except NoHistory as reason:
        pytest.skip(str(reason))
    assert [write_and_crash(tmp_path / "log", each) for each in (older, {}, older, {})] == [0, 10, 20, 30]
