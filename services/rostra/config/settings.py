"""The typed settings of an agent. ``load`` returns them, and ``rostra.agent.compose`` builds the roles from them.

Only ``load`` creates settings, so the defaults, their reasons and the description of each setting are all in the table in ``keys``. A
*replica* is a process that runs only dns or the gateway, and belongs to no node. *Admission* is how a node gets its certificate from a
secure cluster. "Authority" in a name means CA. Durations are in seconds; their names end with ``_s``. Settings that this version does not
support have their default here.
"""

from typing import Any

import msgspec

from rostra.common.admission.cluster_file import ClusterFile, FirstTokens
from rostra.common.dns_config import DnsConfig
from rostra.common.model.first_index import NO_BACKUP, BackupPoint
from rostra.common.watches.plans import Plan


class Group(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A group of settings."""


class Identity(Group, frozen=True):
    """Identity of the node. The process with the gossip role decides it. In other processes, an empty name, ID or datacenter is obtained
    from gossip."""

    node_name: str
    node_id: str
    """Empty if the process with gossip creates the ID or has stored it."""
    node_meta: dict[str, str]
    region: str
    zone: str
    datacenter: str
    primary_datacenter: str
    """The datacenter in which ACL records are written, or empty for this one."""


class Addresses(Group, frozen=True):
    """Addresses of the listeners: IP addresses; ``dns``, ``http``, ``https`` and ``grpc`` may also have ``unix://PATH``. ``advertise`` is
    empty only if gossip runs in another process."""

    bind: str
    binds_like_node: bool
    """Whether this process has neither gossip nor an address of its own, so that ``bind`` is only a default."""
    is_kept_on_loopback: bool
    """Whether ``bind`` is a loopback address because this is a lone server (``rostra.config.lone_server``)."""
    serves_network: bool
    """Whether a port for applications in this process listens on a network address."""
    advertise: str
    advertise_wan: str
    tagged: dict[str, str]
    """The addresses that were given for one IP version, by their tags: ``lan_ipv4``, ``wan_ipv6``, ..."""
    additional: dict[str, str]
    """The setting ``tagged_addresses``: further addresses for the catalog, on which nothing listens."""
    serf_lan: str
    serf_wan: str
    client: tuple[str, ...]
    dns: tuple[str, ...]
    http: tuple[str, ...]
    https: tuple[str, ...]
    grpc: tuple[str, ...]
    translate_wan: bool
    socket_user: str
    socket_group: str
    socket_mode: str


class Ports(Group, frozen=True):
    """Ports of the listeners. -1 disables a listener, which not every listener allows."""

    dns: int
    dns_tls: int
    http: int
    https: int
    grpc: int
    grpc_tls: int
    serf_lan: int
    serf_wan: int
    server: int
    admission: int
    unasked: tuple[str, ...]
    """The names among ``dns``, ``http`` and ``grpc`` whose port is the default, not a configured one. If such a port is taken, it opens
    once it is free."""


class PublicGrpc(Group, frozen=True):
    """The public gRPC port, and the restrictions that it inherits from the HTTP API. ``Addresses``, ``Ports`` and ``Tls`` have the
    rest."""

    keepalive_interval_s: float
    keepalive_timeout_s: float
    refuses_ipv4: bool
    """Whether the port must refuse IPv4 calls from other machines. This is needed because gRPC listens on both IP versions at the address
    ``::``."""
    note: str
    """A message for the operator about what differs from the defaults, or empty if nothing does."""


class Join(Group, frozen=True):
    """How this node joins and leaves the cluster."""

    retry_join: tuple[str, ...]
    retry_interval_s: float
    retry_max: int
    """The most join attempts; 0 means no limit."""
    retry_join_wan: tuple[str, ...]
    retry_interval_wan_s: float
    retry_max_wan: int
    start_join: tuple[str, ...]
    start_join_wan: tuple[str, ...]
    rejoin_after_leave: bool
    leave_on_terminate: bool
    skip_leave_on_interrupt: bool
    reconnect_timeout_s: float
    reconnect_timeout_wan_s: float
    advertise_reconnect_timeout_s: float
    """The reconnect timeout that this node announces to other members. With 0, they use their own value."""


class Server(Group, frozen=True):
    """The server, its log, and Raft's timing."""

    enabled: bool
    bootstrap: bool
    bootstrap_expect: int
    voters_expected: int
    """How many servers the first election waits for. With 1, this server elects itself; with 0, it joins an existing cluster."""
    stays_alone: bool
    """Whether gossip refuses other servers, because it cannot authenticate them (``rostra.config.lone_server``)."""
    data_dir: str
    """Empty if nothing is stored."""
    raft_multiplier: int
    heartbeat_timeout_s: float
    election_timeout_s: float
    leave_drain_time_s: float
    rpc_hold_timeout_s: float
    session_ttl_min_s: float
    session_ttl_multiplier: int
    raft_snapshot_threshold: int
    raft_snapshot_interval_s: float
    raft_trailing_logs: int
    raft_first_index: int


class Etcd(Group, frozen=True):
    """The consensus engine, and the etcd cluster that stores the log if the engine is etcd. ``endpoints`` are HOST:PORT."""

    engine: str
    """raft or etcd. With raft, the other settings have no effect."""
    endpoints: tuple[str, ...]
    prefix: str
    """The key prefix, which ends with a slash. Empty means /rostra/DATACENTER/."""
    ca_file: str
    cert_file: str
    key_file: str
    user: str
    password_file: str
    compact: bool
    first_index: int
    """The first index of a new log. With 0, a server that has a Raft log must not start another one."""

    @property
    def is_on(self) -> bool:
        return self.engine == "etcd"


class Autopilot(Group, frozen=True):
    """When servers are added and removed."""

    cleanup_dead_servers: bool
    last_contact_threshold_s: float
    max_trailing_logs: int
    min_quorum: int
    server_stabilization_time_s: float


class GossipTiming(Group, frozen=True):
    """Timing of one gossip pool."""

    gossip_interval_s: float
    gossip_nodes: int
    probe_interval_s: float
    probe_timeout_s: float
    retransmit_mult: int
    suspicion_mult: int


class Gossip(Group, frozen=True):
    """Settings of both gossip pools."""

    lan: GossipTiming
    wan: GossipTiming
    encrypt: str
    encrypt_verify_incoming: bool
    encrypt_verify_outgoing: bool
    disable_keyring_file: bool
    lan_allowed_cidrs: tuple[str, ...]
    wan_allowed_cidrs: tuple[str, ...]


class Discovery(Group, frozen=True):
    """This node's services and checks: dictionaries in Consul's snake_case, durations as text, a service's checks in ``checks``."""

    services: tuple[dict[str, Any], ...]
    checks: tuple[dict[str, Any], ...]
    enable_script_checks: bool
    enable_local_script_checks: bool
    check_update_interval_s: float
    check_output_max_size: int
    discard_check_output: bool


class Containers(Group, frozen=True):
    """Which containers of this machine are registered, and how. With ``all``, containers without labels are registered too if they publish
    a port. ``meta_variables`` names the container environment variables that become metadata."""

    enabled: bool
    all: bool
    network: str
    meta_variables: tuple[str, ...]
    token: str

    def __repr__(self) -> str:
        return f"Containers(enabled={self.enabled}, all={self.all}, network={self.network!r})"


class Kubernetes(Group, frozen=True):
    """Pods in the catalog. An empty ``node`` means this node's name; an empty ``kubeconfig`` means the pod's service account."""

    enabled: bool
    node: str
    token: str
    kubeconfig: str
    stateful_set: str

    def __repr__(self) -> str:
        return f"Kubernetes(enabled={self.enabled})"


class ExternalChecks(Group, frozen=True):
    """Checks of nodes without an agent. ``allow`` lists the networks that they may connect to. This agent checks only the nodes whose
    metadata ``external-group`` equals ``group``."""

    enabled: bool
    allow: tuple[str, ...]
    group: str
    token: str

    def __repr__(self) -> str:
        return f"ExternalChecks(enabled={self.enabled})"


class Agentless(Group, frozen=True):
    """Registration of applications without an agent, through gateway replicas. ``client_address`` says where a replica finds a client's
    address: ``peer``, or a header name. Servers use the limits."""

    client_address: str
    max_instances: int
    max_nodes: int


class Queries(Group, frozen=True):
    """How long blocking queries wait."""

    default_query_time_s: float
    max_query_time_s: float
    discovery_max_stale_s: float


class Limits(Group, frozen=True):
    """Limits for one client, and rates for all together. A *link* is a connection through which one cluster reads another."""

    http_max_conns_per_client: int
    http_max_watch_conns_per_client: int
    https_handshake_timeout_s: float
    rpc_handshake_timeout_s: float
    disable_kv_key_validation: bool
    kv_max_value_size: int
    txn_max_req_len: int
    max_view_bytes: int
    max_incoming_links: int
    max_outgoing_links: int
    max_link_calls: int
    rpc_rate: float
    rpc_max_burst: int
    request_mode: str
    read_rate: float
    write_rate: float


class Http(Group, frozen=True):
    """The HTTP listener."""

    block_endpoints: tuple[str, ...]
    response_headers: dict[str, str]
    allow_write_http_from: tuple[str, ...]
    web_origins: tuple[str, ...]
    unknown_check_is_404: bool
    max_header_bytes: int
    max_body_bytes: int
    header_timeout_s: float
    body_timeout_s: float
    idle_timeout_s: float
    write_timeout_s: float
    write_buffer_bytes: int
    max_blocked_queries: int
    max_answer_bytes: int
    """The size of the cache of responses to repeated requests."""

    @property
    def blocked_paths(self) -> tuple[str, ...]:
        """The paths in ``block_endpoints``, plus the history endpoints of the KV paths among them."""
        keys = (each.removeprefix("/v1/kv/") for each in self.block_endpoints if each.startswith("/v1/kv/"))
        return (*self.block_endpoints, *(f"/v1/kv-history/{key}" for key in keys))


class Console(Group, frozen=True):
    """The web console. ``content_path`` starts and ends with a slash."""

    enabled: bool
    content_path: str
    read_only: bool
    dashboards: dict[str, str]


class Logs(Group, frozen=True):
    """The log. ``level`` is trace, debug, info, warn or error."""

    level: str
    json: bool
    file: str
    rotate_bytes: int
    rotate_duration_s: float
    rotate_max_files: int
    syslog: bool
    syslog_facility: str
    syslog_socket: str
    pid_file: str


class Audit(Group, frozen=True):
    """The audit log. ``mode`` has the permissions of its files. A limit of 0 means no limit."""

    enabled: bool
    path: str
    rotate_bytes: int
    rotate_duration_s: float
    rotate_max_files: int
    mode: int


class Backups(Group, frozen=True):
    """Scheduled backups. An empty ``to`` disables them. ``seal_to`` is the public key that encrypts them."""

    to: str
    interval_s: float
    keep: int
    keep_daily: int
    seal_to: str


class Telemetry(Group, frozen=True):
    """Metrics. An empty address disables that output."""

    metrics_addr: str
    statsd_address: str
    dogstatsd_addr: str
    dogstatsd_tags: tuple[str, ...]
    metrics_prefix: str
    prefix_filter: tuple[str, ...]
    filter_default: bool
    disable_hostname: bool


class TlsSettings(Group, frozen=True):
    """TLS of one listener. Without a certificate it has no TLS. Paths of files are as configured."""

    ca_file: str
    ca_path: str
    cert_file: str
    key_file: str
    tls_min_version: str
    verify_incoming: bool
    tls_cipher_suites: str = ""
    """The list as configured (see ``rostra.config.cipher_suites``), or empty for the TLS library's defaults."""
    verify_server_hostname: bool = False
    """Only for connections between agents: see ``rostra.agent.tls.connector``."""
    renews_itself: bool = False
    """Whether the agent writes the certificate itself (docs/design/admission.md)."""
    client_authorities: str = ""
    """An additional CA file, which a server with ``auto_encrypt`` writes itself."""

    @property
    def is_on(self) -> bool:
        return bool(self.cert_file)

    @property
    def has_authority(self) -> bool:
        return bool(self.ca_file or self.ca_path)


class Tls(Group, frozen=True):
    """The TLS settings of all listeners. ``https`` also applies to DNS over TLS. ``internal_rpc`` applies to the server port, role
    listeners on TCP, and connections to them."""

    https: TlsSettings
    grpc: TlsSettings
    internal_rpc: TlsSettings
    """In a process without these listeners, it may have CAs and no certificate."""
    for_checks: bool = False
    """Whether TLS health checks present the agent's certificate and trust its CAs."""
    server_name: str = ""

    @property
    def is_on(self) -> bool:
        """Whether any listener has a certificate, or connections to other agents use TLS."""
        return self.https.is_on or self.grpc.is_on or self.internal_rpc.has_authority


class Admission(Group, frozen=True):
    """How this node is admitted to a secure cluster, and gets its certificate, gossip key and token (docs/design/admission.md)."""

    init: bool
    init_from: str
    """The backup from which to start the cluster, or empty."""
    invite: str
    """The invitation, from ``invite`` or from the content of ``invite_file``."""
    backup_key_file: str
    certificate_lifetime_s: float
    certificate_names: tuple[str, ...]
    credential_lifetime_s: float
    dns_san: tuple[str, ...]
    ip_san: tuple[str, ...]
    issues: bool = False
    """Whether this server issues certificates."""
    is_on: bool = False
    """Whether the node has its identity from ``-init`` or ``-invite``, or will get it at the start."""
    cluster_file: ClusterFile | None = None
    """The ``cluster.json`` (the file with the cluster's secrets) that ``-init-from`` names, until the node is admitted. None for a
    backup."""
    first_tokens: FirstTokens | None = None
    """The cluster's initial tokens. None unless the node is admitted."""
    backup: BackupPoint = NO_BACKUP
    """The index and time of the backup from which this server has started the cluster."""
    unknown_authority: bytes = b""
    """The fingerprint in the invitation or ``cluster.json`` of an admitted node, if the node does not know that CA."""
    node_key: bytes = b""
    """The private key of ``node_key_file``, in PEM. All processes of a server that runs on several hosts share it."""
    is_apart: bool = False
    """Whether this process has ``node_key``, and keeps its own admission files because gossip uses another directory."""
    known_ports: tuple[str, ...] = ()
    """With ``node_key``, the admission ports that the invitation or ``cluster.json`` names."""

    def __repr__(self) -> str:
        return f"Admission(is_on={self.is_on})"


class AclTokens(Group, frozen=True):
    """The secrets of the agent's tokens; an empty one is not set. The ``repr`` never shows them."""

    initial_management: str = ""
    default: str = ""
    agent: str = ""
    agent_recovery: str = ""
    dns: str = ""
    config_file_service_registration: str = ""
    replication: str = ""

    def __repr__(self) -> str:
        return f"AclTokens({', '.join(name for name in self.__struct_fields__ if getattr(self, name))})"


class Acl(Group, frozen=True):
    """Access control. ``default_policy`` is allow or deny; ``down_policy`` is extend-cache, async-cache, deny or allow."""

    enabled: bool
    default_policy: str
    down_policy: str
    key_list_policy: bool
    """Whether listing keys needs the permission ``list``."""
    report_only: bool
    """Whether ACLs run in report mode: nothing is refused, and what would be refused is logged."""
    token_persistence: bool
    tokens: AclTokens
    token_replication: bool = False
    """Whether a secondary datacenter has copies of the primary one's tokens."""
    has_default_policy: bool = False
    """Whether no source has chosen ``default_policy``."""
    require_https_for_jwks: bool = True
    """Whether the keys of auth methods must not be fetched by plain HTTP from other machines."""


class Roles(Group, frozen=True):
    """The roles of this process, and the addresses of roles in other processes. An address is empty if the role runs here or is not
    needed."""

    run: tuple[str, ...]
    gossip: tuple[str, ...]
    consensus: tuple[str, ...]
    catalog: tuple[str, ...]
    local: tuple[str, ...]
    catalog_by_gossip: bool
    """Whether the catalogs are those of the servers in the gossip member list. ``catalog`` is then empty."""
    grpc_addr: str
    """The TCP address of the listener for other roles. If empty, there is only the socket in the data directory, if any."""
    full_gateway: bool
    """Whether the gateway's process also runs the local role."""
    observer: bool
    """Whether this catalog only follows the log: it takes no snapshots, and never does the leader's work."""
    servers: tuple[str, ...]
    """The servers of a replica: addresses or names, each with or without the server port."""
    may_lack_local: bool
    """Whether the role local neither runs in this process nor has a configured address."""
    spans_hosts: bool
    """Whether the node's roles share this configuration, and each has its own host and data directory."""
    dev_dir: str
    """With ``rostra ROLE -dev``, the temporary directory that replaces the data directory. Otherwise empty."""
    dev_addr: str
    """With ``rostra ROLE -dev``, the default gRPC address of this process. Otherwise empty."""

    @property
    def is_replica(self) -> bool:
        """Whether this process is a replica: it belongs to no node, and reads the gossip of a server."""
        return bool(self.servers)


class Settings(Group, frozen=True):
    """All settings of one process."""

    dev: bool
    auto_reload: bool
    roles: Roles
    identity: Identity
    addresses: Addresses
    ports: Ports
    public_grpc: PublicGrpc
    join: Join
    server: Server
    etcd: Etcd
    autopilot: Autopilot
    gossip: Gossip
    discovery: Discovery
    containers: Containers
    watches: tuple[Plan, ...]
    dns: DnsConfig
    kubernetes: Kubernetes
    external_checks: ExternalChecks
    agentless: Agentless
    queries: Queries
    limits: Limits
    http: Http
    console: Console
    logs: Logs
    audit: Audit
    backups: Backups
    telemetry: Telemetry
    tls: Tls
    acl: Acl
    admission: Admission

    @property
    def keeps_certificates(self) -> bool:
        """Whether the node gets certificates from the cluster, or issues them."""
        return self.admission.issues or self.tls.internal_rpc.renews_itself

    @property
    def writes_admission_files(self) -> bool:
        """Whether this process writes the node's admission files. Otherwise it reads those that the process with gossip writes."""
        return "gossip" in self.roles.run or self.admission.is_apart or self.roles.is_replica

    @property
    def is_joining_dev(self) -> bool:
        """Whether this is a dev agent with join addresses."""
        return self.dev and bool(self.join.start_join or self.join.retry_join)

    @property
    def first_index(self) -> int:
        """The configured first index of the engine in use, or 0 if there is none."""
        return self.etcd.first_index if self.etcd.is_on else self.server.raft_first_index
