"""The guard: a process between a rostra command and its child. It terminates the child and all descendants, even if the command is killed.

``child`` runs this file in a separate interpreter: ``child_guard.py SOCKET GROUP GRACE PROGRAM [ARGUMENT...]``. It imports little, because
each start of a child waits for it. GROUP is the process group for the child, or 0 for a new one.

The guard is a subreaper (prctl(2)): it adopts any descendant whose parent exits. Even a daemon in its own session therefore remains a
descendant. A process group would not be enough: processes can leave it, and on a terminal the child has no group of its own. macOS has no
subreapers. There, the guard finds the group and the current descendants, and misses a daemon whose parent has already exited.

On the socket, the guard sends one number on each line: the process ID of the child (or the negative ``errno`` if it cannot be started), and
later its exit code. If the command sends a byte, the guard exits and leaves the remaining processes running. If the command closes the
socket or dies, all descendants get SIGTERM, and SIGKILL after GRACE seconds. The guard exits with 1 if SIGKILL was needed.
"""

import ctypes
import os
import select
import signal
import sys
import time
from contextlib import suppress
lazy import subprocess

POLL_S = 0.02
KILL_LIMIT_S = 1.0
"""How long to wait after SIGKILL. Processes exit immediately unless they belong to another user, or hang in the kernel."""
FORWARDED = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT, signal.SIGUSR1, signal.SIGUSR2)
"""The signals that are forwarded to the rostra command, because a child that signals its parent means to reach the command."""
PR_SET_PDEATHSIG, PR_SET_CHILD_SUBREAPER = 1, 36
IS_MACOS: bool = sys.platform == "darwin"


class Guard:
    """Starts and supervises the child. Raises ``OSError`` if it cannot be started."""

    def __init__(self, channel: int, group: int, argv: list[str]) -> None:
        self._channel = channel
        self._command_pid = os.getppid()
        self._group = group
        self._seen: dict[int, int] = {}
        """On macOS, the descendants at the last search, each with its process group."""
        self._wakeup_fd, wake = os.pipe()
        os.set_blocking(wake, False)
        signal.set_wakeup_fd(wake, warn_on_full_buffer=False)
        signal.signal(signal.SIGCHLD, lambda *_: None)
        _prctl(PR_SET_CHILD_SUBREAPER, 1)
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, FORWARDED)
        self._child_pid = _start(argv, group, mask)
        for number in FORWARDED:  # set after the fork, so that the child ignores the same signals as the command
            signal.signal(number, self._forward)
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)
        os.closerange(0, 2)  # the other end of a pipe must notice when the child closes it
        _report(channel, self._child_pid)

    def run(self, grace_s: float) -> int:
        """Supervises the child until the command releases it or requests termination. Returns the exit code of the guard."""
        while self._channel not in select.select([self._channel, self._wakeup_fd], [], [])[0]:
            os.read(self._wakeup_fd, 4096)
            self._reap()
        with suppress(ConnectionError):
            if os.read(self._channel, 1):
                return 0
        self._send(signal.SIGTERM)
        self._send(signal.SIGCONT)
        kill_at = time.monotonic() + grace_s
        is_killed = False
        while (self._reap() or (IS_MACOS and self._search())) and time.monotonic() < kill_at + KILL_LIMIT_S:
            if is_killed := time.monotonic() >= kill_at:
                self._send(signal.SIGKILL)  # repeatedly: a process may fork between the search and the signal
            time.sleep(POLL_S)
        return int(is_killed)

    def _reap(self) -> bool:
        """Reaps the children that have exited. Returns whether any are left."""
        with suppress(ChildProcessError):
            while (ended := os.waitpid(-1, os.WNOHANG))[0]:
                if ended[0] == self._child_pid:
                    _report(self._channel, os.waitstatus_to_exitcode(ended[1]))
            return True
        return False

    def _send(self, number: int) -> None:
        """Signals each descendant once. Parents come first, so that a script does not continue with its next line."""
        found = (self._search() if IS_MACOS else _descendants()) or [(self._child_pid, self._group or self._child_pid)]
        # The child's own process group is signalled as a whole, and the processes outside it one by one.
        others = [process for process, group in found if group != self._child_pid]
        for target in (-self._child_pid, *others):
            with suppress(ProcessLookupError, PermissionError):
                os.kill(target, number)

    def _search(self) -> list[tuple[int, int]]:
        """Replaces ``_descendants`` on macOS. Remembers the result, so that a process is still found after its parent has exited."""
        table = _process_table()
        found = {pid: group for pid, parent, group in table if parent == os.getpid() or group == self._child_pid or pid in self._seen}
        while children := {pid: group for pid, parent, group in table if parent in found and pid not in found}:
            found |= children
        self._seen = found
        return list(found.items())

    def _forward(self, number: int, _: object) -> None:
        if os.getppid() == self._command_pid:
            os.kill(self._command_pid, number)


def _start(argv: list[str], group: int, mask: set[int | signal.Signals]) -> int:
    """Starts the child, and returns its process ID. A successful exec closes the pipe; otherwise the pipe carries the ``errno``."""
    reader, writer = os.pipe()
    if not (process := os.fork()):
        try:
            os.setpgid(0, group)
            _prctl(PR_SET_PDEATHSIG, signal.SIGKILL)  # in case the guard is killed together with the command
            for number in (signal.SIGPIPE, signal.SIGXFSZ):  # Python ignores them
                signal.signal(number, signal.SIG_DFL)
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)
            os.execvp(argv[0] or "/", argv)  # noqa: S606
        except OSError as error:
            _report(writer, error.errno or 1)
        finally:
            os._exit(1)
    os.close(writer)
    if failure := os.read(reader, 16):
        raise OSError(int(failure), "")
    return process


def _descendants() -> list[tuple[int, int]]:
    """Returns the ID and process group of each descendant, parents first (proc(5)). Empty if /proc is not of this PID namespace."""
    if os.path.realpath("/proc/self") != f"/proc/{os.getpid()}":
        return []
    children: dict[int, list[tuple[int, int]]] = {}
    for name in filter(str.isdecimal, os.listdir("/proc")):
        with suppress(OSError, ValueError), open(f"/proc/{name}/stat", "rb") as file:
            _, parent, group, *_ = file.read().rpartition(b")")[2].split()
            children.setdefault(int(parent), []).append((int(name), int(group)))
    found = children.pop(os.getpid(), [])
    for process, _ in found:
        found.extend(children.pop(process, ()))
    return found


def _process_table() -> list[tuple[int, int, int]]:
    """Returns the ID, parent and process group of each running process, from ps(1). Empty if that cannot be started."""
    try:
        ps = subprocess.Popen(["/bin/ps", "-A", "-o", "pid=", "-o", "ppid=", "-o", "pgid=", "-o", "stat="], stdout=subprocess.PIPE)
    except OSError:
        return []
    rows = map(bytes.split, ps.communicate()[0].splitlines())
    return [(int(pid), int(parent), int(group)) for pid, parent, group, state in rows if int(pid) != ps.pid and not state.startswith(b"Z")]


def _prctl(option: int, value: int) -> None:
    with suppress(AttributeError):  # not Linux
        ctypes.CDLL(None).prctl(option, *map(ctypes.c_ulong, (value, 0, 0, 0)))


def _report(channel: int, number: int) -> None:
    with suppress(ConnectionError):
        os.write(channel, b"%d\n" % number)


def main(channel_text: str, group: str, grace: str, *argv: str) -> int:
    channel = int(channel_text)
    os.set_inheritable(channel, False)
    try:
        guard = Guard(channel, int(group), list(argv))
    except OSError as error:
        _report(channel, -(error.errno or 1))
        return 0
    return guard.run(float(grace))


if __name__ == "__main__":
    os._exit(main(*sys.argv[1:]))
