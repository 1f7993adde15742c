"""Builds the services of a process, in dependency order.

Services call each other through gRPC clients, wherever they run, so the builder of a service that runs in another process is simply
skipped. Each builder returns *parts*: objects that the process starts, runs and stops. A *replica* is a DNS or gateway process that belongs
to no node. ``node.node.own`` describes this process to the node's other processes.
"""

from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from importlib import import_module
from typing import TYPE_CHECKING, Final

from msgspec import Struct

from rostra.agent import compose as builders
from rostra.agent.compose.colocated import Colocated
from rostra.agent.context import Component, ProcessContext, combine, readiness_of
from rostra.agent.control import Control
from rostra.agent.listeners.listeners import build_listeners
from rostra.agent.process import Listener, Role

if TYPE_CHECKING:
    from rostra.agent.compose.consensus import Consensus
    from rostra.agent.compose.gateway import Gateway
    from rostra.agent.compose.views import Views

LAZY_MODULES: Final = (
    "rostra.gateway.late_routes", "rostra.gateway.console.pages", "rostra.common.role_clients.snapshot", "rostra.xds.client",
    "rostra.xds.endpoints",
)  # fmt: skip
"""The modules that a gateway normally loads at first use."""


def compose(process: ProcessContext) -> Composition:
    runs, members = process.wiring.is_here, process.gossip()
    node = builders.node.build(process, members)
    gossip = builders.gossip.build(process, node.first_tags) if runs("gossip") else None
    consensus = builders.consensus.build(process, members) if runs("consensus") else None
    catalog = builders.catalog.build(process, members, consensus) if runs("catalog") else None
    views = builders.views.build(process, members, catalog) if runs("local") or runs("dns") or runs("gateway") else None
    control = Control(process, members, node.node, views.authorizer.authorize if views else None)
    replica = builders.replica.build(process, views, control) if views and process.is_nodeless else None
    local = builders.local.build(process, members, views, control) if views and runs("local") else None
    dns = builders.dns.build(process, members, views) if views and (runs("dns") or runs("gateway")) else None

    backends = combine(node, gossip, node.renewal, consensus, catalog, views, replica, local, dns)
    readiness = readiness_of(gossip, consensus, catalog, local, dns)
    gateway = watches = None
    if views:
        colocated = Colocated(
            views=views,
            control=control,
            gossip=gossip,
            consensus=consensus,
            catalog=catalog,
            local=local,
            replica=replica,
            dns=dns.role.lookups if dns else None,
            handlers=backends.handlers,
            readiness=readiness,
        )
        if runs("gateway"):
            gateway = builders.gateway.build(process, colocated)
        if runs("local"):
            watches = builders.local.build_watches(process, views, gateway, lambda: builders.gateway.build_http(process, colocated))

    services = combine(backends, gateway, watches)
    process.wiring.handlers.merge(services.handlers)
    roles = [each.role for each in (gossip, consensus, catalog, local, dns, gateway) if each and runs(each.role.name)]
    if consensus:
        node.node.own.leave_raft = control.leave_raft_on_order
        node.node.own.engine = consensus.role.consensus
    helpers: list[Role] = [each for each in (views.own_first if views else None, dns.preloader if dns else None) if each]
    node.node.own.attach([*roles, *helpers], services.parts)
    node.node.own.dns = dns.role.lookups if dns and runs("dns") else None
    if gateway and (consensus or catalog):  # operators need these routes between installing an upgrade and restarting the server
        import_lazy_modules()
    public = gateway.listeners if gateway else ()
    elections = [*(gateway.elections if gateway else ()), *([catalog.role.sessions_servicer.elections] if catalog else ())]
    node.node.own.elections = elections
    return Composition(
        services=services,
        listeners=(*public, *build_listeners(process, control, readiness, consensus, catalog, views.hub if views else None), *elections),
        client_facing=(*(each.role for each in (dns, gateway, watches) if each), *public, *elections),
        control=control,
        consensus=consensus,
        views=views,
        gateway=gateway,
        drain=partial(replica.readiness.drain, gateway.role.drain if gateway else None) if replica and replica.readiness else None,
        sign_off=node.renewal.role.sign_off if node.renewal else None,
    )


class Composition(Struct, frozen=True, kw_only=True):
    """The services of a process, ready to be started."""

    services: Component
    listeners: Sequence[Listener]
    """The gRPC listeners and the metrics port, in order of start."""
    client_facing: Sequence[Listener]
    """The parts and listeners that serve clients or act as one, such as the watches. They stop first."""
    control: Control
    consensus: Consensus | None
    views: Views | None
    gateway: Gateway | None
    drain: Callable[[], Awaitable[None]] | None
    """Marks a replica (DNS or gateway without a node) as not ready, and waits until load balancers have noticed."""
    sign_off: Callable[[], Awaitable[None]] | None
    """Removes the record of a replica after a clean stop. Never raises."""


def import_lazy_modules() -> None:
    """Imports ``LAZY_MODULES`` now, rather than at first use."""
    for module in LAZY_MODULES:
        import_module(module)
