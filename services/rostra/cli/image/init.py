"""Process 1 of a container. It reaps orphans, such as those of health probes, and forwards signals.

Existing init processes do not work if a shell script starts the agent. As process 1, a shell ignores SIGTERM. Under dumb-init or tini, it
dies without forwarding the signal, and the container stops before the agent has left the cluster. Signalling the whole process group does
not help either: a script that does forward the signal would send the agent a second one, which aborts its leave. This process therefore
signals only its children, and then the orphans of a child that the signal has killed.
"""

import os
import signal
import sys
from contextlib import suppress
from pathlib import Path
from typing import Final

FORWARDED: Final = frozenset({signal.SIGHUP, signal.SIGINT, signal.SIGQUIT, signal.SIGTERM, signal.SIGUSR1, signal.SIGUSR2})
AWAITED: Final = FORWARDED | {signal.SIGCHLD}
SI_KERNEL: Final = 0x80
"""The ``si_code`` of a signal from the terminal. The whole foreground process group has received it, so it is not forwarded."""


def fork_init() -> None:
    """Forks, and returns only in the child. The parent becomes the init process.

    It exits when the child has exited, or, if a forwarded signal killed the child, when the last of its orphans has.
    """
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, AWAITED)
    if child := os.fork():
        sys.exit(_supervise(child))
    signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def _supervise(child: int) -> int:
    """Returns the exit code of the container."""
    running, code = {child}, 0
    origins: dict[int, int] = {}

    def forward(number: int, pids: set[int]) -> None:
        for pid in pids if origins[number] != SI_KERNEL else ():
            with suppress(PermissionError):
                os.kill(pid, number)

    while running:
        pid, status = os.waitpid(-1, os.WNOHANG)
        if pid in running:
            running.remove(pid)
            code = os.waitstatus_to_exitcode(status)
            if -code in origins:
                orphans = _children() - running
                forward(-code, orphans)
                running |= orphans
        elif not pid and (received := signal.sigwaitinfo(AWAITED)).si_signo in FORWARDED:
            origins[received.si_signo] = received.si_code
            forward(received.si_signo, running)
    return code if code >= 0 else 128 - code


def _children() -> set[int]:
    found = set()
    for stat in Path("/proc").glob("[0-9]*/stat"):
        with suppress(OSError):
            if int(stat.read_bytes().rpartition(b")")[2].split()[1]) == os.getpid():
                found.add(int(stat.parent.name))
    return found
