"""Builds the settings objects of the gateway's HTTP and gRPC ports from the settings of the process. ``ports.unasked`` names the ports that
have their default number; if such a port is taken, it opens once it is free."""

from typing import Final

from rostra.agent.context import socket_ownership
from rostra.common.model.identity import Identity
from rostra.common.model.keys import SMALL_VALUE_BYTES
from rostra.common.rpc.hold_time import call_limit_s
from rostra.config import Settings
from rostra.gateway.settings import ConsoleSettings, GatewaySettings, GrpcSettings, Limits

TRANSLATE_HEADER: Final = "X-Consul-Translate-Addresses"


def grpc_settings(settings: Settings) -> GrpcSettings:
    public, roles = settings.public_grpc, settings.roles
    return GrpcSettings(
        addresses=settings.addresses.grpc,
        port=settings.ports.grpc,
        is_port_optional="grpc" in settings.ports.unasked,
        unix_sockets=socket_ownership(settings),
        keepalive_s=(public.keepalive_interval_s, public.keepalive_timeout_s),
        handshake_timeout_s=settings.limits.rpc_handshake_timeout_s,
        verifies_clients=settings.tls.grpc.is_on and settings.tls.grpc.verify_incoming,
        call_limit_s=call_limit_s(settings.server.rpc_hold_timeout_s),
        follows_views=roles.catalog_by_gossip or len(roles.catalog) > 1 or (settings.acl.enabled and not settings.acl.report_only),
        block_endpoints=settings.http.blocked_paths,
        allow_write_from=settings.http.allow_write_http_from,
        refuses_ipv4=public.refuses_ipv4,
    )


def gateway_settings(settings: Settings, identity: Identity) -> GatewaySettings:
    return GatewaySettings(
        http_addresses=settings.addresses.http if settings.ports.http > 0 else (),
        http_port=settings.ports.http,
        is_http_port_optional="http" in settings.ports.unasked,
        unix_sockets=socket_ownership(settings),
        https_addresses=settings.addresses.https,
        https_port=settings.ports.https,
        datacenter=identity.datacenter,
        node_name=identity.name,
        is_server=identity.server,
        acl_default_policy=settings.acl.default_policy if settings.acl.enabled else "allow",
        acl_report_only=settings.acl.report_only,
        is_secure_cluster=settings.admission.is_on,
        pretty=settings.dev,
        default_query_time_s=settings.queries.default_query_time_s,
        max_query_time_s=settings.queries.max_query_time_s,
        discovery_max_stale_s=settings.queries.discovery_max_stale_s,
        unknown_check_is_404=settings.http.unknown_check_is_404,
        client_address_header=settings.agentless.client_address.lower(),
        response_headers=settings.http.response_headers | ({TRANSLATE_HEADER: "true"} if settings.addresses.translate_wan else {}),
        block_endpoints=settings.http.blocked_paths,
        allow_write_http_from=settings.http.allow_write_http_from,
        web_origins=settings.http.web_origins,
        domains=(settings.dns.domain, settings.dns.alt_domain),
        console=ConsoleSettings(
            enabled=settings.console.enabled,
            content_path=settings.console.content_path,
            read_only=settings.console.read_only,
            dashboards=settings.console.dashboards,
            is_at_replica=settings.roles.is_replica,
            dns_port=settings.ports.dns,
        ),
        limits=http_limits(settings),
    )


def http_limits(settings: Settings) -> Limits:
    http = settings.http
    return Limits(
        connections_per_client=settings.limits.http_max_conns_per_client,
        watches_per_client=settings.limits.http_max_watch_conns_per_client,
        header_bytes=http.max_header_bytes,
        body_bytes=http.max_body_bytes,
        value_bytes=settings.limits.kv_max_value_size,
        transaction_bytes=_transaction_bytes(settings),
        header_timeout_s=http.header_timeout_s,
        body_timeout_s=http.body_timeout_s,
        tls_handshake_timeout_s=settings.limits.https_handshake_timeout_s,
        idle_timeout_s=http.idle_timeout_s,
        write_timeout_s=http.write_timeout_s,
        write_buffer_bytes=http.write_buffer_bytes,
        blocked_queries=http.max_blocked_queries,
        response_bytes=http.max_answer_bytes,
    )


def _transaction_bytes(settings: Settings) -> int:
    """Returns the size limit of transactions. As in Consul, a raised limit for values raises it too."""
    values, transactions = settings.limits.kv_max_value_size, settings.limits.txn_max_req_len
    return max(values, transactions) if values > SMALL_VALUE_BYTES else transactions
