"""Builds the gateway, which translates the HTTP API to gRPC, and serves the public gRPC methods and xDS. A *replica* is a gateway that
belongs to no node. ``colocated`` has the other components of this process. A *hint* is a change counter that a service publishes, and its
*mark* is its current value; the gateway uses it to detect changes without a call. Calls on a *held* channel wait while the role's process
is being replaced.

Needs:  the views of a catalog; gossip and local, unless it is a replica. It calls consensus and a catalog in its process directly.
Ports:  ``ports.http`` (8500), ``ports.https`` and ``ports.grpc`` (8502).
Offers: NodeService and AggregatedDiscoveryService. Its gRPC port also has the public methods of all other services.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from grpc import aio

from rostra.agent.admission.authority_files import AuthorityFiles
from rostra.agent.compose.colocated import Colocated
from rostra.agent.compose.gateway_settings import gateway_settings, grpc_settings, http_limits
from rostra.agent.compose.views import Views
from rostra.agent.context import ProcessContext, Service
from rostra.agent.node.dns_lookups import NodeLookups
from rostra.agent.node.node import NodeServicer
from rostra.agent.node.server_roles import ServerRoles
from rostra.agent.process import Listener
from rostra.agent.tls.contexts import server_context
from rostra.agent.tls.credentials import listener_credentials
from rostra.agent.upstream.elections import Elections
from rostra.agent.upstream.members import RaftByConsensus, RaftByGossip, RaftInProcess
from rostra.common.admission.directory import AdmissionDirectory
from rostra.common.first_use import lazy_proxy
from rostra.common.model.servers import RaftSource
from rostra.common.role_clients.access import AccessClient
from rostra.common.role_clients.agent import AgentClient
from rostra.common.role_clients.catalog import CatalogClient
from rostra.common.role_clients.dns import DnsClient
from rostra.common.role_clients.events import EventClient
from rostra.common.role_clients.gossip import GossipClient
from rostra.common.role_clients.keys import KeyValueClient
from rostra.common.role_clients.links import LinkClient
from rostra.common.role_clients.maintenance import MaintenanceClient
from rostra.common.role_clients.secrets import SecretsClient
from rostra.common.role_clients.sessions import SessionClient
from rostra.common.role_clients.topic_lists import TopicListClient
from rostra.common.rpc.handlers import Handlers, refusing_the_rest
from rostra.common.rpc.hold_time import HOLD_S, call_limit_s
from rostra.gateway.api.base.upstreams import Backends
from rostra.gateway.role import GatewayRole
from rostra.v1 import agent_pb2, agent_pb2_grpc, processes_pb2_grpc
from rostra.views.access.callers import current_caller
lazy from rostra.agent.layout.without_local import build_stand_in
lazy from rostra.common.role_clients.consensus import ConsensusClient
lazy from rostra.common.role_clients.console import ConsoleClient
lazy from rostra.common.role_clients.snapshot import SnapshotClient
lazy from rostra.gateway.grpc_port.elections import GatewayElections
lazy from rostra.gateway.grpc_port.port import GrpcBackends, build_port
lazy from rostra.gateway.grpc_port.replica_servicer import NO_AGENT, ReplicaAgent
lazy from rostra.local.control_servicer import ControlServicer
lazy from rostra.xds.access import XdsAccess
lazy from rostra.xds.assignments import Assignments
lazy from rostra.xds.names import Names
lazy from rostra.xds.servicer import DiscoveryServicer


def build(process: ProcessContext, colocated: Colocated) -> Gateway:
    settings, handlers = process.settings, Handlers()
    views, control, readiness = colocated.views, colocated.control, colocated.readiness
    local, agent = _reach_local(process, colocated, handlers)
    role = build_http(process, colocated, local=local, replica=agent)
    xds = _build_xds(process, views, handlers)
    node = NodeServicer(control.node, process.identity.name, partial(current_caller, views.hub.callers))
    handlers.add(processes_pb2_grpc.add_NodeServiceServicer_to_server, node)
    if settings.ports.grpc <= 0:
        return Gateway(role=role, parts=(xds, role), handlers=handlers)
    # A replica reports its readiness to load balancers.
    balancer = colocated.replica.readiness if colocated.replica else None
    elections = GatewayElections(process.identity, views.hub, views.servers, views.datacenters.reach, agent)
    backends = GrpcBackends(
        identity=process.identity,
        handlers=Handlers(colocated.handlers.methods | handlers.methods),
        readiness={**readiness, "": lambda: not control.node.own.unready_parts()} if balancer else readiness,
        channels=process.wiring,
        local=None if local is process.wiring.in_process else local,
        hub=views.hub,
        servers=views.servers,
        datacenters=None if settings.addresses.translate_wan else views.datacenters,  # gRPC does not translate addresses
        elections=elections,
        raft=_raft_source(process, colocated),
        rates=process.rates,
        tokens=process.tokens,
        replica=agent,
        is_in_service=lambda: balancer.ready if balancer else not control.is_leaving,
    )
    port = build_port(backends, grpc_settings(settings), listener_credentials(process.wiring.certificates.grpc), process.ports("gateway"))
    return Gateway(role=role, parts=(xds, role), handlers=handlers, listeners=(port,), elections=(elections,))


class Gateway(Service[GatewayRole], frozen=True, kw_only=True):
    listeners: Sequence[Listener] = ()
    """The gRPC port, unless it is disabled."""
    elections: Sequence[Listener] = ()
    """The election candidates of that port."""


def build_http(
    process: ProcessContext, colocated: Colocated, *, local: aio.Channel | None = None, replica: ReplicaAgent | None = None
) -> GatewayRole:
    """Builds the HTTP API. ``local`` is the channel to AgentService, by default in-process.

    This uses the current settings, because the private instance for watches may be built after a reload.
    """
    views, control, catalog = colocated.views, colocated.control, colocated.catalog
    settings, identity, wiring, hub, servers = process.reloader.loaded.settings, process.identity, process.wiring, views.hub, views.servers
    in_process_reads, in_process_lists = (catalog.role.small_reads, catalog.role.in_process_lists) if catalog else (None, None)
    raft = _raft_source(process, colocated)
    local = local or wiring.in_process
    members_version = _changes_of(process, "gossip", colocated.gossip)
    backends = Backends(
        reader=hub,
        writer=hub.writer,
        datacenters=views.datacenters,
        agent=AgentClient(
            local, HOLD_S if replica is None else call_limit_s(settings.server.rpc_hold_timeout_s), is_replica=replica is not None
        ),
        events=EventClient(local),
        gossip=GossipClient(wiring.held("gossip")),
        dns=DnsClient(wiring.in_process),
        dns_lookups=NodeLookups(control.node, colocated.dns) if colocated.dns else None,
        raft=raft,
        read_hint=hub.stream.read_hint,
        catalog=CatalogClient(servers),
        keys=KeyValueClient(servers, in_process=in_process_reads, in_process_lists=in_process_lists),
        lists=TopicListClient(servers, translates_wan=settings.addresses.translate_wan, in_process=in_process_lists),
        in_process_reads=in_process_reads,
        maintenance=MaintenanceClient(servers),
        secrets=SecretsClient(servers),
        links=LinkClient(servers),
        sessions=SessionClient(servers),
        queries=views.queries,
        console=lazy_proxy("the web console", lambda: ConsoleClient(servers)),
        snapshots=lazy_proxy("backups", lambda: SnapshotClient(servers)),
        acl=AccessClient(servers) if process.tokens is not None else None,
        server_roles=partial(ServerRoles(identity, control.node.listed).fetch, wiring.connector),
        election=Elections(process).survey,
        processes=control.node.processes,
        other_metrics=control.node.metrics,
        authorities=AuthorityFiles(AdmissionDirectory(settings.server.data_dir)).read if settings.keeps_certificates else None,
        members_version=members_version,
        local_version=_changes_of(process, "local", colocated.local),
        leader_version=lambda: raft.known_leader() or raft.version(),
        peers_version=raft.version,
        raft_version=raft.version if colocated.consensus else _changes_of(process, "consensus", None),
        catalog_version=views.catalog_version,
        datacenters_version=partial(_datacenters_version, views, members_version),
        callers=hub.callers,
        tokens=process.tokens,
        replica=replica,
        unreachable_reason=lambda: "" if hub.stream.upstream else str(hub.stream.no_leader_error()),
        authorize=views.authorizer.authorize,
        default_token=lambda: process.tokens.for_requests if process.tokens is not None else "",
    )
    https = wiring.certificates.https
    tls = server_context(https, protocols=("http/1.1",), ask_clients=https.settings.verify_incoming) if https is not None else None
    on_wait = colocated.replica.outbox.note_wait if colocated.replica else None
    role = GatewayRole(backends, gateway_settings(settings, identity), tls, process.rates, process.ports("gateway"), on_wait)
    process.reloader.register(
        lambda new: (http_limits(new), new.http.web_origins, new.console.read_only),
        apply=lambda new: role.reload(*new[:2], read_only=new[2]),
    )
    return role


def _changes_of(process: ProcessContext, role: str, service: Service[Any] | None) -> Callable[..., object]:
    """Returns the function that reads a role's count of changes. ``service`` is the role, if it runs in this process."""
    count = service.hint if service else process.count_of(role)
    return count.mark if count else lambda *subjects: None


def _datacenters_version(views: Views, members_version: Callable[[], object]) -> object:
    """Includes the members, because this server's gossip knows of a join before the stream reports it."""
    version = views.datacenters.version() if views.hub.stream.is_reporting() else None
    return version and (version, members_version())


def _reach_local(process: ProcessContext, colocated: Colocated, handlers: Handlers) -> tuple[aio.Channel, ReplicaAgent | None]:
    """Returns the channel to AgentService and, on a replica, the replica's own implementation of that service.

    A replica (a gateway without a node) has no local role, so its implementation is also added to ``handlers``.
    """
    views, control = colocated.views, colocated.control
    # The stand-in serves AgentService while the node has no local role.
    agent = stand_in = None
    if colocated.replica:
        agent = ReplicaAgent(process.identity, views.servers, colocated.replica.outbox, process.settings.agentless.client_address)
        describe = ControlServicer(control, process.identity.name, process.tokens, views.hub.callers).GetSelf
        handlers.add(agent_pb2_grpc.add_AgentServiceServicer_to_server, refusing_the_rest(agent_pb2, NO_AGENT, agent, GetSelf=describe))
    elif process.settings.roles.may_lack_local:
        stand_in = build_stand_in(process, control, views.hub.callers)
    return process.wiring.held("local", stand_in), agent


def _build_xds(process: ProcessContext, views: Views, handlers: Handlers) -> Assignments:
    """Builds the control plane for gRPC clients, and adds its service to ``handlers``."""
    hub, dns = views.hub, process.settings.dns
    access = XdsAccess(hub, hub.callers, process.dns_token)
    names = Names(process.identity.datacenter, (dns.domain, dns.alt_domain))
    assignments = Assignments(hub, access.reader_for, names, only_passing=dns.only_passing, refusal=access.refusal)
    process.reloader.register(lambda new: new.dns.only_passing, apply=assignments.set_only_passing)
    if process.tokens is not None:
        process.tokens.listen(assignments.tokens_changed)
    DiscoveryServicer(assignments).add_to(handlers)
    return assignments


def _raft_source(process: ProcessContext, colocated: Colocated) -> RaftSource:
    """Returns the most direct source for the Raft leader and peers: consensus in this process, consensus over gRPC, or gossip."""
    wiring, views = process.wiring, colocated.views
    if colocated.consensus is not None:
        return RaftInProcess(colocated.consensus.role.consensus)
    members_version = _changes_of(process, "gossip", colocated.gossip)
    by_gossip = RaftByGossip(GossipClient(wiring.held("gossip")), process.identity.datacenter, views.hub, views.discovered, members_version)
    if process.identity.server and wiring.reaches("consensus"):
        direct, held = ConsensusClient(wiring.channel("consensus")), ConsensusClient(wiring.held("consensus"))
        return RaftByConsensus(direct, views.hub, held, by_gossip, _changes_of(process, "consensus", None))
    return by_gossip
