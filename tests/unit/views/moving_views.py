"""The part of a hub that ``Servers`` needs. A test moves it to another catalog."""

from __future__ import annotations

import asyncio

from rostra.common.model.consistency import Consistency
from rostra.errors import NoServers, RostraError


class Views:
    """A barrier is answered when ``has_leader`` is set. ``asked`` is set by the first one."""

    def __init__(self) -> None:
        self.upstream, self.silent = "first", ""
        self.asked, self.has_leader = asyncio.Event(), asyncio.Event()
        self.has_leader.set()

    def no_leader_error(self) -> RostraError:
        return NoServers(())

    async def barrier(self, consistency: Consistency) -> None:
        self.asked.set()
        await self.has_leader.wait()
