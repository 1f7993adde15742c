"""A program that a command runs, and ends with everything that the program has started."""

from __future__ import annotations

import errno
import os
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Final, Self

GRACE_S: Final = 5.0
"""From SIGTERM to SIGKILL."""
GUARD: Final = os.path.join(os.path.dirname(__file__), "child_guard.py")
SHELL: Final = "/bin/sh"


def command_line(arguments: Sequence[str], *, in_shell: bool) -> Sequence[str]:
    """What to start for the words of a command line: a program with its arguments, or the user's shell with all of it."""
    return [os.environ.get("SHELL") or SHELL, "-c", " ".join(arguments)] if in_shell else arguments


class Child:
    """Starts the program below a guard (``child_guard``), which ends it if this process dies. Raises ``OSError`` if it cannot be started.

    The program has a process group of its own, unless this process is in the foreground of a terminal: another group could not read from
    the terminal, and would not get Ctrl-C. ``stdin`` is as for ``subprocess.Popen``.

    An exception within ``with`` ends the program. Otherwise, what the program has left running goes on."""

    def __init__(self, command: Sequence[str], variables: Mapping[str, str], *, stdin: int | None) -> None:
        self._group = os.getpgrp() if _is_in_foreground() else 0
        self._code: int | None = None
        self._waiting = threading.Lock()
        self._socket, theirs = socket.socketpair()
        self._lines = self._socket.makefile("rb")
        try:
            with theirs:
                self._guard = subprocess.Popen(  # noqa: S603
                    [sys.executable, "-I", "-S", GUARD, str(theirs.fileno()), str(self._group), str(GRACE_S), *command],
                    bufsize=0,
                    stdin=stdin,
                    env={**os.environ, **variables},
                    pass_fds=[theirs.fileno()],
                    process_group=0,  # a signal to the group of this process must not kill the guard too
                )
            self.pid = int(self._lines.readline() or -errno.ECHILD)
            if self.pid < 0:
                self._guard.communicate()
                raise OSError(-self.pid, os.strerror(-self.pid))
        except BaseException:
            self._close()
            raise

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if kind is None:
            with suppress(ConnectionError):  # the guard has ended
                self._socket.send(b".")
        self.end()
        self._close()

    def feed(self, data: bytes) -> None:
        """Writes the whole standard input of a program that was started with a pipe. The program need not read it."""
        assert self._guard.stdin is not None, "the program was started with a pipe"
        with self._guard.stdin as pipe, suppress(BrokenPipeError):
            left = memoryview(data)
            while left:
                left = left[pipe.write(left) :]

    def wait(self) -> int:
        """The exit code of the program, negative for a signal. May be called in several threads."""
        with self._waiting:
            if self._code is None:
                if not (line := self._lines.readline()):  # the guard was killed
                    self.send(signal.SIGKILL)
                self._code = int(line or -signal.SIGKILL)
            return self._code

    def send(self, number: int) -> None:
        """Sends a signal to the program, and to its process group if it has one."""
        with suppress(ProcessLookupError, PermissionError):
            os.kill(self.pid if self._group else -self.pid, number)

    def end(self) -> bool:
        """Ends the program and all that it started, and waits for that. Returns whether they have ended within GRACE_S, without SIGKILL."""
        with suppress(OSError):  # the guard has ended
            self._socket.shutdown(socket.SHUT_WR)
        return self._guard.wait() == 0

    def _close(self) -> None:
        self._lines.close()
        self._socket.close()


def _is_in_foreground() -> bool:
    try:
        terminal = os.open("/dev/tty", os.O_RDONLY | os.O_NOCTTY)
    except OSError:  # there is none
        return False
    try:
        return os.tcgetpgrp(terminal) == os.getpgrp()
    finally:
        os.close(terminal)
