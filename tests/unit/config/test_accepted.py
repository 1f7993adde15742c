"""Configuration as people bring it, from Consul and from older versions: what each file came to, it must come to for ever.

A file may be added, and a warning reworded; what a file means is never changed, and none is refused."""

import json
from collections.abc import Callable
from typing import Any

import pytest

type Accepted = tuple[str, dict[str, Any], int]
"""The text, what settings come to by their paths, and how many warnings there are."""
CHECK = {"name": "alive", "http": "http://127.0.0.1/ok", "interval": "10s"}

FILES: dict[str, Accepted] = {
    "client of a fleet.hcl": (
        """
        datacenter = "east"
        data_dir = "/opt/consul"
        log_level = "INFO"
        node_name = "web-3"
        bind_addr = "10.1.2.3"
        retry_join = ["10.1.2.11", "10.1.2.12", "consul.example.com"]
        leave_on_terminate = true
        ports { grpc = 8502 }
        telemetry { disable_hostname = true }
        """,
        {"datacenter": "east", "node_name": "web-3", "retry_join": ("10.1.2.11", "10.1.2.12", "consul.example.com"), "log_level": "info"},
        0,
    ),
    "server with commas.hcl": (
        'server = true,\nbootstrap_expect = 3,\ndata_dir = "/d",\nclient_addr = "127.0.0.1 10.1.2.3",\nui = true\n',
        {"server": True, "bootstrap_expect": 3, "client_addr": ("127.0.0.1", "10.1.2.3")},
        4,
    ),
    "with unset values.json": (
        json.dumps({
            "datacenter": "east", "retry_join": None, "ports": {"http": None, "dns": 53}, "dns_config": None, "leave_on_terminate": None,
            "recursors": ["10.0.0.2", None], "node_meta": {"rack": "r1", "floor": None}, "encrypt": None, "check": None, "services": [None],
            "service": {"name": "web", "port": 80, "tags": None, "meta": None, "check": None, "checks": [None, CHECK], "token": None},
        }),
        {
            "datacenter": "east", "retry_join": (), "ports.http": 8500, "ports.dns": 53, "recursors": ("10.0.0.2",),
            "node_meta": {"rack": "r1"}, "leave_on_terminate": True, "service": ({"name": "web", "port": 80, "checks": [CHECK]},),
            "services": (),
        },
        0,
    ),
    "with security switched off.hcl": (
        """
        acl { enabled = false default_policy = "allow" down_policy = "extend-cache" tokens {} }
        acl_enforce_version_8 = false
        enable_acl_replication = false
        verify_incoming = false
        verify_outgoing = false
        verify_server_hostname = false
        auto_encrypt { allow_tls = false }
        auto_config { enabled = false }
        tls_prefer_server_cipher_suites = false
        tls_cipher_suites = ""
        server_name = ""
        encrypt = ""
        service { name = "web" token = "" connect { native = false } }
        """,
        {"service": ({"name": "web", "token": "", "connect": {"native": False}},), "encrypt": ""},
        6,
    ),
    "with what the agent does not do.json": (
        json.dumps({
            "enable_syslog": True, "syslog_facility": "local0", "non_voting_server": True,
            "connect": {"enabled": True, "ca_config": {"cluster_id": "x"}}, "ports": {"proxy_min_port": 1, "grpc_tls": 8503, "http": 0},
            "acl": {"disabled_ttl": "3s"}, "dns_config": {"prefer_namespace": True},
        }),
        {"ports.http": -1},
        8,
    ),
    "with short times.json": (
        json.dumps({
            "reconnect_timeout": "1h", "service": {"name": "web", "check": {**CHECK, "interval": "500ms"}},
            "check": {**CHECK, "deregister_critical_service_after": "0s", "timeout": "0"},
        }),
        {
            "reconnect_timeout": 8 * 3600.0, "service": ({"name": "web", "checks": [{**CHECK, "interval": "1s"}]},), "check": (CHECK,),
        },
        2,
    ),
    "services of a team.hcl": (
        """
        service {
          id = "db-1"
          name = "db"
          port = 5432
          tags = ["primary", "v1"]
          meta { note = <<-END
              two deeper
            END
          }
          weights { passing = 10 warning = 1 }
          check { id = "db" name = "db" tcp = "127.0.0.1:5432" interval = "10s" timeout = "1s" }
        }
        """,
        {
            "service": ({
                "id": "db-1", "name": "db", "port": 5432, "tags": ["primary", "v1"], "meta": {"note": "  two deeper\n"},
                "weights": {"passing": 10, "warning": 1},
                "checks": [{"id": "db", "name": "db", "tcp": "127.0.0.1:5432", "interval": "10s", "timeout": "1s"}],
            },),
        },
        0,
    ),
    "with letters of all languages.json": (
        '{"service": {"name": "größe-東京", "port": 80}}', {"service": ({"name": "größe-東京", "port": 80},)}, 1,
    ),
    "with what nobody filled in.json": (
        json.dumps({
            "domain": "", "alt_domain": "", "node_id": "", "retry_join": [""], "recursors": ["", "10.0.0.2"], "advertise_addr": "",
            "encrypt": "", "log_level": "", "addresses": {"http": ""}, "service": {"id": "", "name": "web", "address": ""},
        }),
        {"domain": "consul.", "retry_join": (), "recursors": ("10.0.0.2",), "advertise_addr": "10.1.2.3", "addresses.http": ("127.0.0.1",)},
        0,
    ),
    "that says nothing.json": ("", {"datacenter": "dc1"}, 0),
}  # fmt: skip


@pytest.mark.ci
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("name", FILES)
def test_a_file_keeps_its_meaning(name: str, encoding: str, tmp_path: Any, loaded: Callable[..., Any]) -> None:
    text, meaning, warning_count = FILES[name]
    file = tmp_path / name
    file.write_bytes(text.replace("\n", "\r\n").encode(encoding))
    result = (
        loaded("-data-dir=/data", "-bind=10.1.2.3", "-node=n", f"-config-file={file}")
        if "node_name" not in text
        else loaded(f"-config-file={file}")
    )
    assert {path: result.values[path] for path in meaning} == meaning
    assert len(result.warnings) == warning_count, result.warnings
