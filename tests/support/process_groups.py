"""Runs programs that fork, and leaves none of their children behind."""

import os
import signal
import subprocess
from collections.abc import Generator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path


@contextmanager
def process_group(
    command: Sequence[str | Path], variables: Mapping[str, str], descriptors: Sequence[int] = ()
) -> Generator[subprocess.Popen[bytes]]:
    """Starts a command in a process group of its own, and kills that group after the block."""
    environment = {**os.environ, **variables}
    with subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL, pass_fds=descriptors, start_new_session=True) as leader:
        try:
            yield leader
        finally:
            with suppress(ProcessLookupError):
                os.killpg(leader.pid, signal.SIGKILL)
