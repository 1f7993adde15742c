"""A small ext4 file system in a file, which can be frozen as for a snapshot. Needs root and loop devices."""

import contextlib
import os
import shutil
import subprocess
from collections.abc import Generator
from pathlib import Path
from typing import Final

FREEZER: Final = "fsfreeze --freeze . && { trap '' PIPE TERM; echo frozen; read -t 600; fsfreeze --unfreeze .; }"
"""Thaws when its input closes, so also if the test is killed. Until then, no signal ends a process that waits for the volume."""


def reason_against() -> str:
    """Returns why this machine can have no volumes, or nothing."""
    if not os.access("/dev/loop-control", os.W_OK):
        return "needs loop devices"
    return next((f"needs {program} on PATH" for program in ("mkfs.ext4", "fsfreeze") if not shutil.which(program)), "")


class Volume:
    """Mounts a new file system on the empty ``directory``. The caller unmounts it, which frees its device and its space."""

    def __init__(self, directory: Path, size_bytes: int) -> None:
        image = directory.with_suffix(".ext4")
        with image.open("xb") as file:
            file.truncate(size_bytes)
        subprocess.run(["mkfs.ext4", "-q", "-m0", "-b4096", "-N1024", "-O", "^has_journal", image], check=True, timeout=60)
        subprocess.run(["mount", "-o", "loop,nobarrier", image, directory], check=True, timeout=60)
        image.unlink()
        (directory / "lost+found").rmdir()
        directory.chmod(0o700)
        self._directory = directory

    @contextlib.contextmanager
    def frozen(self) -> Generator[None]:
        """Makes every change of a file wait, also in code that is not Python."""
        assert self._directory.is_mount(), "fsfreeze would hit the machine's own file system"
        pipe = subprocess.PIPE
        with subprocess.Popen(["bash", "-c", FREEZER], cwd=self._directory, stdin=pipe, stdout=pipe, start_new_session=True) as freezer:
            assert freezer.stdout is not None
            assert freezer.stdout.readline(), f"{self._directory} could not be frozen"
            yield
        assert freezer.returncode == 0, f"{self._directory} could not be thawed"
