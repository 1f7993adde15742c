"""One configuration for the five services."""

import os

import pytest

from rostra.agent.compose.gateway_settings import gateway_settings
from rostra.common.model.identity import Identity
from rostra.config import load
from rostra.config.addresses.machine import InterfaceAddress, Machine
from rostra.config.load import Sources
from rostra.config.node_review import SERVICES, load_node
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
        (None, "-grpc-addr=127.0.0.1", "-grpc-addr.*must be host:port"),
        ("gateway", "-local=checks", "-local.*must be host:port"),
        ("dns", "-gossip=8511", "-gossip.*must be host:port"),
        ("dns", "-metrics-addr=127.0.0.1", "must be host:port"),
        ("local", "-full-gateway", "rostra gateway already runs the local role"),
        ("gateway", "-full-gateway -servers=a", "conflicts with -servers"),
        ("gateway", "-roles=gateway,local", "use -full-gateway"),
        ("gossip", "-bootstrap -server=false", "is only valid on servers"),
        (None, "-bootstrap", "is only valid on servers"),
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


def node_of(flags, **options):
    return load_node(Sources(["-data-dir=data", *flags.split()], {}), machine=MACHINE, **options)


def accepts(function, *arguments, **options):
    try:
        return bool(function(*arguments, **options))
    except ConfigError:
        return False


@pytest.mark.parametrize("shared", ["", "-full-gateway", "-grpc-addr=127.0.0.1", "-gossip=a -consensus=b -catalog=c", "-gossip=a:1"])
@pytest.mark.parametrize("more", ["", "-server", "-observer", "-local=d", "-local=d:1", "-http-port=8502", "-ui", "-advertise=0.0.0.0"])
def test_a_server_is_valid_if_each_service_accepts_it(shared, more):
    flags = f"-bootstrap-expect=1 {shared} {more}"
    assert accepts(node_of, flags, as_services=not shared) is all(accepts(settings_of, role, flags) for role in SERVICES)


def test_a_problem_names_its_services_once():
    with pytest.raises(ConfigError) as refusal:
        node_of("-full-gateway -server -observer -dns-port=x", as_services=True)
    assert [each.partition("rejected by ")[2] for each in refusal.value.problems] == ["", "gossip, consensus, dns, gateway)"]


def test_two_services_can_have_one_port_only_on_separate_hosts():
    assert accepts(node_of, "-full-gateway -dns-port=8500 -gossip=a")
    with pytest.raises(ConfigError, match="both use port 8500"):
        node_of("-full-gateway -dns-port=8500")


@pytest.mark.parametrize("flags", ["-full-gateway", "-full-gateway -server", "-roles=dns -gossip=a -catalog=c"])
def test_the_effective_configuration_of_an_agent_stays_the_same(flags):
    assert node_of(flags).settings == settings_of(None, flags)


def test_an_agent_still_needs_its_server_flag():
    assert not accepts(node_of, "-bootstrap-expect=1")


def test_a_pipe_is_read_once_for_all_services():
    reader, writer = os.pipe()
    os.write(writer, b'full_gateway = true\nbootstrap = true\nupstreams { gossip = ["a"] }')
    os.close(writer)
    with open(reader):
        values = node_of(f"-config-format=hcl -config-file=/dev/fd/{reader}").values
    assert (values["server"], values["upstreams.gossip"], values["roles"]) == (True, ("a:8511",), (*SERVICES, "local"))


@pytest.mark.parametrize(("flags", "is_optional"), [("", True), ("-http-port=8500", False)])
def test_the_gateway_needs_an_http_port_that_a_setting_names(flags, is_optional):
    settings = settings_of("gateway", f"-grpc-port=9502 {flags}")
    assert gateway_settings(settings, Identity("n1", "the-id", "dc1")).is_http_port_optional is is_optional


def test_an_observer_with_a_full_gateway_is_validated_as_the_one_process_that_it_is():
    assert node_of("-server -full-gateway -observer").settings.roles.observer
