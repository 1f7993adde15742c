"""Builds the roles of a process from its settings. No other module knows which roles share a process.

Each builder passes the interfaces that its role needs. The roles start in the order in which they are built: gossip, consensus, catalog,
views, local, dns, gateway, then the doors. A process imports only the modules of its own roles.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from importlib import import_module
from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from rostra.agent.assembly import Assembly
from rostra.agent.compose.node import build_node
from rostra.agent.compose.telemetry import build_telemetry
from rostra.agent.config import Settings
from rostra.agent.config.network import announced_host
from rostra.agent.doors.doors import build_doors
from rostra.agent.doors.rights import ask_catalog
from rostra.agent.process import Door as ProcessDoor
from rostra.agent.process import Role
from rostra.agent.tokens import AgentTokens
from rostra.common.model.addresses import host_port
from rostra.common.rpc.rates import RateSettings
from rostra.common.rpc.write_queue import WriteQueue
from rostra.v1 import gossip_pb2_grpc

if TYPE_CHECKING:
    from rostra.agent.admission.from_log import OpenLog
    from rostra.consensus.etcd.role import EtcdRole
    from rostra.consensus.raft.role import ConsensusRole

LATE: Final = {
    "": ("re2",),
    "gateway": (
        *(f"rostra.gateway.api.operator.{name}" for name in ("autopilot", "keyring", "links", "raft", "secrets", "snapshot")),
        *(f"rostra.common.role_clients.{name}" for name in ("console", "snapshot")),
        *(f"rostra.gateway.{name}" for name in ("api.acl", "api.kv.history", "console.endpoints", "console.pages", "openapi")),
        *("rostra.xds.client", "rostra.xds.endpoints"),
    ),
}
"""The modules that come at first use, by the role that needs them; without a name: any role."""


def load_early(roles: Sequence[str]) -> None:
    for module in (module for role in ("", *roles) for module in LATE.get(role, ())):
        import_module(module)


def outside_log(settings: Settings) -> OpenLog | None:
    """None unless this process admits a server whose log is not in its data folder."""
    if not (settings.admission.is_on and settings.server.enabled and settings.etcd.is_on and "gossip" in settings.roles.run):
        return None
    from rostra.agent.compose.etcd import open_log

    return partial(open_log, settings)


def compose(assembly: Assembly) -> tuple[Sequence[Role], Sequence[ProcessDoor]]:
    """Returns the roles of ``settings.roles.run`` in order of start, and the doors of the process."""
    settings, run = assembly.settings, assembly.settings.roles.run
    build_telemetry(assembly)
    if settings.acl.enabled:
        assembly.tokens = AgentTokens(settings.acl, assembly.path)
        assembly.control.prepare_tokens = assembly.tokens.prepare
    build_node(assembly)

    def set_rates(new: Settings) -> None:
        assembly.rates.configure(_rate_settings(new, has_catalog="catalog" in run))
        assembly.value_bytes = new.limits.kv_max_value_size

    assembly.rates.writes = WriteQueue(settings.server.rpc_hold_timeout_s, assembly.identity.datacenter)
    set_rates(settings)
    assembly.control.reload_rates = set_rates
    if "gossip" in run:
        _build_gossip(assembly)
    if settings.keeps_certificates:
        _build_renewal(assembly)
    if "consensus" in run:
        _build_consensus(assembly)
    if "catalog" in run:
        from rostra.agent.compose.catalog import build_catalog

        build_catalog(assembly)
    if {"local", "dns", "gateway"}.intersection(run):
        from rostra.agent.compose.answering import build_answering

        build_answering(assembly)
    if "consensus" in run or "catalog" in run:  # an import blocks the event loop, and Raft must not wait for it
        load_early(run)
    assembly.control.roles = assembly.parts
    return assembly.parts, build_doors(assembly)


def _rate_settings(settings: Settings, *, has_catalog: bool) -> RateSettings:
    """``limits.request_limits`` protects a server, so it applies only in a process with a catalog."""
    limits = settings.limits
    return RateSettings(
        rpc_rate=limits.rpc_rate,
        rpc_max_burst=limits.rpc_max_burst,
        mode=limits.request_mode if has_catalog else "disabled",
        read_rate=limits.read_rate,
        write_rate=limits.write_rate,
    )


def _build_gossip(assembly: Assembly) -> None:
    from rostra.agent.compose.pools import pool_configs
    from rostra.gossip.role import GossipRole

    settings, identity, join = assembly.settings, assembly.identity, assembly.settings.join
    pools = pool_configs(settings, identity, assembly.path)
    pools = [replace(each, tags={**each.tags, **assembly.first_tags.get(each.pool, {})}) for each in pools]
    alone = identity.server and settings.server.voters_expected == 1 and not (join.start_join or join.retry_join)
    ends_with_leave = settings.roles.run == ("gossip",)
    kept_keys = None
    if settings.admission.is_on:
        from rostra.gossip.kept_keys import KeptKeys

        kept_keys = KeptKeys(partial(ask_catalog, assembly))
    role = GossipRole(identity, pools, alone=alone, ends_with_leave=ends_with_leave, rng=assembly.rng, kept_keys=kept_keys)
    assembly.wiring.handlers.add(gossip_pb2_grpc.add_GossipServiceServicer_to_server, role.servicer)
    assembly.parts.append(role)


def _build_renewal(assembly: Assembly) -> None:
    from rostra.agent.admission.renewal import Renewal
    from rostra.agent.admission.siblings import Siblings

    tokens, wiring = assembly.tokens, assembly.wiring
    gossip = assembly.gossip() if assembly.settings.writes_admission_files else None
    settings, identity = assembly.settings, assembly.identity
    node = assembly.control.node
    siblings = Siblings(node.listed) if settings.admission.node_key else None
    renewal = Renewal(
        settings,
        identity,
        wiring.certificates,
        gossip,
        lambda: tokens.for_agent if tokens else "",
        outside_log(settings),
        siblings=siblings,
    )
    if settings.admission.is_apart:
        node.own.secrets_epoch = renewal.epoch
    assembly.control.sign_off = renewal.sign_off
    assembly.parts.append(renewal)


def _build_consensus(assembly: Assembly) -> None:
    from rostra.common.rpc.refused_peers import RefusedPeers
    from rostra.v1 import consensus_pb2_grpc

    role: ConsensusRole | EtcdRole
    if assembly.settings.etcd.is_on:
        from rostra.agent.compose.etcd import build_on_etcd

        role = build_on_etcd(assembly)
    else:
        role = _build_raft(assembly)
    assembly.engine = role.consensus
    assembly.wiring.handlers.add(consensus_pb2_grpc.add_ConsensusServiceServicer_to_server, role.servicer)
    assembly.parts.append(role)
    if assembly.settings.ports.server > 0:
        assembly.parts.append(RefusedPeers(assembly.settings.ports.server, assembly.settings.addresses.bind))


def _build_raft(assembly: Assembly) -> ConsensusRole:
    from rostra.agent.compose.first_index import first_index_of, first_index_without_jumps
    from rostra.common.model.commands import check_proposal
    from rostra.consensus.core.timing import scaled_timing
    from rostra.consensus.raft.role import ConsensusRole, ConsensusSettings
    from rostra.v1 import raft_pb2_grpc

    settings, identity = assembly.settings, assembly.identity
    first = settings.admission.first_tokens
    began_from_file = first is not None and bool(first.server_invitation)
    role = ConsensusRole(
        identity,
        ConsensusSettings(
            timing=scaled_timing(settings.server.raft_multiplier),
            folder=assembly.path / "consensus" if assembly.path is not None and not settings.dev else None,
            expect=settings.server.voters_expected,
            looks_first=bool(settings.join.start_join or settings.join.retry_join),
            was_admitted=settings.admission.is_on and not (began_from_file or settings.server.voters_expected),
            is_dev=settings.dev,
            first_index=first_index_of(settings),
            first_index_without_jumps=first_index_without_jumps(settings),
            server_address=host_port(announced_host(settings, identity), settings.ports.server),
            snapshot_threshold=settings.server.raft_snapshot_threshold,
            snapshot_interval_s=settings.server.raft_snapshot_interval_s,
            trailing_logs=settings.server.raft_trailing_logs,
            check_command=check_proposal,
        ),
        assembly.gossip(),
        assembly.wiring.connector,
        assembly.rng,
    )
    assembly.near_log = role.consensus
    if settings.is_joining_dev and {"gossip", "catalog"}.issubset(settings.roles.run):
        assembly.parts.append(role.build_dev_merge(partial(_restart_to_join, assembly)))
    if began_from_file:
        from rostra.agent.admission.newcomer import LateAdmission

        assembly.parts.append(LateAdmission(settings, lambda: bool(role.consensus.core.cluster_id)))
    assembly.wiring.handlers.add(raft_pb2_grpc.add_RaftServiceServicer_to_server, role.raft_servicer)
    return role


def _restart_to_join(assembly: Assembly, addresses: Sequence[str]) -> None:
    """Keeps the node ID, because the other cluster's catalog may already have the node's name with this ID."""
    assembly.restart_flags = (f"-node-id={assembly.identity.id}", *(f"-retry-join={address}" for address in addresses))
    assembly.control.end()
