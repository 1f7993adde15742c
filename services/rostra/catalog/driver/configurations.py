"""Gives the catalog's periodic checks the current Raft configuration without a call to consensus for each.

Consensus already sends the configuration every second, with its leadership report.
"""

import asyncio
from typing import Final

from rostra.common.role_clients.consensus import Configuration, ConsensusClient
from rostra.errors import Timeout

MAX_AGE_S: Final = 0.25
"""A report of at most this age is current. The checks run on the same timer tick as the reports, so one may arrive just before them."""
REPORT_INTERVAL_S: Final = 1.0


class Configurations:
    """The latest reported configuration. Falls back to calling consensus while no stream delivers reports."""

    def __init__(self, consensus: ConsensusClient) -> None:
        self._consensus = consensus
        self._latest: Configuration | None = None
        self._received_at = 0.0
        self._arrived = asyncio.Event()

    def update(self, configuration: Configuration | None) -> None:
        """Stores a reported configuration, or None when the stream has closed."""
        self._latest = configuration
        self._received_at = asyncio.get_running_loop().time()
        self._arrived.set()
        self._arrived.clear()

    async def get_configuration(self, timeout_s: float) -> Configuration:
        """Returns the configuration if it has just been reported, or else waits for the next report. Raises ``Timeout`` if that is
        ``timeout_s`` late."""
        age_s = asyncio.get_running_loop().time() - self._received_at
        if self._latest is not None and age_s > MAX_AGE_S:
            try:
                async with asyncio.timeout(max(0.0, REPORT_INTERVAL_S - age_s) + timeout_s):
                    await self._arrived.wait()
            except TimeoutError:
                raise Timeout("the consensus role did not report the Raft configuration in time") from None
        return self._latest or await self._consensus.get_configuration(timeout_s)
