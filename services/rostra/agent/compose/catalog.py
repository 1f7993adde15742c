"""Builds the catalog role."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from rostra.agent.assembly import Assembly
from rostra.catalog.role import CatalogRole, SessionSettings
from rostra.catalog.serving.access_control import AccessSettings, ReplicaSettings
from rostra.catalog.serving.audit_file import AuditSettings
from rostra.common.access.rules import read_rules
from rostra.common.config.settings import Audit
from rostra.common.model.autopilot import AutopilotConfiguration
from rostra.common.role_clients.consensus import ConsensusClient
from rostra.v1 import (
    acl_pb2_grpc,
    acl_replication_pb2_grpc,
    catalog_pb2_grpc,
    catalog_stream_pb2_grpc,
    console_pb2_grpc,
    keys_pb2_grpc,
    queries_pb2_grpc,
    registration_pb2_grpc,
    sessions_pb2_grpc,
    snapshot_pb2_grpc,
)

HEARTBEAT_S: Final = 0.1
"""Raft's heartbeat interval at a multiplier of 1 (``rostra.consensus.core.timing``)."""


def build_catalog(assembly: Assembly) -> None:
    settings = assembly.settings.autopilot
    role = CatalogRole(
        assembly.identity,
        ConsensusClient(assembly.wiring.channel("consensus"), near_log=assembly.near_log),
        assembly.gossip(),
        observer=assembly.settings.roles.observer,
        hold_s=assembly.settings.server.rpc_hold_timeout_s,
        autopilot=AutopilotConfiguration(
            cleanup_dead_servers=settings.cleanup_dead_servers,
            last_contact_threshold_s=settings.last_contact_threshold_s,
            max_trailing_logs=settings.max_trailing_logs,
            min_quorum=settings.min_quorum,
            server_stabilization_time_s=settings.server_stabilization_time_s,
        ),
        heartbeat_s=0.0 if assembly.settings.dev else HEARTBEAT_S * assembly.settings.server.raft_multiplier,
        access=_access_settings(assembly),
        audit=_audit_settings(assembly.settings.audit),
        sessions=SessionSettings(assembly.settings.server.session_ttl_min_s, assembly.settings.server.session_ttl_multiplier),
        connect_elsewhere=assembly.wiring.connect_elsewhere,
        node_enforces=assembly.node_enforces,
    )
    assembly.is_catalog_closed = lambda: bool(role.access.refusal)
    assembly.catalog_writer = role.near_writer
    assembly.wiring.handlers.add(catalog_pb2_grpc.add_CatalogServiceServicer_to_server, role.servicer)
    assembly.wiring.handlers.add(catalog_stream_pb2_grpc.add_CatalogStreamServiceServicer_to_server, role.stream_servicer)
    assembly.wiring.handlers.add(keys_pb2_grpc.add_KeyValueServiceServicer_to_server, role.keys_servicer)
    assembly.wiring.handlers.add(sessions_pb2_grpc.add_SessionServiceServicer_to_server, role.sessions_servicer)
    assembly.wiring.handlers.add(registration_pb2_grpc.add_RegistrationServiceServicer_to_server, role.registration_servicer)
    assembly.wiring.handlers.add(queries_pb2_grpc.add_QueryServiceServicer_to_server, role.queries_servicer)
    assembly.wiring.handlers.add(console_pb2_grpc.add_ConsoleServiceServicer_to_server, role.console_servicer)
    assembly.wiring.handlers.add(snapshot_pb2_grpc.add_SnapshotServiceServicer_to_server, role.snapshot_servicer)
    if role.acl_servicer is not None:
        assembly.wiring.handlers.add(acl_pb2_grpc.add_AclServiceServicer_to_server, role.acl_servicer)
    if role.replication_servicer is not None:
        assembly.wiring.handlers.add(acl_replication_pb2_grpc.add_AclReplicationServiceServicer_to_server, role.replication_servicer)
    assembly.parts.append(role)


def _access_settings(assembly: Assembly) -> AccessSettings | None:
    """Access control as the catalog enforces it; None if it is off."""
    acl = assembly.settings.acl
    if not acl.enabled:
        return None
    return AccessSettings(
        check_rules=lambda text: read_rules(text).warnings,
        reset_file=assembly.path / "acl-bootstrap-reset" if assembly.path is not None else None,
        initial_management=acl.tokens.initial_management,
        denies_by_default=acl.default_policy == "deny",
        report_only=acl.report_only,
        key_list_policy=acl.key_list_policy,
        require_https_for_jwks=acl.require_https_for_jwks,
        replica=_replica_settings(assembly),
    )


def _replica_settings(assembly: Assembly) -> ReplicaSettings | None:
    """What this datacenter copies from the primary one; None if it is the primary one."""
    primary, tokens = assembly.settings.identity.primary_datacenter, assembly.tokens
    if primary.lower() in ("", assembly.identity.datacenter.lower()) or tokens is None:
        return None
    return ReplicaSettings(primary, assembly.settings.acl.token_replication, lambda: tokens.for_replication)


def _audit_settings(audit: Audit) -> AuditSettings | None:
    """Where the catalog records the writes of clients; None if it does not."""
    if not audit.enabled:
        return None
    return AuditSettings(Path(audit.path), audit.rotate_bytes, audit.rotate_duration_s, audit.rotate_max_files, audit.mode)
