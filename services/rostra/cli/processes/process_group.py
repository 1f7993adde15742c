"""The base class with which ``rostra up`` starts and stops its child processes, and prints their output.

The children have their own sessions, so that Ctrl-C reaches only the parent, which then stops them. If the parent is killed, the kernel
sends them SIGTERM (``rostra.agent.workers.exit_with_parent``).
"""

import asyncio
import logging
import os
import signal
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Final

from rostra.agent.parent import PARENT_VARIABLE
from rostra.cli import exits
from rostra.common.environment import child_environment
from rostra.common.telemetry.log_queue import StreamSink, Writer, plain_notice

STOP_LIMIT_S: Final = 20.0
"""How long a process may take to stop before it is killed."""


class _Terminal(StreamSink):
    """Standard output. Calls ``on_loss``, in any thread, if the terminal or the reader of the pipe is gone."""

    def __init__(self, on_loss: Callable[[], object]) -> None:
        super().__init__(sys.stdout)
        self._on_loss = on_loss

    def write(self, level: int, lines: bytes) -> None:
        try:
            super().write(level, lines)
        except OSError:
            with suppress(RuntimeError):  # the event loop is closed
                self._on_loss()


class ProcessGroup:
    """Starts and stops named processes, and prints labelled lines. A subclass decides what runs."""

    def __init__(self, label_width: int) -> None:
        self._label_width = label_width
        self._running: dict[str, asyncio.subprocess.Process] = {}
        self._stopping = asyncio.Event()
        self._is_interrupted = False
        self._code = exits.OK

    def _set_up_terminal(self) -> None:
        """Sets up the output and the signal handlers. From now on, a stop signal or the loss of the terminal sets ``_stopping``."""
        loop = asyncio.get_running_loop()
        self._output = Writer("stdout", _Terminal(lambda: loop.call_soon_threadsafe(self._stopping.set)), plain_notice)
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGUSR2):
            loop.add_signal_handler(number, self._interrupt)
        loop.add_signal_handler(signal.SIGHUP, self._reload)

    async def _spawn(self, name: str, arguments: Sequence[str], output: int = asyncio.subprocess.PIPE) -> asyncio.subprocess.Process:
        """Starts ``rostra`` with these arguments."""
        self._running[name] = process = await asyncio.create_subprocess_exec(
            *(sys.executable, "-P", "-m", "rostra.cli", *arguments),
            env={**child_environment(), PARENT_VARIABLE: str(os.getpid())},
            stdin=asyncio.subprocess.DEVNULL,
            stdout=output,
            stderr=asyncio.subprocess.STDOUT,
            start_new_session=True,
        )
        return process

    async def _stop(self, name: str, number: signal.Signals = signal.SIGTERM) -> None:
        if (process := self._running.get(name)) is None:
            return
        send(process, number)
        send(process, signal.SIGCONT)
        try:
            async with asyncio.timeout(STOP_LIMIT_S):
                await process.wait()
        except TimeoutError:
            send(process, signal.SIGKILL)

    def _reload(self) -> None:
        self._send_all(signal.SIGHUP)

    def _interrupt(self) -> None:
        if self._is_interrupted:
            self._send_all(signal.SIGKILL)
            return
        self._is_interrupted = True
        self._print_status("stopping; a second Ctrl-C kills the processes")
        self._stopping.set()

    def _send_all(self, number: signal.Signals) -> None:
        for process in self._running.values():
            send(process, number)

    def _print_status(self, text: str) -> None:
        self._show("up", [os.fsencode(text)])

    def _show(self, label: str, lines: Sequence[bytes]) -> None:
        start = f"{label:{self._label_width}} | ".encode()
        self._output.put(logging.INFO, b"".join(start + line + b"\n" for line in lines))


def send(process: asyncio.subprocess.Process, number: signal.Signals) -> None:
    """Sends a signal to a process.

    Avoids ``send_signal``, which may reap an exited process before asyncio does, so that its exit code is lost.
    """
    if process.returncode is None:
        with suppress(ProcessLookupError):
            os.kill(process.pid, number)
