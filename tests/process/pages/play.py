"""Does what a page says. The arguments are PAGE Directory, and the tests' fork server has forked the process. The network, the host name
and the processes are a namespace of its own, so default ports are free and nothing outlives it. What it did goes to standard output. The
first thing that does not come out as the page says ends it with exit code 1.

An agent that a page starts as ``rostra`` is forked, too, because most of what a start costs are its imports. Commands that end are the
installed ones, and so is the agent of README.md, which starts ``.venv/bin/rostra``."""

import os
import select
import shlex
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from rostra.testing.fork_server import serve
from tests.process.harness.fork_server import end, enter
from tests.process.pages.machines import Machines, enter_own
from tests.process.pages.page import Step, pattern, steps

SOON_S = 120.0
COMMAND_LIMIT_S = 120.0
PAUSE_S = 0.1
PAUSE_SHARE = 0.2
"""Of the time that a command has been tried for: each try starts several programs."""
SHELL = """
cd "$(cat {state}.cwd)"; source {state}
set -euo pipefail
{commands}
declare -px > {state}; pwd > {state}.cwd
"""


class Refuted(Exception):
    """A page says what is not so."""


class Started:
    """A terminal in which something goes on. ``typed`` is the other end of its standard input."""

    def __init__(self, commands: str, machine: str, process: subprocess.Popen[bytes], output: Path, typed: int) -> None:
        self.commands = commands
        self.machine = machine
        self.process = process
        self.was_ended = False
        self._output = output
        self._input = select.poll()
        self._input.register(typed, 0)

    @property
    def output(self) -> str:
        return self._output.read_text(errors="replace")

    def end(self, number: signal.Signals) -> None:
        """As Ctrl-C does, to the whole group. What is ours ends well; Consul's server exits with 1."""
        self.was_ended = True
        os.killpg(self.process.pid, number)
        try:
            code = self.process.wait(SOON_S)
        except subprocess.TimeoutExpired:
            raise Refuted(f"goes on after {number.name}:\n{self.output}") from None
        if not self._input.poll(SOON_S * 1000):  # an agent ends a little later than the program that stands for it
            raise Refuted(f"something goes on after {number.name}:\n{self.output}")
        if number is signal.SIGINT and code != 0 and "rostra" in self.commands:
            raise Refuted(f"exit code {code} after Ctrl-C:\n{self.output}")


class Player:
    """The reader."""

    def __init__(self, directory: Path, requests: socket.socket) -> None:
        self._requests = requests
        self._state = directory / "shell"
        self._logs = directory / "logs"
        self._logs.mkdir()
        work = directory / "work"
        self._state.write_text("")
        self._state.with_name("shell.cwd").write_text(f"{work}\n")
        self._machines = Machines(directory / "shared")
        self._started: list[Started] = []
        self._before: Step | None = None

    def play(self, page: Path) -> None:
        script = list(steps(page))
        for step, following in zip(script, [*script[1:], None], strict=True):
            print(f"{page.name}:{step.line}: {step.kind} {step.name or step.text.strip()}", flush=True)
            expected = following.text if following is not None and following.kind == "expect" else ""
            try:
                self._do(step, expected)
                self._assert_alive()
            except Refuted as error:
                raise Refuted(f"{page.name}:{step.line}: {error}") from None

    def close(self) -> None:
        for terminal in self._started:
            if terminal.process.poll() is None:
                os.killpg(terminal.process.pid, signal.SIGKILL)
                terminal.process.wait()
        self._machines.close()

    def _do(self, step: Step, expected: str) -> None:
        match step.kind:
            case "run":
                for machine in step.machines:
                    self._run(step.text, machine, expected)
            case "run each":
                for machine in step.machines:
                    for line in step.text.splitlines():
                        self._run(line, machine, "")
            case "try" | "try until":
                for machine in step.machines:
                    self._try(step, machine, expected, time.monotonic() + SOON_S * (step.kind == "try until"))
            case "file":
                (self._directory / step.name).parent.mkdir(parents=True, exist_ok=True)
                (self._directory / step.name).write_text(step.text)
            case "stop":
                self._end(step, signal.SIGINT)
            case "kill":
                self._end(step, signal.SIGKILL)
            case "lose":
                for machine in step.machines:
                    for terminal in self._running("", machine):
                        terminal.end(signal.SIGKILL)
                    self._machines.find(machine).lose_disk()
            case "expect" | "needs":
                pass  # the first was seen to when the step before was done, the other before the page began

    @property
    def _directory(self) -> Path:
        return Path(self._state.with_name("shell.cwd").read_text().strip())

    def _script(self, commands: str) -> str:
        return SHELL.format(state=self._state, commands=commands)

    def _run(self, commands: str, machine: str, expected: str) -> None:
        path = self._logs / f"{len(self._started)}"
        requests = self._requests.fileno()
        forked = shlex.join([sys.executable, "-IS", str(Path(__file__).with_name("forked.py")), str(requests)])
        script = f'rostra() {{ {forked} "$@"; }}\n{self._script(without_installing(commands))}'
        words = [*self._machines.find(machine).prefix, "bash", "-c", script]
        theirs, ours = os.pipe()
        with path.open("wb") as output, open(theirs) as nothing:
            process = subprocess.Popen(words, stdin=nothing, stdout=output, stderr=output, start_new_session=True, pass_fds=[requests])
        self._started.append(Started(commands, machine, process, path, ours))
        if expected:
            self._until_shown(self._started[-1], expected)

    def _until_shown(self, terminal: Started, expected: str) -> None:
        deadline = time.monotonic() + SOON_S
        while not pattern(expected).search(terminal.output):
            if terminal.process.poll() is not None or time.monotonic() > deadline:
                raise Refuted(f"does not show\n{expected}but\n{terminal.output}")
            time.sleep(PAUSE_S)

    def _try(self, step: Step, machine: str, expected: str, deadline: float) -> None:
        began = time.monotonic()
        prefix = self._machines.find(machine).prefix
        while True:
            words = [*prefix, "bash", "-c", self._script(without_installing(step.text))]
            done = subprocess.run(words, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=COMMAND_LIMIT_S, check=False)
            shown = (done.stdout + done.stderr).strip() + "\n"
            is_expected = not expected or pattern(expected).fullmatch(shown.lstrip("\n"))
            if done.returncode == 0 and is_expected and step.name in shown:
                return
            self._assert_alive()
            if time.monotonic() >= deadline:
                logs = "\n".join(f"--- {terminal.machine} {terminal.commands}\n{terminal.output}" for terminal in self._started)
                print(logs)
                raise Refuted(f"exit code {done.returncode}, shows\n{shown}\nexpected:\n{expected or step.name}")
            time.sleep(max(PAUSE_S, PAUSE_SHARE * (time.monotonic() - began)))

    def _end(self, step: Step, number: signal.Signals) -> None:
        for machine in step.machines:
            found = self._running(step.name, machine)
            if len(found) != 1:
                raise Refuted(f"{len(found)} terminals with {step.name!r} on {machine or 'any machine'}")
            found[0].end(number)

    def _running(self, text: str, machine: str) -> list[Started]:
        """Without a machine, those of all."""
        running = (terminal for terminal in self._started if terminal.process.poll() is None)
        return [terminal for terminal in running if text in terminal.commands and machine in ("", terminal.machine)]

    def _assert_alive(self) -> None:
        """What was started goes on until the page ends it, or has ended well."""
        for terminal in self._started:
            if not terminal.was_ended and terminal.process.poll() not in (None, 0):
                raise Refuted(f"exit code {terminal.process.returncode}: {terminal.commands}{terminal.output}")


def without_installing(commands: str) -> str:
    """The commands but for those that install rostra: there is no network here, and that a wheel installs is a test of its own. The
    directory of a page has the tests' environment as its ``.venv``."""
    return "\n".join(" && ".join(_kept(line.split(" && "))) for line in commands.splitlines())


def _kept(parts: list[str]) -> Iterator[str]:
    yield from (part for part in parts if "pip install" not in part and "-m venv" not in part)


def start_fork_server() -> socket.socket:
    """Takes requests of ``forked.py`` at the socket that is returned."""
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    if os.fork() == 0:
        ours.close()
        os.dup2(theirs.fileno(), 0)
        theirs.close()
        end(serve(enter_terminal))
    theirs.close()
    return ours


def enter_terminal(request: Mapping[str, Any]) -> None:
    """An agent is on the machine of its terminal."""
    for kind in ("net", "uts", "mnt"):
        enter(Path("/proc", str(request["terminal"]), "ns", kind))
    os.chdir(request["folder"])


def main(reader: type[Player] = Player) -> int:
    page, directory = map(Path, sys.argv[1:])
    enter_own()
    player = reader(directory, start_fork_server())
    try:
        player.play(page)
    except Refuted as error:
        print(error)
        return 1
    finally:
        player.close()
    return 0
