"""Builds the views of the catalog, and the roles that answer from them: local, dns and gateway."""

from __future__ import annotations

import json
import os
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from importlib import import_module
from typing import TYPE_CHECKING, Any, Final

from msgspec.structs import replace

from rostra.agent.assembly import Assembly
from rostra.agent.config import Settings
from rostra.agent.node.node import NodeServicer
from rostra.agent.node.server_roles import ServerRoles
from rostra.agent.tls.contexts import AgentTls, server_context
from rostra.agent.upstream.datacenters import DatacenterViews, LimitedDatacenters
from rostra.agent.upstream.judge import CatalogJudge
from rostra.agent.upstream.members import RaftByConsensus, RaftByGossip, RaftInProcess, ServersByGossip
from rostra.agent.upstream.wan_addresses import translating_queries
from rostra.agent.vitals import lag_of_datacenters
from rostra.agent.watch_gateway import WatchGateway
from rostra.common.first_use import made_at_first_use
from rostra.common.listening import UNIX
from rostra.common.model.servers import consul_service
from rostra.common.model.wan_addresses import with_wan_addresses
from rostra.common.part import Part
from rostra.common.role_clients.access import AccessClient
from rostra.common.role_clients.agent import AgentClient
from rostra.common.role_clients.catalog import CatalogClient
from rostra.common.role_clients.dns import DnsClient
from rostra.common.role_clients.events import EventClient
from rostra.common.role_clients.gossip import GossipClient
from rostra.common.role_clients.keys import KeyValueClient
from rostra.common.role_clients.links import LinkClient
from rostra.common.role_clients.maintenance import MaintenanceClient
from rostra.common.role_clients.queries import QueryClient
from rostra.common.role_clients.secrets import SecretsClient
from rostra.common.role_clients.sessions import SessionClient
from rostra.common.role_clients.topic_lists import TopicListClient
from rostra.common.rpc.caller import TOKEN
from rostra.common.rpc.hold_time import HOLD_S, call_limit_s
from rostra.common.shared_folder import is_in_consuls
from rostra.errors import ConfigError, RostraError
from rostra.v1 import agent_pb2_grpc, dns_pb2_grpc, event_pb2_grpc, processes_pb2_grpc
from rostra.views.callers import DownPolicy, present_caller
from rostra.views.hub import Hub
from rostra.views.limited_reader import LimitedReader
from rostra.views.limits import HubLimits
from rostra.views.link_hub import LinkHub
from rostra.views.reader import Reader
from rostra.views.servers import Servers
from rostra.views.upstreams import Upstreams

if TYPE_CHECKING:
    from rostra.dns.explainer import DatacenterReaders
    from rostra.gateway.role import GatewayRole
    from rostra.local.external.driver import ExternalDriver
    from rostra.local.sources.feed import Source
    from rostra.xds.assignments import Assignments

_DOWN_POLICIES: Final = {
    "deny": DownPolicy.DENY,
    "allow": DownPolicy.ALLOW,
    "extend-cache": DownPolicy.KEEP,
    "async-cache": DownPolicy.KEEP,
}


def build_answering(assembly: Assembly) -> None:
    """Builds those of the three roles that run in this process."""
    run = assembly.settings.roles.run
    _build_views(assembly)
    if "local" in run:
        _build_local(assembly)
    if "dns" in run:
        _build_dns(assembly)
    gateway = _build_gateway(assembly) if "gateway" in run else None
    if "local" in run:
        _build_watches(assembly, gateway)
    if assembly.settings.roles.is_replica:
        from rostra.agent.compose.replica import build_readiness

        build_readiness(assembly, gateway.drain if gateway is not None else lambda: None)


def _build_views(assembly: Assembly) -> None:
    """Builds the hub that the local, dns and gateway roles of this process share."""
    settings = assembly.settings
    upstreams: Upstreams = assembly.wiring.catalogs()
    if settings.roles.catalog_by_gossip and not assembly.wiring.is_here("catalog"):
        if settings.roles.is_replica:
            from rostra.agent.compose.replica import servers_of_replica

            assembly.servers_by_gossip = servers_of_replica(assembly)
        elif assembly.servers_by_gossip is None:
            assembly.servers_by_gossip = ServersByGossip(assembly.gossip(), assembly.identity, assembly.wiring.connector, _joins(settings))
        upstreams = assembly.servers_by_gossip
        assembly.parts.append(assembly.servers_by_gossip)
    role = next(name for name in ("gateway", "dns", "local") if name in settings.roles.run)
    hold_s = settings.server.rpc_hold_timeout_s

    def make_hub(datacenter: str = "") -> Hub:
        near = None if datacenter else assembly.catalog_writer
        down_policy = _DOWN_POLICIES[settings.acl.down_policy] if settings.acl.enabled else None
        where: dict[str, Any] = {"role": role, "datacenter": datacenter, "near": near, "report_only": settings.acl.report_only}
        where["expects_tokens"] = assembly.node_enforces if assembly.hub is None else assembly.hub.callers.is_on
        where["near_topics"] = None if datacenter else assembly.catalog_topics
        where["translate"] = with_wan_addresses if datacenter and settings.addresses.translate_wan else None
        where["limits"] = HubLimits(view_bytes=settings.limits.max_view_bytes)
        return Hub(upstreams, assembly.identity, **where, hold_s=hold_s, rng=assembly.rng, down_policy=down_policy)

    def make_link_hub(name: str) -> LinkHub:
        translate = with_wan_addresses if settings.addresses.translate_wan else None
        limits = HubLimits(view_bytes=settings.limits.max_view_bytes)
        return LinkHub(
            hub,
            upstreams,
            assembly.identity,
            datacenter=name,
            role=role,
            translate=translate,
            limits=limits,
            hold_s=hold_s,
            rng=assembly.rng,
        )

    hub = assembly.hub = make_hub()
    servers = assembly.servers = Servers(upstreams, hub, hold_s, assembly.rng)
    if settings.roles.is_replica or (role == "gateway" and not assembly.wiring.reaches("gossip") and not settings.roles.catalog_by_gossip):
        from rostra.agent.compose.replica import build_stand_ins

        build_stand_ins(assembly, upstreams)
    if (tokens := assembly.tokens) is not None:

        def set_recovery() -> None:
            hub.callers.set_recovery(tokens.recovery, assembly.identity.name)

        set_recovery()
        tokens.listen(set_recovery)
    assembly.parts.append(_ViewsPart(hub))
    assembly.control.authorize = CatalogJudge(servers, hub.callers).authorize
    datacenters = assembly.datacenters = DatacenterViews(assembly.identity.datacenter, CatalogClient(servers), make_hub, make_link_hub)
    hub.follow_datacenters(datacenters.take)
    assembly.measures["stale_views"] = hub.lag
    assembly.measures["stale_remote_views"] = lambda: lag_of_datacenters(datacenters.in_use())
    if role != "local":  # there, only watches need them
        assembly.parts.append(assembly.datacenters)


class _ViewsPart(Part):
    """Runs the hub."""

    name = "views"

    def __init__(self, hub: Hub) -> None:
        self._hub = hub

    @property
    def ready(self) -> bool:
        return self._hub.ready

    async def run(self) -> None:
        await self._hub.run()
        raise RostraError("the views ended unexpectedly")

    def stats(self) -> Mapping[str, Mapping[str, str]]:
        return self._hub.stats()


def _queries(assembly: Assembly) -> QueryClient:
    assert assembly.servers is not None
    client = translating_queries(assembly.identity.datacenter) if assembly.settings.addresses.translate_wan else QueryClient
    return client(assembly.servers)


def _joins(settings: Settings) -> Sequence[str]:
    return tuple(dict.fromkeys((*settings.join.start_join, *settings.join.retry_join)))


def _sources(assembly: Assembly, reader: Reader) -> Sequence[Source]:
    sources: list[Source] = []
    if (kubernetes := assembly.settings.kubernetes).enabled:
        from rostra.common.kubernetes.api import Api
        from rostra.local.sources.pods import Pods

        sources.append(Pods(Api(kubernetes.kubeconfig), kubernetes.node or assembly.identity.name, kubernetes.token, assembly.rng))
    if (containers := assembly.settings.containers).enabled:
        from rostra.local.checks.dialing import Dialer
        from rostra.local.checks.docker_engine import DockerEngine
        from rostra.local.credentials import CredentialRules
        from rostra.local.sources.container_clashes import Clashes
        from rostra.local.sources.container_places import Rules
        from rostra.local.sources.containers import Containers

        rules = Rules(assembly.identity.name, assembly.identity.address, containers.all, containers.network, containers.meta_variables)
        credentials = CredentialRules(assembly.tokens)
        clashes = Clashes(reader, lambda: credentials.for_registration(containers.token, is_defined=True).secrets[0])
        sources.append(Containers(DockerEngine(os.environ, Dialer()), rules, containers.token, clashes))
    return sources


def _external_checks(assembly: Assembly, reader: Reader) -> ExternalDriver:
    from rostra.common.role_clients.console import ConsoleClient
    from rostra.local.credentials import CredentialRules
    from rostra.local.external.core import ExternalState
    from rostra.local.external.driver import ExternalDriver, RunnerSettings

    assert assembly.hub is not None
    assert assembly.servers is not None
    block, discovery, credentials = assembly.settings.external_checks, assembly.settings.discovery, CredentialRules(assembly.tokens)
    settings = RunnerSettings(
        node=assembly.identity.name,
        group=block.group,
        allow=block.allow,
        token=lambda: credentials.for_registration(block.token, is_defined=True).secrets[0],
    )
    state = ExternalState(discovery.check_update_interval_s, discovery.check_output_max_size)
    state.discard_output = discovery.discard_check_output
    return ExternalDriver(settings, state, reader, assembly.hub, ConsoleClient(assembly.servers), assembly.rng)


def _build_local(assembly: Assembly) -> None:
    from rostra.local.role import LocalRole, LocalSettings

    settings, identity = assembly.settings, assembly.identity
    assert assembly.hub is not None
    assert assembly.servers is not None
    own = assembly.wiring.certificates.internal_rpc or assembly.wiring.certificates.https
    reader = LimitedReader(assembly.hub, assembly.hub.callers, TOKEN.get) if settings.acl.enabled else assembly.hub
    external = None
    if settings.external_checks.enabled:  # its token counts even if this agent has no acl block
        external = _external_checks(assembly, LimitedReader(assembly.hub, assembly.hub.callers, TOKEN.get))
    role = LocalRole(
        node=assembly.node_record(),
        own=[consul_service(settings.ports.server)] if identity.server else [],
        settings=LocalSettings(
            folder=assembly.path / "local" if assembly.path is not None else None,
            is_moving=assembly.path is not None and is_in_consuls(assembly.path),
            services=settings.discovery.services,
            checks=settings.discovery.checks,
            enable_script_checks=settings.discovery.enable_script_checks,
            enable_local_script_checks=settings.discovery.enable_local_script_checks,
            check_update_interval_s=settings.discovery.check_update_interval_s,
            check_output_max_size=settings.discovery.check_output_max_size,
            discard_check_output=settings.discovery.discard_check_output,
            tls_for_checks=AgentTls(own, settings.tls.server_name) if settings.tls.for_checks and own is not None else None,
            sources=[*_sources(assembly, reader), *([external] if external else [])],
        ),
        reader=reader,
        writer=assembly.hub,
        agent=assembly.control,
        gossip=assembly.gossip(),
        servers=MaintenanceClient(assembly.servers),
        rng=assembly.rng,
        tokens=assembly.tokens,
        callers=assembly.hub.callers,
        population=assembly.hub.population,
        has_left=lambda: assembly.control.is_leaving,
    )
    if assembly.tokens is not None:
        assembly.tokens.listen(role.rights_changed)

    async def reload(new: Settings) -> None:
        discovery = new.discovery
        await role.reload(discovery.services, discovery.checks, discard_check_output=discovery.discard_check_output)
        if external is not None:
            external.state.discard_output = discovery.discard_check_output

    assembly.control.reload_local = reload
    assembly.measures["unsynced"] = role.lag
    assembly.wiring.handlers.add(agent_pb2_grpc.add_AgentServiceServicer_to_server, role.servicer)
    assembly.wiring.handlers.add(event_pb2_grpc.add_EventServiceServicer_to_server, role.event_servicer)
    assembly.parts.append(role)


def _build_dns(assembly: Assembly) -> None:
    from rostra.agent.compose.dns import dns_settings
    from rostra.dns.core.settings import DnsSettings
    from rostra.dns.distances import NodeDistances
    from rostra.dns.explainer import Readers
    from rostra.dns.query_runner import QueryRunner
    from rostra.dns.role import DnsRole

    wiring, hub = assembly.wiring, assembly.hub
    assert hub is not None
    https = wiring.certificates.https
    tls = server_context(https, protocols=("dot",), ask_clients=False) if https is not None else None

    def settings_of(settings: Settings) -> DnsSettings:
        # If the dns role runs in another process, a gateway still answers DNS over gRPC and HTTPS, because the public doors offer them.
        return dns_settings(settings, datacenter=assembly.identity.datacenter, listens=wiring.is_here("dns"), tls=tls)

    first = settings_of(assembly.settings)

    def prepare(new: Settings) -> Callable[[], None]:
        return role.prepare(replace(settings_of(new), domain=first.domain, alt_domain=first.alt_domain))

    near = NodeDistances(assembly.identity.name, assembly.gossip())
    reader: Reader = hub
    datacenters: DatacenterReaders | None = assembly.datacenters
    tokens = assembly.tokens
    if tokens is not None:
        reader = LimitedReader(hub, hub.callers, lambda: tokens.for_dns)
        datacenters = None if assembly.datacenters is None else LimitedDatacenters(assembly.datacenters, lambda: tokens.for_dns)
    others = None if assembly.datacenters is None else LimitedDatacenters(assembly.datacenters, TOKEN.get)
    for_callers = Readers(LimitedReader(hub, hub.callers, TOKEN.get), others)
    queries = QueryRunner(_queries(assembly), assembly.identity.name, lambda: tokens.for_dns if tokens is not None else "")
    ports = assembly.ports("dns")
    role = DnsRole(
        reader,
        first,
        source=assembly.rng,
        datacenters=datacenters,
        near=near,
        for_callers=for_callers,
        queries=queries,
        ports=ports,
        knows_token=lambda: tokens is None or hub.callers.rights_now(tokens.for_dns) is not None,
    )
    assembly.control.prepare_dns = prepare
    wiring.handlers.add(dns_pb2_grpc.add_DnsServiceServicer_to_server, role.servicer)
    assembly.parts.append(role)
    if assembly.settings.dns.workers > 1 and any(not address.startswith(UNIX) for address in first.addresses):
        _add_dns_workers(assembly)


def _add_dns_workers(assembly: Assembly) -> None:
    from rostra.agent.workers import DnsWorkers

    wiring, control = assembly.wiring, assembly.control
    if assembly.path is None:
        raise ConfigError(["dns_config.workers: more than one worker needs -data-dir, which holds the gossip and catalog sockets"])
    upstreams = []
    for name in ("gossip", "catalog"):
        addresses = [f"unix:{assembly.path}/{name}.sock"] if wiring.is_here(name) else wiring.addresses(name)
        if addresses:
            upstreams.append(f"-{name}={','.join(addresses)}")
    workers = DnsWorkers(assembly.settings.dns.workers - 1, assembly.identity, assembly.path, upstreams, assembly.rng)
    tokens = assembly.tokens

    def configure() -> None:
        workers.configure(json.loads(control.config_json()), tokens.for_dns if tokens is not None else "")

    configure()
    control.reloaded = configure
    if tokens is not None:
        tokens.listen(configure)
    assembly.parts.append(workers)


def _build_xds(assembly: Assembly) -> Assignments:
    """Builds the control plane for gRPC clients, which the public gRPC port offers."""
    from rostra.xds.access import Access
    from rostra.xds.assignments import Assignments
    from rostra.xds.names import Names
    from rostra.xds.servicer import DiscoveryServicer

    hub, dns = assembly.hub, assembly.settings.dns
    assert hub is not None
    access = Access(hub, hub.callers, lambda: assembly.tokens.for_dns if assembly.tokens is not None else "")
    names = Names(assembly.identity.datacenter, (dns.domain, dns.alt_domain))
    assignments = Assignments(hub, access.reader_for, names, only_passing=dns.only_passing, refusal=access.refusal)
    if assembly.tokens is not None:
        assembly.tokens.listen(assignments.tokens_changed)
    DiscoveryServicer(assignments).add_to(assembly.wiring.handlers)
    assembly.parts.append(assignments)
    return assignments


def _raft_info(assembly: Assembly, hub: Hub) -> RaftInProcess | RaftByConsensus | RaftByGossip:
    """The nearest source for ``/v1/status``."""
    if assembly.engine is not None:
        return RaftInProcess(assembly.engine)
    if assembly.identity.server and assembly.wiring.reaches("consensus"):
        from rostra.common.role_clients.consensus import ConsensusClient

        return RaftByConsensus(
            ConsensusClient(assembly.wiring.channel("consensus")), hub, ConsensusClient(assembly.wiring.held("consensus"))
        )
    gossip = GossipClient(assembly.wiring.held("gossip"))
    return RaftByGossip(gossip, assembly.identity.datacenter, hub, assembly.servers_by_gossip)


def _late_client(module: str, name: str, servers: Servers) -> Any:
    return made_at_first_use(name, lambda: getattr(import_module(f"rostra.common.role_clients.{module}"), name)(servers))


def _gateway_role(assembly: Assembly) -> GatewayRole:
    from rostra.agent.admission.authority_files import AuthorityFiles
    from rostra.agent.compose.gateway import gateway_settings
    from rostra.common.admission.folder import AdmissionFolder
    from rostra.gateway.api.base.upstreams import Backends
    from rostra.gateway.role import GatewayRole

    settings, identity, wiring, hub = assembly.settings, assembly.identity, assembly.wiring, assembly.hub
    assert hub is not None
    assert assembly.servers is not None
    https = wiring.certificates.https
    tls = server_context(https, protocols=("http/1.1",), ask_clients=https.settings.verify_incoming) if https is not None else None
    assert assembly.datacenters is not None
    backends = Backends(
        reader=hub,
        writer=hub,
        datacenters=assembly.datacenters,
        agent=AgentClient(
            wiring.held("local"), HOLD_S if assembly.replica is None else call_limit_s(assembly.settings.server.rpc_hold_timeout_s)
        ),
        events=EventClient(wiring.held("local")),
        gossip=GossipClient(wiring.held("gossip")),
        dns=DnsClient(wiring.in_process),
        raft=_raft_info(assembly, hub),
        catalog=CatalogClient(assembly.servers),
        keys=KeyValueClient(assembly.servers, near=assembly.catalog_reads, near_lists=assembly.catalog_lists),
        lists=TopicListClient(assembly.servers, translates_wan=settings.addresses.translate_wan, near=assembly.catalog_lists),
        near=assembly.catalog_reads,
        maintenance=MaintenanceClient(assembly.servers),
        secrets=SecretsClient(assembly.servers),
        links=LinkClient(assembly.servers),
        sessions=SessionClient(assembly.servers),
        queries=_queries(assembly),
        console=_late_client("console", "ConsoleClient", assembly.servers),
        snapshots=_late_client("snapshot", "SnapshotClient", assembly.servers),
        acl=AccessClient(assembly.servers) if assembly.tokens is not None else None,
        server_roles=partial(ServerRoles(assembly.identity, assembly.control.node.listed).fetch, assembly.wiring.connector),
        processes=assembly.control.node.processes,
        other_metrics=assembly.control.node.metrics,
        authorities=AuthorityFiles(AdmissionFolder(settings.server.data_dir)).read if settings.keeps_certificates else None,
        callers=hub.callers,
        tokens=assembly.tokens,
        replica=assembly.replica,
        unreached=lambda: "" if hub.upstream else str(hub.no_leader_error()),
        authorize=assembly.control.authorize,
        default_token=lambda: assembly.tokens.for_requests if assembly.tokens is not None else "",
    )
    return GatewayRole(backends, gateway_settings(settings, identity), tls, assembly.rates, assembly.ports("gateway"))


def _build_gateway(assembly: Assembly) -> GatewayRole:
    from rostra.agent.compose.gateway import gateway_limits

    if not assembly.wiring.is_here("dns"):
        _build_dns(assembly)
    if assembly.settings.roles.may_lack_local and assembly.replica is None:
        from rostra.agent.layout.without_local import build_stand_in

        build_stand_in(assembly)
    role = _gateway_role(assembly)
    assignments = _build_xds(assembly)
    assert assembly.hub is not None
    assembly.raft = _raft_info(assembly, assembly.hub)
    servicer = NodeServicer(assembly.control.node, assembly.identity.name, partial(present_caller, assembly.hub.callers))
    assembly.wiring.handlers.add(processes_pb2_grpc.add_NodeServiceServicer_to_server, servicer)

    def reload(new: Settings) -> None:
        role.reload(gateway_limits(new), new.http.web_origins, read_only=new.console.read_only)
        assignments.only_passing = new.dns.only_passing

    assembly.control.reload_gateway = reload
    assembly.parts.append(role)
    return role


def _build_watches(assembly: Assembly, gateway: GatewayRole | WatchGateway | None) -> None:
    from rostra.local.watches.runner import Watches

    if gateway is None:
        needs = None if assembly.datacenters in assembly.parts else assembly.datacenters
        gateway = WatchGateway(lambda: _gateway_role(assembly), needs)
        assembly.parts.append(gateway)
    watches = Watches(assembly.settings.watches, gateway.connect)
    reload_role = assembly.control.reload_local
    assert reload_role is not None

    async def reload(new: Settings) -> None:
        await reload_role(new)
        watches.reload(new.watches)

    assembly.control.reload_local = reload
    assembly.parts.append(watches)
