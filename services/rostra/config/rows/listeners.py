"""The settings for limits, HTTP, the web console and Consul's service mesh (which rostra lacks), as rows of the settings table.

The positional arguments of a ``Key`` are its support, path, type, default and help text. ``field`` is its path in ``Settings``, ``zero``
the value that 0 and negative values stand for, ``dev`` the default with ``-dev``, and ``why`` the reason for a default that differs from
Consul's. With ``restricts``, only the values for which that function returns True are refused. With ``obsolete``, even the default causes a
warning. ``HARMLESS`` marks a Consul setting that is accepted but has no effect, and ``REFUSED`` one that prevents the start.
"""

from collections.abc import Mapping

from rostra.config.key import Key, Kind, Support, Value

WORKS, HARMLESS, REFUSED = Support.WORKS, Support.HARMLESS, Support.REFUSED
STRING, BOOL, INT, DURATION, STRINGS = Kind.STRING, Kind.BOOL, Kind.INT, Kind.DURATION, Kind.STRINGS

ONE_CONSOLE = "the agent serves its own console"
NO_METRICS = "the console does not show service metrics"
NO_MESH = "there is no service mesh"
NO_UPDATE_CHECKS = "rostra does not check for updates"
NO_ADDRESS_LIMIT = "gRPC cannot count connections by address; use the firewall rule in docs/reference/security.md"
DAY_S = 24 * 3600.0


def _has_intentions(entries: Value) -> bool:
    return any(str(item).lower() == "service-intentions" for entry in entries if isinstance(entry, dict) for item in entry.values())


LIMITS = (
    Key(WORKS, "limits.http_max_conns_per_client", INT, 200,
        "Maximum HTTP connections per client address, excluding watches; 0 for no limit.", field="limits.http_max_conns_per_client", zero=0,
        reloadable=True),
    Key(WORKS, "limits.http_max_watch_conns_per_client", INT, 10_000,
        "Maximum connections per client address that have sent a blocking query; 0 counts them in http_max_conns_per_client.",
        field="limits.http_max_watch_conns_per_client", minimum=0, reloadable=True),
    Key(WORKS, "limits.https_handshake_timeout", DURATION, 5.0, "TLS handshake timeout for HTTPS.",
        field="limits.https_handshake_timeout_s", minimum=0.1, zero=5.0),
    Key(WORKS, "limits.rpc_handshake_timeout", DURATION, 5.0, "Timeout for the TLS and HTTP/2 handshakes on all gRPC ports.",
        field="limits.rpc_handshake_timeout_s", minimum=0.1, zero=5.0),
    Key(HARMLESS, "limits.rpc_client_timeout", DURATION, 60.0, "Timeout for read requests to a server.",
        note="each call has its own deadline"),
    Key(WORKS, "limits.rpc_rate", Kind.FLOAT, -1.0,
        "Rate limit, per second, for client requests that this agent sends to the servers; -1 for no limit.", field="limits.rpc_rate",
        reloadable=True),
    Key(WORKS, "limits.rpc_max_burst", INT, 1000, "Burst size for rpc_rate.", field="limits.rpc_max_burst", zero=1000,
        reloadable=True),
    Key(HARMLESS, "limits.rpc_max_conns_per_client", INT, 100, "Maximum connections from one client to a server.",
        note=NO_ADDRESS_LIMIT, obsolete=True),
    Key(HARMLESS, "limits.grpc_max_conns_per_client", INT, 100, "Maximum connections from one client to the gRPC port.",
        note=NO_ADDRESS_LIMIT, obsolete=True),
    Key(WORKS, "limits.http_max_request_body_size", INT, 1 << 20, "Consul's name for http_config.max_body_bytes.", minimum=1024,
        maximum=1 << 26, zero=1 << 20, reloadable=True),
    Key(WORKS, "limits.kv_max_value_size", INT, 512 * 1024, "Maximum KV value size in bytes, at most 8 MiB. Raise it on the servers too.",
        field="limits.kv_max_value_size", zero=512 * 1024, maximum=8 << 20, reloadable=True),
    Key(WORKS, "limits.txn_max_req_len", INT, 512 * 1024, "Maximum transaction body size in bytes, at most 8 MiB.",
        field="limits.txn_max_req_len", zero=512 * 1024, maximum=8 << 20, reloadable=True),
    Key(WORKS, "limits.max_incoming_links", INT, 64,
        "On servers: maximum number of links through which other clusters read from this cluster, including unused invitations.",
        field="limits.max_incoming_links", minimum=0),
    Key(WORKS, "limits.max_outgoing_links", INT, 16,
        "On servers: maximum number of links through which this cluster reads from other clusters.", field="limits.max_outgoing_links",
        minimum=0),
    Key(WORKS, "limits.max_link_calls", INT, 4096,
        "On servers: maximum concurrent requests from each cluster that reads from this cluster through a link.",
        field="limits.max_link_calls", minimum=1),
    Key(WORKS, "limits.max_view_bytes", INT, 256 << 20,
        "Memory limit in bytes for cached views of watched keys and sessions; the same limit applies separately to catalog views. "
        "A key watch that exceeds it returns 429.", field="limits.max_view_bytes", minimum=1 << 20),
    Key(WORKS, "limits.request_limits.mode", STRING, "disabled", "What a server does when read_rate or write_rate is exceeded.",
        choices=("disabled", "permissive", "enforcing"), field="limits.request_mode", reloadable=True),
    Key(WORKS, "limits.request_limits.read_rate", Kind.FLOAT, -1.0, "Maximum reads per second on this server; -1 for no limit.",
        field="limits.read_rate", reloadable=True),
    Key(WORKS, "limits.request_limits.write_rate", Kind.FLOAT, -1.0, "Maximum writes per second on this server; -1 for no limit.",
        field="limits.write_rate", reloadable=True),
)  # fmt: skip

HTTP = (
    Key(WORKS, "http_config.block_endpoints", STRINGS, (),
        "Path prefixes that return 403. A prefix under `/v1/kv/` also covers the history of its keys.", field="http.block_endpoints"),
    Key(WORKS, "http_config.response_headers", Kind.MAP, {}, "Headers to add to every response.", field="http.response_headers"),
    Key(WORKS, "http_config.allow_write_http_from", Kind.NETWORKS, (), "Networks from which HTTP write requests are allowed; repeatable.",
        flags=("allow-write-http-from",), field="http.allow_write_http_from"),
    Key(WORKS, "http_config.web_origins", STRINGS, (), "Origins of web pages that may read and write, such as https://ops.example.",
        field="http.web_origins", why="Consul accepts requests from every web page", reloadable=True),
    Key(WORKS, "http_config.unknown_check_is_404", BOOL, False,
        "Return 404 instead of 500 for a heartbeat to an unknown check, as Consul does since 1.11.", field="http.unknown_check_is_404"),
    Key(HARMLESS, "http_config.use_cache", BOOL, True, "Serve ?cached requests from a cache.",
        note="every read is served from the agent's local cache"),
    Key(WORKS, "http_config.max_header_bytes", INT, 65536, "Maximum request header size in bytes; 0 for 1 MiB.",
        field="http.max_header_bytes", minimum=1024, maximum=1 << 20, zero=1 << 20, why="no client of this API needs Consul's 1 MiB",
        reloadable=True),
    Key(WORKS, "http_config.max_body_bytes", INT, 1 << 20, "Maximum request body size in bytes.", field="http.max_body_bytes", minimum=1024,
        maximum=1 << 26, reloadable=True),
    Key(WORKS, "http_config.header_timeout", DURATION, 10.0, "Timeout for reading the request headers, from the first byte.",
        field="http.header_timeout_s", minimum=0.1, reloadable=True),
    Key(WORKS, "http_config.body_timeout", DURATION, 60.0, "Timeout for reading the request body.", field="http.body_timeout_s",
        minimum=0.1, reloadable=True),
    Key(WORKS, "http_config.read_header_timeout", DURATION, 10.0, "Consul's name for http_config.header_timeout; 0 means 24h.", minimum=0.1,
        zero=DAY_S, reloadable=True),
    Key(WORKS, "http_config.read_timeout", DURATION, 60.0,
        "Consul's name for http_config.body_timeout; it also applies to the headers. 0 means 24h.", minimum=0.1, zero=DAY_S,
        reloadable=True),
    Key(WORKS, "http_config.idle_timeout", DURATION, 300.0, "Time after which an idle connection is closed; 0 means 24h.",
        field="http.idle_timeout_s", minimum=0.1, zero=DAY_S, reloadable=True),
    Key(WORKS, "http_config.write_timeout", DURATION, 60.0,
        "Time after which a client that does not read its response is disconnected; 0 means 24h.", field="http.write_timeout_s",
        minimum=0.1, zero=DAY_S, reloadable=True),
    Key(WORKS, "http_config.write_buffer_bytes", INT, 65536,
        "Size of a client's unread responses, in bytes, above which its further requests are paused.", field="http.write_buffer_bytes",
        minimum=1024, maximum=1 << 24, reloadable=True),
    Key(WORKS, "http_config.max_blocked_queries", INT, 20_000, "Maximum concurrent blocking queries across all clients.",
        field="http.max_blocked_queries", minimum=1, reloadable=True),
    Key(WORKS, "http_config.max_answer_bytes", INT, 64 << 20, "Size of the response cache for repeated requests, in bytes.",
        field="http.max_answer_bytes", minimum=0, reloadable=True),
    Key(HARMLESS, "http_config.busy_poll", DURATION, 0.00005, "Busy-wait for the next request.", note="the agent never busy-waits"),
    Key(HARMLESS, "disable_http_unprintable_char_filter", BOOL, False, "Accept unprintable characters in paths.",
        note="paths are read as the client encoded them"),
    Key(WORKS, "disable_kv_key_validation", BOOL, False, "On servers: accept new key names with a `..` segment.",
        field="limits.disable_kv_key_validation"),
    Key(HARMLESS, "enable_debug", BOOL, False, "Serve Go's profiler.", note="rostra has no Go profiler"),
)  # fmt: skip

OLD_CONSOLE_NAMES: Mapping[str, str] = {"ui": "ui_config.enabled", "ui_content_path": "ui_config.content_path"}

CONSOLE = (
    Key(WORKS, "ui_config.enabled", BOOL, False, "Serve the web console.", flags=("ui",), field="console.enabled", dev=True),
    Key(WORKS, "ui_config.content_path", STRING, "/ui/", "URL path of the web console.", flags=("ui-content-path",),
        field="console.content_path"),
    Key(WORKS, "ui_config.read_only", BOOL, False, "Reject writes from web pages; other clients can still write.",
        field="console.read_only", why="Consul does not have this setting", reloadable=True),
    Key(WORKS, "ui_config.dashboard_url_templates", Kind.MAP, {}, "URL templates for dashboard links in the web console, such as service = "
        "\"https://dash.example/?name={{Service.Name}}&dc={{Datacenter}}\".", field="console.dashboards"),
    Key(HARMLESS, "ui_config.dir", STRING, "", "Directory of an alternative web console.", flags=("ui-dir",), note=ONE_CONSOLE),
    Key(HARMLESS, "ui_config.metrics_provider", STRING, "", "Metrics provider of the web console.", note=NO_METRICS),
    Key(HARMLESS, "ui_config.metrics_provider_files", STRINGS, (), "Scripts of the metrics provider.", note=NO_METRICS),
    Key(HARMLESS, "ui_config.metrics_provider_options_json", STRING, "", "Options of the metrics provider.", note=NO_METRICS),
    Key(HARMLESS, "ui_config.metrics_proxy", Kind.TABLE, None, "Proxy for the web console's metrics requests.", note=NO_METRICS),
    Key(WORKS, "ui", BOOL, False, "Serve the web console.", deprecated="ui_config.enabled"),
    Key(HARMLESS, "ui_dir", STRING, "", "Directory of an alternative web console.", note=ONE_CONSOLE, deprecated="ui_config.dir"),
    Key(WORKS, "ui_content_path", STRING, "/ui/", "URL path of the web console.", deprecated="ui_config.content_path"),
)  # fmt: skip

MESH = (
    Key(HARMLESS, "connect.enabled", BOOL, False, "Enable the service mesh.", note=NO_MESH),
    Key(HARMLESS, "connect.enable_mesh_gateway_wan_federation", BOOL, False, "Enable WAN federation through mesh gateways.", note=NO_MESH),
    Key(HARMLESS, "connect.enable_serverless_plugin", BOOL, False, "Enable the serverless plugin of the service mesh.", note=NO_MESH),
    Key(HARMLESS, "connect.ca_provider", STRING, "", "CA provider of the service mesh.", note=NO_MESH),
    Key(HARMLESS, "connect.ca_config", Kind.TABLE, None, "CA configuration of the service mesh.", note=NO_MESH),
    Key(HARMLESS, "connect.test_ca_leaf_root_change_spread", DURATION, 0.0,
        "Period over which leaf certificates are reissued after a root CA change.", note=NO_MESH),
    Key(HARMLESS, "enable_central_service_config", BOOL, True, "Use service defaults that are stored in the cluster.",
        note="configuration entries are not supported yet"),
    Key(REFUSED, "config_entries.bootstrap", Kind.LIST, (), "Configuration entries to create at bootstrap.", restricts=_has_intentions,
        note="there is no service mesh; remove the service-intentions entries, which would not be enforced"),
    Key(REFUSED, "default_intention_policy", STRING, "", "Whether services may connect to each other when no intention matches.",
        choices=("allow", "deny"), restricts=lambda policy: policy == "deny",
        note="there is no service mesh to deny connections; remove deny, and have the services authorize their clients"),
    Key(HARMLESS, "peering.enabled", BOOL, True, "Enable cluster peering.", note="cluster peering is not supported"),
    Key(HARMLESS, "xds.update_max_per_second", Kind.FLOAT, 250.0, "Maximum xDS updates per second to proxies.", note=NO_MESH),
    Key(HARMLESS, "primary_gateways", STRINGS, (), "Mesh gateways of the primary datacenter; repeatable.", flags=("primary-gateway",),
        note=NO_MESH),
    Key(HARMLESS, "primary_gateways_interval", DURATION, 30.0, "Interval between attempts to reach primary_gateways.", note=NO_MESH),
    Key(HARMLESS, "federation_state_anti_entropy_sync_interval", DURATION, 0.0, "Sync interval for the federation state of mesh gateways.",
        note=NO_MESH),
    Key(HARMLESS, "feature_gates", Kind.TABLE, None, "Switches for Consul's optional features.", note="rostra has no feature gates"),
    Key(HARMLESS, "version", STRING, "", "Version that the agent reports.", note="it is accepted for compatibility with Go's sdk/testutil"),
    Key(HARMLESS, "disable_anonymous_signature", BOOL, True, "Omit the anonymous signature from update checks.", note=NO_UPDATE_CHECKS),
    Key(HARMLESS, "disable_update_check", BOOL, True, "Disable update checks.", note=NO_UPDATE_CHECKS),
    Key(HARMLESS, "disable_remote_exec", BOOL, True, "Disable remote execution over gossip.",
        note="remote execution is not supported"),
    Key(HARMLESS, "reap", BOOL, False, "Reap orphaned processes.", note="Consul 0.7.1 and later ignore it too"),
    Key(HARMLESS, "disable_coordinates", BOOL, False, "Disable network coordinates.", note="coordinates are always part of gossip"),
)  # fmt: skip
