"""Reads the committed Raft log of a running server."""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass

from rostra.common.role_clients.consensus import CommittedEntry, ConsensusClient, Entries, SnapshotData, SnapshotStart
from rostra.common.rpc.channels import connect
from rostra.version import COMMAND_LEVEL

from ..harness.machines import Machine


@dataclass(frozen=True, slots=True)
class Log:
    """What a server has committed, as it hands it to its state machine: entries in order, after a snapshot if ``base`` is not 0. The
    empty snapshot with which a log begins does not count."""

    base: int
    entries: Sequence[CommittedEntry]

    @property
    def end(self) -> int:
        """The index of the last entry, which the snapshot may cover."""
        return self.entries[-1].index if self.entries else self.base


def log_of(server: Machine) -> Log:
    """All that is committed at the server, as a state machine that begins now would see it."""
    return asyncio.run(_read_log(server))


async def _read_log(server: Machine) -> Log:
    async with connect(f"unix:{server.data}/consensus.sock") as channel:
        client = ConsensusClient(channel)
        commit_index = (await client.get_status(5.0)).leadership.commit_index
        entries: list[CommittedEntry] = []
        base, has_state = 0, False
        async with client.attach(command_level=COMMAND_LEVEL) as stream, asyncio.timeout(20):
            while base + len(entries) < commit_index:
                match await stream.receive():
                    case Entries() as delivered:
                        entries += delivered.entries
                        await stream.report_applied(entries[-1].index)
                    case SnapshotStart() as start:
                        base, entries = start.last_index, []
                    case SnapshotData(data=data):
                        has_state |= bool(data)
        return Log(base if has_state or not entries else 0, entries)
