"""The gateway's settings. Defaults are Consul's if Consul has the setting; otherwise the field's docstring gives the reason."""

import msgspec

from rostra.common.net.listening import DEFAULT_OWNERSHIP, Ownership


class Limits(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Limits of the HTTP listener, per client or in total. Each field's docstring says what happens when the limit is exceeded."""

    connections_per_client: int = 200
    """``limits.http_max_conns_per_client``. Further connections get a 429 and are closed. 0 means no limit, also for watches."""
    watches_per_client: int = 10_000
    """``limits.http_max_watch_conns_per_client``: connections that have sent a blocking query. They do not count towards
    ``connections_per_client``, unless this is 0. Further ones get a 429 and are closed. The default is half of ``blocked_queries``, so that
    one client cannot use them all."""
    header_bytes: int = 64 * 1024
    """Size of the request line and headers. A larger head gets a 431."""
    body_bytes: int = 1024 * 1024
    """Size of a request body. A larger body gets a 413. A registration takes a few KiB."""
    value_bytes: int = 512 * 1024
    """``limits.kv_max_value_size``: size of the value of a key. A larger one gets a 413."""
    transaction_bytes: int = 512 * 1024
    """``limits.txn_max_req_len``: size of the body of a transaction. A larger one gets a 413."""
    header_timeout_s: float = 10.0
    """Time from the first byte of a request to the end of its head. A slower request gets a 408."""
    body_timeout_s: float = 60.0
    """Time from the end of the head to the end of the body. A slower request gets a 408."""
    tls_handshake_timeout_s: float = 5.0
    """``limits.https_handshake_timeout``: time for the TLS handshake; then the connection is closed."""
    idle_timeout_s: float = 300.0
    """Time without a request on a keep-alive connection; then it is closed. Longer than the idle time of common client pools (90 s)."""
    write_timeout_s: float = 60.0
    """Time that a client may go without reading any of its response; then the connection is aborted."""
    write_buffer_bytes: int = 64 * 1024
    """When this many response bytes are unsent, no further requests are read from the client."""
    blocked_queries: int = 20_000
    """Concurrent blocking queries of all clients. Further ones get a 429."""
    response_bytes: int = 64 * 1024 * 1024
    """Bytes of responses cached for repeated requests. Beyond this, the oldest are evicted, and rendered again when requested."""


class ConsoleSettings(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Settings of the web console, ``ui_config`` in the configuration."""

    enabled: bool = False
    content_path: str = "/ui/"
    """The URL path under which the console is served. Starts and ends with a slash."""
    read_only: bool = False
    """Whether writes from web pages are refused. Other clients may still write."""
    dashboards: dict[str, str] = {}
    """Dashboard URLs with placeholders, keyed by what they show, such as ``service``."""
    is_at_replica: bool = False
    """Whether this gateway is a *replica*: a gateway that belongs to no node. A replica cannot make changes through gossip, so the console
    shows the command for such a change instead."""
    dns_port: int = 8600
    """The DNS port, for the commands that console pages show. -1 means that DNS is off."""


class GatewaySettings(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Settings of the HTTP listener. Durations are in seconds."""

    http_addresses: tuple[str, ...] = ("127.0.0.1",)
    """IP addresses, or ``unix://PATH``."""
    http_port: int = 8500
    """-1 turns the IP addresses off. 0 uses any free port (for tests)."""
    is_http_port_optional: bool = False
    """Whether the IP addresses may stay closed if another process uses the port."""
    https_addresses: tuple[str, ...] = ("127.0.0.1",)
    """IP addresses or ``unix://PATH`` for HTTPS, which needs a certificate."""
    https_port: int = -1
    """-1 turns HTTPS off. 0 uses any free port (for tests)."""
    unix_sockets: Ownership = DEFAULT_OWNERSHIP
    datacenter: str = "dc1"
    node_name: str = ""
    """The node that ``near=_agent`` means."""
    is_server: bool = False
    acl_default_policy: str = "allow"
    """Sent in a header of every response."""
    acl_report_only: bool = False
    """Whether requests without permission are only logged, not refused."""
    is_secure_cluster: bool = False
    """Whether nodes must be admitted to the cluster. If so, a node stays a member until ``rostra node remove``."""
    pretty: bool = False
    """Indent every response, as Consul does with ``-dev``."""
    default_query_time_s: float = 300.0
    max_query_time_s: float = 600.0
    discovery_max_stale_s: float = 0.0
    """The default ``?max_stale`` for catalog and health reads that specify no consistency. With 0, they use the default consistency."""
    client_address_header: str = ""
    """The header that contains the client's address, in lowercase. Its last occurrence counts, because a load balancer appends its own."""
    unknown_check_is_404: bool = False
    """Whether a heartbeat for an unknown check gets a 404, as in Consul since 1.11."""
    drain_s: float = 0.25
    """How long requests on keep-alive connections are still served when the gateway stops."""
    response_headers: dict[str, str] = {}
    block_endpoints: tuple[str, ...] = ()
    """Path prefixes that get a 403."""
    allow_write_http_from: tuple[str, ...] = ()
    """Networks whose clients may write, that is, use other methods than GET. Empty means all networks."""
    web_origins: tuple[str, ...] = ()
    """Origins of web pages that may read and write (``https://ops.example``). ``browsers`` has the rules for other pages."""
    domains: tuple[str, ...] = ("consul.",)
    """DNS domains that this cluster serves. An attacker's web page cannot have a name in them, so ``browsers`` trusts these names."""
    console: ConsoleSettings = ConsoleSettings()
    limits: Limits = Limits()


class GrpcSettings(msgspec.Struct, frozen=True, kw_only=True):
    """Settings of the gRPC port. Those that ``GatewaySettings`` also has mean the same."""

    addresses: tuple[str, ...]
    port: int
    is_port_optional: bool
    unix_sockets: Ownership
    keepalive_s: tuple[float, float]
    """The interval and the timeout of pings."""
    handshake_timeout_s: float
    verifies_clients: bool
    """Whether a client needs a certificate."""
    call_limit_s: float
    """The deadline of a forwarded call that does not block."""
    follows_views: bool
    """Whether calls for the catalog are forwarded to the server that currently provides the views, rather than to a fixed address. That
    server's catalog enforces ACLs if this process does."""
    block_endpoints: tuple[str, ...]
    allow_write_from: tuple[str, ...]
    refuses_ipv4: bool
    """Whether to refuse other machines over IPv4. At the address ``::``, gRPC listens on both IP versions."""
