"""Builds the gRPC port for clients (docs/design/access-control.md#grpc-listeners).

The port offers the services of this process, and forwards calls for those in other processes. A *replica* is a gateway that belongs to no
node. A server's gateway has a *home* catalog, that of its own server, from which its hub can fail over to another server.
"""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import aclosing
from functools import partial
from typing import TYPE_CHECKING, Any, Protocol, cast

import grpc
from grpc import aio
from msgspec import Struct

from rostra.common.listener.forward import forward, readiness
from rostra.common.listener.gate import guarded
from rostra.common.listener.grpc_listener import GrpcListener, PortLimits
from rostra.common.listener.rate_limited_methods import with_rates
from rostra.common.listener.rates import Rates
from rostra.common.listener.who_may_call import SERVICES_BY_ROLE, XDS_SERVICE, ListenerKind
from rostra.common.model.addresses import host_port
from rostra.common.model.identity import Identity
from rostra.common.model.servers import RaftSource
from rostra.common.net.listening import UNIX, Ports
from rostra.common.role_clients.held import HeldChannel
from rostra.common.rpc.caller import CLIENT, peer_address
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.health import Readiness, only_while
from rostra.common.rpc.wrapping import behaviour_of, with_behaviour
from rostra.common.taken_ports import TakenPorts
from rostra.gateway.api.base.upstreams import OwnTokens
from rostra.gateway.grpc_port.alternatives import explain_missing
from rostra.gateway.grpc_port.consensus_servicer import CONSENSUS_SERVICE, PublicConsensus
from rostra.gateway.grpc_port.default_token import with_default_token
from rostra.gateway.grpc_port.elections import GatewayElections
from rostra.gateway.grpc_port.gossip_servicer import PublicGossip
from rostra.gateway.grpc_port.home_channel import HomeChannel
from rostra.gateway.grpc_port.home_sessions import HomeSessions
from rostra.gateway.grpc_port.http_rules import with_http_rules
from rostra.gateway.grpc_port.near_agent import with_near_agent
from rostra.gateway.grpc_port.refused_writes import with_refusal_log
from rostra.gateway.grpc_port.server_channel import ServerChannel
from rostra.gateway.grpc_port.session_defaults import with_session_defaults
from rostra.gateway.grpc_port.view_reads import DatacenterViews, with_view_reads
from rostra.gateway.refusal_log import RefusalLog
from rostra.gateway.settings import GrpcSettings
from rostra.v1 import gossip_pb2_grpc
from rostra.views.access.senders import CachedSenders
from rostra.views.hub import Hub
from rostra.views.servers import Servers
lazy from rostra.gateway.grpc_port.replica_servicer import with_virtual_sessions

if TYPE_CHECKING:
    from rostra.gateway.grpc_port.replica_servicer import ReplicaAgent


class Channels(Protocol):
    """The channels to the other services, by role name. Calls on a ``held`` channel wait while the service restarts."""

    def is_here(self, role: str) -> bool: ...
    def reaches(self, role: str) -> bool: ...
    def channel(self, role: str) -> aio.Channel: ...
    def held(self, role: str) -> aio.Channel: ...


class GrpcBackends(Struct, frozen=True, kw_only=True):
    """The dependencies of the gRPC port. ``handlers`` are the methods of the services in this process, and ``readiness`` their health
    checks."""

    identity: Identity
    handlers: Handlers
    readiness: Readiness
    channels: Channels
    local: aio.Channel | None
    """The channel to AgentService, unless ``handlers`` has it."""
    hub: Hub
    servers: Servers
    datacenters: DatacenterViews | None
    elections: GatewayElections
    raft: RaftSource
    rates: Rates
    tokens: OwnTokens | None
    replica: ReplicaAgent | None
    is_in_service: Callable[[], bool]
    """Whether clients should use this process. If not, every service reports ``NOT_SERVING``."""


def build_port(backends: GrpcBackends, settings: GrpcSettings, credentials: grpc.ServerCredentials | None, ports: Ports) -> GrpcListener:
    """Returns the listener. A call passes through the wrappers below from last to first."""
    identity, hub, channels = backends.identity, backends.hub, backends.channels
    handlers, ready = _forwarded(backends, settings)
    handlers.merge(backends.handlers)
    backends.elections.add_to(handlers)
    if backends.replica is not None:
        handlers = with_virtual_sessions(handlers, backends.replica, identity.datacenter)
        ready |= dict.fromkeys(("rostra.v1.GossipService", "rostra.v1.AgentService"), backends.servers.is_known)
    handlers = with_session_defaults(handlers)
    gossip = PublicGossip(channels.held("gossip"), hub.callers, identity.name)  # type: ignore[abstract] # only the public methods
    handlers.add(gossip_pb2_grpc.add_GossipServiceServicer_to_server, gossip)
    PublicConsensus(backends.raft, hub.mark_used, identity, backends.rates).add_to(handlers)
    handlers = with_view_reads(handlers, hub, identity.datacenter, backends.datacenters, has_catalog=channels.is_here("catalog"))
    handlers = with_rates(guarded(handlers, ListenerKind.GRPC_PORT), backends.rates, for_clients=True)
    if backends.tokens is not None:
        handlers = with_default_token(handlers, backends.tokens)
    # ``with_near_agent`` makes ``near=_agent`` mean this node.
    handlers = with_near_agent(with_http_rules(handlers, settings), identity.name)
    handlers = with_refusal_log(handlers, RefusalLog())
    ready |= backends.readiness
    ready |= {"rostra.v1.NodeService": lambda: True, XDS_SERVICE: ready["rostra.v1.CatalogService"]}
    allows_unauthenticated = hub.callers.is_on and not settings.verifies_clients
    senders = CachedSenders(hub.callers, lambda: backends.tokens.for_requests if backends.tokens else "")
    return GrpcListener(
        "gRPC port",
        [f"unix:{host.removeprefix(UNIX)}" if host.startswith(UNIX) else host_port(host, settings.port) for host in settings.addresses],
        handlers,
        only_while(backends.is_in_service, {service: check for service, check in ready.items() if service in ("", *handlers.services)}),
        credentials,
        ownership=settings.unix_sockets,
        if_taken=TakenPorts() if settings.is_port_optional else None,
        is_public=True,
        ports=ports,
        limits=PortLimits("grpc", settings.handshake_timeout_s, senders if allows_unauthenticated else None),
        keepalive_s=settings.keepalive_s,
        explain_missing=explain_missing,
    )


def _forwarded(backends: GrpcBackends, settings: GrpcSettings) -> tuple[Handlers, dict[str, Any]]:
    """Returns the methods and the health of the services in other processes."""
    channels, home, handlers = backends.channels, backends.hub.home, Handlers()
    remote = [role for role in ("gossip", "consensus", "catalog") if channels.reaches(role) and not channels.is_here(role)]
    targets = {role: channels.held(role) for role in remote if role != "consensus"}
    if backends.local is not None:
        targets["local"] = backends.local
    ready: dict[str, Any] = {CONSENSUS_SERVICE: backends.servers.is_known}
    for role in (*targets, "consensus") if backends.identity.server and "consensus" in remote else targets:
        ready |= readiness(SERVICES_BY_ROLE[role], channels.channel(role))
    # Calls for a catalog in another process go to the server that currently provides the views.
    if settings.follows_views and not channels.is_here("catalog"):
        targets["catalog"] = cast("aio.Channel", ServerChannel(backends.servers))
        ready |= {f"rostra.v1.{service}": backends.servers.is_known for service in SERVICES_BY_ROLE["catalog"]}
    elif home is not None:
        home_channel = cast("aio.Channel", HomeChannel(home, backends.hub.mark_used, backends.hub.outages, backends.identity.datacenter))
        targets["catalog"] = cast("aio.Channel", HeldChannel(home_channel, "catalog", backends.servers.hold_s))
    if home is not None:
        targets["catalog"] = cast("aio.Channel", HomeSessions(targets["catalog"], home, backends.identity))
        for name in (CONSENSUS_SERVICE, *(f"rostra.v1.{service}" for service in SERVICES_BY_ROLE["catalog"])):
            ready[name] = partial(_is_ready, backends, ready[name])
    for role, channel in targets.items():
        handlers.merge(_with_client_address(forward(SERVICES_BY_ROLE[role], channel, settings.call_limit_s)))
    return handlers, ready


def _is_ready(backends: GrpcBackends, own_catalog_ready: Callable[[], bool | Awaitable[bool]]) -> bool | Awaitable[bool]:
    """Returns the health of a service that another server can provide. After a failover to another server, the health of this server's own
    catalog does not count."""
    return (
        backends.servers.is_known() and backends.hub.health.has_reached_own_catalog
        if backends.hub.health.is_on_fallback
        else own_catalog_ready()
    )


def _with_client_address(forwarded: Handlers) -> Handlers:
    """Wraps the methods, so that they pass on the caller's address for the audit log."""

    def wrap(handler: Any) -> grpc.RpcMethodHandler[Any, Any]:
        behaviour = behaviour_of(handler)

        async def unary(request: bytes, context: Any) -> Any:
            CLIENT.set(peer_address(context))
            return await behaviour(request, context)

        async def stream(request: Any, context: Any) -> AsyncIterator[bytes]:
            CLIENT.set(peer_address(context))
            async with aclosing(behaviour(request, context)) as messages:
                async for message in messages:
                    yield message

        return with_behaviour(handler, unary, stream)

    return Handlers({path: wrap(handler) for path, handler in forwarded.methods.items()})
