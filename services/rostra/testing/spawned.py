"""Starts each agent in a new interpreter. This replaces the fork server on macOS, whose system libraries are unsafe after a fork."""

import contextlib
import os
import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from rostra.common.system import disable_grpc_fork_handlers
lazy from rostra.agent.parent import PARENT_VARIABLE
lazy from rostra.cli.entry import run_command as run
lazy from rostra.common.telemetry import logs
lazy from rostra.testing import faults

_STOP_LIMIT_S: Final = 15.0
"""Longer than a leader tries to transfer its leadership."""


class Spawned(subprocess.Popen[bytes]):
    """The process of an agent, with the interface of ``Forked``."""

    def close(self) -> None:
        """Stops the agent, and kills it only if it hangs: on macOS, a killed process leaks the named semaphores of LMDB until a reboot."""
        self.send_signal(signal.SIGUSR2)
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.wait(_STOP_LIMIT_S)
        self.kill()
        self.wait()


class Spawner:
    """Starts agents, with the interface of ``ForkServer``. They exit at ``close``, or when this process exits."""

    def __init__(self) -> None:
        self._running: list[Spawned] = []

    def start(self, directory: Path, environment: Mapping[str, str], arguments: Sequence[str], standard: Sequence[int]) -> Spawned:
        """Runs ``rostra ARGUMENTS`` in ``directory``. ``standard`` are its standard input, output and error."""
        stdin, stdout, stderr = standard
        command = [sys.executable, "-P", "-m", "rostra.testing.spawned", str(os.getpid()), *arguments]
        process = Spawned(command, cwd=directory, env=environment, stdin=stdin, stdout=stdout, stderr=stderr, start_new_session=True)
        self._running = [*(each for each in self._running if each.poll() is None), process]
        return process

    def close(self) -> None:
        for process in self._running:
            process.close()


def main() -> int:
    """Runs an agent that accepts fault commands (``faults``). The first argument is the process ID of the test run."""
    disable_grpc_fork_handlers()
    faults.install_clock()
    faults.install_network()
    faults.accept_commands()
    logs.is_synchronous = True
    os.environ[PARENT_VARIABLE] = sys.argv.pop(1)
    return run()


if __name__ == "__main__":
    sys.exit(main())
