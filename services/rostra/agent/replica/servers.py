"""Finds the servers for a replica (DNS or gateway without a node): first through ``-servers``, then from their member list."""

import asyncio
import contextlib
import logging
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from rostra.agent.upstream.members import RETRY_DELAY_S, ServersByGossip
from rostra.common.model.identity import Identity
from rostra.common.model.servers import cluster_tag
from rostra.common.model.troubles import awaits_restore
from rostra.common.role_clients.gossip import GossipClient
from rostra.common.rpc.channels import Connector
from rostra.errors import BadRequest, NoLeader, NoServers, NotServed, PermissionDenied, RostraError, Unsupported
from rostra.gossip.joining import resolve
from rostra.views.failover.upstreams import Upstream

log = logging.getLogger("rostra.agent")

RESOLVE_INTERVAL_S: Final = 1.0
"""The interval between DNS lookups while no server responds."""


class ServersOfReplica(ServersByGossip):
    """The catalogs that a replica's views can use, each as an ``Upstream``: an address with its channel.

    ``entries`` are the values of ``-servers``, and ``port`` is their default port. ``is_served`` returns whether the views are connected to
    a server that knows a leader. The base class keeps the entries in ``_joins``, the servers from the member list in ``_upstreams`` and
    ``_tags`` (by address), and the short ID of the current cluster in ``_cluster``.
    """

    def __init__(
        self,
        gossip: GossipClient,
        identity: Identity,
        connector: Connector,
        entries: Sequence[str],
        port: int,
        is_served: Callable[[], bool],
    ) -> None:
        super().__init__(gossip, identity, connector, entries)
        self.unusable_reason = "no server has returned the member list yet"
        """Why the servers may be unusable for a replica. It becomes empty at the first sign that an address is a server port."""
        self._port = port
        self._is_served = is_served
        self._resolved: dict[str, list[str]] = {}
        """The last addresses of each entry."""
        self._unresolved: dict[str, str] = {}
        """Why the last lookup of each entry failed."""
        self._unlisted: dict[str, Upstream] = {}
        """The resolved addresses that have not appeared in the member list since their lookup, such as that of a load balancer."""
        self._refusal = ""
        """The last logged refusal of the member list."""

    @property
    def ready(self) -> bool:
        return not self.unusable_reason

    @property
    def awaits_restore(self) -> bool:
        """Whether the servers have started an empty cluster, although their backup destination has backups of a lost one."""
        return any(awaits_restore(server.tags) for server in self.live_servers())

    def candidates(self) -> Sequence[Upstream]:
        return tuple((self._unlisted | self._upstreams).values())

    def searched_addresses(self) -> Sequence[str]:
        return [self._unresolved.get(entry, entry) for entry in self._joins]

    async def start(self) -> None:
        """Resolves the entries before the views choose a server. A resolver that hangs does not keep the ports closed."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(RESOLVE_INTERVAL_S):
                await asyncio.gather(*map(self._resolve, self._joins))

    async def run(self) -> None:
        async with asyncio.TaskGroup() as tasks:
            for entry in self._joins:
                tasks.create_task(self._keep_resolving(entry), name=f"resolve {entry}")
            while True:
                await self._follow_members()
                await asyncio.sleep(RETRY_DELAY_S)

    async def _follow_members(self) -> None:
        try:
            async for event in self._gossip.watch_members():
                self._apply_event(event)
                self.unusable_reason = self._refusal = ""
                for address in self._tags:
                    self._unlisted.pop(address, None)
        except Unsupported as error:
            self.unusable_reason = self.unusable_reason and str(error)
        except NoLeader, NoServers:
            pass  # no server was reached
        except RostraError as error:
            self.unusable_reason = ""  # the catalog is usable without gossip
            if isinstance(error, PermissionDenied) and str(error) != self._refusal:
                self._refusal = str(error)
                log.warning("failed to list members: using only the servers in -servers", extra={"reason": error})

    async def _keep_resolving(self, entry: str) -> None:
        while True:
            await asyncio.sleep(RESOLVE_INTERVAL_S)
            if self.unusable_reason or not self._is_served():
                await self._resolve(entry)

    async def _resolve(self, entry: str) -> None:
        """Looks up all addresses of an entry. If that fails, the previous ones stay."""
        try:
            self._resolved[entry] = [str(address) for address in await resolve(entry, self._port)]
            self._unresolved.pop(entry, None)
        except BadRequest as error:
            self._unresolved[entry] = f"{entry}: {error}"
        known = self._unlisted | self._upstreams
        self._unlisted = {
            address: known.get(address) or Upstream(address, self._connector.connect(address), partial(self._check_cluster, address))
            for addresses in self._resolved.values()
            for address in addresses
        }

    def _check_cluster(self, address: str, cluster_id: str) -> None:
        """Raises ``NotServed`` for a server of another cluster, which may have inherited a former server's address.

        The replica switches to another cluster (such as one restored from a backup) only through ``-servers``, and only while the current
        one does not respond.
        """
        reported = cluster_tag(cluster_id)
        if self._cluster not in ("", reported) and (self._is_served() or address not in self._unlisted):
            raise NotServed(f"the server at {address} belongs to cluster {reported}, but this replica belongs to cluster {self._cluster}")
        self._cluster = reported
