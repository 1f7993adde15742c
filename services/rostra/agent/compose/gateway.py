"""Builds the gateway, which translates the HTTP API to gRPC, and serves the public gRPC methods and xDS.

Needs:  the views of a catalog; gossip and local, unless it is a replica. It calls consensus and a catalog in its process directly.
Ports:  ``ports.http`` (8500), ``ports.https`` and ``ports.grpc`` (8502).
Offers: NodeService and AggregatedDiscoveryService. Its gRPC port also has the public methods of all other services.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from importlib import import_module
from typing import TYPE_CHECKING, Any, Final

from grpc import aio

from rostra.agent.admission.authority_files import AuthorityFiles
from rostra.agent.compose.views import Views
from rostra.agent.config import Settings
from rostra.agent.context import ProcessContext, Service, socket_ownership
from rostra.agent.control import Control
from rostra.agent.node.node import NodeServicer
from rostra.agent.node.server_roles import ServerRoles
from rostra.agent.process import Door
from rostra.agent.tls.contexts import server_context
from rostra.agent.tls.credentials import door_credentials
from rostra.agent.upstream.members import RaftByConsensus, RaftByGossip, RaftInProcess
from rostra.common.admission.folder import AdmissionFolder
from rostra.common.first_use import made_at_first_use
from rostra.common.hints import Hint, HintReader
from rostra.common.model.identity import Identity
from rostra.common.model.keys import SMALL_VALUE_BYTES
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
from rostra.common.rpc.health import Readiness
from rostra.common.rpc.hold_time import HOLD_S, call_limit_s
from rostra.gateway.api.base.upstreams import Backends
from rostra.gateway.role import GatewayRole
from rostra.gateway.settings import ConsoleSettings, GatewaySettings, GrpcSettings, Limits
from rostra.v1 import agent_pb2, agent_pb2_grpc, processes_pb2_grpc
from rostra.views.callers import present_caller
from rostra.views.servers import Servers

if TYPE_CHECKING:
    from rostra.agent.compose.consensus import Consensus
    from rostra.agent.compose.replica import Replica
    from rostra.catalog.role import CatalogRole
    from rostra.gateway.grpc_port.replica_servicer import ReplicaAgent
    from rostra.xds.assignments import Assignments

TRANSLATES: Final = "X-Consul-Translate-Addresses"


def build(
    process: ProcessContext,
    views: Views,
    control: Control,
    consensus: Consensus | None,
    catalog: Service[CatalogRole] | None,
    replica: Replica | None,
    others: Handlers,
    readiness: Readiness,
    hints: Mapping[str, Hint | None] | None = None,
) -> Gateway:
    """Builds the service. ``others``, ``readiness`` and ``hints`` belong to the other services in this process."""
    settings, handlers = process.settings, Handlers()
    local, agent = _reach_local(process, views, control, handlers)
    members, services = ((hints or {}).get(name) or process.hint_of(name) for name in ("gossip", "local"))
    role = build_http(process, views, control, consensus, catalog, local, agent, members, services)
    xds = _build_xds(process, views, handlers)
    node = NodeServicer(control.node, process.identity.name, partial(present_caller, views.hub.callers))
    handlers.add(processes_pb2_grpc.add_NodeServiceServicer_to_server, node)
    if settings.ports.grpc <= 0:
        return Gateway(role=role, parts=(xds, role), handlers=handlers)
    from rostra.gateway.grpc_port.port import GrpcBackends, build_port

    balancer = replica.readiness if replica else None
    backends = GrpcBackends(
        identity=process.identity,
        handlers=Handlers(others.methods | handlers.methods),
        readiness={**readiness, "": lambda: not control.node.own.unready_parts()} if balancer else readiness,
        channels=process.wiring,
        local=None if local is process.wiring.in_process else local,
        hub=views.hub,
        servers=views.servers,
        datacenters=None if settings.addresses.translate_wan else views.datacenters,  # gRPC does not translate addresses
        raft=_raft_source(process, views, consensus),
        rates=process.rates,
        tokens=process.tokens,
        replica=agent,
        is_in_service=lambda: balancer.ready if balancer else not control.is_leaving,
    )
    port = build_port(backends, grpc_settings(settings), door_credentials(process.wiring.certificates.grpc), process.ports("gateway"))
    return Gateway(role=role, parts=(xds, role), handlers=handlers, doors=(port,))


class Gateway(Service[GatewayRole], frozen=True, kw_only=True):
    doors: Sequence[Door] = ()
    """The gRPC port, unless it is disabled."""


def build_http(
    process: ProcessContext,
    views: Views,
    control: Control,
    consensus: Consensus | None,
    catalog: Service[CatalogRole] | None,
    local: aio.Channel,
    replica: ReplicaAgent | None = None,
    members: Hint | HintReader | None = None,
    services: Hint | HintReader | None = None,
) -> GatewayRole:
    """Builds the HTTP API. It uses the current settings, because the one for watches may be built after a reload."""
    settings, identity, wiring, hub, servers = process.reloader.loaded.settings, process.identity, process.wiring, views.hub, views.servers
    near_reads, near_lists = (catalog.role.small_reads, catalog.role.near_lists) if catalog else (None, None)
    raft = _raft_source(process, views, consensus)
    backends = Backends(
        reader=hub,
        writer=hub,
        datacenters=views.datacenters,
        agent=AgentClient(local, HOLD_S if replica is None else call_limit_s(settings.server.rpc_hold_timeout_s)),
        events=EventClient(local),
        gossip=GossipClient(wiring.held("gossip")),
        dns=DnsClient(wiring.in_process),
        raft=raft,
        leader_version=lambda: raft.known_leader() or hub.read_hint(),
        read_hint=hub.read_hint,
        catalog=CatalogClient(servers),
        keys=KeyValueClient(servers, near=near_reads, near_lists=near_lists),
        lists=TopicListClient(servers, translates_wan=settings.addresses.translate_wan, near=near_lists),
        near=near_reads,
        maintenance=MaintenanceClient(servers),
        secrets=SecretsClient(servers),
        links=LinkClient(servers),
        sessions=SessionClient(servers),
        queries=views.queries,
        console=_late_client("console", "ConsoleClient", servers),
        snapshots=_late_client("snapshot", "SnapshotClient", servers),
        acl=AccessClient(servers) if process.tokens is not None else None,
        server_roles=partial(ServerRoles(identity, control.node.listed).fetch, wiring.connector),
        processes=control.node.processes,
        other_metrics=control.node.metrics,
        authorities=AuthorityFiles(AdmissionFolder(settings.server.data_dir)).read if settings.keeps_certificates else None,
        members_version=lambda: members and members.mark(identity.id),
        services_version=lambda: services and services.mark(identity.id),
        callers=hub.callers,
        tokens=process.tokens,
        replica=replica,
        unreached=lambda: "" if hub.upstream else str(hub.no_leader_error()),
        authorize=views.judge.authorize,
        default_token=lambda: process.tokens.for_requests if process.tokens is not None else "",
    )
    https = wiring.certificates.https
    tls = server_context(https, protocols=("http/1.1",), ask_clients=https.settings.verify_incoming) if https is not None else None
    role = GatewayRole(backends, gateway_settings(settings, identity), tls, process.rates, process.ports("gateway"))
    process.reloader.register(
        lambda new: (_limits(new), new.http.web_origins, new.console.read_only), apply=lambda new: role.reload(*new[:2], read_only=new[2])
    )
    return role


def _reach_local(process: ProcessContext, views: Views, control: Control, handlers: Handlers) -> tuple[aio.Channel, ReplicaAgent | None]:
    """Returns the channel to AgentService. A replica implements it itself: that servicer is added to ``handlers``, and returned too."""
    agent = stand_in = None
    if process.is_nodeless:
        from rostra.gateway.grpc_port.replica_servicer import NO_AGENT, ReplicaAgent
        from rostra.local.control_servicer import ControlServicer

        agent = ReplicaAgent(process.identity, views.servers, process.settings.agentless.client_address)
        describe = ControlServicer(control, process.identity.name, process.tokens, views.hub.callers).GetSelf
        handlers.add(agent_pb2_grpc.add_AgentServiceServicer_to_server, refusing_the_rest(agent_pb2, NO_AGENT, agent, GetSelf=describe))
    elif process.settings.roles.may_lack_local:
        from rostra.agent.layout.without_local import build_stand_in

        stand_in = build_stand_in(process, control, views.hub.callers)
    return process.wiring.held("local", stand_in), agent


def _build_xds(process: ProcessContext, views: Views, handlers: Handlers) -> Assignments:
    """Builds the control plane for gRPC clients, and adds its service to ``handlers``."""
    from rostra.xds.access import Access
    from rostra.xds.assignments import Assignments
    from rostra.xds.names import Names
    from rostra.xds.servicer import DiscoveryServicer

    hub, dns = views.hub, process.settings.dns
    access = Access(hub, hub.callers, process.dns_token)
    names = Names(process.identity.datacenter, (dns.domain, dns.alt_domain))
    assignments = Assignments(hub, access.reader_for, names, only_passing=dns.only_passing, refusal=access.refusal)
    process.reloader.register(lambda new: new.dns.only_passing, apply=assignments.set_only_passing)
    if process.tokens is not None:
        process.tokens.listen(assignments.tokens_changed)
    DiscoveryServicer(assignments).add_to(handlers)
    return assignments


def _raft_source(process: ProcessContext, views: Views, consensus: Consensus | None) -> RaftSource:
    """Returns the nearest source of the leader and the peers."""
    wiring = process.wiring
    if consensus is not None:
        return RaftInProcess(consensus.role.consensus)
    if process.identity.server and wiring.reaches("consensus"):
        from rostra.common.role_clients.consensus import ConsensusClient

        return RaftByConsensus(ConsensusClient(wiring.channel("consensus")), views.hub, ConsensusClient(wiring.held("consensus")))
    return RaftByGossip(GossipClient(wiring.held("gossip")), process.identity.datacenter, views.hub, views.discovered)


def _late_client(module: str, name: str, servers: Servers) -> Any:
    return made_at_first_use(name, lambda: getattr(import_module(f"rostra.common.role_clients.{module}"), name)(servers))


def grpc_settings(settings: Settings) -> GrpcSettings:
    public, roles = settings.public_grpc, settings.roles
    return GrpcSettings(
        addresses=settings.addresses.grpc,
        port=settings.ports.grpc,
        is_port_optional="grpc" in settings.ports.unasked,
        unix_sockets=socket_ownership(settings),
        keepalive_s=(public.keepalive_interval_s, public.keepalive_timeout_s),
        handshake_timeout_s=settings.limits.rpc_handshake_timeout_s,
        call_limit_s=call_limit_s(settings.server.rpc_hold_timeout_s),
        follows_views=roles.catalog_by_gossip or len(roles.catalog) > 1 or (settings.acl.enabled and not settings.acl.report_only),
        block_endpoints=settings.http.blocked_paths if public.follows_http else (),
        allow_write_from=settings.http.allow_write_http_from if public.follows_http else (),
        refuses_ipv4=public.follows_http and public.refuses_ipv4,
    )


def gateway_settings(settings: Settings, identity: Identity) -> GatewaySettings:
    return GatewaySettings(
        http_addresses=settings.addresses.http if settings.ports.http > 0 else (),
        http_port=settings.ports.http,
        is_http_port_optional="http" in settings.ports.unasked,
        unix_sockets=socket_ownership(settings),
        https_addresses=settings.addresses.https,
        https_port=settings.ports.https,
        datacenter=identity.datacenter,
        node_name=identity.name,
        acl_default_policy=settings.acl.default_policy if settings.acl.enabled else "allow",
        acl_report_only=settings.acl.report_only,
        is_secure_cluster=settings.admission.is_on,
        pretty=settings.dev,
        default_query_time_s=settings.queries.default_query_time_s,
        max_query_time_s=settings.queries.max_query_time_s,
        discovery_max_stale_s=settings.queries.discovery_max_stale_s,
        unknown_check_is_404=settings.http.unknown_check_is_404,
        client_address_header=settings.agentless.client_address.lower(),
        response_headers=settings.http.response_headers | ({TRANSLATES: "true"} if settings.addresses.translate_wan else {}),
        block_endpoints=settings.http.blocked_paths,
        allow_write_http_from=settings.http.allow_write_http_from,
        web_origins=settings.http.web_origins,
        domains=(settings.dns.domain, settings.dns.alt_domain),
        console=ConsoleSettings(
            enabled=settings.console.enabled,
            content_path=settings.console.content_path,
            read_only=settings.console.read_only,
            dashboards=settings.console.dashboards,
            is_at_replica=settings.roles.is_replica,
            dns_port=settings.ports.dns,
        ),
        limits=_limits(settings),
    )


def _limits(settings: Settings) -> Limits:
    http = settings.http
    return Limits(
        connections_per_client=settings.limits.http_max_conns_per_client,
        watches_per_client=settings.limits.http_max_watch_conns_per_client,
        header_bytes=http.max_header_bytes,
        body_bytes=http.max_body_bytes,
        value_bytes=settings.limits.kv_max_value_size,
        transaction_bytes=_transaction_bytes(settings),
        header_timeout_s=http.header_timeout_s,
        body_timeout_s=http.body_timeout_s,
        tls_handshake_timeout_s=settings.limits.https_handshake_timeout_s,
        idle_timeout_s=http.idle_timeout_s,
        write_timeout_s=http.write_timeout_s,
        write_buffer_bytes=http.write_buffer_bytes,
        blocked_queries=http.max_blocked_queries,
        answer_bytes=http.max_answer_bytes,
    )


def _transaction_bytes(settings: Settings) -> int:
    """Returns the size limit of transactions. As in Consul, a raised limit for values raises it too."""
    values, transactions = settings.limits.kv_max_value_size, settings.limits.txn_max_req_len
    return max(values, transactions) if values > SMALL_VALUE_BYTES else transactions
