"""Runs a child process for ``rostra lock`` or ``rostra watch``, and terminates it together with all its descendants."""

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

from rostra.common.environment import initial_environment

GRACE_S: Final = 5.0
"""The time between SIGTERM and SIGKILL."""
GUARD: Final = os.path.join(os.path.dirname(__file__), "child_guard.py")
SHELL: Final = "/bin/sh"


def command_line(arguments: Sequence[str], *, in_shell: bool) -> Sequence[str]:
    """Returns the command to execute: the arguments themselves, or with ``in_shell`` the user's shell with the joined arguments."""
    return [os.environ.get("SHELL") or SHELL, "-c", " ".join(arguments)] if in_shell else arguments


class Child:
    """A child process that runs under a guard process (``child_guard``), which terminates it if this process dies.

    The constructor raises ``OSError`` if the child cannot be started. ``stdin`` is as for ``subprocess.Popen``.

    The child gets its own process group, unless this process is in the foreground of a terminal: another group could not read from the
    terminal, and would not get Ctrl-C.

    An exception in the ``with`` block terminates the child and its descendants. After a normal exit from the block, its remaining
    descendants keep running.
    """

    def __init__(self, command: Sequence[str], variables: Mapping[str, str], *, stdin: int | None) -> None:
        self._group = os.getpgrp() if _is_in_foreground() else 0
        """The process group that the child joins, or 0 if it gets its own."""
        self._code: int | None = None
        self._waiting = threading.Lock()
        self._socket, guard_socket = socket.socketpair()
        self._lines = self._socket.makefile("rb")
        try:
            with guard_socket:
                guard_socket.set_inheritable(True)
                self._guard = subprocess.Popen(  # noqa: S603
                    [sys.executable, "-I", "-S", GUARD, str(guard_socket.fileno()), str(self._group), str(GRACE_S), *command],
                    bufsize=0,
                    stdin=stdin,
                    env={**initial_environment(), **variables},
                    close_fds=False,  # the child gets what this process inherited, such as a shell's 3<file or <(command)
                    process_group=0,  # a signal to the group of this process must not kill the guard too
                )
            # The guard sends the child's process ID, or a negative errno. Its next line is the child's exit code.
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
            with suppress(ConnectionError):  # the guard has exited
                # A byte makes the guard exit, and leave the remaining processes running.
                self._socket.send(b".")
        self.terminate()
        self._close()

    def feed(self, data: bytes) -> None:
        """Writes the entire standard input of a child that was started with a pipe. The child need not read it."""
        assert self._guard.stdin is not None, "the program was started with a pipe"
        with self._guard.stdin as pipe, suppress(BrokenPipeError):
            left = memoryview(data)
            while left:
                left = left[pipe.write(left) :]

    def wait(self) -> int:
        """Waits for the child, and returns its exit code, which is negative for a signal. May be called from several threads."""
        with self._waiting:
            if self._code is None:
                if not (line := self._lines.readline()):  # the guard was killed
                    self.send(signal.SIGKILL)
                self._code = int(line or -signal.SIGKILL)
            return self._code

    def send(self, number: int) -> None:
        """Sends a signal to the child, and to its process group if it has one."""
        with suppress(ProcessLookupError, PermissionError):
            os.kill(self.pid if self._group else -self.pid, number)

    def terminate(self) -> bool:
        """Terminates the child and all its descendants, and waits for them. Returns whether they exited within ``GRACE_S``, without
        SIGKILL."""
        with suppress(OSError):  # the guard has exited
            # The end of the stream makes the guard terminate all descendants.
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
