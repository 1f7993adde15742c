"""Builds the views: the in-memory copies of the catalog that dns, the gateway and local share within a process.

Their source is the catalog in this process, the catalogs at ``-catalog``, or the servers that gossip lists. An *upstream* is one such
catalog. A process of a split server (whose roles run in separate processes) prefers that server's own catalog, its *home*. A *hint* is a
change counter that another process publishes in shared memory.
"""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final

from rostra.agent.context import Component, ProcessContext, Service
from rostra.agent.upstream.datacenters import DatacenterViews
from rostra.agent.upstream.gossip_authorizer import GossipAuthorizer
from rostra.agent.upstream.members import ServersByGossip
from rostra.agent.upstream.own_catalog import OwnCatalogFirst
from rostra.agent.upstream.wan_addresses import translating_queries
from rostra.agent.vitals import lag_of_datacenters
from rostra.common.model.consistency import Consistency
from rostra.common.model.wan_addresses import with_wan_addresses
from rostra.common.part import Part
from rostra.common.role_clients.catalog import CatalogClient
from rostra.common.role_clients.gossip import GossipClient
from rostra.common.role_clients.queries import QueryClient
from rostra.errors import RostraError
from rostra.views.access.callers import DownPolicy
from rostra.views.failover.upstreams import Upstreams
from rostra.views.hub import Hub
from rostra.views.limits import HubLimits
from rostra.views.link_hub import LinkHub
from rostra.views.servers import Servers
lazy from rostra.agent.replica.servers import ServersOfReplica
lazy from rostra.catalog.role import CatalogRole

_DOWN_POLICIES: Final = {
    "deny": DownPolicy.DENY,
    "allow": DownPolicy.ALLOW,
    "extend-cache": DownPolicy.KEEP,
    "async-cache": DownPolicy.KEEP,
}


def build(process: ProcessContext, members: GossipClient, catalog: Service[CatalogRole] | None) -> Views:
    settings, identity, hold_s = process.settings, process.identity, process.settings.server.rpc_hold_timeout_s
    discovered: ServersByGossip | None = None
    if settings.roles.catalog_by_gossip and catalog is None:
        discovered = _discover_servers(process, members, lambda: hub.failover.connection is not None and hub.contact.known_leader)
    own_first = _with_fallbacks(process, members)
    upstreams: Upstreams = discovered or own_first or process.wiring.catalogs()
    label = "gateway" if process.wiring.is_here("gateway") else "dns" if process.wiring.is_here("dns") else "local"
    limits = HubLimits(view_bytes=settings.limits.max_view_bytes)
    shared: dict[str, Any] = {"role": label, "limits": limits, "hold_s": hold_s, "rng": process.rng, "home": own_first and own_first.home}
    down_policy = _DOWN_POLICIES[settings.acl.down_policy] if settings.acl.enabled else None
    make_hub = partial(Hub, upstreams, identity, down_policy=down_policy, report_only=settings.acl.report_only, **shared)
    hub: Hub = make_hub(
        runs_local=process.wiring.is_here("local"),
        in_process_writer=catalog.role.in_process_writer if catalog else None,
        in_process_topics=catalog.role.stream_servicer.one_shot_reads if catalog else None,
        expects_tokens=process.node_enforces,
        hint=process.hint_of("consensus"),
    )
    if own_first and hub.home:
        own_first.follow(hub.home, label)
    servers = Servers(upstreams, hub, hold_s, process.rng)
    translate = with_wan_addresses if settings.addresses.translate_wan else None
    datacenters = DatacenterViews(
        identity.datacenter,
        CatalogClient(servers),
        lambda name: make_hub(datacenter=name, translate=translate, expects_tokens=hub.callers.is_on),
        lambda name: LinkHub(hub, upstreams, identity, datacenter=name, translate=translate, **shared),
    )
    hub.stream.on_datacenters = datacenters.update
    if (tokens := process.tokens) is not None:
        hub.callers.set_recovery(tokens.recovery, identity.name)
        tokens.listen(lambda: hub.callers.set_recovery(tokens.recovery, identity.name))
    return Views(
        # A process with only the local role needs other datacenters only for watches, which start that part on demand.
        parts=tuple(filter(None, (discovered, own_first, _HubRunner(hub), datacenters if label != "local" else None))),
        measures={"stale_views": hub.health.lag, "stale_remote_views": lambda: lag_of_datacenters(datacenters.in_use())},
        hub=hub,
        catalog_version=partial(_in_process_version, catalog.role) if catalog else hub.stream.current_version,
        datacenters=datacenters,
        upstreams=upstreams,
        own_first=own_first,
        servers=servers,
        queries=(translating_queries(identity.datacenter) if translate else QueryClient)(servers),
        authorizer=GossipAuthorizer(servers),
    )


class Views(Component, frozen=True, kw_only=True):
    hub: Hub
    """Serves reads and writes for this datacenter."""
    catalog_version: Callable[[], object]
    """Returns a value that changes with each commit, or None unless the catalog is on this host and has every acknowledged write."""
    datacenters: DatacenterViews
    upstreams: Upstreams
    """The catalogs that the hub can use."""
    own_first: OwnCatalogFirst | None
    """The same object as ``upstreams`` if this process belongs to a split server and prefers that server's catalog. Otherwise None."""
    servers: Servers
    """Sends requests that no view can serve to the catalog that the hub is connected to."""
    queries: QueryClient
    authorizer: GossipAuthorizer

    @property
    def discovered(self) -> ServersByGossip | None:
        """The servers in the member list, or None if the catalogs are configured."""
        return self.upstreams if isinstance(self.upstreams, ServersByGossip) else None


def _in_process_version(catalog: CatalogRole) -> int | None:
    """Returns the index that the catalog has applied, if a default read would not have to wait for a later one."""
    return catalog.driver.applied.index if catalog.small_reads.fresh_now(Consistency.DEFAULT) else None


def _discover_servers(process: ProcessContext, members: GossipClient, is_served: Callable[[], bool]) -> ServersByGossip:
    settings, connector = process.settings, process.wiring.connector
    if settings.roles.is_replica:
        return ServersOfReplica(members, process.identity, connector, settings.roles.servers, settings.ports.server, is_served)
    return ServersByGossip(members, process.identity, connector, tuple(dict.fromkeys(settings.join.start_join + settings.join.retry_join)))


def _with_fallbacks(process: ProcessContext, members: GossipClient) -> OwnCatalogFirst | None:
    """Returns upstreams that prefer this server's own catalog, and fall back to the other servers.

    Returns None unless this process belongs to a server and has exactly one address for its catalog.
    """
    wiring, identity = process.wiring, process.identity
    if not (identity.server and len(wiring.addresses("catalog")) == 1 and wiring.reaches("gossip")):
        return None
    (configured,) = wiring.catalogs().candidates()
    return OwnCatalogFirst(configured, ServersByGossip(members, identity, wiring.connector, ()), identity.name, wiring.connector)


class _HubRunner(Part):
    name = "views"

    def __init__(self, hub: Hub) -> None:
        self._hub = hub

    @property
    def ready(self) -> bool:
        return self._hub.stream.ready

    async def run(self) -> None:
        await self._hub.run()
        raise RostraError("the catalog cache stopped unexpectedly")

    def stats(self) -> Mapping[str, Mapping[str, str]]:
        return self._hub.health.stats()
