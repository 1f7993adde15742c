"""The released versions, from the history of this repository (``tool.rostra.releases`` in pyproject.toml)."""

import subprocess
import sys
import tarfile
import tomllib
from contextlib import suppress
from dataclasses import replace
from io import BytesIO
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from ..harness.fork_server import RELEASE_VARIABLE
from ..harness.program import Program

ROOT: Final = Path(__file__).parents[3]
SHARED: Final = ROOT / ".pytest_cache" / "released"
SOURCES: Final = ("services", "gateway", "proto")
START: Final = (
    "import runpy, sys; sys.path[:] = [path for path in sys.path if path not in {ours!r}];"
    "runpy.run_module('rostra.cli', run_name='__main__')"
)
MEMFD_CREATE: Final = """
import os as _os
if not hasattr(_os, "memfd_create"):
    import ctypes as _ctypes
    _os.MFD_CLOEXEC = 1
    _os.memfd_create = lambda name, flags=1: _ctypes.CDLL(None).memfd_create(name.encode(), flags)
"""
"""Early releases need this function for TLS, and a Python that was built for an old glibc lacks it."""
LIMIT_S: Final = 60.0
RELEASES: Final = {
    each["version"]: each["commit"] for each in tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["rostra"]["releases"]
}
LAST: Final = list(RELEASES)[-1]


class NoHistory(Exception):
    """Says why the released version cannot be had here."""


def commit_of(version: str) -> str:
    """Returns the commit of a release. Raises ``NoHistory`` if this repository does not have it."""
    name = RELEASES[version]
    if _git("cat-file", "-e", f"{name}^{{commit}}").returncode != 0:
        raise NoHistory(f"the released commit {name} is not in this repository")
    return name


def prepared_version(version: str) -> Program:
    """As ``program_of``, for 0.2.0 and later, at a fraction of the cost: all tests share the compiled code, and processes are forked."""
    directory = SHARED / version
    if not directory.exists():
        SHARED.mkdir(parents=True, exist_ok=True)
        with TemporaryDirectory(dir=SHARED) as scratch:
            _unpack(version, Path(scratch, version))
            with suppress(OSError):  # another process was quicker
                Path(scratch, version).rename(directory)
    return replace(_program_in(directory), is_prepared=True)


def program_of(version: str, directory: Path) -> Program:
    """Unpacks the code of ``version`` in ``directory``. It runs on this interpreter, with the libraries installed here."""
    _unpack(version, directory)
    return _program_in(directory)


def _unpack(version: str, directory: Path) -> None:
    archive = _git("archive", version, *SOURCES)
    assert archive.returncode == 0, archive.stderr.decode()
    with tarfile.open(fileobj=BytesIO(archive.stdout)) as files:
        files.extractall(directory)
    with (directory / "services/rostra/__init__.py").open("a") as package:
        if not package.tell():  # the first release has no such file, so this one must find the other source roots
            package.write("__path__ = __import__('pkgutil').extend_path(__path__, __name__)")
        package.write(MEMFD_CREATE)


def _program_in(directory: Path) -> Program:
    ours = [str(ROOT / source) for source in SOURCES]
    path = ":".join(str(directory / source) for source in SOURCES)
    return Program([sys.executable, "-c", START.format(ours=ours)], {"PYTHONPATH": path, RELEASE_VARIABLE: "1"})


def _git(*arguments: str) -> subprocess.CompletedProcess[bytes]:
    try:
        return subprocess.run(["git", "-C", str(ROOT), *arguments], capture_output=True, timeout=LIMIT_S, check=False)
    except FileNotFoundError:
        raise NoHistory("git is not here") from None
