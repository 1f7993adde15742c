"""The settings that only rostra has (roles, admission to a secure cluster, the etcd backend), and the flags that select configuration
sources.

Each is a row of the settings table. The positional arguments of a ``Key`` are its support, path, type, default and help text. ``field`` is
its path in ``Settings``, and ``why`` the reason for the default. The path is empty for a flag that is not a setting.
"""

from rostra.config.key import Key, Kind, Support

WORKS = Support.WORKS
TARGETS, STRING = Kind.TARGETS, Kind.STRING

ROLES = (
    Key(WORKS, "roles", Kind.ROLES, (),
        "Roles that this process runs: gossip, consensus, catalog, dns, gateway, local. A server runs all of them by default.",
        flags=("roles",), field="roles.run"),
    Key(WORKS, "servers", Kind.HOSTS, (),
        "Run dns or the gateway as a replica, without gossip. Specify the hosts that run consensus, or one DNS name for all of them: "
        "host[:port][,...]. The default port is ports.server.", flags=("servers",), field="roles.servers"),
    Key(WORKS, "upstreams.gossip", TARGETS, (), "Address of the gossip service: host[:port] or unix:PATH. The default port is 8511.",
        flags=("gossip",), field="roles.gossip"),
    Key(WORKS, "upstreams.consensus", TARGETS, (), "Address of the consensus service. The default port is 8512.", flags=("consensus",),
        field="roles.consensus"),
    Key(WORKS, "upstreams.catalog", TARGETS, (), "Addresses of catalog services. The default port is 8513.", flags=("catalog",),
        field="roles.catalog"),
    Key(WORKS, "upstreams.local", TARGETS, (), "Address of the local role, if it runs in another process.", flags=("local",),
        field="roles.local"),
    Key(WORKS, "grpc_addr", Kind.LISTEN, "",
        "TCP listen address for the node's other services; tls.internal_rpc configures its TLS. "
        "Without a port, gossip uses 8511, consensus 8512, catalog 8513 and dns 8514.", flags=("grpc-addr",), field="roles.grpc_addr",
        why="clients of this port have full control of the node, so it is disabled by default"),
    Key(WORKS, "full_gateway", Kind.BOOL, False,
        "Make rostra gateway also run the local role (service registration and health checks) and serve the web console by default, as "
        "with -dev.", flags=("full-gateway",), field="roles.full_gateway"),
    Key(WORKS, "observer", Kind.BOOL, False,
        "Run this catalog as an observer, which only follows the Raft log: it takes no snapshots and never performs leader tasks.",
        flags=("observer",), field="roles.observer"),
)  # fmt: skip

ADMISSION = (
    Key(WORKS, "init", Kind.BOOL, False,
        "Bootstrap a cluster with TLS, encrypted gossip and access control, and write admin.env to the data directory. Ignored on later "
        "starts.", flags=("init",), field="admission.init"),
    Key(WORKS, "init_from", STRING, "",
        "Path to the cluster.json from rostra init, or to a backup. With cluster.json, this server joins that cluster, or bootstraps it "
        "with the other servers (bootstrap_expect). With a backup, it bootstraps a cluster alone. Ignored on later starts.",
        flags=("init-from",), field="admission.init_from"),
    Key(WORKS, "invite", STRING, "", "Join a cluster with this invitation from rostra invite. Ignored on later starts.",
        flags=("invite",), field="admission.invite", secret=True),
    Key(WORKS, "backup_key_file", STRING, "", "Key file for decrypting the backup in init_from.", flags=("backup-key-file",),
        field="admission.backup_key_file"),
    Key(WORKS, "invite_file", STRING, "", "File that contains the invitation from rostra invite.", flags=("invite-file",)),
    Key(WORKS, "node_key_file", STRING, "", "File with the output of rostra node key, for a secure server whose roles run on several "
        "hosts. Give all of its processes the same file.", flags=("node-key-file",)),
    Key(WORKS, "certificate_lifetime", Kind.DURATION, 72 * 3600.0,
        "Lifetime of the certificates that this server issues. Each is renewed automatically after half of its lifetime.",
        field="admission.certificate_lifetime_s", minimum=10.0, maximum=3650 * 86400.0),
    Key(WORKS, "certificate_names", Kind.STRINGS, (),
        "Additional DNS names for this server's certificate in a secure cluster, such as a load balancer's name.",
        field="admission.certificate_names"),
    Key(WORKS, "credential_lifetime", Kind.DURATION, 30 * 86400.0,
        "The leader removes an admitted client that has not renewed its certificate for this long. "
        "Must be at least twice certificate_lifetime; the default is raised to that if necessary.", field="admission.credential_lifetime_s",
        minimum=20.0, maximum=36500 * 86400.0),
)  # fmt: skip

ENGINE = (
    Key(WORKS, "consensus_engine", STRING, "raft",
        "Storage backend for the replicated log: the servers' data directories (raft), or an etcd cluster (etcd).",
        flags=("consensus-engine",), field="etcd.engine", choices=("raft", "etcd")),
    Key(WORKS, "raft_first_index", Kind.INT, 0,
        "First Raft log index of a new cluster; a recovery may choose a higher one. Only for a server that bootstraps a cluster alone. "
        "If set to 1 on all servers, a recovery does not raise indexes, so fencing tokens can decrease.", field="server.raft_first_index",
        minimum=0),
    Key(WORKS, "etcd.endpoints", Kind.HOSTS, (), "Address or URL of an etcd member; repeatable. The default port is 2379.",
        flags=("etcd-endpoint",), field="etcd.endpoints"),
    Key(WORKS, "etcd.prefix", STRING, "", "Key prefix in etcd. Default: /rostra/DATACENTER/.", flags=("etcd-prefix",),
        field="etcd.prefix"),
    Key(WORKS, "etcd.ca_file", STRING, "", "CA certificates for verifying etcd's certificate, PEM. Enables TLS.",
        field="etcd.ca_file"),
    Key(WORKS, "etcd.cert_file", STRING, "", "Client certificate for etcd, PEM.", field="etcd.cert_file"),
    Key(WORKS, "etcd.key_file", STRING, "", "Private key for etcd.cert_file, PEM.", field="etcd.key_file"),
    Key(WORKS, "etcd.user", STRING, "", "User name for etcd authentication.", field="etcd.user"),
    Key(WORKS, "etcd.password_file", STRING, "", "File that contains the password of etcd.user.", field="etcd.password_file"),
    Key(WORKS, "etcd.compact", Kind.BOOL, False,
        "Allow rostra to compact the etcd cluster. This discards revision history for all of its users.", field="etcd.compact"),
    Key(WORKS, "etcd.first_index", Kind.INT, 0,
        "Like raft_first_index, for a new log in etcd. "
        "A server that already has a Raft log does not create a log in etcd unless this is set.", field="etcd.first_index", minimum=0),
)  # fmt: skip

SOURCES = (
    Key(WORKS, "", Kind.BOOL, False, "Development mode: a server on 127.0.0.1 whose data is lost when it stops.", flags=("dev",)),
    Key(WORKS, "", Kind.STRINGS, (), "A configuration file, .hcl or .json; repeatable.", flags=("config-file",)),
    Key(WORKS, "", Kind.STRINGS, (), "A configuration directory: its .hcl and .json files are read in lexical order; repeatable.",
        flags=("config-dir",)),
    Key(WORKS, "", Kind.STRING, "", "Format of all configuration files, regardless of their names.", flags=("config-format",),
        choices=("hcl", "json")),
    Key(WORKS, "", Kind.STRINGS, (), "Configuration in HCL, which overrides all other sources; repeatable.", flags=("hcl",)),
    Key(WORKS, "auto_reload_config", Kind.BOOL, False, "Reload automatically when a configuration file or a certificate changes.",
        flags=("auto-reload-config",), field="auto_reload"),
)  # fmt: skip
