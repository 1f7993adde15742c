"""The real catalog role behind a small hub. Keys, sessions and queries take the way of an agent: role client, ``Servers``, servicer."""

import random
from collections.abc import Sequence
from types import SimpleNamespace

from msgspec.structs import replace

from rostra.catalog.core.results import CommandOutcome
from rostra.catalog.core.state import CatalogState
from rostra.common.model.changes import Command
from rostra.common.model.consensus import CommittedEntry
from rostra.common.model.servers import Datacenter
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.views.failover.connection import Connection
from rostra.views.failover.upstreams import FixedUpstreams, Upstream
from rostra.views.servers import Servers
from tests.unit.catalog.conftest import World as Catalog
from tests.unit.catalog.conftest import stop
from tests.unit.catalog.fake_consensus_servicer import IDENTITY

from .small_hub import SmallHub

HOLD_S = 60.0
HOLD_WITHOUT_LEADER_S = 0.01


class CatalogHub(SmallHub):
    """Its state is that of the catalog role, whose server leads unless ``leader`` is set to False."""

    upstream = "n1"
    home = None

    def __init__(self, datacenter: str = "dc1") -> None:
        self.catalog = Catalog()
        self.channel = InProcessChannel(self.catalog.handlers, verify=True)
        self.connection = Connection(Upstream(self.upstream, self.channel))
        self.failover = self
        self.stream = SimpleNamespace(upstream=self.upstream, barriers=self, has_outage_exceeded=self.has_outage_exceeded)
        self.servers = Servers(FixedUpstreams([self.connection.upstream]), self, HOLD_S, random.Random(1))
        self.catalog.start(self.channel, hold_s=HOLD_S, identity=replace(IDENTITY, datacenter=datacenter))
        super().__init__()
        publications = self.catalog.role.driver.publications
        flush = publications.flush
        publications.flush = lambda: (flush(), self._publish())

    async def start(self) -> None:
        role = self.catalog.role
        await self.catalog.until(lambda: role.ready and role.leadership.current.is_leader == self.leader)

    def connect(self, name: str, other: CatalogHub) -> None:
        """Lets the catalog forward requests to another datacenter."""

        async def known() -> Sequence[Datacenter]:
            return [Datacenter("dc1"), Datacenter(name, ["10.2.0.1:8300"])]

        router = self.catalog.role._parts.datacenters
        router.list, router._connect = known, lambda address, datacenter: other.channel

    async def stop(self) -> None:
        await stop(self.catalog.task)

    @property
    def state(self) -> CatalogState:
        return self.catalog.role.driver.state

    @property
    def leader(self) -> bool:
        return self.catalog.consensus.term > 0

    @leader.setter
    def leader(self, has_one: bool) -> None:
        self.catalog.consensus.lead(int(has_one), here=True)
        self.servers.hold_s = self.catalog.role.reads._hold_s = HOLD_S if has_one else HOLD_WITHOUT_LEADER_S

    def _apply(self, command: Command) -> CommandOutcome:
        """Commits the command, and applies it within the call: the catalog then skips the entry on its stream."""
        consensus, driver = self.catalog.consensus, self.catalog.role.driver
        consensus.do(command)
        for entry in consensus.log[self.state.applied_index :]:
            committed = CommittedEntry(entry.index, entry.term, entry.time_ns, entry.data)
            driver._apply_decoded(committed, driver._decode(committed))
        _, outcome = driver._outcomes[-1]
        return outcome

    def apply_all(self, commands: Sequence[Command]) -> int:
        try:
            return super().apply_all(commands)
        finally:
            self.catalog.role.driver._publish()
