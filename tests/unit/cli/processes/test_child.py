"""Programs do not outlive ``rostra lock`` and ``rostra watch``. The commands are real processes, with and without a terminal."""

import ctypes
import os
import pty
import select
import shutil
import signal
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack

import pytest

from rostra.cli import exits
from rostra.cli.kv.lock_recipe import Mutex
from rostra.cli.processes import child
from rostra.cli.processes.child import Child

from ..conftest import FakeAgent

OWN_TERMINAL = "import fcntl, os, sys, termios; fcntl.ioctl(0, termios.TIOCSCTTY, 0); os.execvp(sys.argv[1], sys.argv[1:])"
FAMILY = "sleep 100 & echo $!; (setsid sh -c 'echo $$; exec sleep 100' &); echo $$; wait; echo went on"
"""Prints the IDs of a child, of a daemon that has a session of its own and no parent, and of the script."""
LOCK = ("lock", "-child-exit-code", "l")
WATCH = ("watch", "-type=services")
PATIENCE_S = 30
PIDFD_SEND_SIGNAL, PIDFD_OPEN = 424, 434
"""Numbers of system calls. A Python that was built for old kernels, such as conda's, has no functions for them."""

pytestmark = [pytest.mark.ci, pytest.mark.skipif(shutil.which("setsid") is None, reason="setsid is not on PATH")]


class Command:
    """A command whose program is ``FAMILY``. ``family`` has a descriptor for each process of it, which is readable when that has ended."""

    def __init__(self, stack: ExitStack, words: tuple[str, ...], *, on_terminal: bool) -> None:
        self.terminal, theirs = pty.openpty()
        stack.callback(os.close, self.terminal)
        line = [*([sys.executable, "-c", OWN_TERMINAL] if on_terminal else []), sys.executable, "-m", "rostra.cli", *words, FAMILY]
        self.process = subprocess.Popen(line, stdin=theirs, stdout=subprocess.PIPE, stderr=theirs, start_new_session=True)
        os.close(theirs)
        stack.enter_context(self.process)
        stack.callback(self.process.kill)
        self.family = [follow(stack, int(self.process.stdout.readline())) for _ in range(3)]


def follow(stack: ExitStack, pid: int) -> int:
    def end() -> None:
        syscall(PIDFD_SEND_SIGNAL, process, signal.SIGKILL, None, 0)  # fails if it has ended
        os.close(process)

    syscall = ctypes.CDLL(None, use_errno=True).syscall
    process = syscall(PIDFD_OPEN, pid, 0)
    assert process >= 0, os.strerror(ctypes.get_errno())
    stack.callback(end)
    return process


def have_ended(processes: list[int], within_s: float = 0) -> bool:
    return all(select.select([process], [], [], within_s)[0] for process in processes)


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def lose(agent: FakeAgent, monkeypatch: pytest.MonkeyPatch) -> Iterator[Callable[[], None]]:
    """The agent gives the lock, until this function is called."""
    is_lost = threading.Event()
    record = {"Key": "l/.lock", "Flags": Mutex.FLAGS, "Value": None, "LockIndex": 1, "CreateIndex": 1, "ModifyIndex": 5}

    def read(query: dict[str, list[str]]) -> object:
        if "consistent" in query:
            is_lost.wait(PATIENCE_S)
        return [record]

    writes = ("PUT /v1/kv/l/.lock", "DELETE /v1/kv/l/.lock", "PUT /v1/session/renew/mine", "PUT /v1/session/destroy/mine")
    agent.responses.update(dict.fromkeys(writes, True))
    agent.responses.update({"GET /v1/agent/self": {}, "GET /v1/catalog/services": {}, "PUT /v1/session/create": {"ID": "mine"}})
    agent.responses["GET /v1/kv/l/.lock"] = read
    monkeypatch.setenv("CONSUL_HTTP_ADDR", agent.address)
    monkeypatch.setenv("SHELL", "/bin/sh")
    yield is_lost.set
    is_lost.set()


@pytest.mark.parametrize("on_terminal", [False, True])
def test_a_lost_lock_ends_all_that_the_program_started(stack: ExitStack, lose: Callable[[], None], on_terminal: bool) -> None:
    command = Command(stack, LOCK, on_terminal=on_terminal)
    lose()
    assert command.process.wait(PATIENCE_S) == exits.CHILD_FAILED
    assert have_ended(command.family)
    assert command.process.stdout.read() == b""


@pytest.mark.usefixtures("lose")
@pytest.mark.parametrize("words", [LOCK, WATCH], ids=["lock", "watch"])
class TestTheEndOfTheCommand:
    @pytest.mark.parametrize(("number", "on_terminal"), [(signal.SIGTERM, True), (signal.SIGINT, False)])
    def test_a_signal_ends_all_that_the_program_started(self, stack: ExitStack, words, number: int, on_terminal: bool) -> None:
        command = Command(stack, words, on_terminal=on_terminal)
        command.process.send_signal(number)
        assert command.process.wait(PATIENCE_S) == exits.OK
        assert have_ended(command.family)

    def test_ctrl_c_also_ends_what_ignores_it(self, stack: ExitStack, words) -> None:
        command = Command(stack, words, on_terminal=True)
        os.write(command.terminal, b"\x03")
        assert command.process.wait(PATIENCE_S) == exits.OK
        assert have_ended(command.family)

    @pytest.mark.parametrize("on_terminal", [False, True])
    def test_nothing_runs_on_after_sigkill_to_its_process_group(self, stack: ExitStack, words, on_terminal: bool) -> None:
        command = Command(stack, words, on_terminal=on_terminal)
        os.killpg(command.process.pid, signal.SIGKILL)
        assert have_ended(command.family, PATIENCE_S)


def start(stack: ExitStack, script: str) -> tuple[Child, int]:
    """The script writes a process ID to its standard input, which is the end of a pipe for writing."""
    reader, writer = os.pipe()
    started = Child(["sh", "-c", f"exec 3>&0; {script}"], {}, stdin=writer)
    os.close(writer)
    with open(reader) as lines:
        return started, follow(stack, int(lines.readline()))


def test_what_ignores_sigterm_is_killed(stack: ExitStack, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(child, "GRACE_S", 0.05)
    started, daemon = start(stack, "setsid sh -c \"trap '' TERM; echo \\$\\$ >&3; exec sleep 100\" & wait")
    with started:
        assert not started.terminate()
        assert started.wait() == -signal.SIGTERM
    assert have_ended([daemon])


def test_a_program_that_ends_by_itself_may_leave_a_daemon(stack: ExitStack) -> None:
    started, daemon = start(stack, "sleep 100 & echo $! >&3; exit 7")
    with started:
        assert started.wait() == 7
    assert not have_ended([daemon])


def test_the_program_ends_with_a_guard_that_is_killed(stack: ExitStack) -> None:
    started, program = start(stack, "echo $$ >&3; exec sleep 100")
    with started:
        started._guard.kill()
        assert have_ended([program], PATIENCE_S)
        assert started.wait() == -signal.SIGKILL


def test_a_signal_of_the_program_to_its_parent_reaches_the_command() -> None:
    heard: list[int] = []
    before = signal.signal(signal.SIGUSR1, lambda number, _: heard.append(number))
    try:
        with Child(["sh", "-c", "kill -USR1 $PPID"], {}, stdin=None) as started:
            assert started.wait() == 0
    finally:
        signal.signal(signal.SIGUSR1, before)
    assert heard == [signal.SIGUSR1]


def test_the_program_inherits_nothing_of_the_guard(capfd: pytest.CaptureFixture[str]) -> None:
    command = ["sh", "-c", "ls /proc/$$/fd; exec grep -E 'SigBlk|SigIgn' /proc/self/status"]
    subprocess.run(command, stdin=subprocess.DEVNULL, close_fds=False, check=True)
    direct = capfd.readouterr().out
    with Child(command, {}, stdin=subprocess.DEVNULL) as started:
        started.wait()
    assert capfd.readouterr().out == direct


def test_the_program_inherits_the_files_that_the_command_inherited() -> None:
    reader, writer = os.pipe()
    os.set_inheritable(writer, True)
    with open(reader) as file:
        with open(writer, "w"), Child(["sh", "-c", f"echo inherited > /dev/fd/{writer}"], {}, stdin=None) as started:
            assert started.wait() == 0
        assert file.read() == "inherited\n"


@pytest.mark.parametrize(("script", "code"), [("exit 3", 3), ("test $(wc -c) = 5000000", 0)])
def test_a_large_input_arrives_whole_and_need_not_be_read(script: str, code: int) -> None:
    with Child(["sh", "-c", script], {}, stdin=subprocess.PIPE) as started:
        started.feed(bytes(5_000_000))
        assert started.wait() == code
