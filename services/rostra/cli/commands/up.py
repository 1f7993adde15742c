"""``rostra up``: the six roles of one server, each in a process of its own, for a first look. It is no supervisor: it restarts nothing.

The processes have their own sessions, so that Ctrl-C reaches only this one, which stops them in order. If this one is killed, the kernel
sends them SIGTERM (``rostra.agent.workers.end_with_parent``).
"""

from __future__ import annotations

import asyncio
import logging
import os
import signal
import sys
import tempfile
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from typing import Final

from rostra.agent.config.flags import asks_for_help
from rostra.agent.config.load import review
from rostra.agent.workers import PARENT_VARIABLE
from rostra.cli import exits
from rostra.cli.flags import Parser
from rostra.cli.output import complain, print_text
from rostra.common.admission.folder import AdmissionFolder
from rostra.common.telemetry.log_queue import StreamSink, Writer, plain_notice
from rostra.common.telemetry.logs import never_waiting
from rostra.errors import BadRequest

STOP_ORDER: Final = ("gateway", "dns", "local", "catalog", "consensus", "gossip")
"""Each role stops before those that it needs."""
STOP_LIMIT_S: Final = 20.0
"""For one process. Then it is killed."""
LABEL_WIDTH: Final = max(map(len, STOP_ORDER))
READ_BYTES: Final = 1 << 16
HELP: Final = """
    Starts gossip, consensus, catalog, local, dns and gateway as six processes, and shows their logs, each line with its role. Ctrl-C
    stops all. If one is killed, the others continue: see what rostra status says then.

        rostra up

    All six get the flags, which are those of rostra agent -h. Without any, they form a single server on 127.0.0.1 with the web console,
    and their data folder is a temporary one that Ctrl-C removes. With -data-dir, the data stays.
    """


def run(arguments: Sequence[str]) -> int:
    if asks_for_help(arguments):
        print_text(Parser("up", HELP, arguments="[AGENT_FLAG...]").format_help())
        return exits.OK
    with ExitStack() as stack:
        flags = [*_defaults(arguments, stack), *arguments]
        found = review(flags, os.environ)
        if found.loaded is None:
            for problem in found.problems:
                complain(f"rostra: {problem}")
            return exits.FAILED
        settings = found.loaded.settings
        if settings.dev:
            raise BadRequest("rostra up: -dev: the processes meet in a data folder, and with -dev there is none; leave it out")
        if "roles" in found.loaded.given or not settings.server.enabled:
            raise BadRequest("rostra up: -roles, -server=false: it starts all six roles of a server; use rostra agent for fewer")
        with never_waiting():
            return asyncio.run(_Starter(flags, settings.server.data_dir).run())


def _defaults(arguments: Sequence[str], stack: ExitStack) -> list[str]:
    """The flags for what neither ``arguments``, nor their files, nor the environment decide. ``stack`` gets the temporary folder."""
    values = review(arguments, os.environ).values
    flags = ["-server"]
    if not values["data_dir"]:
        flags.append(f"-data-dir={stack.enter_context(tempfile.TemporaryDirectory(prefix='rostra-'))}")
    if any(values[path] for path in ("init", "invite", "invite_file")) or AdmissionFolder(values["data_dir"]).papers.exists():
        return flags
    if not any(values[path] for path in ("bootstrap_expect", "retry_join", "start_join", "etcd.endpoints")):
        flags.append("-bootstrap")
        if values["bind_addr"] == "0.0.0.0":  # noqa: S104 (the default)
            flags += ["-bind=127.0.0.1", "-ui"]
    return flags


class _Terminal(StreamSink):
    """Standard output. Calls ``on_loss``, in any thread, if the terminal or the reader of the pipe is gone."""

    def __init__(self, on_loss: Callable[[], object]) -> None:
        super().__init__(sys.stdout)
        self._on_loss = on_loss

    def write(self, level: int, lines: bytes) -> None:
        try:
            super().write(level, lines)
        except OSError:
            with suppress(RuntimeError):  # the event loop has ended
                self._on_loss()


class _Starter:
    """Runs the processes until a signal comes, one fails by itself, or all have ended."""

    def __init__(self, flags: Sequence[str], folder: str) -> None:
        self._flags = flags
        self._folder = folder
        self._running: dict[str, asyncio.subprocess.Process] = {}
        self._stopping = asyncio.Event()
        self._is_interrupted = False
        self._code = exits.OK

    async def run(self) -> int:
        """Returns the exit code: 1 if a process has failed, or did not stop in time."""
        loop = asyncio.get_running_loop()
        self._output = Writer("stdout", _Terminal(lambda: loop.call_soon_threadsafe(self._stopping.set)), plain_notice)
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGUSR2):
            loop.add_signal_handler(number, self._interrupt)
        loop.add_signal_handler(signal.SIGHUP, self._send_all, signal.SIGHUP)
        self._say(f"starting six processes on the data folder {self._folder}; rostra status shows how they are, Ctrl-C stops all")
        async with asyncio.TaskGroup() as tasks:
            for role in reversed(STOP_ORDER):
                self._running[role] = process = await self._start(role)
                self._say(f"{role} is process {process.pid}")
                tasks.create_task(self._follow(role, process), name=role)
            await self._stopping.wait()
            for role in STOP_ORDER:
                await self._stop(role)
        return self._code

    async def _start(self, role: str) -> asyncio.subprocess.Process:
        return await asyncio.create_subprocess_exec(
            *(sys.executable, "-P", "-m", "rostra.cli", role, *self._flags),
            env={**os.environ, PARENT_VARIABLE: str(os.getpid())},
            stdin=asyncio.subprocess.DEVNULL,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.STDOUT,
            start_new_session=True,
        )

    async def _follow(self, role: str, process: asyncio.subprocess.Process) -> None:
        """Shows the output of a process, and its end."""
        assert process.stdout is not None
        rest = b""
        while part := await process.stdout.read(READ_BYTES):
            *lines, rest = (rest + part).split(b"\n")
            self._show(role, lines)
        self._show(role, [rest] if rest else [])
        code = await process.wait()
        del self._running[role]
        if code > 0 or (code not in (0, -signal.SIGTERM) and self._stopping.is_set()):
            self._code = exits.FAILED
        ending = f"{role} was killed by signal {-code}" if code < 0 else f"{role} ended with exit code {code}"
        if code > 0 or not self._running or self._stopping.is_set():
            self._say(ending)
            self._stopping.set()
        else:
            self._say(f"{ending}; the others continue")

    async def _stop(self, role: str) -> None:
        if (process := self._running.get(role)) is None:
            return
        _send(process, signal.SIGTERM)
        _send(process, signal.SIGCONT)
        try:
            async with asyncio.timeout(STOP_LIMIT_S):
                await process.wait()
        except TimeoutError:
            _send(process, signal.SIGKILL)

    def _interrupt(self) -> None:
        if self._is_interrupted:
            self._send_all(signal.SIGKILL)
            return
        self._is_interrupted = True
        self._say("stopping; a second Ctrl-C kills the processes")
        self._stopping.set()

    def _send_all(self, number: signal.Signals) -> None:
        for process in self._running.values():
            _send(process, number)

    def _say(self, text: str) -> None:
        self._show("up", [os.fsencode(text)])

    def _show(self, label: str, lines: Sequence[bytes]) -> None:
        start = f"{label:{LABEL_WIDTH}} | ".encode()
        self._output.put(logging.INFO, b"".join(start + line + b"\n" for line in lines))


def _send(process: asyncio.subprocess.Process, number: signal.Signals) -> None:
    """Not ``send_signal``, which may collect an ended process before asyncio does, so that its exit code is lost."""
    if process.returncode is None:
        with suppress(ProcessLookupError):
            os.kill(process.pid, number)
