"""Serves the health probes while a process waits for admission or for gossip, before its roles and its metrics port exist."""

import asyncio
from collections.abc import Awaitable
from typing import Final

from rostra.errors import RostraError
lazy from rostra.agent.node.metrics_port import StartupProbes

OPEN_AFTER_S: Final = 1.0
"""The delay before the port opens. A normal start is quicker, so a startup probe still covers the loading of the data."""


class WaitingPort:
    """Serves the probes on ``address``, unless that is empty.

    It is the first listener of the process, and its ``start`` closes the port, so that the real metrics port can bind it.
    """

    def __init__(self, address: str) -> None:
        self._address = address
        self._probes: StartupProbes | None = None

    async def during[T](self, what: str, work: Awaitable[T]) -> T:
        """Awaits ``work``. Meanwhile, the probes report the process as alive, but not ready because it is waiting for ``what``."""
        opening = asyncio.create_task(self._open(what), name="waiting port")
        try:
            return await work
        finally:
            opening.cancel()
            if self._probes is not None:
                self._probes.reason = "starting"

    async def start(self) -> None:
        await self.stop()

    async def stop(self) -> None:
        if self._probes is not None:
            await self._probes.stop()
            self._probes = None

    async def _open(self, what: str) -> None:
        while self._address and self._probes is None:
            await asyncio.sleep(OPEN_AFTER_S)
            self._probes = StartupProbes(self._address)
            try:
                await self._probes.start()
            except RostraError:  # another process of this node may have the address; the metrics port reports a real error later
                self._probes = None
        if self._probes is not None:
            self._probes.reason = f"waiting for {what}"
