"""The doors of a process, and how each recognises its callers (docs/design/doors.md). ``rostra.common.rpc.who_may_call`` says what
they offer."""

from __future__ import annotations

import logging
from collections.abc import Callable
from functools import cache, partial
from typing import TYPE_CHECKING, Any, Final, cast

from rostra.agent.assembly import Assembly
from rostra.agent.config.addresses.machine import is_local, is_unspecified
from rostra.agent.config.network import host_for_agents
from rostra.agent.config.roles import CLIENT_ROLES
from rostra.agent.config.values import ALL_ROLES
from rostra.agent.doors.parts import SERVICES_OF, credentials
from rostra.agent.doors.rights import DoorRights, ask_catalog
from rostra.agent.process import Door as ProcessDoor
from rostra.agent.process import Role
from rostra.agent.tls.connector import CertificateNames
from rostra.agent.tls.peer_names import PeerNames
from rostra.common.model.addresses import host_port
from rostra.common.rpc.addressee import Recipient
from rostra.common.rpc.batches.serving import with_batches
from rostra.common.rpc.channels import VANISHED_S
from rostra.common.rpc.doors import KEEPALIVE_S, Door
from rostra.common.rpc.gate import Judges, Standing, guarded
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.hold_time import call_limit_s
from rostra.common.rpc.rated_methods import with_rates
from rostra.common.rpc.who_may_call import Listener, Peer

if TYPE_CHECKING:
    from rostra.consensus.etcd.role import EtcdRole
    from rostra.consensus.raft.role import ConsensusRole

log = logging.getLogger("rostra.agent")

ROLE_API: Final = "role API"
ADVICE: Final = "use tls.internal_rpc with verify_incoming and verify_server_hostname"
ROLE_KEEPALIVE_S: Final = (VANISHED_S, VANISHED_S)
"""For the role door of consensus. A catalog that has moved cannot attach until the stream from its old host has ended."""


def build_doors(assembly: Assembly) -> list[ProcessDoor]:
    """Returns the doors in order of start."""
    settings, wiring = assembly.settings, assembly.wiring
    here = {f"rostra.v1.{service}": _asking(part) for part in assembly.parts for service in SERVICES_OF.get(part.name, ())}
    doors: list[ProcessDoor] = []
    recipient = Recipient(assembly.identity, settings.roles.run, settings.roles.observer)
    if wiring.is_here("gateway") and settings.ports.grpc > 0:
        from rostra.agent.doors.public_door import public_door

        doors.append(public_door(assembly, here))
    has_server_port = wiring.is_here("consensus") and settings.ports.server > 0
    has_dev_port = bool(settings.roles.dev_addr) and assembly.folder is not None
    if has_server_port or has_dev_port or settings.roles.grpc_addr:
        rights = DoorRights(assembly)
        expected = CertificateNames.of(assembly.identity.datacenter, settings.dns.domain)
        names, own, members = PeerNames(wiring.certificates, expected), wiring.certificates.internal_rpc, None
        doors.append(rights)
        if settings.admission.is_on and own is not None:
            from rostra.agent.doors.member_check import MemberCheck

            doors.append(members := MemberCheck(own, expected.server, partial(ask_catalog, assembly)))

        def door(listener: Listener, address: str, handlers: Handlers) -> Door:
            served = _for_agents(assembly, handlers)
            is_role_door = listener is Listener.ROLE_DOOR
            for_links = None if is_role_door else cache(partial(_for_links, assembly))
            marked = None
            if is_role_door and members is not None:
                marked = _for_marks(assembly, partial(_may_mark, assembly, names), partial(members.before, listener=listener))
            return Door(
                ROLE_API if is_role_door else listener.value,
                [address],
                members.before(served, listener, for_links) if members else served,
                here,
                credentials(own),
                is_optional=is_role_door and has_dev_port,
                keepalive_s=ROLE_KEEPALIVE_S if is_role_door and wiring.is_here("consensus") else KEEPALIVE_S,
                recipient=recipient if is_role_door else Recipient(assembly.identity, ("gossip", "consensus", "catalog")),
                marked=marked,
            )

        if has_server_port:
            address = host_port(host_for_agents(settings.addresses.bind, settings, assembly.identity), settings.ports.server)
            doors.append(door(Listener.SERVER_PORT, address, _server_port(assembly, names, rights)))
        if settings.roles.grpc_addr:
            doors.append(door(Listener.ROLE_DOOR, settings.roles.grpc_addr, _role_door_on_tcp(assembly, names, rights)))
        if has_dev_port:
            from rostra.agent.doors.dev_port import dev_port_methods

            doors.append(door(Listener.ROLE_DOOR, settings.roles.dev_addr, dev_port_methods(assembly, rights)))
    if assembly.folder is not None:
        sockets = [assembly.folder.socket(role) for role in settings.roles.run]
        marked = _for_marks(assembly, lambda context: True)  # the file mode protects the sockets
        doors.append(Door(ROLE_API, sockets, _for_agents(assembly, wiring.handlers), here, recipient=recipient, marked=marked))
    if settings.telemetry.metrics_addr:
        from rostra.agent.node.metrics_port import MetricsPort

        is_whole = settings.roles.is_replica or all(map(wiring.is_here, ALL_ROLES if assembly.identity.server else CLIENT_ROLES))
        doors.append(
            MetricsPort(
                settings.telemetry.metrics_addr,
                assembly.parts,
                assembly.control.node,
                assembly.engine,
                may_share=not is_whole,
                disconnection=partial(_disconnection, assembly),
            )
        )
    return doors


def _disconnection(assembly: Assembly) -> str:
    """Returns why ``/health/connected`` fails in a ready process, or an empty string."""
    hub, engine = assembly.hub, assembly.engine
    if assembly.control.is_leaving:
        return "this node is leaving the cluster"
    if hub is not None:
        hub.use()  # an idle hub gets few reports, and would notice a partition late
        return "" if hub.is_connected else "no contact with a server that has a leader"
    return "no cluster leader" if engine is not None and not engine.leadership.leader_address else ""


def _asking(part: Role) -> Callable[[], bool]:
    return lambda: part.ready


def _server_port(assembly: Assembly, names: PeerNames, rights: DoorRights) -> Handlers:
    """Port 8300. Requests for a catalog in another process are forwarded, so that client agents find a catalog on every server."""
    from rostra.agent.doors.operators_servicer import OperatorsByCatalog
    from rostra.agent.node.server_roles import ServerRoles
    from rostra.v1 import consensus_pb2_grpc, processes_pb2_grpc

    settings, wiring = assembly.settings, assembly.wiring
    tickets = cast("ConsensusRole | EtcdRole", next(part for part in assembly.parts if part.name == "consensus")).ticket_check
    handlers, for_tokens = Handlers(), Handlers()
    if not wiring.is_here("catalog") and wiring.addresses("catalog"):
        from rostra.common.rpc.forward import forward

        limit_s = call_limit_s(assembly.settings.server.rpc_hold_timeout_s)
        handlers.merge(forward(SERVICES_OF["catalog"], wiring.channel("catalog"), limit_s))
    if not wiring.is_here("gossip"):  # replicas read the members here
        from rostra.common.rpc.forward import forward

        handlers.merge(forward(SERVICES_OF["gossip"], wiring.channel("gossip")))
    handlers.merge(wiring.handlers)
    handlers.add(processes_pb2_grpc.add_RoleServiceServicer_to_server, ServerRoles(assembly.identity, assembly.control.node.listed))
    operators = OperatorsByCatalog(wiring.channel("catalog"))  # type: ignore[abstract] # only the methods for tokens
    for_tokens.add(consensus_pb2_grpc.add_ConsensusServiceServicer_to_server, operators)

    async def standing(peer: Peer, context: Any) -> Standing:
        if names.can_tell:
            return Standing.YES if names.proves(peer, context.auth_context()) else Standing.NO
        if rights.is_on:
            return await tickets.standing(context)
        return Standing.FOR_NOW if rights.may_change else Standing.YES

    if settings.acl.enabled and not names.can_tell:
        log.warning(
            "access control does not stop a program that joins gossip as a server, or that can read or redirect the traffic between "
            "servers: it gets all tokens, and can write to the log",
            extra={"advice": ADVICE},
        )
    return guarded(handlers, Listener.SERVER_PORT, Judges(standing, rights, for_tokens))


def _role_door_on_tcp(assembly: Assembly, names: PeerNames, rights: DoorRights) -> Handlers:
    """``-grpc-addr``. The roles that call it have no tickets, so only certificates can tell them from strangers."""
    address = assembly.settings.roles.grpc_addr

    async def standing(peer: Peer, context: Any) -> Standing:
        if peer is Peer.GOSSIP_MEMBER and assembly.settings.admission.is_on:
            properties = context.auth_context()
            return Standing.YES if names.proves(Peer.NODE, properties) or names.has_own_key(properties) else Standing.NO
        if assembly.settings.admission.node_key and peer is not Peer.AGENT:  # with a stolen CA, anyone has a server's certificate
            return Standing.YES if names.has_own_key(context.auth_context()) else Standing.NO
        return Standing.YES if not names.can_tell or names.proves(peer, context.auth_context()) else Standing.NO

    host = address.rpartition(":")[0].strip("[]")
    has_unjudged = assembly.wiring.is_here("consensus") or assembly.wiring.is_here("gossip")
    if assembly.settings.acl.enabled and has_unjudged and not names.can_tell and (not is_local(host) or is_unspecified(host)):
        log.warning(
            "access control does not protect consensus and gossip at the port of -grpc-addr: any caller can use them without a token",
            extra={"address": address, "advice": ADVICE},
        )
    return guarded(assembly.wiring.handlers, Listener.ROLE_DOOR, Judges(standing, rights))


def _for_links(assembly: Assembly) -> Handlers:
    """The methods that the server port serves to linked clusters."""
    from rostra.agent.doors.link_calls import forwarding_marks

    if assembly.link_methods is not None:
        methods = assembly.link_methods()
    else:
        methods = forwarding_marks(assembly.wiring.channel("catalog"), call_limit_s(assembly.settings.server.rpc_hold_timeout_s))
    return with_rates(methods, assembly.rates, for_clients=False)


def _for_marks(
    assembly: Assembly, may_mark: Callable[[Any], bool], guard: Callable[[Handlers], Handlers] = lambda methods: methods
) -> Callable[[], Handlers] | None:
    """The methods of a role door for the calls of links that a server port forwards. They are built at the first such call."""
    link_methods = assembly.link_methods
    if link_methods is None:
        return None

    def build() -> Handlers:
        from rostra.agent.doors.link_calls import taking_marks

        return guard(taking_marks(with_rates(link_methods(), assembly.rates, for_clients=False), may_mark))

    return cache(build)


def _may_mark(assembly: Assembly, names: PeerNames, context: Any) -> bool:
    """Whether the caller of a role door on TCP is a server."""
    properties = context.auth_context()
    return names.has_own_key(properties) if assembly.settings.admission.node_key else names.proves(Peer.SERVER, properties)


def _for_agents(assembly: Assembly, handlers: Handlers) -> Handlers:
    """The methods behind the rate limits. Those of the catalog can also be called in batches."""
    return with_batches(with_rates(handlers, assembly.rates, for_clients=False), {f"rostra.v1.{name}" for name in SERVICES_OF["catalog"]})
