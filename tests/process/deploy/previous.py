"""The released version, from the history of this repository (``tool.rostra.released`` in pyproject.toml)."""

from __future__ import annotations

import subprocess
import sys
import tarfile
import tomllib
from io import BytesIO
from pathlib import Path
from typing import Final

from ..harness.program import Program

ROOT: Final = Path(__file__).parents[3]
SOURCES: Final = ("services", "gateway", "proto")
START: Final = (
    "import sys; sys.path[:] = [path for path in sys.path if path not in {ours!r}]; from rostra.cli.main import main; sys.exit(main())"
)
LIMIT_S: Final = 60.0


class NoHistory(Exception):
    """Says why the released version cannot be had here."""


def last_version() -> str:
    """The released commit. Raises ``NoHistory`` if this repository does not have it."""
    return _commit("released")


def second_version() -> str:
    """The commit of 0.2.0. Raises ``NoHistory`` if this repository does not have it."""
    return _commit("second_released")


def first_version() -> str:
    """The commit of the first release. Raises ``NoHistory`` if this repository does not have it."""
    return _commit("first_released")


def _commit(key: str) -> str:
    name = str(tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["rostra"][key])
    if _git("cat-file", "-e", f"{name}^{{commit}}").returncode != 0:
        raise NoHistory(f"the released commit {name} is not in this repository")
    return name


def program_of(version: str, folder: Path) -> Program:
    """Unpacks the code of ``version`` in ``folder``. It runs on this interpreter, with the libraries installed here."""
    archive = _git("archive", version, *SOURCES)
    assert archive.returncode == 0, archive.stderr.decode()
    with tarfile.open(fileobj=BytesIO(archive.stdout)) as files:
        files.extractall(folder)
    ours = [str(ROOT / source) for source in SOURCES]
    path = ":".join(str(folder / source) for source in SOURCES)
    return Program([sys.executable, "-c", START.format(ours=ours)], {"PYTHONPATH": path})


def _git(*arguments: str) -> subprocess.CompletedProcess[bytes]:
    try:
        return subprocess.run(["git", "-C", str(ROOT), *arguments], capture_output=True, timeout=LIMIT_S, check=False)
    except FileNotFoundError:
        raise NoHistory("git is not here") from None
