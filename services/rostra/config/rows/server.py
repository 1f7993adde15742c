"""The settings for joining and leaving, servers and their Raft log, and gossip, as rows of the settings table.

The positional arguments of a ``Key`` are its support, path, type, default and help text. ``field`` is its path in ``Settings``, ``zero``
the value that 0 and negative values stand for, ``dev`` the default with ``-dev``, and ``why`` the reason for a default that differs from
Consul's. ``HARMLESS`` marks a Consul setting that is accepted but has no effect, and ``REFUSED`` one that prevents the start.
"""

from rostra.common.rpc.hold_time import HOLD_S
from rostra.config.key import Key, Kind, Support

WORKS, HARMLESS, REFUSED = Support.WORKS, Support.HARMLESS, Support.REFUSED
STRING, BOOL, INT, DURATION, HOSTS = Kind.STRING, Kind.BOOL, Kind.INT, Kind.DURATION, Kind.HOSTS

EIGHT_HOURS = 8 * 3600.0
ENTERPRISE = "a Consul Enterprise feature"
ONE_POOL = f"{ENTERPRISE}; without it, all members see each other: remove it, or use a separate datacenter for each segment or partition"

JOIN = (
    Key(WORKS, "retry_join", HOSTS, (),
        "Member to join, as [NAME/]HOST[:PORT], retried until it responds; repeatable. exec=COMMAND, provider=aws ... and provider=k8s ... "
        "discover addresses (cloud auto-join).", flags=("retry-join",), field="join.retry_join"),
    Key(WORKS, "retry_interval", DURATION, 30.0, "Interval between join attempts.", flags=("retry-interval",),
        field="join.retry_interval_s"),
    Key(WORKS, "retry_max", INT, 0, "Maximum join attempts before the agent gives up; 0 for no limit.", flags=("retry-max",),
        field="join.retry_max", zero=0),
    Key(WORKS, "retry_join_wan", HOSTS, (), "Like retry_join, for members of the WAN pool.",
        flags=("retry-join-wan",), field="join.retry_join_wan"),
    Key(WORKS, "retry_interval_wan", DURATION, 30.0, "Interval between WAN join attempts.", flags=("retry-interval-wan",),
        field="join.retry_interval_wan_s"),
    Key(WORKS, "retry_max_wan", INT, 0, "Maximum WAN join attempts before the agent gives up; 0 for no limit.",
        flags=("retry-max-wan",), field="join.retry_max_wan", zero=0),
    Key(WORKS, "start_join", HOSTS, (), "Address of a member to join; startup fails if none responds. Repeatable.", flags=("join",),
        field="join.start_join", deprecated="-retry-join"),
    Key(WORKS, "start_join_wan", HOSTS, (), "Address of a WAN member to join; startup fails if none responds. Repeatable.",
        flags=("join-wan",), field="join.start_join_wan", deprecated="-retry-join-wan"),
    Key(WORKS, "rejoin_after_leave", BOOL, False,
        "Rejoin the cluster at startup through previously known members, even if this node left it.", flags=("rejoin",),
        field="join.rejoin_after_leave"),
    Key(WORKS, "leave_on_terminate", BOOL, None,
        "Leave the cluster on SIGTERM. By default, a client leaves and a server stops without leaving.", field="join.leave_on_terminate"),
    Key(WORKS, "skip_leave_on_interrupt", BOOL, False, "On SIGINT, stop without leaving the cluster.", field="join.skip_leave_on_interrupt",
        why="a node that is stopped with Ctrl-C should leave the cluster, even if it is a server"),
    Key(WORKS, "reconnect_timeout", DURATION, 72 * 3600.0, "Time after which a failed member is reaped; at least 8h.",
        field="join.reconnect_timeout_s", minimum=EIGHT_HOURS),
    Key(WORKS, "reconnect_timeout_wan", DURATION, 72 * 3600.0, "Time after which a failed WAN member is reaped; at least 8h.",
        field="join.reconnect_timeout_wan_s", minimum=EIGHT_HOURS),
    Key(WORKS, "advertise_reconnect_timeout", DURATION, 0.0, "Time after which other members reap this node if it fails.",
        field="join.advertise_reconnect_timeout_s"),
)  # fmt: skip

SERVER = (
    Key(WORKS, "server", BOOL, False, "Run as a server, which stores the Raft log and the catalog.", flags=("server",),
        field="server.enabled", dev=True),
    Key(WORKS, "bootstrap", BOOL, False, "Allow this server to elect itself leader. Use it for a cluster's first or only server.",
        flags=("bootstrap",), field="server.bootstrap"),
    Key(WORKS, "bootstrap_expect", INT, 0, "Number of servers to wait for before the first election. Set it on at least one server.",
        flags=("bootstrap-expect",), field="server.bootstrap_expect", minimum=0),
    Key(WORKS, "data_dir", STRING, "", "Data directory for all persistent state, and for the sockets between roles.", flags=("data-dir",),
        field="server.data_dir"),
    Key(WORKS, "performance.raft_multiplier", INT, 5, "Multiplier for Raft timeouts, 1 to 10; 0 means 5.",
        field="server.raft_multiplier", dev=1, zero=5, maximum=10),
    Key(WORKS, "performance.leave_drain_time", DURATION, 5.0,
        "How long a leaving server, or a replica after SIGTERM, continues to serve requests.", field="server.leave_drain_time_s"),
    Key(WORKS, "performance.rpc_hold_timeout", DURATION, HOLD_S,
        "How long a request waits for a leader. [Reads](reads.md#outages) wait for at most 7 s.",
        field="server.rpc_hold_timeout_s", zero=HOLD_S),
    Key(WORKS, "performance.grpc_keepalive_interval", DURATION, 30.0, "Keepalive ping interval for idle clients of the public gRPC port.",
        field="public_grpc.keepalive_interval_s", minimum=1.0, zero=30.0),
    Key(WORKS, "performance.grpc_keepalive_timeout", DURATION, 60.0,
        "How long to wait for a keepalive response before closing the connection.", field="public_grpc.keepalive_timeout_s", minimum=1.0,
        zero=60.0, why="a client that pauses briefly keeps its streams"),
    *(Key(HARMLESS, f"{table}enable_xds_load_balancing", BOOL, False, "Spread xDS streams over the servers.",
          note="each agent serves the xDS streams that reach it") for table in ("", "performance.")),
    Key(WORKS, "session_ttl_min", DURATION, 10.0, "Minimum session TTL.", field="server.session_ttl_min_s", minimum=0.001),
    Key(WORKS, "session_ttl_multiplier", INT, 2,
        "A session expires if it is not renewed within its TTL multiplied by this value; 1 means exactly its TTL.",
        field="server.session_ttl_multiplier", minimum=1, maximum=10),
    Key(HARMLESS, "raft_protocol", INT, 3, "Raft protocol version.", flags=("raft-protocol",),
        note="rostra has only one Raft protocol version"),
    Key(WORKS, "raft_snapshot_threshold", INT, 16384, "Raft log entries between snapshots; fewer if they are large.",
        field="server.raft_snapshot_threshold", zero=16384),
    Key(WORKS, "raft_snapshot_interval", DURATION, 30.0, "Interval for checking whether a snapshot is due.",
        field="server.raft_snapshot_interval_s", zero=30.0),
    Key(WORKS, "raft_trailing_logs", INT, 10240, "Raft log entries kept after a snapshot; fewer if they are large.",
        field="server.raft_trailing_logs", minimum=0),
    Key(HARMLESS, "raft_prevote_disabled", BOOL, False, "Disable pre-vote in elections.", note="pre-vote is always enabled"),
    Key(HARMLESS, "raft_logstore", Kind.TABLE, None, "Raft log store configuration.", note="the Raft log is stored in LMDB"),
    Key(HARMLESS, "raft_boltdb", Kind.TABLE, None, "BoltDB configuration for Consul's Raft log store.",
        note="the Raft log is stored in LMDB"),
    Key(HARMLESS, "server_rejoin_age_max", DURATION, 168 * 3600.0, "Maximum downtime after which a server may rejoin.",
        note="a server can rejoin after any downtime", obsolete=True),
    Key(WORKS, "autopilot.cleanup_dead_servers", BOOL, True, "Remove dead servers automatically.", field="autopilot.cleanup_dead_servers"),
    Key(WORKS, "autopilot.last_contact_threshold", DURATION, 0.2, "Time without contact after which a server is considered unhealthy.",
        field="autopilot.last_contact_threshold_s"),
    Key(WORKS, "autopilot.max_trailing_logs", INT, 250, "Maximum number of Raft log entries by which a healthy server may lag.",
        field="autopilot.max_trailing_logs", minimum=0),
    Key(WORKS, "autopilot.min_quorum", INT, 0, "Minimum number of servers that must remain when dead servers are removed.",
        field="autopilot.min_quorum", minimum=0),
    Key(WORKS, "autopilot.server_stabilization_time", DURATION, 10.0, "Time that a new server must be healthy before it becomes a voter.",
        field="autopilot.server_stabilization_time_s"),
    Key(HARMLESS, "autopilot.redundancy_zone_tag", STRING, "", "Node metadata key that specifies a server's redundancy zone.",
        note=ENTERPRISE),
    Key(HARMLESS, "autopilot.disable_upgrade_migration", BOOL, False, "Disable upgrade migration.", note=ENTERPRISE),
    Key(HARMLESS, "autopilot.upgrade_version_tag", STRING, "", "Node metadata key that specifies a server's version.", note=ENTERPRISE),
    Key(HARMLESS, "non_voting_server", BOOL, False, "Run as a non-voting server.", flags=("non-voting-server",), note=ENTERPRISE),
    Key(HARMLESS, "read_replica", BOOL, False, "Run as a non-voting server.", flags=("read-replica",), note=ENTERPRISE),
    Key(HARMLESS, "protocol", INT, 2, "Version of Consul's protocol.", flags=("protocol",), note="the agents negotiate versions"),
    Key(REFUSED, "segment", STRING, "", "Network segment to join.", flags=("segment",), note=ONE_POOL),
    Key(REFUSED, "segments", Kind.LIST, (), "Network segments.", note=ONE_POOL),
    Key(REFUSED, "partition", STRING, "default", "Admin partition.", flags=("partition",), note=ONE_POOL),
    Key(HARMLESS, "license_path", STRING, "", "Licence file.", note=ENTERPRISE),
    Key(HARMLESS, "global_registry", Kind.TABLE, None, "Global service registry configuration.", note=ENTERPRISE),
    Key(HARMLESS, "reporting", Kind.TABLE, None, "Licence usage reporting.", note=ENTERPRISE),
    Key(HARMLESS, "cloud", Kind.TABLE, None, "Link to HashiCorp's hosted service.", note=ENTERPRISE),
    Key(HARMLESS, "experiments", Kind.LIST, (), "Experimental features of Consul.", note="they are specific to Consul"),
)  # fmt: skip


def _timing(pool: str, *, interval: float, nodes: int, probe: float, timeout: float, suspicion: int) -> tuple[Key, ...]:
    """Returns the rows for the timing of one pool, as defined by SWIM and Lifeguard. With ``-dev``, failures are detected much faster."""
    group, field = f"gossip_{pool}", f"gossip.{pool}"
    return (
        Key(WORKS, f"{group}.gossip_interval", DURATION, interval, "Gossip interval.", field=f"{field}.gossip_interval_s",
            dev=0.1, minimum=0.001),
        Key(WORKS, f"{group}.gossip_nodes", INT, nodes, "Number of members contacted in each gossip round.", field=f"{field}.gossip_nodes",
            minimum=0),
        Key(WORKS, f"{group}.probe_interval", DURATION, probe, "Interval between failure detection probes.",
            field=f"{field}.probe_interval_s", dev=0.1, minimum=0.001),
        Key(WORKS, f"{group}.probe_timeout", DURATION, timeout, "Time to wait for an ack before sending indirect probes.",
            field=f"{field}.probe_timeout_s", dev=0.1, minimum=0.001),
        Key(WORKS, f"{group}.retransmit_mult", INT, 4,
            "Multiplier for gossip retransmissions: each message is sent retransmit_mult * log(members) times.",
            field=f"{field}.retransmit_mult", minimum=0),
        Key(WORKS, f"{group}.suspicion_mult", INT, suspicion,
            "Multiplier for the suspicion timeout: "
            "a suspect member has suspicion_mult * log(members) probe intervals to refute the suspicion.", field=f"{field}.suspicion_mult",
            dev=3, minimum=1),
    )  # fmt: skip


GOSSIP = (
    Key(WORKS, "encrypt", Kind.GOSSIP_KEY, "", "Gossip encryption key, base64; a keyring in the data directory takes precedence.",
        flags=("encrypt",), field="gossip.encrypt", secret=True),
    Key(WORKS, "encrypt_verify_incoming", BOOL, True, "Accept only encrypted gossip.", field="gossip.encrypt_verify_incoming"),
    Key(WORKS, "encrypt_verify_outgoing", BOOL, True, "Send only encrypted gossip.", field="gossip.encrypt_verify_outgoing"),
    Key(WORKS, "disable_keyring_file", BOOL, False, "Do not store the keyring in the data directory.", flags=("disable-keyring-file",),
        field="gossip.disable_keyring_file"),
    Key(WORKS, "serf_lan_allowed_cidrs", Kind.NETWORKS, (), "Networks from which LAN gossip members are accepted; repeatable.",
        flags=("serf-lan-allowed-cidrs",), field="gossip.lan_allowed_cidrs"),
    Key(WORKS, "serf_wan_allowed_cidrs", Kind.NETWORKS, (), "Networks from which WAN gossip members are accepted; repeatable.",
        flags=("serf-wan-allowed-cidrs",), field="gossip.wan_allowed_cidrs"),
    *_timing("lan", interval=0.2, nodes=3, probe=1.0, timeout=0.5, suspicion=4),
    *_timing("wan", interval=0.5, nodes=3, probe=5.0, timeout=3.0, suspicion=6),
)  # fmt: skip
