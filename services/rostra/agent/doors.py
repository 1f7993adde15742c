"""The doors of a process, and the services that each of them offers (docs/design/doors.md)."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Final

import grpc

from rostra.agent.assembly import Assembly
from rostra.agent.parts import MetricsPart
from rostra.agent.process import Door as ProcessDoor
from rostra.agent.process import Role
from rostra.agent.wiring import Wiring
from rostra.config import Settings
from rostra.listening import Ownership
from rostra.model.addresses import host_port
from rostra.rpc.doors import Door
from rostra.rpc.handlers import Handlers
from rostra.rpc.rated_methods import with_rates
from rostra.tls.certificates import Certificates
from rostra.tls.credentials import server_credentials

SERVICES_OF: Final[Mapping[str, Sequence[str]]] = {
    "gossip": ("GossipService",),
    "consensus": ("ConsensusService",),
    "catalog": (
        "CatalogService",
        "CatalogStreamService",
        "SnapshotService",
        "KeyValueService",
        "SessionService",
        "RegistrationService",
        "QueryService",
        "ConsoleService",
        "AclService",
        "AclReplicationService",
    ),
    "local": ("AgentService", "EventService"),
    "dns": ("DnsService",),
    "servers": ("RegistrationService",),  # on a client agent, which forwards it to them
}
PUBLIC_SERVICES: Final = (*SERVICES_OF["catalog"], *SERVICES_OF["local"], "DnsService")
BETWEEN_AGENTS: Final = (
    "/rostra.v1.RaftService/*",
    *(f"/rostra.v1.{service}/*" for service in SERVICES_OF["catalog"]),
    "/rostra.v1.ConsensusService/Propose",
    "/rostra.v1.ConsensusService/GetStatus",
    "/rostra.v1.ConsensusService/GetConfiguration",
    "/rostra.v1.ConsensusService/ChangeMember",
    "/rostra.v1.ConsensusService/TransferLeadership",
)
"""Port 8300: Raft, requests that followers and client agents forward, and the catalog for client agents."""


def build_doors(assembly: Assembly) -> list[ProcessDoor]:
    """Returns the doors in order of start."""
    settings, wiring = assembly.settings, assembly.wiring
    here = {f"rostra.v1.{service}": _asking(part) for part in assembly.parts for service in SERVICES_OF.get(part.name, ())}
    doors: list[ProcessDoor] = []
    if wiring.is_here("gateway") and settings.ports.grpc > 0:
        from rostra.agent.public_door import public_door

        doors.append(public_door(assembly, here))
    if wiring.is_here("consensus") and settings.ports.server > 0:
        served = with_rates(_between_agents(wiring), assembly.rates, for_clients=False)
        address = host_port(settings.addresses.bind, settings.ports.server)
        doors.append(Door("server port", [address], served, here, credentials(wiring.certificates.internal_rpc)))
    role_doors = [assembly.folder.socket(role) for role in settings.roles.run] if assembly.folder is not None else []
    if settings.roles.grpc_addr:
        role_doors.append(settings.roles.grpc_addr)
    if role_doors:
        served = with_rates(wiring.handlers, assembly.rates, for_clients=False)
        doors.append(Door("role door", role_doors, served, here, credentials(wiring.certificates.internal_rpc)))
    if settings.telemetry.metrics_addr:
        doors.append(MetricsPart(settings.telemetry.metrics_addr, assembly.parts))
    return doors


def socket_ownership(settings: Settings) -> Ownership:
    """Returns user, group and mode of the unix sockets for clients. By default only their owner can use them."""
    addresses = settings.addresses
    return Ownership.of(addresses.socket_user, addresses.socket_group, addresses.socket_mode or "0600")


def credentials(certificates: Certificates | None) -> grpc.ServerCredentials | None:
    """Returns the credentials of a door with TLS; None for one without."""
    if certificates is None:
        return None
    return server_credentials(certificates, ask_clients=certificates.settings.verify_incoming)


def _asking(part: Role) -> Callable[[], bool]:
    return lambda: part.ready


def _between_agents(wiring: Wiring) -> Handlers:
    """Returns the services of port 8300. Requests for a catalog in another process are forwarded, so that client agents find a catalog on
    every server."""
    handlers = Handlers()
    if not wiring.is_here("catalog") and wiring.addresses("catalog"):
        from rostra.rpc.forward import forward

        handlers.merge(forward(SERVICES_OF["catalog"], wiring.channel("catalog")))
    handlers.merge(wiring.handlers)
    return handlers.only(BETWEEN_AGENTS)
