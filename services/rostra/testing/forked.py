"""Starts agents through a fork server. An agent is used like a ``subprocess.Popen``."""

import contextlib
import json
import os
import select
import signal
import socket
import subprocess
import threading
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

_NUMBER_MAX: Final = 20


class ForkServer:
    """A process that forks agents. ``command`` runs ``fork_server.serve``; its errors go to this process's standard error, or to
    ``stderr``. It exits and kills all agents at ``close``, or when this process exits."""

    def __init__(self, command: Sequence[str], environment: Mapping[str, str], stderr: int | None = None) -> None:
        self._requests, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._process = subprocess.Popen(  # noqa: S603 - the caller's own command
            command, env=environment, stdin=theirs.fileno(), stdout=subprocess.DEVNULL, stderr=stderr, start_new_session=True
        )
        theirs.close()

    def start(
        self, directory: Path, environment: Mapping[str, str], arguments: Sequence[str], standard: Sequence[int], **extra: Any
    ) -> Forked:
        """Runs ``rostra ARGUMENTS`` in ``directory``. ``standard`` are its standard input, output and error, which the caller must still
        close. ``extra`` is for the fork server's ``prepare``. Raises ``OSError`` if the fork server has exited."""
        request = json.dumps({"folder": str(directory), "environment": dict(environment), "arguments": list(arguments), **extra})
        ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        with theirs, contextlib.suppress(OSError):  # the fork server has exited; ``Forked`` then raises
            socket.send_fds(self._requests, [request.encode()], [*standard, theirs.fileno()])
        return Forked(ours)

    def close(self) -> None:
        """Kills all agents, and returns when they have exited."""
        self._requests.close()
        self._process.wait()


class Forked:
    """The process of an agent. It is killed if this object's socket is closed."""

    def __init__(self, status: socket.socket) -> None:
        self._status = status
        self._code: int | None = None
        self._lock = threading.Lock()
        try:
            self.pid = int(status.recv(_NUMBER_MAX))
        except OSError, ValueError:
            status.close()
            raise OSError("the process that starts agents has ended") from None

    def poll(self) -> int | None:
        """Returns the exit code, or None while the process runs."""
        with self._lock:
            if self._code is None and select.select([self._status], [], [], 0)[0]:
                self._code = int(self._status.recv(_NUMBER_MAX) or -signal.SIGKILL)  # no data means that the fork server was killed
                self._status.close()
            return self._code

    def wait(self, timeout: float) -> int:
        """Waits for the process to exit, like ``subprocess.Popen.wait``."""
        deadline = time.monotonic() + timeout
        while (code := self.poll()) is None:
            left_s = deadline - time.monotonic()
            if left_s <= 0:
                raise subprocess.TimeoutExpired(f"agent {self.pid}", timeout)
            with contextlib.suppress(ValueError):  # another thread has read the exit code and closed the socket
                select.select([self._status], [], [], left_s)
        return code

    def send_signal(self, number: signal.Signals) -> None:
        if self.poll() is None:
            os.kill(self.pid, number)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)

    def close(self) -> None:
        """Kills the process if it runs, and does not wait for it to exit."""
        with self._lock:
            if self._code is None:
                self._code = -signal.SIGKILL
                self._status.close()
