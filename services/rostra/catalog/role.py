"""Builds the catalog role from its parts, and runs their background tasks.

The role opens no port; the process that runs it serves its gRPC servicers. While the catalog is *closed*, it refuses all requests. That
happens if it lacks the ``acl`` block that other servers have, or if its state has diverged from the cluster's log. The *driver* applies the
log to the state. A *secure* cluster admits its nodes by invitation (``admission``); any other is *open*. A *link* lets one secure cluster
read another. "Agentless" services are registered without an agent, on *virtual* nodes. On Watch streams, a *report* is a heartbeat that
says how fresh this server is.
"""

import asyncio
import logging
import random
import time
from collections.abc import Callable, Collection, Mapping
from functools import partial
from pathlib import Path

from grpc import aio
from msgspec import Struct, field

from rostra.catalog import metrics
from rostra.catalog.acl.replication_servicer import AclReplicationServicer
from rostra.catalog.admission.admissions import Admissions, AdmissionSettings, check_renewal
from rostra.catalog.admission.link_servicer import LinkServicer
from rostra.catalog.admission.secrets import SecretsKeeper, SecretsSettings
from rostra.catalog.admission.servicer import SecretsServicer
from rostra.catalog.agentless.expiry import VirtualExpiry
from rostra.catalog.agentless.registry import Registry
from rostra.catalog.agentless.servicer import AgentlessServicer
from rostra.catalog.agentless.settings import AgentlessSettings
from rostra.catalog.agentless.timers import VirtualTimers
from rostra.catalog.agentless.writes import OrderedWrites
from rostra.catalog.audit.audit_file import AuditFile, AuditSettings
from rostra.catalog.audit.audit_log import AuditLog
from rostra.catalog.authorization.access_control import AccessControl, AccessSettings
from rostra.catalog.authorization.agreement import AgreementHooks, ServerAgreement
from rostra.catalog.authorization.token_topics import TokenTopics
from rostra.catalog.authorization.token_watches import TokenWatches
from rostra.catalog.backup.announcer import announce
from rostra.catalog.backup.first_restore import FirstBackup, FirstRestore
from rostra.catalog.backup.servicer import SnapshotServicer
from rostra.catalog.cluster.admitted import is_admitted_server, matches_records
from rostra.catalog.cluster.autopilot import Autopilot
from rostra.catalog.cluster.former_default import require_current_servers
from rostra.catalog.cluster.leader_loop import LeaderLoop
from rostra.catalog.cluster.member_tracker import MemberTracker
from rostra.catalog.cluster.missing_nodes import MissingNodes
from rostra.catalog.cluster.reboot_hold import RebootHold
from rostra.catalog.cluster.server_links import ServerLinks
from rostra.catalog.cluster.witness import Witness
from rostra.catalog.console.servicer import ConsoleServicer
from rostra.catalog.discovery.maintenance_servicer import MaintenanceServicer
from rostra.catalog.discovery.registration_servicer import RegistrationServicer
from rostra.catalog.discovery.servicer import CatalogServicer
from rostra.catalog.driver.command_writer import CommandWriter
from rostra.catalog.driver.driver import CatalogDriver
from rostra.catalog.driver.duplicate_ids import Sender, refuse_duplicate_id
from rostra.catalog.driver.fencing import FencingGuard, FencingSettings
from rostra.catalog.driver.kept_results import with_kept_results
from rostra.catalog.driver.leadership import LeadershipWatch
from rostra.catalog.driver.log_time import LogTimeKeeper
from rostra.catalog.driver.read_rounds import ReadRounds
from rostra.catalog.federation.datacenters import ConnectToServer, DatacenterRouter, cannot_connect
from rostra.catalog.kv.key_names import check_new_names, refuse_aliases
from rostra.catalog.kv.servicer import KeyValueServicer
from rostra.catalog.links.channel import LinkChannel
from rostra.catalog.links.dialling import Dialler
from rostra.catalog.links.incoming import IncomingCalls
from rostra.catalog.links.outgoing import OutgoingLinks
from rostra.catalog.links.reader import LinkReader
from rostra.catalog.queries.servicer import QueryServicer
from rostra.catalog.selection.small import SmallReads
from rostra.catalog.serving.leader_channel import LeaderChannel
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.serving.write_service import ClientWrites, InProcessWriter, UncheckedWriter
from rostra.catalog.sessions.expiry import SessionExpiry
from rostra.catalog.sessions.renewals import SessionRenewals
from rostra.catalog.sessions.servicer import SessionServicer
from rostra.catalog.streams.servicer import CatalogStreamServicer, cluster_changed_error
from rostra.common.access.modes import enforces
from rostra.common.first_use import load
from rostra.common.hints import HintReader, read_scope
from rostra.common.loop.beats import next_beat
from rostra.common.model.access import MANAGEMENT_POLICY
from rostra.common.model.admission import ClusterSecrets
from rostra.common.model.authors import Author, AuthorKind
from rostra.common.model.autopilot import AutopilotConfiguration
from rostra.common.model.changes import Command
from rostra.common.model.check_credentials import refuse_masked_checks
from rostra.common.model.consistency import Consistency
from rostra.common.model.identity import Identity
from rostra.common.model.key_rules import check_value_sizes
from rostra.common.model.keys import SMALL_VALUE_BYTES
from rostra.common.model.links import MAX_OUTGOING_LINKS
from rostra.common.model.topics import ACCESS_TOPIC
from rostra.common.model.troubles import DIVERGED, KINDS
from rostra.common.role_clients.consensus import ConsensusClient
from rostra.common.role_clients.gossip import GossipClient
from rostra.common.role_clients.messages import BARRIER_CONTACT_S, REPORT_S
from rostra.common.rpc.caller import SENDER
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.hold_time import HOLD_S
from rostra.errors import NotReady, NotServed
from rostra.v1.acl_pb2_grpc import add_AclServiceServicer_to_server
from rostra.v1.acl_replication_pb2_grpc import add_AclReplicationServiceServicer_to_server
from rostra.v1.agentless_pb2_grpc import add_AgentlessServiceServicer_to_server
from rostra.v1.catalog_pb2_grpc import add_CatalogServiceServicer_to_server
from rostra.v1.catalog_stream_pb2_grpc import add_CatalogStreamServiceServicer_to_server
from rostra.v1.console_pb2_grpc import add_ConsoleServiceServicer_to_server
from rostra.v1.keys_pb2_grpc import add_KeyValueServiceServicer_to_server
from rostra.v1.link_pb2_grpc import add_LinkServiceServicer_to_server
from rostra.v1.maintenance_pb2_grpc import add_MaintenanceServiceServicer_to_server
from rostra.v1.queries_pb2_grpc import add_QueryServiceServicer_to_server
from rostra.v1.registration_pb2_grpc import add_RegistrationServiceServicer_to_server
from rostra.v1.secrets_pb2_grpc import add_SecretsServiceServicer_to_server
from rostra.v1.sessions_pb2_grpc import add_SessionServiceServicer_to_server
from rostra.v1.snapshot_pb2_grpc import add_SnapshotServiceServicer_to_server
from rostra.views.outages import OutageRule
from rostra.views.reader import CatalogWriter
lazy from rostra.catalog.acl.leader import AccessLeader
lazy from rostra.catalog.acl.replica import AccessReplica
lazy from rostra.catalog.acl.servicer import AclServicer
lazy from rostra.catalog.acl.token_uses import TokenUseFinder
lazy from rostra.catalog.admission.link_provider import LinkProvider
lazy from rostra.catalog.admission.member_sweep import MemberSweep
lazy from rostra.catalog.admission.members import Members
lazy from rostra.catalog.admission.reports import Reports
lazy from rostra.catalog.backup.schedule import BackupSchedule
lazy from rostra.catalog.federation.link_route import OutgoingLink

log = logging.getLogger("rostra.catalog")


class BackupSettings(Struct, frozen=True):
    """The settings for scheduled backups. ``to`` is a directory or ``s3://BUCKET/PREFIX``."""

    to: str
    interval_s: float
    keep: int
    keep_daily: int = 0
    data_dir: Path | None = None


class CatalogSettings(Struct, frozen=True, kw_only=True):
    """The catalog's settings. Without ``access`` there are no ACLs, and without ``audit`` no audit log."""

    observer: bool = False
    """Whether this catalog only serves reads: it takes no snapshots and does none of the leader's work."""
    has_remote_consensus: bool = False
    """Whether consensus is reached over the network, so that the two roles can have different network faults."""
    fencing: FencingSettings | None = None
    """None if neither a restore nor any other recovery raises the indexes."""
    hold_s: float = HOLD_S
    autopilot: AutopilotConfiguration = field(default_factory=AutopilotConfiguration)
    """Applies until an operator writes another configuration."""
    heartbeat_s: float = 0.0
    """Raft's heartbeat interval."""
    session_ttl_min_s: float = 10.0
    session_ttl_multiplier: int = 2
    """A session expires after this multiple of its TTL."""
    agentless: AgentlessSettings = field(default_factory=AgentlessSettings)
    access: AccessSettings | None = None
    audit: AuditSettings | None = None
    admission: AdmissionSettings | None = None
    """None unless this is a server of a secure cluster."""
    secrets: SecretsSettings | None = None
    """Set only together with ``admission``."""
    load_dialler: Callable[[], Dialler] | None = None
    """Returns the dialler for links to other clusters. Set only together with ``admission``."""
    max_outgoing_links: int = MAX_OUTGOING_LINKS
    first_backup: FirstBackup | None = None
    """A file that is restored before the catalog serves, and is then deleted."""
    backups: BackupSettings | None = None
    """None if this server makes no scheduled backups."""
    seal_to: str = ""
    """The public key to which backups are encrypted (``backup.seal_to``). It also applies to backups that are saved manually."""
    validates_key_names: bool = True
    value_bytes: Callable[[], int] = lambda: SMALL_VALUE_BYTES
    """Returns the maximum size of a KV value that this server proposes."""
    node_enforces: bool = False
    """Whether this node's gossip role enforced ACLs at startup."""


class CatalogRole:
    """The catalog role. While consensus is unreachable, it still serves stale reads."""

    name = "catalog"

    def __init__(
        self,
        identity: Identity,
        consensus: ConsensusClient,
        gossip: GossipClient,
        settings: CatalogSettings,
        connect_elsewhere: ConnectToServer = cannot_connect,
        rng: random.Random | None = None,
        hint: HintReader | None = None,
    ) -> None:
        """``connect_elsewhere`` opens a channel to another server, given its address and datacenter.

        ``hint`` reads the shared-memory change counter of a consensus process on this host.
        """
        self._identity = identity
        self._consensus = consensus.on_behalf_of(identity, self.name)
        self._gossip = gossip
        self._settings = settings
        self._connect = connect_elsewhere
        self._rng = rng or random.Random()
        self._disagreement = ""
        """Why the catalog is closed although its state is correct (it lacks the ``acl`` block), or an empty string."""
        self._has_diverged = False
        """Whether the state has applied entries that the cluster's log has lost."""
        self._build_state_machine(hint)
        self._build_cluster()
        self._build_parts()
        self._build_subjects()
        self._build_access()
        self._first_restore = FirstRestore(self._parts, settings.first_backup) if settings.first_backup is not None else None

    def _build_state_machine(self, hint: HintReader | None) -> None:
        consensus, hold_s, rng = self._consensus, self._settings.hold_s, self._rng
        self.leadership = LeadershipWatch(consensus, lambda: self.driver.applied, time.monotonic, rng)
        # Probes the connections to the other servers. It is unrelated to links between clusters.
        self._links = ServerLinks(self._identity, self.leadership.configurations, self._connect)
        self.driver = CatalogDriver(
            consensus,
            primary=not self._settings.observer,
            command_of=lambda data: self.writes.command_of(data),
            on_applied=lambda request_id, outcome: self.writes.applied(request_id, outcome),
            on_replaced=self._replaced,
            rng=rng,
            has_gossip=lambda: self.members.is_current,
            unreached_servers=self._links.unreached,
        )
        timeout_s = self.leadership.leader_wait_s
        self.writes = CommandWriter(
            consensus,
            lambda: self.driver.state.results,
            timeout_s,
            hold_s=hold_s,
            rng=rng,
            admit=self._admit,
            complete=lambda registration: with_kept_results(registration, self.driver.state.store),
            holds_back=lambda command: self._fencing is not None and self._fencing.holds_back(command),
        )
        self.reads = ReadRounds(
            consensus,
            self.driver.applied,
            timeout_s,
            hold_s=hold_s,
            rng=rng,
            read_hint=lambda process_id: hint.mark(read_scope(self.driver.cluster_id, process_id)) if hint else None,
            hold_is_over=lambda: self._settings.observer or self._reboot_hold.is_over(),
        )
        fencing = self._settings.fencing
        self._fencing = None if fencing is None else FencingGuard(self.driver, self.leadership, self.reads, self.writes, fencing)

    def _build_cluster(self) -> None:
        identity, gossip, rng = self._identity, self._gossip, self._rng
        is_open = self._settings.admission is None
        self.members = MemberTracker(gossip, rng, lambda member: is_open or matches_records(self.driver.state.store, member))
        self._reboot_hold = RebootHold(self.members, lambda: self.driver.state.store)
        self.missing_nodes = MissingNodes(
            datacenter=identity.datacenter, gossip=gossip, members=self.members, leadership=self.leadership, driver=self.driver, rng=rng
        )
        self._witness = Witness(identity.name, self.members, self.leadership, lambda: self.stream_servicer.has_own_local)
        self.leader_loop = LeaderLoop(
            identity=identity,
            members=self.members,
            missing=self.missing_nodes,
            witness=self._witness,
            disputed=self._consensus.disputed_failures,
            leadership=self.leadership,
            driver=self.driver,
            reads=self.reads,
            writes=self.writes,
        )
        self.autopilot = Autopilot(
            consensus=self._consensus,
            datacenter=identity.datacenter,
            members=self.members,
            leadership=self.leadership,
            settings=lambda: self.driver.state.autopilot or self._settings.autopilot,
            heartbeat_s=self._settings.heartbeat_s,
            may_join=lambda name: is_open or is_admitted_server(self.driver.state.store, name),
        )

    def _build_parts(self) -> None:
        settings = self._settings
        self.access = AccessControl(self._identity.datacenter, lambda: self.driver.state, self._catch_up, settings.access)
        self.outgoing_links = OutgoingLinks(lambda: self.driver.state.store.access.links, settings.load_dialler)
        self.driver.publications.on_access_change = self._access_changed
        self._audit_file = AuditFile(settings.audit) if settings.audit is not None else None
        append = self._audit_file.append if self._audit_file is not None else None
        self.audit = AuditLog(append, self.access.caller_now, is_secret=self.access.is_secret)
        self._parts = parts = CatalogParts(
            identity=self._identity,
            access=self.access,
            audit=self.audit,
            tokens=TokenTopics(self.access, lambda: self.driver.state.topics.of(ACCESS_TOPIC)),
            token_watches=TokenWatches(self.access, lambda: self.driver.state.applied_index),
            driver=self.driver,
            reads=self.reads,
            outages=OutageRule(
                lambda: self.leadership.contact(0).is_healthy,
                lambda: self.reads.wait_until_fresh(Consistency.DEFAULT, self.leadership.read_wait_s()),
            ),
            writes=self.writes,
            leadership=self.leadership,
            leader=LeaderChannel(self._identity, self.leadership, self._connect, self._settings.hold_s),
            datacenters=DatacenterRouter(self._identity, self._gossip, self._connect, self._rng),
            cluster_secrets=self._cluster_secrets,
            seal_to=settings.seal_to,
        )
        self.in_process_writer: CatalogWriter = (
            InProcessWriter(ClientWrites(parts)) if self.access.is_on or self.audit.is_on else UncheckedWriter(self.writes)
        )

    def _connect_link(self, link: OutgoingLink, address: str) -> aio.Channel:
        return LinkChannel(link.connect(address), link.member, self.access, self._parts.token_watches)

    def _cluster_secrets(self) -> ClusterSecrets | None:
        admission = self._settings.admission
        if admission is None:
            return None
        in_files = self.secrets.in_files if self.secrets is not None else None
        return self.driver.state.store.access.cluster_secrets or in_files or admission.cluster_secrets()

    def _build_subjects(self) -> None:
        """Builds the parts for reads, Watch streams, links, the console, sessions and agentless services."""
        parts = self._parts
        self.outgoing_links.listen(lambda: parts.datacenters.set_links(self.outgoing_links.all(), self._connect_link))
        self.link_reader = LinkReader(parts, self.outgoing_links, self._settings.max_outgoing_links)
        self.small_reads = SmallReads(parts)
        self.stream_servicer = CatalogStreamServicer(parts, self.members, self._links.connectivity_problem)
        self.in_process_lists = self.stream_servicer.lists.large_reads
        agentless, heartbeats = self._settings.agentless, self.stream_servicer.heartbeats
        self.console_servicer = ConsoleServicer(parts, lambda: self.members.members, heartbeats, agentless)
        self._virtual_timers = timers = VirtualTimers(agentless.check_update_interval_s, self._rng, time.time_ns)
        writes = OrderedWrites(self.writes, agentless)
        self.session_expiry = SessionExpiry(
            parts, VirtualExpiry(timers, writes, heartbeats.presence, self.access.has_ended), self._settings.session_ttl_multiplier
        )
        self.sessions_servicer = SessionServicer(parts, self.session_expiry, self.members, min_ttl_s=self._settings.session_ttl_min_s)
        self.agentless = Registry(
            parts, agentless, expiry=self.session_expiry, timers=timers, writes=writes, new_session=self.sessions_servicer.new_session
        )
        self.session_renewals = SessionRenewals(self.session_expiry, parts.leader)

    def _build_access(self) -> None:
        """Builds the parts for admission and ACLs. Without ACLs, builds the check that no other server enforces them."""
        parts, access = self._parts, self._settings.access
        self.access_leader: AccessLeader | None = None
        self.acl_servicer: AclServicer | None = None
        # Replicates ACLs from the primary datacenter. None in that datacenter.
        self.replica: AccessReplica | None = None
        # Closes a catalog without ACLs if other servers enforce them.
        self.agreement: ServerAgreement | None = None
        admission = self._settings.admission
        heartbeats = self.stream_servicer.heartbeats
        members = Members(parts, self.members, self._consensus, self._gossip, heartbeats) if admission is not None else None
        self.member_sweep = MemberSweep(parts, self.members, self._consensus, admission.credential_lifetime_ns) if admission else None
        self.admissions = Admissions(parts, self.members, self._consensus, admission) if admission is not None else None
        self.link_provider = LinkProvider(parts, self.admissions, admission.max_links) if admission and self.admissions else None
        self.reports = Reports(parts, self.members, heartbeats) if admission is not None else None
        secrets = self._settings.secrets
        self.secrets = SecretsKeeper(parts, self.members, self._consensus, self._gossip, secrets) if secrets is not None else None
        if access is not None:
            self.access_leader = AccessLeader(parts, access)
            uses = TokenUseFinder(parts, self.members, self._gossip, self.session_expiry, self._virtual_timers)
            self.acl_servicer = AclServicer(parts, access, self.access_leader, uses, admissions=self.admissions, members=members)
            self.replica = AccessReplica(parts, access.replica) if access.replica is not None else None
            return
        surroundings = AgreementHooks(
            has_records=lambda: MANAGEMENT_POLICY in self.driver.state.store.access.policies,
            node_enforces=self._gossip_enforces,
            is_leader=lambda: self.leadership.current.is_leader,
            close=self._disagree,
            configurations=self.leadership.configurations,
        )
        self.agreement = ServerAgreement(self._identity, self._consensus, self._connect, surroundings, observer=self._settings.observer)
        self.agreement.decide()

    @property
    def datacenters(self) -> DatacenterRouter:
        return self._parts.datacenters

    def add_servicers(self, handlers: Handlers) -> None:
        """Adds the gRPC services of this catalog."""
        parts = self._parts
        discovery = CatalogServicer(parts, self.autopilot, self._consensus, self._gossip, self.agreement)
        handlers.add(add_CatalogServiceServicer_to_server, discovery)
        handlers.add(add_CatalogStreamServiceServicer_to_server, self.stream_servicer)
        handlers.add(add_KeyValueServiceServicer_to_server, KeyValueServicer(parts))
        handlers.add(add_SessionServiceServicer_to_server, self.sessions_servicer)
        handlers.add(add_AgentlessServiceServicer_to_server, AgentlessServicer(parts, self.agentless, self.stream_servicer.heartbeats))
        handlers.add(add_RegistrationServiceServicer_to_server, RegistrationServicer(parts, self.session_renewals.renew))
        handlers.add(add_MaintenanceServiceServicer_to_server, MaintenanceServicer(parts, self.members, self._gossip))
        handlers.add(
            add_SecretsServiceServicer_to_server, SecretsServicer(parts, self.secrets, self.members, self._consensus, self.admissions)
        )
        handlers.add(add_LinkServiceServicer_to_server, LinkServicer(parts, self.link_provider, self.link_reader))
        handlers.add(add_QueryServiceServicer_to_server, QueryServicer(parts, self._rng))
        handlers.add(add_ConsoleServiceServicer_to_server, self.console_servicer)
        handlers.add(add_SnapshotServiceServicer_to_server, SnapshotServicer(parts, restores_jump=self._fencing is not None))
        if self.acl_servicer is not None:
            handlers.add(add_AclServiceServicer_to_server, self.acl_servicer)
            handlers.add(add_AclReplicationServiceServicer_to_server, AclReplicationServicer(parts, self.replica))

    def link_methods(self, handlers: Handlers, max_calls: int) -> Handlers:
        """Returns the methods for linked clusters. ``handlers`` has those from ``add_servicers``."""
        return IncomingCalls(self._parts, max_calls).methods(handlers)

    async def check_renewal(self, node: str, secret: str) -> None:
        """Raises ``PermissionDenied`` unless the token may get a client's certificate for the node."""
        await check_renewal(self._parts, node, secret)

    @property
    def is_new(self) -> bool:
        """Whether this server started from ``cluster.json``, and has not yet seen the initial tokens of its cluster."""
        return self.access_leader is not None and self.access_leader.awaits_invitations

    @property
    def ready(self) -> bool:
        """Whether the state has caught up with the log at least once, and requests are served. This needs no leader."""
        return self.driver.is_caught_up(self.leadership.commit_index) and not self.access.refusal

    async def start(self) -> None:
        """Opens the audit log. The catalog has no other file, and no port."""
        if self._audit_file is not None:
            await self._audit_file.open()

    async def run(self) -> None:
        """Runs until cancelled."""
        unsubscribe = self.leadership.listen(self._leader_changed)
        metrics.watch_state(
            self._identity.datacenter,
            lambda: self.driver.state.store if self.ready else None,
            lambda: self.members.members.values() if self.members.is_current else None,
        )
        try:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(self.driver.run(), name="catalog: log")
                tasks.create_task(self.leadership.run(), name="catalog: leadership")
                tasks.create_task(self.leadership.report_catching_up(self.stream_servicer.report_to_all), name="catalog: new leaders")
                tasks.create_task(self.writes.run(), name="catalog: writes")
                tasks.create_task(self.reads.run(), name="catalog: reads")
                tasks.create_task(self._parts.outages.run(), name="catalog: outages")
                tasks.create_task(self._tick(), name="catalog: clock")
                tasks.create_task(self.console_servicer.unrun.measure(lambda: self.ready), name="catalog: unassigned checks")
                tasks.create_task(self._keep_time(), name="catalog: time of the log")
                tasks.create_task(self._send_keepalives(), name="catalog: keepalives")
                tasks.create_task(self._parts.datacenters.follow(self.stream_servicer.announce_datacenters), name="catalog: datacenters")
                tasks.create_task(self._parts.datacenters.run(), name="catalog: links to other datacenters")
                tasks.create_task(self._report_links(), name="catalog: links to other clusters")
                tasks.create_task(self.session_renewals.run(), name="catalog: renewals of sessions")
                if self._fencing is not None:
                    tasks.create_task(self._fencing.run(), name="catalog: fencing tokens")
                if self._settings.has_remote_consensus:
                    tasks.create_task(self._links.run(), name="catalog: links to the servers")
                if self._first_restore is not None:
                    tasks.create_task(self._first_restore.run(), name="catalog: first restore")
                if self._audit_file is not None:
                    tasks.create_task(self._audit_file.run(), name="catalog: audit log")
                if self.agreement is not None:
                    tasks.create_task(self.agreement.run(), name="catalog: agreement about access control")
                if not self._settings.observer:
                    tasks.create_task(self.members.run(), name="catalog: members")
                    tasks.create_task(self.missing_nodes.run(), name="catalog: missing nodes")
                    tasks.create_task(self._witness.run(), name="catalog: witness")
                    tasks.create_task(self.leader_loop.run(), name="catalog: leader loop")
                    tasks.create_task(self.autopilot.run(), name="catalog: autopilot")
                    tasks.create_task(self.session_expiry.run(), name="catalog: sessions")
                    tasks.create_task(self._back_up(), name="catalog: scheduled backups")
                    if self.access_leader is not None:
                        tasks.create_task(self.access_leader.run(), name="catalog: access control")
                    if self._settings.access is not None and self._settings.access.has_default_policy:
                        tasks.create_task(
                            require_current_servers(self.members, lambda: self.driver.cluster_id), name="catalog: default policy"
                        )
                    if self.member_sweep is not None:
                        tasks.create_task(self.member_sweep.run(), name="catalog: member sweep")
                    if self.admissions is not None:
                        tasks.create_task(self.admissions.maintain_own_record(), name="catalog: token of this node")
                    if self.secrets is not None:
                        tasks.create_task(self.secrets.run(), name="catalog: secrets of the cluster")
                    if self.replica is not None:
                        tasks.create_task(self.replica.run(), name="catalog: ACL replication")
        finally:
            unsubscribe()

    async def stop(self) -> None:
        """Closes the watch streams with ``NotReady``, so that their clients connect to another server."""
        self.stream_servicer.close_watches(NotReady("the catalog is shutting down"))
        await asyncio.sleep(0)
        await self._parts.datacenters.close()
        await self._parts.leader.close()

    def stats(self) -> Mapping[str, Mapping[str, str]]:
        """Returns the ``catalog`` group of ``rostra info``, and the current leader under Consul's names."""
        store, current = self.driver.state.store, self.leadership.current
        return {
            "consul": {"leader": str(current.is_leader).lower(), "leader_addr": current.leader_address},
            "catalog": {
                "applied_index": str(self.driver.state.applied_index),
                "attached": str(self.driver.attached).lower(),
                "nodes": str(len(store.nodes)),
                "services": str(len(store.services)),
                "checks": str(len(store.checks)),
                "keys": str(len(store.keys)),
                "sessions": str(len(store.sessions)),
                "published_topics": str(len(self.driver.publications)),
                "watch_streams": str(self.stream_servicer.watch_count),
                "resting_streams": str(self.stream_servicer.reports.idle),
            },
        }

    async def _tick(self) -> None:
        while True:
            self._follow_divergence()
            if self._fencing is not None:
                self._fencing.check()
            self.stream_servicer.send_due_reports()
            self.driver.publications.sweep(time.monotonic())
            self._parts.tokens.sweep(time.monotonic())
            self.console_servicer.sweep(time.monotonic())
            store = self.driver.state.store
            self.driver.update_metrics()
            metrics.NODES.set(len(store.nodes))
            metrics.SERVICES.set(len(store.services))
            metrics.CHECKS.set(len(store.checks))
            metrics.KEYS.set(len(store.keys))
            metrics.KEY_VERSIONS.set(len(store.history))
            metrics.HISTORY_BYTES.set(store.history.size)
            metrics.SESSIONS.set(len(store.sessions))
            metrics.QUERIES.set(len(store.queries))
            metrics.count_tokens(store.access.tokens.by_auth_method)
            metrics.TOPICS.set(len(self.driver.publications))
            metrics.TOPIC_BYTES.set(self.driver.publications.size)
            metrics.PENDING_STREAMS.set(len(self.stream_servicer.pending_streams))
            metrics.WRITES_PENDING.set(len(self.writes))
            await next_beat(REPORT_S)

    async def _back_up(self) -> None:
        node, settings = self._identity.name, self._settings.backups
        announcing = partial(
            announce,
            node,
            self.members,
            self._gossip,
            cluster_id=lambda: self.driver.cluster_id,
            seal_to=self._settings.seal_to,
            restored_id=self._restored_cluster,
        )
        if settings is None:
            await announcing(lambda: None)
            return
        await load("backups", "rostra.catalog.backup.schedule")
        schedule = BackupSchedule(
            self._parts, settings.to, settings.interval_s, settings.keep, keep_daily=settings.keep_daily, data_dir=settings.data_dir
        )
        if self.admissions is not None:
            self.admissions.may_await_restore = schedule.may_await_restore
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(schedule.run(lambda: self.ready and bool(self.driver.cluster_id)), name="catalog: backups")
            await announcing(lambda: schedule.report)

    def _restored_cluster(self) -> str:
        """Returns the ID of the lost secure cluster whose members were last restored into this one, or an empty string."""
        secrets = self.driver.state.store.access.cluster_secrets
        return secrets.ancestors[-1] if secrets is not None and secrets.ancestors else ""

    async def _report_links(self) -> None:
        """Periodically renews this cluster's links at the clusters that it reads, once the state has caught up."""
        while not self.driver.is_caught_up(self.leadership.commit_index):  # the rest of the log may remove a link
            await next_beat(BARRIER_CONTACT_S)
        await self.outgoing_links.run(lambda: self.leadership.current.is_leader and not self._settings.observer, self.writes.write)

    async def _keep_time(self) -> None:
        """Monitors the log's date, and rechecks the tokens after the wall clock has jumped."""

        def recheck_tokens() -> None:
            self._access_changed(self.driver.state.topics.of(ACCESS_TOPIC), None)

        await LogTimeKeeper(self.driver, self.leadership, None if self._settings.observer else self.writes, recheck_tokens).run()

    async def _send_keepalives(self) -> None:
        """Sends heartbeats on the streams that are waiting for a barrier."""
        while True:
            await self.stream_servicer.has_pending_barriers.wait()
            await next_beat(BARRIER_CONTACT_S)
            self.stream_servicer.report_to_waiting()

    def _gossip_enforces(self) -> bool:
        own = self.members.members.get(self._identity.name)
        return self._settings.node_enforces and not self._settings.observer if own is None else enforces(own.tags)

    def _access_changed(self, index: int, keys: Collection[str] | None) -> None:
        self._parts.token_watches.changed(keys)
        self._parts.tokens.changed(index, keys)
        self.access.forget_deleted(keys)
        self.outgoing_links.refresh()
        if self.agreement is not None:
            self.agreement.decide()

    def _disagree(self, reason: str) -> None:
        self._disagreement = reason
        self._update_refusal()

    def _follow_divergence(self) -> None:
        """Closes the catalog while its state has entries that the cluster has lost. A restart of consensus alone does not reopen it."""
        current = self.leadership.current
        is_confirmed = bool(current.leader) and self.driver.attached
        has_diverged = current.has_diverged or (self._has_diverged and not is_confirmed)
        if has_diverged != self._has_diverged:
            self._has_diverged = has_diverged
            self._update_refusal()

    def _update_refusal(self) -> None:
        refusal, kind = self._disagreement, KINDS[DIVERGED]
        if self._has_diverged:
            refusal = f"server {self._identity.name} refuses requests. {kind.text} {kind.advice}".removesuffix(".")
        self.access.close(refusal)
        if refusal:
            self.stream_servicer.close_watches(NotServed(refusal))

    def _leader_changed(self) -> None:
        self._follow_divergence()
        self.stream_servicer.report_to_all()

    async def _catch_up(self) -> None:
        await self.reads.wait_until_fresh(Consistency.DEFAULT)

    def _admit(self, command: Command, author: Author) -> None:
        """Raises an error if this server must not propose the command: for the size of a value, a masked check, the name of a key,
        or a duplicate node ID."""
        check_value_sizes(command, self._settings.value_bytes(), self._identity.name)
        refuse_masked_checks(command)
        refuse_aliases(command, self.driver.state.store.keys, lambda: self.access.caller_with_accessor(author.accessor_id))
        if self._settings.validates_key_names:
            check_new_names(command, self.driver.state.store.keys.get)
        name, node_id = SENDER.get() or ((self._identity.name, self._identity.id) if author.kind is AuthorKind.AGENT else ("", ""))
        sender = Sender(name, node_id, is_sync=author.kind in (AuthorKind.AGENT, AuthorKind.LEADER))
        refuse_duplicate_id(command, sender, self.driver.state.store, self.members.named if self.members.is_current else None)

    def _replaced(self, is_other_cluster: bool) -> None:
        """Handles the replacement of the whole state, for example by a snapshot."""
        self.writes.state_replaced()
        self.members.compare_all()
        if is_other_cluster:
            self.stream_servicer.close_watches(cluster_changed_error())
