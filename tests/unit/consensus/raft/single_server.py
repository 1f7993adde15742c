"""Runs one Raft driver on a real store."""

import asyncio
import contextlib
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Sequence
from pathlib import Path
from typing import Any

import pytest

from rostra.common.model.consensus import Committed
from rostra.consensus.core.model import EntryKind
from rostra.consensus.core.timing import DEVELOPMENT_TIMING
from rostra.consensus.raft.driver import Consensus
from rostra.consensus.service.attachment import Attachment, Entries
from rostra.consensus.storage.disk_store import DiskStore
from rostra.consensus.storage.snapshots import FileSnapshots, MemorySnapshots, SnapshotStore
from rostra.consensus.storage.storage import MemoryStore, Store

type Open = Callable[[], tuple[Store, SnapshotStore]]


@pytest.fixture(params=["memory", "lmdb"])
def open_stores(request: pytest.FixtureRequest, tmp_path: Path) -> Open:
    """Opens the same store each time it is called, as a restart does."""
    memory: tuple[Store, SnapshotStore] = MemoryStore(), MemorySnapshots()
    if request.param == "memory":
        return lambda: memory
    return lambda: (DiskStore(tmp_path / "raft"), FileSnapshots(tmp_path / "snapshots"))


@contextlib.asynccontextmanager
async def running(store: Store, snapshots: SnapshotStore, **changes: object) -> AsyncGenerator[Consensus]:
    consensus = Consensus(node_id="n1", store=store, snapshots=snapshots, timing=DEVELOPMENT_TIMING, **changes)
    task = asyncio.create_task(consensus.run())
    try:
        yield consensus
    finally:
        task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await task


@contextlib.asynccontextmanager
async def leading(open_stores: Open, **changes: Any) -> AsyncGenerator[Consensus]:
    async with running(*open_stores(), **changes) as consensus:
        if not consensus.core.cluster_id:
            consensus.bootstrap(node_name="n1", address="127.0.0.1:8300")
        await until_leader(consensus)
        yield consensus


async def until_leader(consensus: Consensus) -> None:
    async for leadership in consensus.watch_leadership():
        if leadership.is_leader:
            return


async def commands_until(attachment: Attachment, index: int) -> list[bytes]:
    """Applies until ``index`` and returns the commands seen."""
    commands: list[bytes] = []
    async for delivery in attachment:
        assert isinstance(delivery, Entries)
        commands += [entry.data for entry in delivery.entries if entry.kind == EntryKind.COMMAND]
        attachment.applied(delivery.entries[-1].index)
        if delivery.entries[-1].index >= index:
            break
    return commands


def last_index(outcomes: Sequence[object]) -> int:
    assert all(isinstance(outcome, Committed) for outcome in outcomes), outcomes
    outcome = outcomes[-1]
    assert isinstance(outcome, Committed)
    return outcome.index


async def chunks(*data: bytes) -> AsyncIterator[bytes]:
    for chunk in data:
        yield chunk
