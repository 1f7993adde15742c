"""Builds the parts that every process has: telemetry, its connection to the node's other processes, and checks of these connections.

A node's roles may run in several processes. The gossip process runs the ``Relay``, and every other process connects to it with a ``Link``.
A *part* is anything that the process starts, runs and stops. A *measure* is a function that returns how long something is overdue; a delay
that persists becomes a *trouble*, a problem that ``rostra status`` shows. A ``node_key`` is the private key that the processes of a split
server share. Such a process is *apart* if it has its own data directory.
"""

import os
import socket
from collections.abc import Mapping
from functools import partial

from rostra.agent.context import Component, ProcessContext, Service
from rostra.agent.control import Control
from rostra.agent.node.link import Link
from rostra.agent.node.node import Node
from rostra.agent.node.own import OwnProcess
from rostra.agent.node.relay import Relay
from rostra.agent.node.sole_roles import adopt_node_id
from rostra.agent.parent import WORKER_VARIABLE
from rostra.agent.process import Role
from rostra.agent.vitals import Measure, Vitals
from rostra.common.role_clients.gossip import GossipClient
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.targets import UNIX
from rostra.common.telemetry.consul_names import set_prefix
from rostra.common.telemetry.disk import show_disk
from rostra.config import Settings
from rostra.config.network import announced_host, host_for_agents
from rostra.config.roles import CLIENT_ROLES
from rostra.config.values import ALL_ROLES
from rostra.v1.processes_pb2_grpc import add_ProcessServiceServicer_to_server
lazy from rostra.agent.admission.from_log import OpenLog
lazy from rostra.agent.admission.referral import Referral
lazy from rostra.agent.admission.renewal import Renewal
lazy from rostra.agent.admission.siblings import Siblings
lazy from rostra.agent.compose.consensus import Consensus
lazy from rostra.agent.compose.etcd import open_log
lazy from rostra.agent.compose.gossip import awaits_cluster
lazy from rostra.agent.compose.views import Views
lazy from rostra.agent.first_start import BootstrapWait
lazy from rostra.agent.layout.announced_port import AnnouncedPort
lazy from rostra.agent.layout.log_disk import LogDisk
lazy from rostra.agent.layout.missing_flags import MissingFlags
lazy from rostra.agent.layout.no_runner import NoRunner
lazy from rostra.agent.layout.node_record import NodeRecord
lazy from rostra.agent.layout.role_links import RoleLink
lazy from rostra.agent.layout.wrong_flags import WrongFlag, addressees
lazy from rostra.agent.tls.contexts import server_context
lazy from rostra.common.telemetry.statsd import Statsd, StatsdSettings

type RenewalService = Service[Renewal]
"""An alias, because a field of a struct would import ``Renewal``."""


def build(process: ProcessContext, members: GossipClient) -> NodeLink:
    """Builds the parts that start before the services, and thus keep reporting while the services stop."""
    settings, wiring = process.settings, process.wiring
    address = process.directory.socket(settings.roles.run[0]) if process.directory is not None else ""
    if address and settings.roles.dev_dir:
        address = settings.roles.dev_addr
    own = OwnProcess(settings, address, process.tokens, reload=process.reloader.reload, stop=process.stop, publishers=process.publishers)
    parts, handlers = _build_telemetry(process), Handlers()
    first_tags: Mapping[str, Mapping[str, str]] = {}
    if wiring.is_here("gossip"):
        relay = _build_relay(process, own, members)
        handlers.add(add_ProcessServiceServicer_to_server, relay)
        parts.append(relay)
        node, first_tags = Node(own, relay.processes, wiring.channel("gossip")), relay.first_tags
    elif wiring.reaches("gossip") and WORKER_VARIABLE not in os.environ:
        parts.append(link := Link(own, wiring.channel("gossip")))
        node = Node(own, link.processes, wiring.channel("gossip"))
    else:
        node = Node(own, lambda: [own.describe()], None)
    renewal = build_renewal(process, members, node) if settings.keeps_certificates else None
    return NodeLink(parts=tuple(parts), handlers=handlers, node=node, first_tags=first_tags, renewal=renewal)


class NodeLink(Component, frozen=True, kw_only=True):
    """The result of ``build``. ``node`` gives access to all processes of the node."""

    node: Node
    first_tags: Mapping[str, Mapping[str, str]]
    """The gossip tags that announce the node's other processes, by pool."""
    renewal: RenewalService | None
    """Renews the certificate. It must start after gossip."""


def _build_relay(process: ProcessContext, own: OwnProcess, members: GossipClient) -> Relay:
    settings, identity = process.settings, process.identity
    return Relay(
        own,
        members,
        process.path,
        identity,
        has_wan=identity.server and settings.ports.serf_wan > 0,
        admits=settings.admission.issues,
        has_full_gateway=settings.roles.full_gateway,
        awaits_cluster=awaits_cluster(process),
        take_node_id=partial(adopt_node_id, process),
    )


def _build_telemetry(process: ProcessContext) -> list[Role]:
    telemetry, label = process.settings.telemetry, process.settings.roles.run[0]
    set_prefix(telemetry.metrics_prefix)
    if directory := process.settings.server.data_dir:
        show_disk(directory)
    if not (telemetry.statsd_address or telemetry.dogstatsd_addr):
        return []

    def select(settings: Settings) -> StatsdSettings:
        return StatsdSettings(
            statsd_address=telemetry.statsd_address,
            dogstatsd_address=telemetry.dogstatsd_addr,
            tags=telemetry.dogstatsd_tags,
            prefix=telemetry.metrics_prefix,
            hostname="" if telemetry.disable_hostname else socket.gethostname(),
            process="" if label == "gossip" else label,
            prefix_filter=settings.telemetry.prefix_filter,
            filter_default=settings.telemetry.filter_default,
        )

    sender = Statsd(select(process.settings))
    process.reloader.register(select, apply=partial(setattr, sender, "settings"))
    return [sender]


def build_renewal(process: ProcessContext, members: GossipClient, node: Node) -> RenewalService:
    settings = process.settings
    renewal = Renewal(
        settings,
        process.identity,
        process.wiring.certificates,
        members if settings.writes_admission_files else None,
        lambda: process.tokens.for_agent if process.tokens else "",
        external_log(settings),
        siblings=Siblings(node.listed) if settings.admission.node_key else None,
    )
    if settings.admission.is_apart:
        node.own.secrets_epoch = renewal.epoch
    return Service(role=renewal, parts=(renewal,))


def external_log(settings: Settings) -> OpenLog | None:
    """Returns a function that opens the log on etcd, if this process needs it to admit its server."""
    if not (settings.admission.is_on and settings.server.enabled and settings.etcd.is_on and "gossip" in settings.roles.run):
        return None
    return partial(open_log, settings)


def build_checks(
    process: ProcessContext, control: Control, consensus: Consensus | None, views: Views | None, *, knows_node: bool
) -> Component:
    """Builds the parts that check this process's connections to others. They must start before the services.

    ``knows_node`` is true if the node's identity came from gossip rather than from this process's own settings.
    """
    settings, wiring, identity, node = process.settings, process.wiring, process.identity, control.node
    given, engine = process.reloader.loaded.given, consensus.role.consensus if consensus else None
    parts: list[Role] = []
    measures: dict[str, Measure] = {}
    if knows_node and any(key.startswith("upstreams.") for key in given):
        parts += [WrongFlag(wiring, identity, each) for each in addressees(settings, identity, given)]
    if settings.admission.node_key and not wiring.is_here("catalog") and (wiring.is_here("gossip") or consensus):
        parts.append(_build_referral(process, node))
    if consensus and settings.ports.server > 0 and not settings.dev:
        parts += [port := AnnouncedPort(process, node, consensus.role.consensus), consensus.role.build_fitness(process.gossip())]
        measures["unreachable"] = port.lag
        measures["overloaded"] = port.overload
    for role, trouble in (("consensus", "consensus_link"), ("catalog", "catalog_link")):
        is_on_network = not wiring.is_here(role) and any(not each.startswith(UNIX) for each in wiring.addresses(role))
        if is_on_network and identity.server and (consensus or wiring.is_here("gossip")):
            parts.append(link := RoleLink(role, wiring, node, engine))
            if not consensus:  # its process reports "unreachable" instead
                measures[trouble] = link.lag
    if settings.admission.is_on and wiring.is_here("gossip") and not wiring.is_here("local"):
        parts.append(record := NodeRecord(process, control))
        measures["unsynced"] = record.lag
    if consensus and not (settings.dev or settings.etcd.is_on or wiring.is_here("local")) and process.path is not None:
        parts.append(LogDisk(node.own, process.path))
    if wiring.reaches("gossip") and not all(map(wiring.is_here, ALL_ROLES if identity.server else CLIENT_ROLES)):
        parts.append(MissingFlags(process, node, engine, views.hub if views else None))
    if settings.external_checks.enabled and not wiring.is_here("local"):
        parts.append(NoRunner(node.listed, is_replica=process.is_nodeless))
    return Component(parts=tuple(parts), measures=measures)


def build_vitals(process: ProcessContext, measures: Mapping[str, Measure]) -> list[Role]:
    """Builds the parts that report persistent delays, as measured by ``measures``."""
    settings = process.settings
    if not process.identity.server or settings.dev or settings.etcd.is_on or settings.server.voters_expected == 1:
        return [Vitals(measures)]
    wait = BootstrapWait(process)
    return [wait, Vitals(wait.with_grace_period(measures))]


def _build_referral(process: ProcessContext, node: Node) -> Role:
    """Builds the listener that redirects admission requests to the host of this server's catalog."""
    settings, own = process.settings, process.wiring.certificates.internal_rpc
    assert own is not None, "a secure server has a certificate"
    bind = host_for_agents(settings.addresses.bind, settings, process.identity)
    tls = server_context(own, protocols=(), ask_clients=False)
    return Referral(bind, settings.ports.admission, tls, announced_host(settings, process.identity), node.listed)
