"""Log entries, snapshots, and a role that opens their directory."""

import asyncio
import random
from collections.abc import AsyncIterator
from pathlib import Path

from rostra.common.model.identity import Identity
from rostra.common.role_clients.gossip import MemberEvent, Settled
from rostra.consensus.core.configuration import Configuration
from rostra.consensus.core.model import Entry, EntryKind, SnapshotMeta
from rostra.consensus.core.timing import DEVELOPMENT_TIMING
from rostra.consensus.raft.role import ConsensusRole, ConsensusSettings
from tests.support.connector import PlainConnector


class NoGossip:
    async def watch_members(self, pool: str = "lan") -> AsyncIterator[MemberEvent]:
        await asyncio.get_running_loop().create_future()
        yield Settled()


def role_on(directory: Path) -> ConsensusRole:
    identity = Identity("n1", "n1", "dc1", "127.0.0.1", "127.0.0.1", server=True)
    return ConsensusRole(identity, ConsensusSettings(DEVELOPMENT_TIMING, directory), NoGossip(), PlainConnector(), random.Random(1))


def entry(index: int, term: int = 1, data: bytes = b"x", kind: EntryKind = EntryKind.COMMAND) -> Entry:
    return Entry(index, term, int(kind), 1000 + index, data)


def entries(low: int, high: int, term: int = 1) -> list[Entry]:
    return [entry(index, term, b"%d/%d" % (index, term)) for index in range(low, high)]


def snapshot(index: int, term: int = 1) -> SnapshotMeta:
    return SnapshotMeta("id", "cluster", index, term, 1000 + index, Configuration("cluster").encode(), 1)
