"""Builds the internal gRPC listeners, and decides how each authenticates its callers (docs/design/access-control.md#grpc-listeners).

The *server port* (8300) serves other nodes. *Role listeners* (unix sockets and ``-grpc-addr``) serve the node's other processes.
``rostra.common.listener.who_may_call`` lists the methods that each offers.

A ``PeerStatus`` says whether a caller has proven to be a server or an agent: by its certificate or, without suitable certificates, by a
secret *ticket*. A *link* is another cluster that may read this one, and its forwarded calls carry a *mark* that identifies it. A caller's
*standing* is its ``PeerStatus``; ``FOR_NOW`` accepts it provisionally. A *replica* is a DNS or gateway process without a node. A
``node_key`` is the private key that all processes of one server share. A listener's ``Recipient`` describes this process, so that calls
meant for another one are refused.

With admission, at a role listener, a client's certificate may read only gossip's members and coordinates, not its events, because replicas
have such certificates too.
"""

import logging
from collections.abc import Iterator
from functools import cache, partial
from typing import Any, Final

from rostra.agent.context import ProcessContext, Service
from rostra.agent.control import Control
from rostra.agent.process import Listener as ProcessListener
from rostra.agent.tls.connector import CertificateNames
from rostra.agent.tls.credentials import listener_credentials
from rostra.common.listener.addressee import Recipient
from rostra.common.listener.gate import Authorizers, PeerStatus, guarded
from rostra.common.listener.grpc_listener import KEEPALIVE_S, GrpcListener, PortLimits
from rostra.common.listener.rate_limited_methods import with_rates
from rostra.common.listener.who_may_call import SERVICES_BY_ROLE, ListenerKind, Peer
from rostra.common.model.addresses import host_port
from rostra.common.model.servers import cluster_tag
from rostra.common.rpc.batches.serving import with_batches
from rostra.common.rpc.channels import DEAD_PEER_TIMEOUT_S
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.health import Readiness
from rostra.common.rpc.hold_time import call_limit_s
from rostra.common.taken_ports import TakenPorts
from rostra.config.addresses.machine import is_local, is_unspecified
from rostra.config.network import host_for_agents
from rostra.config.roles import CLIENT_ROLES
from rostra.config.values import ALL_ROLES
lazy from rostra.agent.listeners.authorizer import ListenerAuthorizer
lazy from rostra.agent.listeners.dev_port import dev_port_methods
lazy from rostra.agent.listeners.link_calls import LinkMethods, for_links, for_marks
lazy from rostra.agent.listeners.member_check import MemberCheck
lazy from rostra.agent.node.metrics_port import MetricsPort
lazy from rostra.agent.node.server_roles import ServerRoles
lazy from rostra.agent.tls.peer_names import PeerNames
lazy from rostra.agent.upstream.any_catalog import call_catalog
lazy from rostra.catalog.role import CatalogRole
lazy from rostra.common.listener.forward import forward
lazy from rostra.consensus.etcd.role import EtcdRole
lazy from rostra.consensus.raft.role import ConsensusRole
lazy from rostra.consensus.service.engine import Engine
lazy from rostra.v1 import processes_pb2_grpc
lazy from rostra.views.access.senders import CachedSenders, ResolvedSenders
lazy from rostra.views.hub import Hub

log = logging.getLogger("rostra.agent")

ROLE_API: Final = "role API"
ADVICE: Final = "use tls.internal_rpc with verify_incoming and verify_server_hostname"
ROLE_KEEPALIVE_S: Final = (DEAD_PEER_TIMEOUT_S, DEAD_PEER_TIMEOUT_S)
"""Keepalive for the role listener of consensus. A catalog that has moved cannot attach until the stream from its old host has closed."""


def build_listeners(
    process: ProcessContext,
    control: Control,
    readiness: Readiness,
    consensus: Service[ConsensusRole | EtcdRole] | None,
    catalog: Service[CatalogRole] | None,
    hub: Hub | None,
) -> Iterator[ProcessListener]:
    """Yields the listeners in order of start: the TCP ports, the sockets in the data directory, and the metrics port."""
    settings, roles = process.settings, process.settings.roles
    link_methods = cache(partial(catalog.role.link_methods, catalog.handlers, settings.limits.max_link_calls)) if catalog else None

    def cluster() -> str:
        cluster_id = consensus.role.consensus.view.cluster_id if consensus else catalog.role.driver.cluster_id if catalog else ""
        return cluster_tag(cluster_id) or process.wiring.cluster()

    recipient = Recipient(process.identity, roles.run, roles.observer, cluster)
    if consensus or roles.dev_addr or roles.grpc_addr:
        yield from _tcp_listeners(process, control, readiness, consensus, catalog, hub, link_methods, recipient)
    if process.directory is not None:
        sockets = [process.directory.socket(role) for role in roles.run]
        marked = link_methods and for_marks(process, link_methods, lambda context: True)  # the file mode protects the sockets
        yield GrpcListener(
            ROLE_API, sockets, _for_agents(process, process.wiring.handlers), readiness, recipient=recipient, link_handlers=marked
        )
    if address := settings.telemetry.metrics_addr:
        runs_all_roles = roles.is_replica or all(map(process.wiring.is_here, ALL_ROLES if process.identity.server else CLIENT_ROLES))
        engine = consensus.role.consensus if consensus else None
        disconnection = partial(_disconnection, control, hub, engine)
        yield MetricsPort(address, control.node.own.parts, control.node, engine, may_share=not runs_all_roles, disconnection=disconnection)


def _tcp_listeners(
    process: ProcessContext,
    control: Control,
    readiness: Readiness,
    consensus: Service[ConsensusRole | EtcdRole] | None,
    catalog: Service[CatalogRole] | None,
    hub: Hub | None,
    link_methods: LinkMethods,
    recipient: Recipient,
) -> Iterator[ProcessListener]:
    """Yields the helpers that authorize TCP callers, and then the listeners: the server port, ``-grpc-addr`` and the port of ``-dev``."""
    settings, roles, identity = process.settings, process.settings.roles, process.identity
    expected = CertificateNames.of(identity.datacenter, settings.dns.domain)
    names, own, members = PeerNames(process.wiring.certificates, expected), process.wiring.certificates.internal_rpc, None
    yield (authorizer := ListenerAuthorizer(process, lambda: bool(catalog and catalog.role.access.refusal)))
    has_unauthenticated_callers = authorizer.is_on and not (own is not None and own.settings.verify_incoming)
    senders = CachedSenders(hub.callers) if hub else ResolvedSenders(authorizer.resolve)
    limits = partial(
        PortLimits, handshake_timeout_s=settings.limits.rpc_handshake_timeout_s, senders=senders if has_unauthenticated_callers else None
    )
    if settings.admission.is_on and own is not None:
        yield (members := MemberCheck(own, expected.server, partial(call_catalog, process)))
    if consensus and settings.ports.server > 0:
        address = host_port(host_for_agents(settings.addresses.bind, settings, identity), settings.ports.server)
        served = _for_agents(process, _server_port(process, control, consensus.role, names, authorizer))
        if members is not None:
            served = members.guard(served, ListenerKind.SERVER_PORT, cache(partial(for_links, process, link_methods)))
        server = Recipient(identity, ("gossip", "consensus", "catalog"), cluster=recipient.cluster)
        yield GrpcListener(
            ListenerKind.SERVER_PORT.value,
            [address],
            served,
            readiness,
            listener_credentials(own),
            recipient=server,
            limits=limits("server"),
        )
    role_ports = {roles.grpc_addr: _role_listener_on_tcp(process, names, authorizer)} if roles.grpc_addr else {}
    if has_dev_port := bool(roles.dev_addr) and process.directory is not None:
        role_ports[roles.dev_addr] = dev_port_methods(process, authorizer)
    guard = partial(members.guard, listener=ListenerKind.ROLE_PORT) if members else None
    for address, handlers in role_ports.items():
        yield GrpcListener(
            ROLE_API,
            [address],
            guard(_for_agents(process, handlers)) if guard else _for_agents(process, handlers),
            readiness,
            listener_credentials(own),
            if_taken=TakenPorts() if has_dev_port else None,
            ports=process.ports("dns"),  # a second DNS process shares this port too
            limits=limits("grpc_addr" if address == roles.grpc_addr else "dev"),
            keepalive_s=ROLE_KEEPALIVE_S if consensus else KEEPALIVE_S,
            recipient=recipient,
            link_handlers=for_marks(process, link_methods, partial(_may_mark, process, names), guard) if guard and link_methods else None,
        )


def _disconnection(control: Control, hub: Hub | None, engine: Engine | None) -> str:
    """Returns why ``/health/connected`` fails in a ready process, or an empty string."""
    if control.is_leaving:
        return "this node is leaving the cluster"
    if hub is not None:
        hub.mark_used()  # an idle hub gets few heartbeats, and would notice a partition late
        return "" if hub.health.is_connected else "no contact with a server that has a leader"
    return "no cluster leader" if engine is not None and not engine.leadership.leader_address else ""


def _server_port(
    process: ProcessContext, control: Control, consensus: ConsensusRole | EtcdRole, names: PeerNames, authorizer: ListenerAuthorizer
) -> Handlers:
    """Returns the methods of port 8300. Calls for a catalog in another process are forwarded, so every server offers one."""
    settings, wiring = process.settings, process.wiring
    handlers = Handlers()
    if not wiring.is_here("catalog") and wiring.addresses("catalog"):
        limit_s = call_limit_s(process.settings.server.rpc_hold_timeout_s)
        handlers.merge(forward(SERVICES_BY_ROLE["catalog"], wiring.channel("catalog"), limit_s))
    if not wiring.is_here("gossip"):  # replicas read the members here
        handlers.merge(forward(SERVICES_BY_ROLE["gossip"], wiring.channel("gossip")))
    handlers.merge(wiring.handlers)
    handlers.add(processes_pb2_grpc.add_RoleServiceServicer_to_server, ServerRoles(process.identity, control.node.listed))

    async def standing(peer: Peer, context: Any) -> PeerStatus:
        if names.can_authenticate:
            return PeerStatus.YES if names.proves(peer, context.auth_context()) else PeerStatus.NO
        if authorizer.is_on:
            return await consensus.ticket_check.standing(context, needs_ticket=peer is Peer.AGENT)
        return PeerStatus.FOR_NOW if authorizer.may_change else PeerStatus.YES

    if settings.acl.enabled and not names.can_authenticate and not settings.server.stays_alone:
        log.warning(
            "ACLs do not stop a process that joins gossip as a server, or that can read or redirect the traffic between servers: "
            "it can obtain all tokens and write to the Raft log",
            extra={"advice": ADVICE},
        )
    return guarded(handlers, ListenerKind.SERVER_PORT, Authorizers(standing, authorizer))


def _role_listener_on_tcp(process: ProcessContext, names: PeerNames, authorizer: ListenerAuthorizer) -> Handlers:
    """Returns the methods of ``-grpc-addr``. Its callers have no tickets, so only certificates can authenticate them."""
    address = process.settings.roles.grpc_addr

    async def standing(peer: Peer, context: Any) -> PeerStatus:
        if peer is Peer.GOSSIP_MEMBER and process.settings.admission.is_on:
            properties = context.auth_context()
            return PeerStatus.YES if names.proves(Peer.NODE, properties) or names.has_own_key(properties) else PeerStatus.NO
        if process.settings.admission.node_key and peer is not Peer.AGENT:  # with a compromised CA, anyone can have a server's certificate
            return PeerStatus.YES if names.has_own_key(context.auth_context()) else PeerStatus.NO
        return PeerStatus.YES if not names.can_authenticate or names.proves(peer, context.auth_context()) else PeerStatus.NO

    host = address.rpartition(":")[0].strip("[]")
    has_roles_without_acls = process.wiring.is_here("consensus") or process.wiring.is_here("gossip")
    if (
        process.settings.acl.enabled
        and has_roles_without_acls
        and not names.can_authenticate
        and (not is_local(host) or is_unspecified(host))
    ):
        log.warning(
            "ACLs do not protect consensus and gossip on the -grpc-addr port: any client can use them without a token",
            extra={"address": address, "advice": ADVICE},
        )
    return guarded(process.wiring.handlers, ListenerKind.ROLE_PORT, Authorizers(standing, authorizer))


def _may_mark(process: ProcessContext, names: PeerNames, context: Any) -> bool:
    """Whether the caller of a role listener on TCP is a server, and so may forward calls with a link's mark."""
    properties = context.auth_context()
    return names.has_own_key(properties) if process.settings.admission.node_key else names.proves(Peer.SERVER, properties)


def _for_agents(process: ProcessContext, handlers: Handlers) -> Handlers:
    """Wraps the methods in the rate limits, and lets the catalog's methods be called in batches."""
    return with_batches(
        with_rates(handlers, process.rates, for_clients=False), {f"rostra.v1.{name}" for name in SERVICES_BY_ROLE["catalog"]}
    )
