"""The gRPC port for clients, which a process with the gateway has (docs/design/doors.md)."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import aclosing
from typing import Any, Final, cast

import grpc
from grpc import aio

from rostra.agent.assembly import Assembly
from rostra.agent.doors.alternatives import explain_missing
from rostra.agent.doors.consensus_servicer import CONSENSUS_SERVICE, PublicConsensus
from rostra.agent.doors.default_token import with_default_token
from rostra.agent.doors.gossip_servicer import PublicGossip
from rostra.agent.doors.http_rules import with_http_rules
from rostra.agent.doors.near_agent import with_near_agent
from rostra.agent.doors.parts import SERVICES_OF, credentials, socket_ownership
from rostra.agent.doors.view_reads import WATCH, with_view_reads
from rostra.agent.upstream.server_channel import ServerChannel
from rostra.common.accepting import GRPC_SHARE, open_files_limit
from rostra.common.listening import UNIX
from rostra.common.model.addresses import host_port
from rostra.common.rpc.caller import CLIENT, peer_address
from rostra.common.rpc.doors import Door
from rostra.common.rpc.forward import forward, readiness
from rostra.common.rpc.gate import guarded
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.health import Readiness, only_while
from rostra.common.rpc.hold_time import call_limit_s
from rostra.common.rpc.rated_methods import with_rates
from rostra.common.rpc.who_may_call import Listener
from rostra.common.rpc.wrapping import behaviour_of, with_behaviour
from rostra.v1 import gossip_pb2_grpc
from rostra.xds.resources import SERVICE as DISCOVERY_SERVICE

FORWARDED_ROLES: Final = ("gossip", "catalog", "local")
"""If one of these roles runs in another process, the public gRPC door of the gateway forwards requests to it."""


def public_door(assembly: Assembly, here: Readiness) -> Door:
    settings = assembly.settings
    return Door(
        "gRPC port",
        [
            f"unix:{host.removeprefix(UNIX)}" if host.startswith(UNIX) else host_port(host, settings.ports.grpc)
            for host in settings.addresses.grpc
        ],
        *_public(assembly, here),
        credentials(assembly.wiring.certificates.grpc),
        ownership=socket_ownership(settings),
        is_optional="grpc" in settings.ports.unasked,
        is_public=True,
        ports=assembly.ports("gateway"),
        max_connections=int(open_files_limit() * GRPC_SHARE),
        keepalive_s=(settings.public_grpc.keepalive_interval_s, settings.public_grpc.keepalive_timeout_s),
        explain_missing=explain_missing,
    )


def _public(assembly: Assembly, here: Readiness) -> tuple[Handlers, Readiness]:
    """Returns the services of port 8502 and their readiness: the public services, in this process or forwarded to another one."""
    wiring, hub, servers = assembly.wiring, assembly.hub, assembly.servers
    limit_s = call_limit_s(assembly.settings.server.rpc_hold_timeout_s)
    handlers, ready = Handlers(), dict(here)
    is_enforced = assembly.settings.acl.enabled and not assembly.settings.acl.report_only  # then only a catalog that the views accept
    for role in FORWARDED_ROLES:
        if wiring.is_here(role):
            continue
        if role == "catalog" and (assembly.settings.roles.catalog_by_gossip or len(wiring.addresses(role)) > 1 or is_enforced):
            assert servers is not None
            handlers.merge(_naming_client(forward(SERVICES_OF[role], cast("aio.Channel", ServerChannel(servers)), limit_s)))
            ready |= {f"rostra.v1.{service}": servers.is_known for service in SERVICES_OF[role]}
        elif wiring.addresses(role) or role in wiring.stand_ins:
            handlers.merge(_naming_client(forward(SERVICES_OF[role], wiring.held(role), limit_s)))
            ready |= readiness(SERVICES_OF[role], wiring.channel(role))
    if assembly.replica is not None and servers is not None:
        ready["rostra.v1.GossipService"] = servers.is_known
        ready["rostra.v1.AgentService"] = servers.is_known
    handlers.merge(wiring.handlers)
    if assembly.replica is not None:
        from rostra.agent.replica.sessions import with_virtual_sessions

        handlers = with_virtual_sessions(handlers, assembly.replica, assembly.identity.datacenter)
    if hub is not None:
        gossip = PublicGossip(wiring.held("gossip"), hub.callers, assembly.identity.name)  # type: ignore[abstract] # only public methods
        handlers.add(gossip_pb2_grpc.add_GossipServiceServicer_to_server, gossip)
    ready |= _add_consensus(assembly, handlers)
    if hub is not None and WATCH in handlers.methods:
        others = None if assembly.settings.addresses.translate_wan else assembly.datacenters  # gRPC does not translate addresses
        handlers = with_view_reads(handlers, hub, assembly.identity.datacenter, others, has_catalog=wiring.is_here("catalog"))
    shown = guarded(handlers, Listener.GRPC_PORT)
    rated = with_rates(shown, assembly.rates, for_clients=True)
    if assembly.tokens is not None:
        rated = with_default_token(rated, assembly.tokens)
    ready["rostra.v1.NodeService"] = lambda: True  # it reports on the roles, so it needs none of them
    if (of_catalog := ready.get("rostra.v1.CatalogService")) is not None:
        ready[DISCOVERY_SERVICE] = of_catalog
    ready = {service: ask for service, ask in ready.items() if service in shown.services}
    if assembly.settings.roles.is_replica:  # a balancer asks about the process
        ready[""] = lambda: all(part.ready for part in assembly.parts)
    served = with_near_agent(with_http_rules(rated, assembly.settings), assembly.identity.name)
    return served, only_while(assembly.control.is_in_service, ready)


def _add_consensus(assembly: Assembly, handlers: Handlers) -> Readiness:
    """Adds the public ConsensusService, which replaces that of the role. Returns its readiness, unless the role is in this process."""
    wiring, hub = assembly.wiring, assembly.hub
    assert hub is not None
    assert assembly.raft is not None
    assert assembly.servers is not None
    PublicConsensus(assembly.raft, hub.use, assembly.identity, assembly.rates).add_to(handlers)
    if wiring.is_here("consensus"):
        return {}
    if assembly.identity.server and wiring.reaches("consensus"):
        return readiness(SERVICES_OF["consensus"], wiring.channel("consensus"))
    return {CONSENSUS_SERVICE: assembly.servers.is_known}


def _naming_client(forwarded: Handlers) -> Handlers:
    """The same methods. They pass the address of the caller on, for the audit log."""

    def naming(handler: Any) -> grpc.RpcMethodHandler[Any, Any]:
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

    return Handlers({path: naming(handler) for path, handler in forwarded.methods.items()})
