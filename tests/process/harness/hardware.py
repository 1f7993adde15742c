"""The wall clock and the disk of one machine, for any version of rostra and without privileges. ``site/sitecustomize.py`` is the other
half, in the processes. A state also holds for processes that start meanwhile."""

import contextlib
import os
import struct
from collections.abc import Generator
from dataclasses import replace
from pathlib import Path
from typing import Final

from .program import Program

SITE: Final = Path(__file__).with_name("site")
LAYOUT: Final = struct.Struct("qq")
"""Nanoseconds that the clock is ahead, and the number of faults that make the disk hang."""


class Hardware:
    """``file`` holds the state."""

    def __init__(self, file: Path) -> None:
        self._file = file
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(LAYOUT.pack(0, 0))

    def under(self, program: Program) -> Program:
        """The same Python program, on this hardware."""
        path = os.pathsep.join(filter(None, [str(SITE), program.environment.get("PYTHONPATH")]))
        return replace(program, environment={**program.environment, "PYTHONPATH": path, "TEST_HARDWARE": str(self._file)})

    @contextlib.contextmanager
    def clock_ahead(self, seconds: float) -> Generator[None]:
        """The clock steps on entering, and back on leaving. With a negative number, it is behind."""
        self._add(round(seconds * 1e9), 0)
        yield
        self._add(-round(seconds * 1e9), 0)

    @contextlib.contextmanager
    def disk_hanging(self) -> Generator[None]:
        """``os.fsync`` and ``os.fdatasync`` do not return."""
        self._add(0, 1)
        yield
        self._add(0, -1)

    def _add(self, more_ns: int, more_hangs: int) -> None:
        ahead_ns, hangs = LAYOUT.unpack(self._file.read_bytes())
        with self._file.open("r+b") as file:  # in place, because the processes have mapped it
            file.write(LAYOUT.pack(ahead_ns + more_ns, hangs + more_hangs))
