"""The Raft configuration for the catalog's periodic checks. Consensus sends it with the leadership every second."""

from __future__ import annotations

import asyncio
from typing import Final

from rostra.common.role_clients.consensus import Configuration, ConsensusClient
from rostra.errors import Timeout

SAME_BEAT_S: Final = 0.25
"""The checks run on the same beat as the reports, so a report may arrive just before them."""
REPORT_S: Final = 1.0


class Configurations:
    """Falls back to a call while no stream delivers configurations."""

    def __init__(self, consensus: ConsensusClient) -> None:
        self._consensus = consensus
        self._latest: Configuration | None = None
        self._received_at = 0.0
        self._arrived = asyncio.Event()

    def take(self, configuration: Configuration | None) -> None:
        """Takes a report, or None when the stream has ended."""
        self._latest = configuration
        self._received_at = asyncio.get_running_loop().time()
        self._arrived.set()
        self._arrived.clear()

    async def get_configuration(self, timeout_s: float) -> Configuration:
        """Returns the report of this beat, or the next one. Raises ``Timeout`` if that is overdue by ``timeout_s``."""
        age_s = asyncio.get_running_loop().time() - self._received_at
        if self._latest is not None and age_s > SAME_BEAT_S:
            try:
                async with asyncio.timeout(max(0.0, REPORT_S - age_s) + timeout_s):
                    await self._arrived.wait()
            except TimeoutError:
                raise Timeout("consensus does not report its configuration") from None
        return self._latest or await self._consensus.get_configuration(timeout_s)
