"""Backup and restore for the gateway."""

from __future__ import annotations

from collections.abc import AsyncIterator

from rostra.agent.upstream.current_catalog import CurrentCatalog
from rostra.common.model.consistency import Consistency
from rostra.common.role_clients.snapshot import SavedSnapshot, SnapshotClient


class CatalogSnapshots:
    """Implements the gateway's interface for snapshots."""

    def __init__(self, current: CurrentCatalog) -> None:
        self._current = current

    async def save(self, consistency: Consistency = Consistency.DEFAULT, datacenter: str = "") -> SavedSnapshot:
        return await SnapshotClient(await self._current.channel(), datacenter).save(consistency)

    async def restore(self, chunks: AsyncIterator[bytes], datacenter: str = "") -> int:
        return await SnapshotClient(await self._current.channel(), datacenter).restore(chunks)
