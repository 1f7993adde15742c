"""The DNS settings, each with its type, help text and default. The agent derives its configuration keys from them.

The field ``node_ttl_s`` is the key ``dns_config.node_ttl``. A ``float`` is a duration in seconds.
"""

from typing import Annotated

from msgspec import Struct

from rostra.common.model.addresses import NOT_PUBLIC_NETWORKS

TEN_YEARS_S = 87600 * 3600.0


def _key(text: str, *, reloadable: bool = True, **options: object) -> tuple[tuple[str, object], ...]:
    """Describes the configuration key of a field. ``options`` are fields of ``rostra.config.key.Key``."""
    return (("help", text), ("reloadable", reloadable), *options.items())


# fmt: off
class SoaSettings(Struct, frozen=True):
    refresh_s: Annotated[int, _key("SOA refresh, seconds.", minimum=0, maximum=2**31 - 1)] = 3600
    retry_s: Annotated[int, _key("SOA retry, seconds.", minimum=0, maximum=2**31 - 1)] = 600
    expire_s: Annotated[int, _key("SOA expire, seconds.", minimum=0, maximum=2**31 - 1)] = 86400
    min_ttl_s: Annotated[int, _key("SOA minimum, seconds: how long resolvers cache a negative response.", minimum=0, maximum=2**31 - 1)] = 0


class Compatibility(Struct, frozen=True):
    """Consul's deviations from the RFCs, each of which an option restores (docs/reference/differences.md#dns)."""

    all_critical_nxdomain: Annotated[bool, _key(
        "As Consul: a service or prepared query without a healthy instance returns NXDOMAIN.")] = True
    """This is on by default, because resolvers and load balancers treat NXDOMAIN and NODATA differently."""
    empty_names_nxdomain: Annotated[bool, _key(
        "As Consul: return NXDOMAIN for the apex, for ns, and for names that have subdomains but no records.")] = False
    node_nodata_without_soa: Annotated[bool, _key(
        "As Consul: omit the SOA from the response if a node has no record of the requested type.")] = False
    apex_records_everywhere: Annotated[bool, _key("As Consul: SOA and NS queries for any name return the records of the apex.")] = False
    address_of_any_type: Annotated[bool, _key(
        "As Consul: addr lookups return the address, and reverse lookups the name, for every query type.")] = False
    txt_gives_addresses: Annotated[bool, _key("As Consul: a TXT query for a service returns its addresses.")] = False
    primary_domain_only: Annotated[bool, _key(
        "As Consul: names in responses are always in the primary domain, even if the query used the alternative one.")] = False
    repeated_additional: Annotated[bool, _key(
        "As Consul: the address of a node with several instances is repeated for each of them.")] = False
    unknown_reverse_servfail: Annotated[bool, _key(
        "As Consul: a reverse query for an unknown address returns SERVFAIL, and RA is set.")] = False
    alias_ttl: Annotated[bool, _key("As Consul: the target records of a service's CNAME have the TTL of the CNAME.")] = False
    alias_addresses: Annotated[bool, _key("As Consul: a CNAME within the domains is followed by A records, for every query type.")] = False
    lenient_questions: Annotated[bool, _key(
        "As Consul: queries with a class other than IN or an EDNS version other than 0 get a normal response.")] = False


class DnsConfig(Struct, frozen=True):
    domain: Annotated[str, _key("DNS domain to serve.", path="domain", flags=("domain",), reloadable=False)] = "consul."
    alt_domain: Annotated[str, _key("Additional DNS domain to serve.", path="alt_domain", flags=("alt-domain",), reloadable=False)] = ""
    """Both domains are in lower case, and end with a dot."""
    recursors: Annotated[tuple[str, ...], _key(
        "Upstream DNS server for other domains; repeatable.", kind="hosts", path="recursors", flags=("recursor",))] = ()
    allow_stale: Annotated[bool, _key("Allow stale reads: respond without contacting the leader.")] = True
    max_stale_s: Annotated[float, _key("Maximum staleness before the leader is queried.")] = TEN_YEARS_S
    node_ttl_s: Annotated[float, _key("TTL for node lookups.")] = 0.0
    service_ttl_s: Annotated[dict[str, float], _key(
        "TTL for service lookups, per service; the key is a name, a prefix followed by *, or *.")] = {}
    only_passing: Annotated[bool, _key("Exclude instances in the warning state.")] = False
    enable_truncate: Annotated[bool, _key("Set the TC flag when a UDP response is truncated.",
        why="without TC, a client does not retry the query over TCP: RFC 2181, section 9")] = True
    udp_answer_limit: Annotated[int, _key("Maximum records in a UDP response to a client without EDNS; 0 for no limit.", minimum=0)] = 3
    a_record_limit: Annotated[int, _key("Maximum records in A, AAAA and ANY responses, on every transport; 0 for no limit. "
        "A value above 100 also raises the limit of 100 records over TCP, for every type.", minimum=0)] = 0
    disable_compression: Annotated[bool, _key("Disable DNS name compression.")] = False
    enable_additional_node_meta_txt: Annotated[bool, _key("Include node metadata in responses as TXT records.")] = True
    nearest_first: Annotated[bool, _key("Return the instances nearest to this agent first, by network coordinates.")] = False
    soa: SoaSettings = SoaSettings()
    recursor_timeout_s: Annotated[float, _key("Time to wait for a recursor.", zero=2.0)] = 2.0
    recursor_strategy: Annotated[str, _key("Order in which recursors are tried.", choices=("sequential", "random"))] = "sequential"
    allow_recursion: Annotated[tuple[str, ...], _key("Networks whose clients may use the recursors.",
        kind="networks", why="Consul forwards queries from all clients, which makes it an open resolver")] = NOT_PUBLIC_NETWORKS
    partial_addresses: Annotated[bool, _key("Omit TC from A and AAAA responses if the EDNS size is 512 or 8192 bytes.",
        why="HAProxy discards truncated addresses, and does not retry over TCP")] = True
    edns_size_max: Annotated[int, _key(
        "Maximum UDP response size in bytes, even if the client allows more.", minimum=512, maximum=65535)] = 65507
    """The default is the largest datagram: HAProxy requests large responses, and drops the servers that are not in them."""
    response_rate_limit: Annotated[int, _key("Maximum UDP responses per second to one /24 or /56; 0 for no limit.", minimum=0)] = 0
    max_pending: Annotated[int, _key("Maximum concurrent queries waiting for catalog data or a recursor.", minimum=1)] = 1024
    tcp_idle_s: Annotated[float, _key("Idle timeout for TCP connections.", path="dns_config.tcp_idle_timeout", minimum=0.1)] = 10.0
    max_connections: Annotated[int, _key("Maximum open TCP connections.", minimum=1, reloadable=False)] = 1024
    max_connections_per_client: Annotated[int, _key("Maximum open TCP connections per client address.", minimum=1, reloadable=False)] = 128
    workers: Annotated[int, _key(
        "Number of worker processes that serve DNS on the same port, including this one.", minimum=1, maximum=64, reloadable=False)] = 1
    reuse_port: Annotated[bool, _key("Share the port with other processes that also set this (SO_REUSEPORT).", reloadable=False)] = False
    compat: Compatibility = Compatibility()
