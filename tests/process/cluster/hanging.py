"""A build of rostra whose disk can hang: a sync waits while a file ``hang`` lies beside the file that is synced."""

import os
import time
from pathlib import Path

from rostra.cli.entry import main as run

from ..harness.program import Program


def build() -> Program:
    return Program([], is_prepared=True, module="tests.process.cluster.hanging")


def main() -> int:
    """In a process of that build."""
    sync = os.fdatasync

    def hanging(descriptor: int) -> None:
        while Path(f"/proc/self/fd/{descriptor}").readlink().with_name("hang").exists():
            time.sleep(0.05)
        sync(descriptor)

    os.fdatasync = hanging
    return run()
