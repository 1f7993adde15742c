"""Lists the catalogs for a server's dns, gateway and local processes (docs/design/views.md#a-servers-own-services).

They prefer the server's own catalog, the *home*, and fall back to the other servers of the same cluster while it is down.
"""

from collections.abc import Sequence
from functools import partial

from msgspec.structs import replace

from rostra.agent.upstream.members import ServersByGossip
from rostra.common.listener.addressee import AddressedChannel
from rostra.common.model.servers import CLUSTER_TAG, cluster_tag, server_address
from rostra.common.part import Part
from rostra.common.rpc.channels import Connector
from rostra.common.telemetry import troubles
from rostra.errors import NotServed
from rostra.views.failover.home import Home
from rostra.views.failover.upstreams import Upstream


class OwnCatalogFirst(Part):
    """Implements ``Upstreams``: the configured catalog, and the other live servers of its cluster. ``node`` is this server's name."""

    name = "own catalog"

    def __init__(self, configured: Upstream, servers: ServersByGossip, node: str, connector: Connector) -> None:
        self.home = replace(configured, check_cluster=self._learn_cluster)
        self._state = Home(self.home)
        self._servers = servers
        self._node = node
        self._connector = connector
        self._home_cluster = ""
        """The last cluster that the configured catalog named."""
        self._others: dict[tuple[str, str], Upstream] = {}
        """The other servers, by address and cluster."""

    def follow(self, state: Home, service: str) -> None:
        """Connects this object to the failover state of the hub that ``service`` uses, and reports when that hub leaves its home."""
        self._state = state
        state.on_move = partial(_report_fallback, state, service)

    @property
    def ready(self) -> bool:
        """False while only other servers have responded, so that a rolling update does not spread a wrong ``-catalog``."""
        return self._state.has_responded or not self._state.is_on_fallback

    async def run(self) -> None:
        await self._servers.run()

    def candidates(self) -> Sequence[Upstream]:
        cluster = self._cluster()
        servers = [each for each in self._servers.live_servers() if each.name != self._node]
        wanted = [(server_address(each), cluster) for each in servers if cluster and each.tags.get(CLUSTER_TAG) == cluster]
        self._others = {each: self._others.get(each) or self._connect(*each) for each in wanted}
        return (self.home, *self._others.values())

    def searched_addresses(self) -> Sequence[str]:
        return ()

    def population(self) -> int:
        return 0

    def _connect(self, address: str, cluster: str) -> Upstream:
        """Connects to another server. Each call names the cluster, because the address may get a new server before gossip shows that."""
        return Upstream(address, AddressedChannel(self._connector.connect(address), lambda: cluster), partial(self._check_cluster, address))

    def _cluster(self) -> str:
        """Returns this server's cluster. It is empty if neither gossip nor the catalog has named one, or if they disagree."""
        named = {self._home_cluster, self._servers.cluster} - {""}
        return named.pop() if len(named) == 1 else ""

    def _learn_cluster(self, cluster_id: str) -> None:
        self._home_cluster = cluster_tag(cluster_id) or self._home_cluster

    def _check_cluster(self, address: str, cluster_id: str) -> None:
        if not cluster_id or cluster_tag(cluster_id) != self._cluster():
            raise NotServed(f"the server at {address} does not belong to this node's cluster")


def _report_fallback(home: Home, service: str) -> None:
    """Reports a problem while ``service`` uses another server."""
    if home.is_on_fallback:
        troubles.report("catalog_fallback", f"{service} uses {home.in_use.upstream.address} instead of {home.upstream.address}.")
    else:
        troubles.clear("catalog_fallback")
