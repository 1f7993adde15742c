"""The public reference of Consul 2.1: each of its keys and flags is known, and so are the forms in which people write them."""

import json
from collections.abc import Callable
from typing import Any

import pytest

from rostra.config import review
from rostra.config.addresses.machine import InterfaceAddress, Machine
from rostra.config.key import Kind, Support
from rostra.config.keys import FLAGS, SETTINGS

type Load = Callable[..., Any]

_OF_TLS = "ca_file ca_path cert_file key_file tls_min_version tls_cipher_suites verify_incoming"
_OF_GOSSIP = "gossip_nodes gossip_interval probe_interval probe_timeout retransmit_mult suspicion_mult"
KEYS = {
    "": f"""auto_reload_config bind_addr check_update_interval client_addr datacenter data_dir disable_anonymous_signature
        disable_coordinates disable_http_unprintable_char_filter disable_keyring_file disable_remote_exec disable_update_check
        discard_check_output discovery_max_stale enable_agent_tls_for_checks enable_central_service_config enable_debug
        disable_kv_key_validation enable_script_checks enable_local_script_checks enable_xds_load_balancing leave_on_terminate license_path
        default_query_time max_query_time partition pid_file primary_datacenter primary_gateways primary_gateways_interval protocol reap
        reconnect_timeout reconnect_timeout_wan reporting segment segments server server_rejoin_age_max read_replica session_ttl_min
        feature_gates federation_state_anti_entropy_sync_interval skip_leave_on_interrupt translate_wan_addrs use_streaming_backend watches
        tagged_addresses
        acl_datacenter acl_default_policy acl_down_policy acl_agent_master_token acl_agent_token acl_enforce_version_8 acl_master_token
        acl_replication_token acl_token acl_ttl enable_acl_replication
        advertise_addr advertise_addr_ipv4 advertise_addr_ipv6 advertise_addr_wan advertise_addr_wan_ipv4 advertise_addr_wan_ipv6
        advertise_reconnect_timeout bootstrap bootstrap_expect alt_domain domain recursors encrypt encrypt_verify_incoming
        encrypt_verify_outgoing rejoin_after_leave retry_join retry_interval retry_max retry_join_wan retry_interval_wan
        log_file log_rotate_duration log_rotate_bytes log_rotate_max_files log_level log_json enable_syslog syslog_facility
        node_id node_name node_meta disable_host_node_id raft_logstore raft_protocol raft_snapshot_threshold raft_snapshot_interval
        raft_trailing_logs raft_boltdb serf_lan serf_lan_allowed_cidrs serf_wan serf_wan_allowed_cidrs
        {_OF_TLS} server_name tls_prefer_server_cipher_suites verify_incoming_rpc verify_incoming_https verify_outgoing
        verify_server_hostname""",
    "acl": """enabled policy_ttl role_ttl token_ttl down_policy default_policy enable_key_list_policy enable_token_replication
        enable_token_persistence""",
    "acl.tokens": """initial_management master default agent agent_recovery agent_master config_file_service_registration dns replication
        managed_service_provider""",
    "addresses": "dns http https grpc grpc_tls",
    "audit": "enabled sink",
    "auto_config": "enabled intro_token intro_token_file server_addresses dns_sans ip_sans authorization",
    "auto_encrypt": "allow_tls tls dns_san ip_san",
    "autopilot": """cleanup_dead_servers last_contact_threshold max_trailing_logs min_quorum server_stabilization_time redundancy_zone_tag
        disable_upgrade_migration upgrade_version_tag""",
    "cache": "entry_fetch_max_burst entry_fetch_rate",
    "config_entries": "bootstrap",
    "connect": "enabled enable_mesh_gateway_wan_federation ca_provider ca_config",
    "dns_config": """allow_stale max_stale node_ttl service_ttl enable_truncate only_passing recursor_strategy recursor_timeout
        disable_compression udp_answer_limit a_record_limit enable_additional_node_meta_txt use_cache cache_max_age prefer_namespace""",
    "dns_config.soa": "expire min_ttl refresh retry",
    "gossip_lan": _OF_GOSSIP,
    "gossip_wan": _OF_GOSSIP,
    "http_config": """block_endpoints response_headers allow_write_http_from use_cache max_header_bytes read_timeout read_header_timeout
        write_timeout idle_timeout""",
    "limits": """http_max_conns_per_client https_handshake_timeout rpc_handshake_timeout rpc_client_timeout rpc_max_conns_per_client
        rpc_rate rpc_max_burst kv_max_value_size txn_max_req_len grpc_max_conns_per_client http_max_request_body_size""",
    "limits.request_limits": "mode read_rate write_rate",
    "locality": "region zone",
    "peering": "enabled",
    "performance": """leave_drain_time raft_multiplier rpc_hold_timeout grpc_keepalive_interval grpc_keepalive_timeout
        enable_xds_load_balancing""",
    "ports": "dns http https grpc grpc_tls serf_lan serf_wan server sidecar_min_port sidecar_max_port expose_min_port expose_max_port",
    "rpc": "enable_streaming",
    "telemetry": """circonus_api_token circonus_api_app circonus_api_url circonus_submission_interval circonus_submission_url
        circonus_check_id circonus_check_force_metric_activation circonus_check_instance_id circonus_check_search_tag
        circonus_check_display_name circonus_check_tags circonus_broker_id circonus_broker_select_tag disable_hostname
        disable_per_tenancy_usage_metrics dogstatsd_addr dogstatsd_tags enable_host_metrics filter_default metrics_prefix prefix_filter
        prometheus_retention_time statsd_address statsite_address certificate""",
    "tls.defaults": f"{_OF_TLS} verify_outgoing verify_server_hostname",
    "tls.grpc": f"{_OF_TLS} use_auto_cert",
    "tls.https": f"{_OF_TLS} verify_outgoing",
    "tls.internal_rpc": f"{_OF_TLS} verify_outgoing verify_server_hostname",
    "ui_config": """enabled dir content_path metrics_provider metrics_provider_files metrics_provider_options_json metrics_proxy
        dashboard_url_templates""",
    "unix_sockets": "user group mode",
    "xds": "update_max_per_second",
}
"""By their table. What is inside a table without effect, such as ``raft_logstore``, is not listed."""

AGENT_FLAGS = """auto-reload-config check_output_max_size client data-dir datacenter dev disable-keyring-file enable-script-checks
    enable-local-script-checks encrypt grpc-port hcl http-port https-port default-query-time max-query-time pid-file protocol raft-protocol
    segment advertise advertise-wan bind serf-wan-bind serf-lan-bind bootstrap bootstrap-expect config-file config-dir config-format
    dns-port domain alt-domain recursor join retry-join retry-interval retry-max join-wan retry-join-wan primary-gateway retry-interval-wan
    retry-max-wan rejoin log-file log-rotate-bytes log-rotate-duration log-rotate-max-files log-level log-json syslog node node-id
    node-meta disable-host-node-id serf-lan-allowed-cidrs serf-lan-port serf-wan-allowed-cidrs serf-wan-port server server-port
    non-voting-server read-replica ui ui-dir ui-content-path"""


def test_each_key_and_flag_of_the_reference_is_known() -> None:
    paths = [f"{table}.{name}".lstrip(".") for table, names in KEYS.items() if table not in SETTINGS for name in names.split()]
    assert [path for path in paths if path not in SETTINGS] == []
    assert [flag for flag in AGENT_FLAGS.split() if flag not in FLAGS] == []


def test_only_what_would_open_something_is_refused_and_says_what_to_write() -> None:
    refused = {path: key for path, key in SETTINGS.items() if key.support is Support.REFUSED}
    assert set(refused) == {
        "auto_config.enabled", "config_entries.bootstrap", "default_intention_policy", "partition", "segment",
        "segments", *(f"tls.{section}.tls_ecdh_curves" for section in ("defaults", "https", "grpc", "internal_rpc")),
    }  # fmt: skip
    assert all("remove" in key.note for key in refused.values())


@pytest.mark.ci
@pytest.mark.parametrize(
    ("text", "is_refused"),
    [
        ('default_intention_policy = "allow"', False),
        ('default_intention_policy = "deny"', True),
        ('tls { https { tls_ecdh_curves = ["X25519"] } }', True),
        ('tls { defaults { tls_ecdh_curves = "X25519,P-256" } }', True),
        ("global_registry { enabled = true }", False),
        ("limits { grpc_max_conns_per_client = 100 }", False),
        ("limits { rpc_max_conns_per_client = 100 }", False),
        ('server_rejoin_age_max = "168h"', False),
        ("feature_gates { bootstrap { some-feature = true } }", False),
        ('version = "1.22.0"', False),
        ("telemetry { certificate { enabled = true warning_threshold_days = 30 } }", False),
        ('federation_state_anti_entropy_sync_interval = "5s"', False),
        ('config_entries { bootstrap { kind = "proxy-defaults" name = "global" } }', False),
        ('config_entries { bootstrap = [{ kind = "proxy-defaults" }, { Kind = "service-intentions" }] }', True),
        ("auto_encrypt { allow_tls = true }", False),
        ("auto_config { authorization { enabled = true } }", False),
        ('auto_config { intro_token_file = "jwt" }', False),
        ("auto_config { enabled = true }", True),
    ],
)
def test_a_setting_is_refused_only_with_a_value_that_restricts(text: str, is_refused: bool, machine: Machine) -> None:
    found = review(["-dev", f"-hcl={text}"], {}, machine=machine)
    assert (len(found.problems), len(found.no_effect), found.loaded is None) == (is_refused, not is_refused, is_refused)


@pytest.mark.parametrize(("value", "problems"), [('""', 0), ("[]", 0), ('"X25519,P-256"', 1), ('["X25519"]', 1)])
def test_key_exchange_groups_are_refused_with_the_reason(value, problems, machine):
    found = review(["-dev", f"-hcl=tls {{ defaults {{ tls_ecdh_curves = {value} }} }}"], {}, machine=machine)
    assert ["cannot restrict the key exchange" in each for each in found.problems] == [True] * problems


def test_a_review_has_the_warnings_and_values_beside_the_problems(machine: Machine) -> None:
    found = review(["-dev", '-hcl=segment = "a" enable_debug = true ui = true', "-node=n1"], {}, machine=machine)
    assert (len(found.problems), len(found.warnings), found.values["node_name"]) == (1, 2, "n1")
    assert [line.split()[1] for line in found.no_effect] == ["enable_debug"]


def test_an_audit_log_that_is_off_may_have_any_sinks(loaded: Load) -> None:
    assert not loaded("-dev", '-hcl=audit { enabled = false sink "a" { type = "other" } sink "b" { } }').settings.audit.enabled


@pytest.mark.ci
@pytest.mark.parametrize(
    "path", [path for path, key in SETTINGS.items() if key.kind in (Kind.ADDRESS, Kind.ADDRESSES) and "ipv4" not in path]
)
def test_an_ipv6_address_may_be_in_brackets(path: str, loaded: Load) -> None:
    assert loaded("-dev", env={SETTINGS[path].variable: "[fd00::1]"}).values[path] in ("fd00::1", ("fd00::1",))


def test_an_agent_on_all_ipv6_addresses_advertises_the_public_one_unless_it_has_one_private_address(loaded: Load) -> None:
    addresses = tuple(InterfaceAddress("eth0", one) for one in ("fe80::1", "2001:db8::1", "10.0.0.1", "10.0.0.2"))
    for count, advertised in ((2, "2001:db8::1"), (3, "10.0.0.1"), (4, "2001:db8::1")):
        found = loaded("-data-dir=/d", "-bind=[::]", machine=Machine("host", addresses[:count]))
        assert (found.settings.addresses.bind, found.settings.addresses.advertise) == ("::", advertised)
        assert any("such as 2001:db8::1" in warning for warning in found.warnings) is (count == 3)


def test_each_block_is_an_entry_of_its_list(loaded: Load) -> None:
    text = 'config_entries { bootstrap { kind = "mesh" } bootstrap { kind = "proxy-defaults" } }'
    assert list(loaded("-dev", f"-hcl={text}").values["config_entries.bootstrap"]) == [{"kind": "mesh"}, {"kind": "proxy-defaults"}]


def test_a_block_may_be_a_list_of_tables_in_json(loaded: Load, write: Callable[[str, str], str]) -> None:
    service = {"name": "web", "meta": [{"a": "b"}], "weights": [{"passing": 3}]}
    document = {"ports": [{"http": 1}, {"dns": 2}], "node_meta": [{"rack": "r1"}], "service": [service]}
    settings = loaded("-dev", "-config-file", write("converted.json", json.dumps(document))).settings
    assert (settings.ports.http, settings.ports.dns, settings.identity.node_meta) == (1, 2, {"rack": "r1"})
    assert settings.discovery.services == ({"name": "web", "meta": {"a": "b"}, "weights": {"passing": 3}},)


@pytest.mark.ci
@pytest.mark.parametrize(
    ("path", "texts", "value"),
    [
        ("limits.http_max_conns_per_client", "0 -1", 0),
        ("retry_max", "0 -1", 0),
        ("log_rotate_bytes", "0 -1", 0),
        ("performance.raft_multiplier", "0", 5),
        ("http_config.max_header_bytes", "0 -1", 1 << 20),
        ("http_config.write_timeout", "0s -1s", 86400),
        ("limits.https_handshake_timeout", "0s", 5),
        ("limits.kv_max_value_size", "0", 512 * 1024),
        ("limits.rpc_max_burst", "0", 1000),
        ("performance.rpc_hold_timeout", "0s", 7),
        ("raft_snapshot_threshold", "0", 16384),
        ("raft_snapshot_interval", "0s", 30),
        ("dns_config.recursor_timeout", "0s", 2),
        ("ports.dns", "0 -1 -2", -1),
    ],
)
def test_zero_and_less_stand_for_no_limit_or_the_default(path: str, texts: str, value: float, loaded: Load) -> None:
    for text in texts.split():
        found = loaded("-dev", env={SETTINGS[path].variable: text})
        assert (found.values[path], found.warnings) == (value, ())


@pytest.mark.parametrize(
    ("text", "header_s", "body_s"),
    [
        ('read_timeout = "90s" read_header_timeout = "20s"', 20, 90),
        ('read_timeout = "3s"', 3, 3),
        ('read_timeout = "0s"', 10, 86400),
        ('read_timeout = "90s" body_timeout = "30s"', 10, 30),
    ],
)
def test_the_timeouts_of_http_have_consuls_names_too(text: str, header_s: float, body_s: float, loaded: Load) -> None:
    http = loaded("-dev", f"-hcl=http_config {{ {text} }}").settings.http
    assert (http.header_timeout_s, http.body_timeout_s) == (header_s, body_s)


def test_consuls_name_sets_the_body_limit(loaded):
    assert loaded("-dev", "-hcl=limits { http_max_request_body_size = 4096 }").settings.http.max_body_bytes == 4096


@pytest.mark.parametrize("is_server", [False, True])
def test_a_client_warns_that_only_servers_check_key_names(loaded, is_server):
    found = loaded("-data-dir=/d", "-bind=127.0.0.1", "-hcl=disable_kv_key_validation=true", *["-server"] * is_server)
    assert ("set it on the servers" in str(found.warnings)) != is_server
