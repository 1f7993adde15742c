"""The catalog's Prometheus and Consul-compatible metrics, and the functions that update them. A *virtual node* holds services that were
registered without an agent, through a gateway *replica* (a gateway that belongs to no node). A *link* is another cluster that reads this
one."""

import math
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Final

from prometheus_client import Counter, Gauge, Histogram

from rostra.catalog.store.store import Store
from rostra.common.listener.rates import exceeded
from rostra.common.model.autopilot import AutopilotState
from rostra.common.model.catalog import Deregistration, HealthStatus, Registration
from rostra.common.model.changes import Command, CommandGroup
from rostra.common.model.keys import KeyOperation, Transaction
from rostra.common.model.members import Member, MemberStatus
from rostra.common.model.servers import is_server
from rostra.common.model.sessions import CreateSession, DestroySession
from rostra.common.telemetry.consul_names import ConsulMetrics, MetricKind

APPLIED_INDEX: Final = Gauge("rostra_catalog_applied_index", "Last Raft log entry applied")
APPLIED: Final = Counter("rostra_catalog_applied_entries", "Raft log entries applied")
APPLY_SECONDS: Final = Histogram(
    "rostra_catalog_apply_batch_seconds",
    "Time to apply one batch of Raft log entries and publish the changes",
    buckets=(0.0001, 0.0003, 0.001, 0.003, 0.01, 0.03, 0.1, 0.3, 1),
)
ATTACHED: Final = Gauge("rostra_catalog_attached", "Whether the catalog is attached to consensus (1) or not (0)")
NODES: Final = Gauge("rostra_catalog_nodes_count", "Nodes")
SERVICES: Final = Gauge("rostra_catalog_service_instances_count", "Service instances")
CHECKS: Final = Gauge("rostra_catalog_checks_count", "Checks")
CHECKS_BY_STATUS: Final = Gauge(
    "rostra_catalog_checks_by_status_count",
    "Checks in each state; critical checks of nodes and instances in maintenance count as maintenance. NaN until the catalog has caught up",
    ["status"],
)
KEYS: Final = Gauge("rostra_catalog_keys_count", "Keys in the key/value store")
KEY_VERSIONS: Final = Gauge("rostra_catalog_key_versions_count", "Changes stored in the key history")
HISTORY_BYTES: Final = Gauge(
    "rostra_catalog_key_history_bytes", "Accounted size of the key history; at 64 MiB the oldest versions are dropped"
)
LINK_CALLS: Final = Gauge("rostra_link_calls", "Open calls of a linked cluster at this server; absent while it has none", ["link"])
SESSIONS: Final = Gauge("rostra_catalog_sessions_count", "Sessions")
QUERIES: Final = Gauge("rostra_catalog_prepared_queries_count", "Prepared queries")
QUERIES_EXECUTED: Final = Counter(
    "rostra_catalog_executed_queries",
    "Executions of prepared queries, by where instances were found: here, elsewhere (in another datacenter) or nowhere. Results that the "
    "leader's own DNS or gateway reuses between two commits are not counted",
    ["found"],
)
TOKENS: Final = Gauge("rostra_catalog_tokens_count", "ACL tokens; auth_method is empty for tokens not created by a login", ["auth_method"])
SESSIONS_EXPIRED: Final = Counter("rostra_catalog_expired_sessions", "Sessions that this server invalidated because they were not renewed")
AGENTLESS_HEARTBEATS: Final = Counter("rostra_catalog_agentless_heartbeats", "Heartbeats from gateway replicas that this leader accepted")
AGENTLESS_EXPIRED: Final = Counter("rostra_catalog_agentless_expired_checks", "TTL checks on virtual nodes that this leader made critical")
AGENTLESS_SLOWED: Final = Counter(
    "rostra_catalog_agentless_slowed_seconds", "Time by which TTLs on virtual nodes were extended because gateway replicas were delayed"
)
AGENTLESS_REMOVED: Final = Counter(
    "rostra_catalog_agentless_removed_instances", "Instances on virtual nodes that this leader removed because a TTL check stayed critical"
)
PROGRAMS_LOST: Final = Counter(
    "rostra_catalog_lost_programs",
    "Stream registrations that this server removed because they did not report within their grace period",
)
TOPICS: Final = Gauge("rostra_catalog_published_topics_count", "Topics that are published")
TOPIC_BYTES: Final = Gauge("rostra_catalog_published_bytes", "Estimated memory of the published topics and their last changes")
WATCHES: Final = Gauge("rostra_catalog_watch_streams_count", "Watch streams")
PENDING_STREAMS: Final = Gauge("rostra_catalog_newcomers_count", "New Watch streams queued until this server has capacity for them")
WRITES_PENDING: Final = Gauge("rostra_catalog_pending_writes_count", "Writes whose outcome is not known yet")
READ_ROUNDS: Final = Counter(
    "rostra_catalog_read_rounds",
    "Read confirmation rounds requested from consensus; not needed if the leader runs in this process",
    ["consistency"],
)
LOGINS: Final = Counter("rostra_catalog_logins", "Auth method logins that this server processed", ["method", "outcome"])
OIDC_STARTED: Final = Counter(
    "rostra_catalog_oidc_logins_begun", "OIDC logins for which this server redirected a browser to the provider", ["method"]
)
AUDITED: Final = Counter("rostra_audit_written_lines", "Lines written to the audit log")
AUDIT_LOST: Final = Counter(
    "rostra_audit_lost_lines", "Lines that the audit log lost, because its file could not be written for an extended time"
)
ACCESS_COPIED: Final = Gauge(
    "rostra_catalog_access_copied_time_seconds",
    "Unix time at which this leader's replicas of the primary datacenter's ACLs were last known to be complete; 0: it does not replicate",
)
BACKUP_TIME: Final = Gauge(
    "rostra_backup_last_success_timestamp_seconds",
    "Unix time of this server's last verified scheduled backup; absent if none is known. The destination is folder or s3",
    ["destination"],
)
BACKUP_INTERVAL: Final = Gauge(
    "rostra_backup_interval_seconds", "This server's backup interval; absent without scheduled backups", ["destination"]
)
BACKUP_LAG: Final = Gauge(
    "rostra_backup_lag_seconds",
    "How long this server's newest backup has been missing a change to the members, the secrets or the backup key; 0: it is up to date",
    ["destination"],
)
BACKUP_FAILURES: Final = Counter("rostra_backup_failures", "Failed scheduled backup attempts")
RECONCILIATIONS: Final = Counter("rostra_catalog_duty_commands", "Commands proposed by reconciliation", ["kind"])
REMOVED_MEMBERS: Final = Counter("rostra_admission_removals", "Admitted nodes that were removed, or whose credential expired", ["reason"])

STATE_MACHINE: Final = ConsulMetrics(
    {
        "raft.fsm.apply": (MetricKind.SAMPLE, "Milliseconds to apply committed entries to the catalog, a batch at a time"),
        "raft.fsm.lastRestoreDuration": (MetricKind.GAUGE, "Milliseconds taken by the last snapshot load; NaN before the first"),
        "raft.fsm.restore": (MetricKind.SAMPLE, "Milliseconds to load a snapshot into the catalog"),
        "raft.fsm.snapshot": (MetricKind.SAMPLE, "Milliseconds to capture the catalog for a snapshot"),
        "raft.restore": (MetricKind.COUNTER, "Times a snapshot has replaced the catalog"),
        "raft.restoreUserSnapshot": (MetricKind.SAMPLE, "Milliseconds to restore a user-supplied backup"),
        "raft.snapshot.create": (MetricKind.SAMPLE, "Milliseconds to encode the catalog as a snapshot and send it to consensus"),
    }
)
"""The metrics of the Raft state machine, under Consul's names."""
STATE_MACHINE.set("raft.fsm.lastRestoreDuration", math.nan)

AUTOPILOT: Final = ConsulMetrics(
    {
        "autopilot.failure_tolerance": (MetricKind.GAUGE, "Servers that may fail without an outage; NaN on non-leaders"),
        "autopilot.healthy": (MetricKind.GAUGE, "Whether all servers are healthy (1) or not (0); NaN on non-leaders"),
    }
)
"""What the leader knows about the servers, under Consul's names."""
MISSING_VOTERS: Final = Gauge("rostra_autopilot_missing_voters_count", "Expected voters that are missing; NaN on non-leaders")

WRITES: Final = ConsulMetrics(
    {
        "catalog.deregister": (MetricKind.SAMPLE, "Milliseconds from accepting a deregistration until this server has applied it"),
        "catalog.register": (MetricKind.SAMPLE, "Milliseconds from accepting a registration until this server has applied it"),
        "kvs.apply": (MetricKind.SAMPLE, "Milliseconds from accepting a KV write until this server has applied it"),
        "session.apply": (MetricKind.SAMPLE, "Milliseconds from accepting a session create or destroy until this server has applied it"),
        "txn.apply": (MetricKind.SAMPLE, "Milliseconds from accepting a write transaction until this server has applied it"),
        "rpc.rate_limit.exceeded": (MetricKind.COUNTER, "Requests above limits.request_limits; op is read or write"),
    },
    labels={"rpc.rate_limit.exceeded": ("op",)},
)
WRITES.watch("rpc.rate_limit.exceeded", lambda: exceeded("read_rate"), op="read")
WRITES.watch("rpc.rate_limit.exceeded", lambda: exceeded("write_rate"), op="write")
_TIMED: Final[Mapping[type, str]] = {
    KeyOperation: "kvs.apply",
    Transaction: "txn.apply",
    Registration: "catalog.register",
    Deregistration: "catalog.deregister",
    CreateSession: "session.apply",
    DestroySession: "session.apply",
}

_COUNTED: Final = {
    "members.clients": "Live client agents in the LAN pool; absent while gossip is unavailable",
    "members.servers": "Live servers in the LAN pool; absent while gossip is unavailable",
    "state.kv_entries": "Keys; absent until the catalog has caught up",
    "state.nodes": "Nodes; absent until the catalog has caught up",
    "state.service_instances": "Service instances; absent until the catalog has caught up",
    "state.services": "Service names; absent until the catalog has caught up",
}
STATE: Final = ConsulMetrics({name: (MetricKind.GAUGE, what) for name, what in _COUNTED.items()}, dict.fromkeys(_COUNTED, ("datacenter",)))


def watch_state(datacenter: str, store: Callable[[], Store | None], members: Callable[[], Iterable[Member] | None]) -> None:
    """Makes the gauges count records and members whenever they are read. Each function returns None while its data is unavailable."""

    def records(table: str) -> int | None:
        return None if (found := store()) is None else len(getattr(found, table))

    def in_maintenance() -> float:
        return math.nan if (found := store()) is None else found.faults.count_in_maintenance()

    def checks(status: HealthStatus) -> float:
        count = math.nan if (found := store()) is None else found.count_checks_in(status)
        return count - in_maintenance() if status is HealthStatus.CRITICAL else count

    def count_live(*, servers: bool) -> int | None:
        found = members()
        alive = (each for each in found or () if each.status is MemberStatus.ALIVE)
        return None if found is None else sum(is_server(each.tags, datacenter) is servers for each in alive)

    for name, table in {"kv_entries": "keys", "nodes": "nodes", "service_instances": "services", "services": "name_uses"}.items():
        STATE.watch(f"state.{name}", partial(records, table), datacenter=datacenter)
    for status in HealthStatus:
        CHECKS_BY_STATUS.labels(status.value).set_function(partial(checks, status))
    CHECKS_BY_STATUS.labels("maintenance").set_function(in_maintenance)
    STATE.watch("members.clients", partial(count_live, servers=False), datacenter=datacenter)
    STATE.watch("members.servers", partial(count_live, servers=True), datacenter=datacenter)


def write_applied(command: Command, seconds: float) -> None:
    """Records how long a write of this server took. A group of commands counts as its first command."""
    first = command.commands[0] if type(command) is CommandGroup and command.commands else command
    if name := _TIMED.get(type(first)):
        WRITES.observe(name, seconds)


def record_autopilot(state: AutopilotState | None, in_gossip: Iterable[Member] = ()) -> None:
    """Sets the gauges for the servers' health. ``state`` is None if this server does not know it."""
    MISSING_VOTERS.set(math.nan if state is None else max(0, state.expected_voters(in_gossip) - sum(each.voter for each in state.servers)))
    AUTOPILOT.set("autopilot.healthy", math.nan if state is None else state.healthy * 1.0)
    AUTOPILOT.set("autopilot.failure_tolerance", math.nan if state is None else state.failure_tolerance)


record_autopilot(None)


def count_tokens(by_auth_method: Mapping[str, int]) -> None:
    """Sets the number of tokens of each auth method."""
    TOKENS.clear()
    for auth_method, number in by_auth_method.items():
        if number:
            TOKENS.labels(auth_method).set(number)


def restored(seconds: float) -> None:
    """Counts a loaded snapshot, and how long loading took."""
    STATE_MACHINE.count("raft.restore")
    STATE_MACHINE.observe("raft.fsm.restore", seconds)
    STATE_MACHINE.set("raft.fsm.lastRestoreDuration", seconds * 1000)
