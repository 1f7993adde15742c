"""Rows for services and checks in files, DNS, and queries."""

from __future__ import annotations

from rostra.agent.config.key import Key, Kind, Support
from rostra.common.model.addresses import NOT_PUBLIC_NETWORKS

WORKS, HARMLESS, REFUSED = Support.WORKS, Support.HARMLESS, Support.REFUSED
STRING, BOOL, INT, DURATION, STRINGS = Kind.STRING, Kind.BOOL, Kind.INT, Kind.DURATION, Kind.STRINGS

OWN_CACHE = "responses always come from the agent's local view, which the servers keep up to date"
STREAMS = "watches always stream"

QUIRKS = {
    "all_critical_nxdomain": "a service or prepared query without a healthy instance returns NXDOMAIN.",
    "empty_names_nxdomain": "names that only have other names below them, the apex and ns return NXDOMAIN.",
    "node_nodata_without_soa": "the answer for a node without a record of the requested type has no SOA.",
    "apex_records_everywhere": "SOA and NS queries for any name return the records of the apex.",
    "address_of_any_type": "a name under addr returns its address, and a reverse name its name, for every query type.",
    "txt_gives_addresses": "a TXT query for a service returns its addresses.",
    "primary_domain_only": "names within answers are always in the primary domain, even if the query used the alternative one.",
    "repeated_additional": "the address of a node with several instances is repeated for each of them.",
    "unknown_reverse_servfail": "a reverse query for an unknown address returns SERVFAIL, and RA is set.",
    "alias_ttl": "the target records of a service's CNAME have the TTL of the CNAME.",
    "alias_addresses": "a CNAME within the domains is followed by A records, for every query type.",
    "lenient_questions": "queries with a class other than IN or an EDNS version other than 0 get a normal answer.",
}
"""Deviations of Consul from the RFCs; docs/reference/differences.md names the RFCs."""

DISCOVERY = (
    Key(WORKS, "service", Kind.DEFINITIONS, (), "A service of this node.", field="discovery.services", reloadable=True),
    Key(WORKS, "services", Kind.DEFINITIONS, (), "Services of this node.", field="discovery.services", reloadable=True),
    Key(WORKS, "check", Kind.DEFINITIONS, (), "A check of this node.", field="discovery.checks", reloadable=True),
    Key(WORKS, "checks", Kind.DEFINITIONS, (), "Checks of this node.", field="discovery.checks", reloadable=True),
    Key(WORKS, "enable_script_checks", BOOL, False, "Run script checks from all sources, including the API.",
        flags=("enable-script-checks",), field="discovery.enable_script_checks"),
    Key(WORKS, "enable_local_script_checks", BOOL, False, "Run script checks from configuration files only.",
        flags=("enable-local-script-checks",), field="discovery.enable_local_script_checks"),
    Key(WORKS, "check_update_interval", DURATION, 300.0, "Sync delay when only a check's output has changed.",
        field="discovery.check_update_interval_s", zero=0.0),
    Key(WORKS, "check_output_max_size", INT, 4096, "Maximum stored check output, in bytes; at most 65536.",
        flags=("check_output_max_size",), field="discovery.check_output_max_size", minimum=1),
    Key(WORKS, "discard_check_output", BOOL, False, "Do not store the output of checks.", field="discovery.discard_check_output",
        reloadable=True),
    Key(WORKS, "containers.enabled", BOOL, False, "Register this machine's containers by their labels; DOCKER_HOST names the engine.",
        flags=("containers",), field="containers.enabled"),
    Key(WORKS, "containers.all", BOOL, False, "Also register containers without labels, if they publish a port.", field="containers.all"),
    Key(WORKS, "containers.network", STRING, "", "Register a container's address in this network, and its container ports.",
        field="containers.network"),
    Key(WORKS, "containers.meta_variables", STRINGS, (),
        "Container environment variables that become metadata, such as REGION for SERVICE_REGION.", field="containers.meta_variables"),
    Key(WORKS, "containers.token", Kind.SECRET, "",
        "ACL token that registers containers. Defaults to the token for services in configuration files.", field="containers.token",
        secret=True),
    Key(WORKS, "discovery_max_stale", DURATION, 0.0,
        "Catalog and health reads without a consistency mode are stale reads, until the last leader contact is older than this; 0 disables "
        "this.", field="queries.discovery_max_stale_s", minimum=0),
    Key(WORKS, "watches", Kind.LIST, (), "Programs to run, or URLs to call, when a key, a service, a check or a node changes.",
        reloadable=True),
)  # fmt: skip

DNS = (
    Key(WORKS, "domain", STRING, "consul.", "DNS domain to serve.", flags=("domain",), field="dns.domain"),
    Key(WORKS, "alt_domain", STRING, "", "Additional DNS domain to serve.", flags=("alt-domain",), field="dns.alt_domain"),
    Key(WORKS, "recursors", Kind.HOSTS, (), "Upstream DNS server for other domains; repeatable.", flags=("recursor",),
        field="dns.recursors", reloadable=True),
    Key(WORKS, "dns_config.allow_stale", BOOL, True, "Allow stale reads: respond without contacting the leader.", field="dns.allow_stale",
        reloadable=True),
    Key(WORKS, "dns_config.max_stale", DURATION, 87600 * 3600.0, "Maximum staleness before the leader is queried.",
        field="dns.max_stale_s", reloadable=True),
    Key(WORKS, "dns_config.node_ttl", DURATION, 0.0, "TTL for node lookups.", field="dns.node_ttl_s", reloadable=True),
    Key(WORKS, "dns_config.service_ttl", Kind.DURATIONS, {}, "TTL for service lookups, by service: a name, a prefix with *, or *.",
        field="dns.service_ttl_s", reloadable=True),
    Key(WORKS, "dns_config.only_passing", BOOL, False, "Exclude instances in the warning state.", field="dns.only_passing",
        reloadable=True),
    Key(WORKS, "dns_config.enable_truncate", BOOL, True, "Set the TC flag when a UDP response is truncated.", field="dns.enable_truncate",
        why="without TC, a client does not repeat the query over TCP: RFC 2181, section 9", reloadable=True),
    Key(WORKS, "dns_config.udp_answer_limit", INT, 3, "Maximum records in a UDP response to a client without EDNS; 0 for no limit.",
        field="dns.udp_answer_limit", minimum=0, reloadable=True),
    Key(WORKS, "dns_config.a_record_limit", INT, 0, "Maximum records in A, AAAA and ANY responses, on every transport; 0 for no limit.",
        field="dns.a_record_limit", minimum=0, reloadable=True),
    Key(WORKS, "dns_config.disable_compression", BOOL, False, "Disable DNS name compression.", field="dns.disable_compression",
        reloadable=True),
    Key(WORKS, "dns_config.enable_additional_node_meta_txt", BOOL, True, "Include node metadata in responses as TXT records.",
        field="dns.enable_additional_node_meta_txt", reloadable=True),
    Key(WORKS, "dns_config.nearest_first", BOOL, False, "Return the instances nearest to this agent first, by network coordinates.",
        field="dns.nearest_first", reloadable=True),
    Key(WORKS, "dns_config.soa.refresh", INT, 3600, "SOA refresh, seconds.", field="dns.soa.refresh_s", minimum=0, maximum=2**31 - 1,
        reloadable=True),
    Key(WORKS, "dns_config.soa.retry", INT, 600, "SOA retry, seconds.", field="dns.soa.retry_s", minimum=0, maximum=2**31 - 1,
        reloadable=True),
    Key(WORKS, "dns_config.soa.expire", INT, 86400, "SOA expire, seconds.", field="dns.soa.expire_s", minimum=0, maximum=2**31 - 1,
        reloadable=True),
    Key(WORKS, "dns_config.soa.min_ttl", INT, 0, "SOA minimum, seconds: how long resolvers cache a negative response.",
        field="dns.soa.min_ttl_s", minimum=0, maximum=2**31 - 1, reloadable=True),
    Key(WORKS, "dns_config.recursor_timeout", DURATION, 2.0, "Time to wait for a recursor.", field="dns.recursor_timeout_s",
        reloadable=True),
    Key(WORKS, "dns_config.recursor_strategy", STRING, "sequential", "Order in which recursors are tried.",
        field="dns.recursor_strategy", choices=("sequential", "random"), reloadable=True),
    Key(WORKS, "dns_config.allow_recursion", Kind.NETWORKS, NOT_PUBLIC_NETWORKS, "Networks whose clients may use the recursors.",
        field="dns.allow_recursion", why="Consul forwards queries from all clients, which makes it an open resolver", reloadable=True),
    Key(WORKS, "dns_config.partial_addresses", BOOL, True, "Omit TC from A and AAAA responses if the EDNS size is 512 or 8192 bytes.",
        field="dns.partial_addresses", why="HAProxy discards truncated addresses, and does not retry over TCP", reloadable=True),
    Key(WORKS, "dns_config.edns_size_max", INT, 65507, "Maximum UDP response size in bytes, even if the client allows more.",
        field="dns.edns_size_max", minimum=512, maximum=65535, reloadable=True),
    Key(WORKS, "dns_config.response_rate_limit", INT, 0, "Maximum UDP responses per second to one /24 or /56; 0 for no limit.",
        field="dns.response_rate_limit", minimum=0, reloadable=True),
    Key(WORKS, "dns_config.max_pending", INT, 1024, "Maximum concurrent queries waiting for a view or a recursor.",
        field="dns.max_pending", minimum=1, reloadable=True),
    Key(WORKS, "dns_config.tcp_idle_timeout", DURATION, 10.0, "Idle timeout for TCP connections.",
        field="dns.tcp_idle_s", minimum=0.1, reloadable=True),
    Key(WORKS, "dns_config.max_connections", INT, 1024, "Maximum open TCP connections.", field="dns.max_connections", minimum=1),
    Key(WORKS, "dns_config.max_connections_per_client", INT, 128, "Maximum open TCP connections per client address.",
        field="dns.max_connections_per_client", minimum=1),
    Key(WORKS, "dns_config.workers", INT, 1, "Number of worker processes that serve DNS on the same port, including this one.",
        field="dns.workers", minimum=1, maximum=64),
    Key(WORKS, "dns_config.reuse_port", BOOL, False, "Share the port with other processes that also set this (SO_REUSEPORT).",
        field="dns.reuse_port"),
    *(
        Key(WORKS, f"dns_config.compat.{quirk}", BOOL, quirk == "all_critical_nxdomain", f"As Consul: {text}",
            field=f"dns.compat.{quirk}", reloadable=True)
        for quirk, text in QUIRKS.items()
    ),
    Key(HARMLESS, "dns_config.use_cache", BOOL, False, "Serve responses from a cache.", note=OWN_CACHE),
    Key(HARMLESS, "dns_config.cache_max_age", DURATION, 0.0, "Maximum age of a cached response.", note=OWN_CACHE),
    Key(HARMLESS, "dns_config.prefer_namespace", BOOL, False, "A bare middle label is a namespace.",
        note="an enterprise feature of Consul"),
)  # fmt: skip

KUBERNETES = (
    Key(WORKS, "kubernetes.enabled", BOOL, False, "Register this machine's endpoints of the Services with the label rostra-sync=true.",
        flags=("kubernetes",), field="kubernetes.enabled"),
    Key(WORKS, "kubernetes.node", STRING, "", "Name of this machine in Kubernetes; by default the node name.", field="kubernetes.node"),
    Key(WORKS, "kubernetes.token", Kind.SECRET, "", "ACL token that registers the endpoints; by default the one for services of "
        "configuration files.", field="kubernetes.token", secret=True),
    Key(WORKS, "kubernetes.kubeconfig", STRING, "",
        "Path to the kubeconfig file; by default ~/.kube/config, or the pod's service account if that file is missing.",
        field="kubernetes.kubeconfig"),
    Key(WORKS, "kubernetes.stateful_set", STRING, "", "NAMESPACE/NAME of this server's StatefulSet. On SIGTERM, the server leaves the "
        "cluster if the replicas no longer include its pod. The node must have the pod's name.", field="kubernetes.stateful_set"),
)  # fmt: skip

EXTERNAL_CHECKS = (
    Key(WORKS, "external_checks.enabled", BOOL, False, "Run a share of the checks of nodes that have no agent.",
        field="external_checks.enabled"),
    Key(WORKS, "external_checks.allow", Kind.NETWORKS, (), "Networks that these checks may connect to; required. Loopback and link-local "
        "addresses need an entry inside their own range.", field="external_checks.allow"),
    Key(WORKS, "external_checks.group", STRING, "", "Check only the nodes whose metadata external-group has this value; by default those "
        "without it.", field="external_checks.group"),
    Key(WORKS, "external_checks.token", Kind.SECRET, "", "ACL token that reads the nodes and writes the results; by default the one for "
        "services of configuration files.", field="external_checks.token", secret=True),
)  # fmt: skip

AGENTLESS = (
    Key(WORKS, "agentless.client_address", STRING, "", "Where a gateway replica finds a client's address: peer, or a header such as "
        "X-Forwarded-For. Each address gets its own virtual node; by default all clients share one.", field="agentless.client_address"),
    Key(WORKS, "agentless.max_instances", INT, 10_000, "On servers: maximum service instances registered through gateway replicas; 0 "
        "disables such registrations.", field="agentless.max_instances", minimum=0),
    Key(WORKS, "agentless.max_nodes", INT, 10_000, "On servers: maximum virtual nodes; 0 disables them.", field="agentless.max_nodes",
        minimum=0),
)  # fmt: skip

QUERIES = (
    Key(WORKS, "default_query_time", DURATION, 300.0, "Default wait time for blocking queries.",
        flags=("default-query-time",), field="queries.default_query_time_s", minimum=0.001),
    Key(WORKS, "max_query_time", DURATION, 600.0, "Maximum wait time for blocking queries.", flags=("max-query-time",),
        field="queries.max_query_time_s", minimum=0.001),
    Key(HARMLESS, "use_streaming_backend", BOOL, True, "Blocking queries stream.", note=STREAMS),
    Key(HARMLESS, "rpc.enable_streaming", BOOL, True, "Servers stream.", note=STREAMS),
    Key(HARMLESS, "cache.entry_fetch_rate", Kind.FLOAT, None, "Maximum fetches per second for one cache entry.", note=OWN_CACHE),
    Key(HARMLESS, "cache.entry_fetch_max_burst", INT, 2, "Maximum burst of fetches for one cache entry.", note=OWN_CACHE),
)  # fmt: skip
