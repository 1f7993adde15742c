"""The part of a hub that ``Servers`` needs, in one object. A test moves it to another catalog."""

import asyncio
import math
from collections.abc import Sequence

from rostra.common.model.consistency import Consistency
from rostra.errors import NoServers, RostraError
from rostra.views.failover.connection import Connection
from rostra.views.failover.core import Reason
from rostra.views.failover.upstreams import Upstream
from rostra.views.outages import OutageRule
from tests.support.waiting import until


class Views:
    """It begins at the catalog "first". A barrier is answered when ``has_leader`` is set. ``asked`` is set by the first one."""

    def __init__(self) -> None:
        self.upstream = "first"
        self.home = None
        self.stream = self.failover = self.barriers = self
        self.too_old = ()
        self.hold_s = math.inf
        self.outages = OutageRule(lambda: True, lambda: self.barrier(Consistency.DEFAULT))
        self.upstreams: Sequence[Upstream] = ()
        self.asked, self.has_leader = asyncio.Event(), asyncio.Event()
        self.has_leader.set()
        self._connections: dict[str, Connection] = {}

    @property
    def connection(self) -> Connection | None:
        found = next((each for each in self.upstreams if each.address == self.upstream), None)
        return found and self._connections.setdefault(found.address, Connection(found))

    def leave(self, reason: Reason) -> None:
        self._connections.pop(self.upstream).close(reason)
        self.upstream = "second"

    async def connected(self) -> Connection | None:
        await until(lambda: self.connection is not None)
        return self.connection

    def mark_used(self) -> None:
        pass

    def has_outage_exceeded(self, hold_s: float) -> bool:
        return False

    def no_leader_error(self) -> RostraError:
        return NoServers(())

    async def barrier(self, consistency: Consistency) -> None:
        self.asked.set()
        await self.has_leader.wait()
