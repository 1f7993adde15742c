"""The gRPC port for clients, which a process with the gateway has (docs/design/doors.md)."""

from __future__ import annotations

from typing import Final

from rostra.accepting import GRPC_SHARE, open_files_limit
from rostra.agent.assembly import Assembly
from rostra.agent.doors import SERVICES_OF, credentials, socket_ownership
from rostra.agent.gossip_servicer import PublicGossip
from rostra.listening import UNIX
from rostra.model.addresses import host_port
from rostra.rpc.doors import Door, Readiness
from rostra.rpc.forward import forward, readiness
from rostra.rpc.gate import guarded
from rostra.rpc.handlers import Handlers
from rostra.rpc.rated_methods import with_rates
from rostra.rpc.who_may_call import Listener
from rostra.v1 import gossip_pb2_grpc

FORWARDED_ROLES: Final = ("gossip", "catalog", "local")
"""If one of these roles runs in another process, the public gRPC door of the gateway forwards requests to it."""


def public_door(assembly: Assembly, here: Readiness) -> Door:
    settings, tokens = assembly.settings, assembly.tokens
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
        default_token=(lambda: tokens.for_requests) if tokens is not None else None,
        max_connections=int(open_files_limit() * GRPC_SHARE),
    )


def _public(assembly: Assembly, here: Readiness) -> tuple[Handlers, Readiness]:
    """Returns the services of port 8502 and their readiness: the public services, in this process or forwarded to another one."""
    wiring, hub = assembly.wiring, assembly.hub
    handlers, ready = Handlers(), dict(here)
    for role in FORWARDED_ROLES:
        if not wiring.is_here(role) and wiring.addresses(role):
            handlers.merge(forward(SERVICES_OF[role], wiring.channel(role)))
            ready |= readiness(SERVICES_OF[role], wiring.channel(role))
    handlers.merge(wiring.handlers)
    if hub is not None and hub.callers.is_on and wiring.reaches("gossip"):
        gossip = PublicGossip(wiring.channel("gossip"), hub.callers, assembly.identity.name)  # type: ignore[abstract] # only public methods
        handlers.add(gossip_pb2_grpc.add_GossipServiceServicer_to_server, gossip)
    shown = guarded(handlers, Listener.GRPC_PORT)
    rated = with_rates(shown, assembly.rates, for_clients=True)
    return rated, {service: ask for service, ask in ready.items() if service in shown.services}
