"""The settings of the gateway. A default is Consul's if Consul has the setting; otherwise the text gives the reason."""

from __future__ import annotations

import msgspec

from rostra.common.net.listening import AS_MADE, Ownership


class Limits(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Limits of the HTTP listener, for one client or for all together. Each text names the response beyond the limit."""

    connections_per_client: int = 200
    """``limits.http_max_conns_per_client``. Further connections are answered 429 and closed. 0 means no limit, also for watches."""
    watches_per_client: int = 10_000
    """``limits.http_max_watch_conns_per_client``: connections that have sent a blocking query, which do not count as the above. Further
    ones are answered 429 and closed. 0 means that they do count. Half of ``blocked_queries``, so that one client cannot take all."""
    header_bytes: int = 64 * 1024
    """Size of request line and headers. A larger head is answered 431."""
    body_bytes: int = 1024 * 1024
    """Size of a request body. A larger body is answered 413. A registration takes a few KiB."""
    value_bytes: int = 512 * 1024
    """``limits.kv_max_value_size``: size of the value of a key. A larger one is answered 413."""
    transaction_bytes: int = 512 * 1024
    """``limits.txn_max_req_len``: size of the body of a transaction. A larger one is answered 413."""
    header_timeout_s: float = 10.0
    """From the first byte of a request to the end of its head; then 408."""
    body_timeout_s: float = 60.0
    """From the end of the head to the end of the body; then 408."""
    tls_handshake_timeout_s: float = 5.0
    """``limits.https_handshake_timeout``: time for the TLS handshake; then the connection is closed."""
    idle_timeout_s: float = 300.0
    """Time without a request on a keep-alive connection; then it is closed. Longer than the idle time of common client pools (90 s)."""
    write_timeout_s: float = 60.0
    """Time in which a client reads nothing of its response; then the connection is aborted."""
    write_buffer_bytes: int = 64 * 1024
    """Unsent bytes of responses at which no further requests of the client are read."""
    blocked_queries: int = 20_000
    """Blocking queries that wait at one time, of all clients. Further ones are answered 429."""
    response_bytes: int = 64 * 1024 * 1024
    """Bytes of responses kept for repeated requests. Beyond this, the oldest are dropped, and rendered again on request."""


class ConsoleSettings(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Settings of the web console, ``ui_config`` in the configuration."""

    enabled: bool = False
    content_path: str = "/ui/"
    """The directory that it is served in. Begins and ends with a slash."""
    read_only: bool = False
    """Web pages may not write, programs may."""
    dashboards: dict[str, str] = {}
    """URLs with placeholders, by what they show: ``service``."""
    is_at_replica: bool = False
    """A replica cannot change gossip, so the console only shows the command for that."""
    dns_port: int = 8600
    """Where DNS answers, for the commands that pages show. -1: nowhere."""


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
    unix_sockets: Ownership = AS_MADE
    datacenter: str = "dc1"
    node_name: str = ""
    """The node that ``near=_agent`` means."""
    acl_default_policy: str = "allow"
    """Stated in every response."""
    acl_report_only: bool = False
    is_secure_cluster: bool = False
    """The cluster admits its nodes, so a node stays a member until ``rostra node remove``."""
    pretty: bool = False
    """Indent every response, as Consul does with ``-dev``."""
    default_query_time_s: float = 300.0
    max_query_time_s: float = 600.0
    discovery_max_stale_s: float = 0.0
    """``?max_stale`` for the reads of catalog and health that name no consistency. 0: they are default reads."""
    client_address_header: str = ""
    """In lowercase. Its last line counts, because a load balancer appends its own."""
    unknown_check_is_404: bool = False
    """A heartbeat for an unknown check is answered as by Consul since 1.11."""
    drain_s: float = 0.25
    """How long requests on keep-alive connections are still answered when the gateway stops."""
    response_headers: dict[str, str] = {}
    block_endpoints: tuple[str, ...] = ()
    """Path prefixes that are answered 403."""
    allow_write_http_from: tuple[str, ...] = ()
    """Networks whose clients may write, that is, use other methods than GET. Empty means all networks."""
    web_origins: tuple[str, ...] = ()
    """Origins of web pages that may read and write (``https://ops.example``); see ``browsers``."""
    domains: tuple[str, ...] = ("consul.",)
    """DNS domains that this cluster answers. No attacker's web page can have a name in them; see ``browsers``."""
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
    """Whether calls go to the catalog that the views have chosen, which enforces ACLs if this process does, or to a fixed address."""
    block_endpoints: tuple[str, ...]
    allow_write_from: tuple[str, ...]
    refuses_ipv4: bool
    """Whether to refuse other machines over IPv4. At the address ``::``, gRPC listens on both IP versions."""
