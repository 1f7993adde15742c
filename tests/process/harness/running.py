"""A process that runs: its output as lines, its end by its own id."""

import contextlib
import os
import re
import signal
import subprocess
import threading
from collections.abc import Generator, Sequence
from pathlib import Path
from typing import IO

from rostra.testing.forked import Forked
from tests.support.pressure import stretched
from tests.support.waiting import Stopwatch, eventually

from . import prepared
from .program import Program

END_LIMIT_S = 10.0
FILLER = "\0" * 4095 + "\n"
"""One page of a pipe."""


class Running:
    """One started process. ``lines`` is its standard output, ``errors`` its standard error, as far as they have come."""

    def __init__(self, program: Program, directory: Path, arguments: Sequence[str]) -> None:
        self.arguments = list(arguments)
        self.lines: list[str] = []
        self.errors: list[str] = []
        self._news = threading.Condition()
        self._may_read = threading.Event()
        self._may_read.set()
        self._has_stopped_reading = threading.Semaphore(0)
        self._process, *self._streams = self._start(program, directory)
        self._readers = [
            threading.Thread(target=self._collect, args=(stream, into), daemon=True)
            for stream, into in zip(self._streams, (self.lines, self.errors), strict=True)
        ]
        for reader in self._readers:
            reader.start()

    def _start(self, program: Program, directory: Path) -> tuple[subprocess.Popen[str] | Forked, IO[str], IO[str]]:
        environment = program.environment_in(directory)
        if program.is_prepared:
            return prepared.start(directory / "work", environment, self.arguments, program.namespace, module=program.module)
        process = subprocess.Popen(
            [*program.command, *self.arguments],
            env=environment,
            cwd=directory / "work",
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            encoding="utf-8",
            errors="backslashreplace",
            start_new_session=True,
        )
        assert process.stdout is not None
        assert process.stderr is not None
        return process, process.stdout, process.stderr

    @property
    def pid(self) -> int:
        return self._process.pid

    @property
    def is_running(self) -> bool:
        return self._process.poll() is None

    @property
    def output(self) -> str:
        """Everything said so far, for messages of failed assertions."""
        with self._news:
            return "\n".join([*self.lines, *self.errors])

    def wait_for_line(self, pattern: str, within_s: float = 10.0) -> str:
        """The first line of standard output in which ``pattern`` is found."""
        watch = Stopwatch()
        with self._news:
            read = 0
            while True:
                for line in self.lines[read:]:
                    if re.search(pattern, line):
                        return line
                read = len(self.lines)
                if not watch.is_within(within_s):
                    break
                self._news.wait(0.1)
                if not self.is_running and not self._readers[0].is_alive() and len(self.lines) == read:
                    break
        raise AssertionError(f"no line like {pattern!r} within {within_s} s:\n{self.output}")

    def send(self, number: signal.Signals) -> None:
        """After SIGSTOP, returns when every thread has stopped: on a busy machine, one may go on for a while."""
        self._process.send_signal(number)
        if number == signal.SIGSTOP:
            eventually(self._is_stopped, END_LIMIT_S, "every thread has stopped")

    @contextlib.contextmanager
    def output_unread(self) -> Generator[None]:
        """Stops reading both outputs and fills their pipes, so that the next write of the process waits."""
        self._may_read.clear()
        try:
            self._fill_pipes()  # wakes the readers, which take a little before they stop
            for _ in self._readers:
                assert self._has_stopped_reading.acquire(timeout=stretched(END_LIMIT_S)), self.output
            self._fill_pipes()
            yield
        finally:
            self._may_read.set()

    def _fill_pipes(self) -> None:
        for stream in self._streams:
            pipe = os.open(f"/proc/self/fd/{stream.fileno()}", os.O_WRONLY | os.O_NONBLOCK)
            with contextlib.suppress(BlockingIOError):
                while os.write(pipe, FILLER.encode()):
                    pass
            os.close(pipe)

    def _is_stopped(self) -> bool:
        threads = [path.read_text() for path in Path(f"/proc/{self.pid}/task").glob("*/stat")]
        return all(text.rpartition(") ")[2].startswith("T") for text in threads)

    def wait(self, within_s: float = END_LIMIT_S) -> int:
        """The exit code, once it has ended and all its output is here."""
        try:
            code = self._process.wait(stretched(within_s))
        except subprocess.TimeoutExpired:
            raise AssertionError(f"{self.arguments[:1]} did not end within {within_s} s:\n{self.output}") from None
        for reader in self._readers:
            reader.join(stretched(2.0))
        for stream in self._streams:
            stream.close()
        return code

    def kill(self) -> None:
        """Ends it at once, whatever it is doing. Ended already is fine."""
        self._process.kill()  # not by its id, which may be another's once it has ended
        self.wait()

    def _collect(self, stream: IO[str], into: list[str]) -> None:
        for line in stream:
            if not self._may_read.is_set():
                self._has_stopped_reading.release()
                self._may_read.wait()
            if line == FILLER:
                continue
            with self._news:
                into.append(line.rstrip("\n"))
                self._news.notify_all()
        with self._news:
            self._news.notify_all()
