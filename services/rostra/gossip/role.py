"""The gossip role: GossipService, the LAN pool and, on servers, the WAN pool."""

import asyncio
import logging
import random
from collections.abc import Callable, Mapping, Sequence
from typing import Final

from rostra.common.model.identity import Identity
from rostra.common.telemetry.metrics import expose_stats
from rostra.errors import NotFound
from rostra.gossip.metrics import GOSSIP
from rostra.gossip.pool import Pool, PoolConfig
from rostra.gossip.servers import flood_join, is_known_to_servers, report_servers
from rostra.gossip.servicer import GossipServicer
lazy from rostra.gossip.replicated_keys import ReplicatedKeys

log = logging.getLogger("rostra.gossip")

LAN: Final = "lan"
WAN: Final = "wan"


class GossipRole:
    """The membership of this node in its pools.

    - ``alone``: a pool without other members is expected, as for a single server with no addresses to join.
    - ``exits_after_leave``: ``run`` returns after a graceful leave. This is for a process without other roles; an agent keeps running until
      it has responded to all its clients.
    - ``replicated_keys``: handles keyring operations in a secure cluster, whose gossip keys are stored in the Raft log.
    """

    name = "gossip"

    def __init__(
        self,
        identity: Identity,
        pools: Sequence[PoolConfig],
        *,
        alone: bool,
        exits_after_leave: bool = False,
        rng: random.Random,
        replicated_keys: ReplicatedKeys | None = None,
        on_member_change: Callable[[], None] = lambda: None,
    ) -> None:
        self.identity = identity
        self.pools = {config.pool: Pool(config, on_member_change) for config in pools}
        self.servicer = GossipServicer(self, replicated_keys)
        self._alone = alone
        self._exits_after_leave = exits_after_leave
        self._rng = rng
        self._bound: dict[str, int] = {}
        self._flood: asyncio.Task[None] | None = None
        """The task that joins the servers of the LAN pool to the WAN pool."""
        self._left = asyncio.Event()

    @property
    def ready(self) -> bool:
        """Whether every pool is running."""
        return all(pool.ready.is_set() for pool in self.pools.values())

    def pinned_cluster(self) -> str:
        """Returns the only cluster ID that this server accepts, or an empty string if it accepts any."""
        return self.pools[LAN].pinned_cluster

    def joined_cluster(self) -> str:
        """Returns the ID of the cluster that this node belongs to, or an empty string if it is unknown."""
        return self.pools[LAN].joined_cluster

    def stays_out(self) -> bool:
        """Whether an operator has taken this node out of the pool, so that it does not rejoin its former peers."""
        return self.pools[LAN].stays_out

    async def start(self) -> None:
        """Binds all pools. Raises an error that names the unusable address or keyring."""
        for name, pool in self.pools.items():
            self._bound[name] = pool.bind().port

    async def run(self) -> None:
        """Runs until cancelled, or until ``leave`` has finished if ``exits_after_leave`` is set."""
        unexpose_stats = expose_stats(self.name, self.stats)
        GOSSIP.watch("memberlist.health.score", lambda: self.pools[LAN].health_score if LAN in self.pools else None)
        try:
            await self._run()
        finally:
            unexpose_stats()

    async def _run(self) -> None:
        async with asyncio.TaskGroup() as group:
            for name, pool in self.pools.items():
                group.create_task(pool.run(), name=f"gossip: {name} pool")
            for name, pool in self.pools.items():
                await pool.ready.wait()
                log.info("%s gossip listening", name.upper(), extra={"address": str(pool.address), "encrypted": pool.is_encrypted})
                group.create_task(report_servers(pool), name=f"gossip: servers of {name}")
            if LAN in self.pools and WAN in self.pools:
                flood = flood_join(self.pools[LAN], self.pools[WAN], self.identity.datacenter, self._rng)
                self._flood = group.create_task(flood, name="gossip: servers into the WAN pool")
            await self._left.wait()
            group.cancel()

    async def stop(self) -> None:
        """Closes the sockets of pools that never ran. ``run`` closes the others."""
        for pool in self.pools.values():
            pool.close()

    async def leave(self, pools: Sequence[str], *, stays_out: bool = False, keeps_cluster: bool = False) -> None:
        """Leaves these pools at the same time. If that makes ``run`` return, it returns 0.2 s later, so that the caller still gets its
        response. With ``stays_out``, later runs do not rejoin the known peers. With ``keeps_cluster``, a server still accepts only its
        current cluster ID in the next run."""
        if self._flood is not None:
            self._flood.cancel()
        running = [name for name in pools if name in self.pools and self.pools[name].ready.is_set()]
        for name in running:
            log.info("leaving the %s pool", name.upper())
        await asyncio.gather(*(self.pools[name].leave(stays_out=stays_out, keeps_cluster=keeps_cluster) for name in running))
        if LAN in pools and self._exits_after_leave:
            asyncio.get_running_loop().call_later(0.2, self._left.set)

    async def force_leave(self, pool: str, name: str, *, prune: bool) -> None:
        """Marks a failed member as left. A server is in both pools, so a force-leave in the LAN pool also applies to the WAN pool.

        A node that started after the failure does not know the member. It then queries the servers, which know every node of the
        catalog."""
        try:
            self.pools[pool].force_leave(name, prune=prune)
        except NotFound:
            if pool != LAN or not await is_known_to_servers(self.pools[LAN], name):
                raise
            self.pools[LAN].force_leave(name, prune=prune, known_elsewhere=True)
        if pool == LAN and WAN in self.pools:
            try:
                self.pools[WAN].force_leave(f"{name}.{self.identity.datacenter}", prune=prune)
            except NotFound:  # a client, or a server without WAN pool
                return

    def is_settled(self, name: str) -> bool:
        """Whether the pool's member list is complete: this node has exchanged its full state with another member, or expects to be
        alone."""
        pool = self.pools[name]
        return pool.ready.is_set() and (pool.is_settled or self._alone)

    def port(self, name: str) -> int:
        """The port that the pool is bound to."""
        return self._bound.get(name, 0)

    def pool_stats(self, name: str) -> Mapping[str, str]:
        """Returns the numbers for ``rostra info`` under Serf's names, the counters of the driver, and the rejected inputs by reason."""
        pool = self.pools[name]
        if not pool.ready.is_set():
            return {}
        refused = {f"refused_{reason}": str(count) for reason, count in pool.refused().items()}
        encrypted = {"encrypted": str(pool.is_encrypted).lower()}
        return {**{key: str(value) for key, value in pool.stats().items()}, **refused, **encrypted}

    def stats(self) -> Mapping[str, Mapping[str, str]]:
        return {f"serf_{name}": self.pool_stats(name) for name in self.pools}
