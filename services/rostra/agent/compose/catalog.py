"""Builds the catalog service. An *observer* is an additional, read-only catalog. A *link* lets one secure cluster read another. "Agentless"
settings apply to services that are registered without an agent.

Needs:  consensus, for the log; gossip, for the health of members.
Ports:  ``ports.admission`` (8303) in a secure cluster. Other nodes call the catalog through the port of consensus.
Offers: CatalogService, CatalogStreamService, KeyValueService, SessionService, RegistrationService, AgentlessService, MaintenanceService,
        QueryService, ConsoleService, SnapshotService, SecretsService and LinkService; with ACLs, AclService and AclReplicationService.
"""

from functools import partial
from pathlib import Path
from typing import Final

from msgspec.structs import asdict

from rostra.agent.compose.first_index import restores_jump
from rostra.agent.context import ProcessContext, Service
from rostra.agent.process import Role
from rostra.catalog.agentless.settings import AgentlessSettings
from rostra.catalog.audit.audit_file import AuditSettings
from rostra.catalog.authorization.access_control import AccessSettings, ReplicaSettings
from rostra.catalog.backup.first_restore import FirstBackup
from rostra.catalog.driver.fencing import FencingSettings
from rostra.catalog.federation.datacenter_health import DatacenterMonitor
from rostra.catalog.role import BackupSettings, CatalogRole, CatalogSettings
from rostra.common.access.rules import read_rules
from rostra.common.model.autopilot import AutopilotConfiguration
from rostra.common.model.keys import SMALL_VALUE_BYTES
from rostra.common.net.listening import UNIX
from rostra.common.role_clients.consensus import ConsensusClient
from rostra.common.role_clients.gossip import LAN, GossipClient
from rostra.common.rpc.handlers import Handlers
from rostra.config import Settings
from rostra.config.settings import Audit
lazy from rostra.agent.admission.from_backup import pending_backup
lazy from rostra.agent.admission.link_dialler import LinkDialler
lazy from rostra.agent.compose.admission import admission_settings, build_admission_port, secrets_settings
lazy from rostra.agent.compose.consensus import Consensus
lazy from rostra.gossip.storage import PoolStorage

HEARTBEAT_S: Final = 0.1
"""Raft's heartbeat interval at a multiplier of 1 (``rostra.consensus.core.timing``)."""


def build(process: ProcessContext, members: GossipClient, consensus: Consensus | None) -> Service[CatalogRole]:
    log = ConsensusClient(process.wiring.channel("consensus"), in_process_log=consensus.in_process_log if consensus else None)
    role = CatalogRole(
        process.identity, log, members, _settings(process), process.wiring.connect_to_datacenter, hint=process.hint_of("consensus")
    )
    process.reloader.register(_agentless_settings, apply=partial(setattr, role.agentless, "settings"))
    process.reloader.register(_value_bytes)  # needs no callback, because each write reads the current value
    handlers = Handlers()
    role.add_servicers(handlers)
    parts: tuple[Role, ...] = (role,)
    if process.settings.admission.issues and not process.settings.roles.observer:
        parts = (role, build_admission_port(process, role))
    measures = {"datacenter_unreachable": DatacenterMonitor(role.datacenters).measure}
    return Service(role=role, parts=parts, handlers=handlers, measures=measures)


def _settings(process: ProcessContext) -> CatalogSettings:
    autopilot, server = process.settings.autopilot, process.settings.server
    backups = process.settings.backups
    admission = secrets = dialler = None
    data_dir = Path(server.data_dir) if server.data_dir else None
    if process.settings.admission.is_on and process.settings.server.enabled:
        admission = admission_settings(process.settings)
        secrets = secrets_settings(process.settings)
        dialler = LinkDialler  # imported now: links arrive through the Raft log, where a failed import would stop the server
    return CatalogSettings(
        admission=admission,
        secrets=secrets,
        load_dialler=dialler,
        max_outgoing_links=process.settings.limits.max_outgoing_links,
        backups=BackupSettings(backups.to, backups.interval_s, backups.keep, backups.keep_daily, data_dir) if backups.to else None,
        seal_to=backups.seal_to,
        observer=process.settings.roles.observer,
        has_remote_consensus=any(not each.startswith(UNIX) for each in process.settings.roles.consensus),
        fencing=_fencing_settings(process),
        hold_s=server.rpc_hold_timeout_s,
        autopilot=AutopilotConfiguration(**asdict(autopilot)),
        heartbeat_s=HEARTBEAT_S * server.raft_multiplier,
        session_ttl_min_s=server.session_ttl_min_s,
        session_ttl_multiplier=server.session_ttl_multiplier,
        agentless=_agentless_settings(process.settings),
        access=_access_settings(process),
        audit=_audit_settings(process.settings.audit),
        value_bytes=lambda: _value_bytes(process.reloader.loaded.settings),
        validates_key_names=not process.settings.limits.disable_kv_key_validation,
        node_enforces=process.node_enforces,
        first_backup=_first_backup(process),
    )


def _fencing_settings(process: ProcessContext) -> FencingSettings | None:
    if not restores_jump(process.settings):
        return None
    if (path := process.path) is None or process.settings.roles.observer:
        return FencingSettings()

    def remembered_cluster() -> str:
        return PoolStorage(path / "gossip", LAN).load_peers().cluster if process.wiring.is_here("gossip") else process.wiring.cluster()

    return FencingSettings(path, process.settings.first_index, remembered_cluster)


def _value_bytes(settings: Settings) -> int:
    return max(settings.limits.kv_max_value_size, SMALL_VALUE_BYTES)  # a lower limit applies only to this agent's HTTP API


def _agentless_settings(settings: Settings) -> AgentlessSettings:
    limits, discovery = settings.agentless, settings.discovery
    return AgentlessSettings(
        max_instances=limits.max_instances,
        max_nodes=limits.max_nodes,
        check_update_interval_s=discovery.check_update_interval_s,
        check_output_max_size=discovery.check_output_max_size,
        discard_check_output=discovery.discard_check_output,
    )


def _first_backup(process: ProcessContext) -> FirstBackup | None:
    """Returns the backup of ``-init-from`` if the catalog has yet to restore it, and otherwise None."""
    if not process.settings.admission.is_on or process.settings.roles.observer:
        return None
    pending = pending_backup(process.settings)
    return None if pending is None else FirstBackup(*pending)


def _access_settings(process: ProcessContext) -> AccessSettings | None:
    """Returns the catalog's ACL settings, or None if ACLs are disabled."""
    acl = process.settings.acl
    if not acl.enabled:
        return None
    return AccessSettings(
        check_rules=lambda text: read_rules(text).warnings,
        reset_file=process.path / "acl-bootstrap-reset" if process.path is not None else None,
        initial_management=acl.tokens.initial_management,
        denies_by_default=acl.default_policy == "deny",
        has_default_policy=acl.has_default_policy,
        report_only=acl.report_only,
        key_list_policy=acl.key_list_policy,
        require_https_for_jwks=acl.require_https_for_jwks,
        down_policy=acl.down_policy,
        replica=_replica_settings(process),
        first_tokens=process.settings.admission.first_tokens,
    )


def _replica_settings(process: ProcessContext) -> ReplicaSettings | None:
    """Returns the settings for replicating ACLs from the primary datacenter, or None if this is the primary datacenter."""
    primary, tokens = process.settings.identity.primary_datacenter, process.tokens
    if primary.lower() in ("", process.identity.datacenter.lower()) or tokens is None:
        return None
    return ReplicaSettings(primary, process.settings.acl.token_replication, lambda: tokens.for_replication)


def _audit_settings(audit: Audit) -> AuditSettings | None:
    """Returns the settings of the audit log, in which the catalog records client writes, or None if it is disabled."""
    if not audit.enabled:
        return None
    return AuditSettings(Path(audit.path), audit.rotate_bytes, audit.rotate_duration_s, audit.rotate_max_files, audit.mode)
