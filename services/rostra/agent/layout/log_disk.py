"""Measures the free space on the Raft log's disk for ``rostra status``, which otherwise sees only the disk of the local role."""

import os
from pathlib import Path

from rostra.agent.housekeeping import next_round
from rostra.agent.node.own import OwnProcess
from rostra.common.files.disk_threads import on_disk
from rostra.common.part import Part
from rostra.v1.processes_pb2 import ProcessDisk


class LogDisk(Part):
    """Periodically updates the disk usage in this process's entry in the node's process list."""

    name = "log disk"

    def __init__(self, own: OwnProcess, directory: Path) -> None:
        self._own = own
        self._directory = directory

    async def run(self) -> None:
        while True:
            self._own.disk = await on_disk(self._measure)
            await next_round()

    def _measure(self) -> ProcessDisk:
        path = os.fsencode(self._directory).decode(errors="replace")
        try:
            found = os.statvfs(self._directory / "consensus")
        except OSError:
            return ProcessDisk(path=path)
        return ProcessDisk(
            path=path,
            total_bytes=found.f_blocks * found.f_frsize,
            free_bytes=found.f_bavail * found.f_frsize,
            total_inodes=found.f_files,
            free_inodes=found.f_ffree,
        )
