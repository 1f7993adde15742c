"""Help, the effective configuration, and what a reload may change."""

import json
import subprocess
import sys
from collections.abc import Callable
from typing import Any

import msgspec
import pytest

from rostra.agent.reloading import changes
from rostra.config.effective import MASK, as_debug_config, as_json, as_text
from rostra.config.help import WIDTH, help_text
from rostra.config.keys import FLAGS, Support
from rostra.config.load import Loaded
from rostra.config.roles import NEEDS
from rostra.config.values import ALL_ROLES


def test_help_shows_for_each_flag_its_default_key_and_variable() -> None:
    entries = {entry.split()[0]: entry for entry in help_text().split("\n\n") if entry.startswith("  -")}
    assert set(entries) == {f"-{flag}" for flag in FLAGS}
    for flag, key in FLAGS.items():
        words = " ".join(entries[f"-{flag}"].split())
        assert "default " in words
        assert f"key {key.path or 'none'} " in words
        assert words.endswith(f"env {key.variable or 'none'}")


def flags_in_help(role: str) -> set[str]:
    return {entry.split()[0][1:] for entry in help_text(role).split("\n\n") if entry.startswith("  -")}


def test_the_help_of_a_role_has_only_its_flags() -> None:
    assert flags_in_help("dns") > {"dns-port", "recursor", "catalog", "data-dir", "log-level"}
    assert not flags_in_help("dns") & {"http-port", "bootstrap", "retry-join", "encrypt", "ui"}


@pytest.mark.parametrize("role", ALL_ROLES)
def test_the_help_of_a_role_begins_with_the_flags_that_connect_it(role: str) -> None:
    introduction, first, *others = help_text(role).split("\n\n\n")
    in_examples = {word for line in introduction.splitlines() if line.startswith("  rostra") for word in line.split() if word[0] == "-"}
    for flag in (*in_examples, *(f"-{upstream}" for upstream in NEEDS[role])):
        assert f"\n  {flag} " in first or f"\n  {flag}\n" in first
        assert f"\n  {flag} " not in "".join(others)


def test_each_flag_that_works_is_in_the_help_of_a_role() -> None:
    working = {key.flags[0] for key in FLAGS.values() if key.support is Support.WORKS}
    assert working.difference(*map(flags_in_help, ALL_ROLES)) == {"roles"}


@pytest.mark.parametrize("role", [None, *ALL_ROLES])
def test_help_fits_its_width(role: str | None) -> None:
    lines = help_text(role).splitlines()
    assert lines[0] == f"Usage: rostra {role or 'agent'} [flags]"
    assert max(map(len, lines)) <= WIDTH


def test_the_effective_configuration_names_the_origin_of_each_value(loaded: Callable[..., Any]) -> None:
    lines = as_text(loaded("-data-dir=/data", "-node=n1", env={"ROSTRA_PORTS_DNS": "9"})).splitlines()
    found = {line.split(" = ")[0]: line.split("  # ") for line in lines if " = " in line}
    assert [part.strip() for part in found["node_name"]] == ['node_name = "n1"', "-node"]
    assert [part.strip() for part in found["ports.dns"]] == ["ports.dns = 9", "ROSTRA_PORTS_DNS"]
    assert [part.strip() for part in found["retry_interval"]] == ['retry_interval = "30s"', "default"]
    assert [part.strip() for part in found["advertise_addr"]] == ['advertise_addr = "10.1.2.3"', "private address of eth0"]


def test_the_effective_configuration_as_json_gives_the_same_settings_again(
    write: Callable[[str, str], str], loaded: Callable[..., Any]
) -> None:
    first = loaded(
        "-data-dir=/data", "-server", "-bootstrap-expect=3", "-retry-join=10.0.0.1", "-client=127.0.0.1 10.1.2.3",
        "-hcl", 'service { name = "web" check { ttl = "3s" } } dns_config { service_ttl { "*" = "5s" } } node_meta { a = "b" } ui = true',
    )  # fmt: skip
    write("effective.json", as_json(first))
    ports = msgspec.structs.replace(first.settings.ports, unasked=())  # what is written down was chosen
    assert loaded("-config-file=effective.json").settings == msgspec.structs.replace(first.settings, ports=ports)


@pytest.mark.ci
def test_reading_the_configuration_needs_neither_an_event_loop_nor_grpc() -> None:
    heavy = "{'asyncio', 'grpc', 'hcl2', 'lark', 'google.protobuf'}"
    script = f"import sys; from rostra.config import help, effective; print({heavy} & set(sys.modules))"
    assert subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=True).stdout == "set()\n"


def test_secrets_are_masked(loaded: Callable[..., Any]) -> None:
    result = loaded("-data-dir=/data")
    with_secret = Loaded(result.settings, (), {**result.values, "encrypt": "hunter2"}, result.origins, result.given | {"encrypt"})
    for text in (as_text(with_secret), as_json(with_secret)):
        assert "hunter2" not in text
        assert MASK in text
    assert json.loads(as_json(with_secret))["encrypt"] == MASK


def test_secrets_in_definitions_are_masked_and_the_rest_of_them_is_not(loaded: Callable[..., Any]) -> None:
    check = 'check { http = "https://me:hunter1@web:80/up" interval = "9s" header { X-Key = ["hunter2"] } body = "hunter3" }'
    result = loaded("-data-dir=/data", "-hcl", f'service {{ name = "web" port = 80 {check} }}')
    for text in (as_text(result), as_json(result)):
        assert "hunter" not in text
    ((service,),) = [json.loads(as_json(result))["service"]]
    assert (service["name"], service["port"]) == ("web", 80)
    assert service["checks"] == [
        {"http": f"https://{MASK}@web:80/up", "interval": "9s", "header": {"X-Key": [MASK]}, "body": MASK},
    ]


def test_a_reload_changes_what_is_reloadable_and_names_the_rest(loaded: Callable[..., Any]) -> None:
    old = loaded("-data-dir=/data")
    new = loaded(
        "-data-dir=/data",
        "-log-level=warn",
        "-node-meta=a:b",
        "-dns-port=9",
        "-hcl",
        'dns_config { node_ttl = "3s" } service { name = "web" }',
    )
    assert changes(old, old) == ((), ())
    found = changes(old, new)
    assert set(found.reloadable) == {"node_meta", "log_level", "dns_config.node_ttl", "service"}
    assert found.refused == ("ports.dns",)


def test_the_description_has_addresses_and_ports_under_consuls_names(loaded: Callable[..., Any]) -> None:
    flags = ("-dev", "-bind=127.0.0.2", "-advertise=127.0.0.3", "-client=127.0.0.1 ::1", "-dns-port=53", "-grpc-port=-1")
    found = json.loads(as_debug_config(loaded(*flags, '-hcl=addresses { http = "unix:///run/http.sock" }')))
    assert (found["BindAddr"], found["AdvertiseAddrLAN"], found["AdvertiseAddrWAN"]) == ("127.0.0.2", "127.0.0.3", "127.0.0.3")
    assert found["DNSAddrs"] == ["tcp://127.0.0.1:53", "tcp://[::1]:53", "udp://127.0.0.1:53", "udp://[::1]:53"]
    assert (found["HTTPAddrs"], found["GRPCAddrs"], found["GRPCPort"]) == (["unix:///run/http.sock"], [], -1)
    assert (found["SerfBindAddrLAN"], found["SerfAdvertiseAddrLAN"]) == ("tcp://127.0.0.2:8301", "tcp://127.0.0.3:8301")
    assert (found["SerfBindAddrWAN"], found["SerfAdvertiseAddrWAN"]) == ("tcp://127.0.0.2:8302", "tcp://127.0.0.3:8302")
    assert (found["RPCBindAddr"], found["RPCAdvertiseAddr"]) == ("tcp://127.0.0.2:8300", "tcp://127.0.0.3:8300")
    assert found["ports"]["dns"] == found["DNSPort"] == 53
    assert len({name.lower() for name in found}) == len(found), "PowerShell refuses names that differ only in case"


@pytest.mark.parametrize("role", ["dns", "gateway"])
def test_the_help_marks_each_flag_that_a_replica_refuses(role):
    entries = {each.split()[0][1:]: " ".join(each.split()) for each in help_text(role).split("\n\n") if each.startswith("  -")}
    for flag in ("dev", "catalog", "gossip", "init", "grpc-addr", "full-gateway"):
        assert "Cannot be used with -servers" in entries[flag]
