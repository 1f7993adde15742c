"""One configuration for the five services."""

import pytest

from rostra.agent.config import load
from rostra.agent.config.addresses.machine import InterfaceAddress, Machine
from rostra.errors import ConfigError

MACHINE = Machine("host", (InterfaceAddress("eth0", "10.0.0.7", 24),), "eth0")


def settings_of(role, flags):
    return load(["-data-dir=data", *flags.split()], {}, role=role, machine=MACHINE).settings


@pytest.mark.parametrize(
    ("given", "expected"),
    [("db", "db:8513"), ("db:1", "db:1"), ("::1", "[::1]:8513"), ("[::1]", "[::1]:8513"), ("unix:/a", "unix:/a"), ("a,b:1", "a:8513,b:1")],
)
def test_an_address_gets_the_port_of_development_mode(given, expected):
    assert ",".join(settings_of("dns", f"-catalog={given}").roles.catalog) == expected


def test_a_direct_port_is_opened_only_on_request():
    assert settings_of("gossip", "-gossip=gossip -full-gateway").roles.grpc_addr == ""
    ports = [settings_of(role, "-grpc-addr=::").roles.grpc_addr for role in ("gossip", "dns", "gateway", "local")]
    assert ports == ["[::]:8511", "[::]:8514", "", ""]


@pytest.mark.parametrize(
    ("flags", "advertised"),
    [
        ("-gossip=gossip", "10.0.0.7"),
        ("-gossip=gossip:8503 -consensus=consensus:8503", "10.0.0.7"),
        ("-gossip=gossip -advertise=10.9.9.9", "10.9.9.9"),
        ("-gossip=gossip:8503 -grpc-addr=0.0.0.0:8503", ""),  # its port may be forwarded from gossip's host
        ("-full-gateway -grpc-addr=127.0.0.1", ""),
    ],
)
def test_consensus_detects_its_address_only_if_the_configuration_spans_hosts(flags, advertised):
    assert settings_of("consensus", flags).addresses.advertise == advertised


@pytest.mark.parametrize(("flags", "has_console"), [("", True), ("-ui=false", False), ("-hcl=ui_config{enabled=false}", False)])
def test_a_full_gateway_runs_local_and_by_default_the_console(flags, has_console):
    settings = settings_of("gateway", f"-full-gateway {flags}")
    assert (settings.roles.run, settings.console.enabled) == (("gateway", "local"), has_console)


@pytest.mark.parametrize(
    ("role", "flags", "problem"),
    [
        (None, "-grpc-addr=127.0.0.1", "-grpc-addr.*not host:port"),
        ("gateway", "-local=checks", "-local.*not host:port"),
        ("dns", "-gossip=8511", "-gossip.*not host:port"),
        ("dns", "-metrics-addr=127.0.0.1", "not host:port"),
        ("local", "-full-gateway", "rostra gateway runs local"),
        ("gateway", "-full-gateway -servers=a", "contradicts -servers"),
        ("gateway", "-roles=gateway,local", "use -full-gateway"),
        ("gossip", "-bootstrap -server=false", "is for servers"),
        (None, "-bootstrap", "is for servers"),
        (None, "-gossip=gossip", "runs in this process"),
    ],
)
def test_what_cannot_be_inferred_is_refused(role, flags, problem):
    with pytest.raises(ConfigError, match=problem):
        settings_of(role, flags)


@pytest.mark.parametrize(
    ("role", "flags", "may_start"),
    [
        ("gateway", "-dns-port=53", False),
        ("gateway", "-grpc-port=-1", False),
        ("gateway", "-grpc-port=9502", True),
        ("gateway", '-hcl=addresses{grpc="unix:///run/a"}', True),
        ("dns", "-grpc-port=9502 -grpc-addr=127.0.0.1", False),
        ("dns", '-hcl=addresses{dns="unix:///run/a"}', True),
    ],
)
def test_a_service_starts_without_its_default_port_only_if_it_has_another_listener(role, flags, may_start):
    assert (("dns" if role == "dns" else "http") in settings_of(role, flags).ports.unasked) is may_start
