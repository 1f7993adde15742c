"""The ``tls`` block: sections over defaults over the keys of old, and what cannot be meant."""

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from rostra.config.effective import as_json
from rostra.config.settings import TlsSettings

ALL = 'tls { defaults { ca_file = "ca.pem" cert_file = "cert.pem" key_file = "key.pem" } }'
SECTIONS = ("https", "grpc", "internal_rpc")
type Load = Callable[..., Any]


def section(settings: Any, name: str) -> TlsSettings:
    found: TlsSettings = getattr(settings.tls, name)
    return found


def test_without_a_word_there_is_no_tls(loaded: Load) -> None:
    assert not loaded("-dev").settings.tls.is_on


@pytest.mark.parametrize("name", SECTIONS)
def test_defaults_are_for_every_section(name: str, loaded: Load) -> None:
    found = section(loaded("-dev", f"-hcl={ALL}").settings, name)
    assert (found.ca_file, found.cert_file, found.key_file, found.is_on) == ("ca.pem", "cert.pem", "key.pem", True)


def test_a_section_goes_before_the_defaults_and_these_before_the_keys_of_old(loaded: Load) -> None:
    found = loaded("-dev", f"-hcl={ALL}", '-hcl=tls { https { cert_file = "web.pem" key_file = "web-key.pem" } } cert_file = "old.pem"')
    assert section(found.settings, "https").cert_file == "web.pem"
    assert section(found.settings, "grpc").cert_file == "cert.pem"
    assert found.warnings == ("-hcl[2]:1: cert_file is deprecated: use tls.defaults.cert_file",)


def test_the_keys_of_old_mean_what_they_meant(loaded: Load) -> None:
    old = ['ca_file = "a"', 'cert_file = "b"', 'key_file = "c"', "verify_incoming_https = true", "verify_incoming_rpc = false",
           "verify_server_hostname = true", "verify_outgoing = true", 'tls_min_version = "tls12"']  # fmt: skip
    settings = loaded("-dev", *(f"-hcl={line}" for line in old)).settings
    assert section(settings, "https") == TlsSettings(ca_file="a", ca_path="", cert_file="b", key_file="c", tls_min_version="tlsv1_2",
                                                     verify_incoming=True)  # fmt: skip
    assert not section(settings, "grpc").verify_incoming
    assert not section(settings, "internal_rpc").verify_incoming
    assert section(settings, "internal_rpc").verify_server_hostname


def test_agents_ask_for_certificates_unless_configured_otherwise_and_then_there_is_a_warning(loaded: Load) -> None:
    assert section(loaded("-dev", f"-hcl={ALL}").settings, "internal_rpc").verify_incoming
    unverified = loaded("-dev", f"-hcl={ALL}", "-hcl=tls { internal_rpc { verify_incoming = false } }")
    assert not section(unverified.settings, "internal_rpc").verify_incoming
    assert any("accept clients without a certificate" in warning for warning in unverified.warnings)


def test_a_listener_can_be_left_out_of_the_defaults(loaded: Load) -> None:
    settings = loaded("-dev", f"-hcl={ALL}", '-hcl=tls { grpc { cert_file = "" } }').settings
    assert [section(settings, name).is_on for name in SECTIONS] == [True, False, True]


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ('tls { https { cert_file = "a" } }', "tls.https.cert_file requires key_file"),
        ('tls { grpc { key_file = "a" } }', "tls.grpc.key_file requires cert_file"),
        ('tls { internal_rpc { ca_file = "a" } }', "tls.internal_rpc.ca_file requires TLS between agents: add cert_file and key_file"),
        ('tls { defaults { ca_file = "a" verify_outgoing = true } }', "verify_outgoing requires TLS between agents: add cert_file and"),
        ('tls { internal_rpc { cert_file = "a" key_file = "b" } }', "cert_file requires TLS between agents: add ca_file (or ca_path) to"),
        ('tls { defaults { cert_file = "a" key_file = "b" verify_outgoing = true } }', "between agents: add ca_file (or ca_path) to"),
        ("tls { internal_rpc { verify_outgoing = true } }", "tls.internal_rpc.verify_outgoing requires TLS between agents"),
        ("tls { defaults { verify_server_hostname = true } }", "tls.defaults.verify_server_hostname requires TLS between agents"),
        ("verify_incoming = true", "verify_incoming requires TLS between agents: add ca_file (or ca_path), cert_file and key_file"),
        ("verify_outgoing = true", "verify_outgoing requires TLS between agents"),
        ("verify_server_hostname = true", "verify_server_hostname requires TLS between agents"),
        ("tls { grpc { verify_incoming = true } }", "tls.grpc.verify_incoming requires TLS: add cert_file and key_file to tls.grpc"),
        ('tls { https { cert_file = "a" key_file = "b" verify_incoming = true } }', "tls.https.verify_incoming requires ca_file"),
        ('tls { defaults { tls_min_version = "TLSv2" } }', 'tls.defaults.tls_min_version: invalid value "TLSv2": must be one of:'),
        ('tls { https { tls_cipher_suites = "A" } }', 'tls.https.tls_cipher_suites: "A" is not a TLS 1.2 ECDHE cipher suite'),
        ('tls_cipher_suites = "TLS_RSA_WITH_AES_128_CBC_SHA"', "is not a TLS 1.2 ECDHE cipher suite"),
        ("auto_encrypt { tls = true }", "stores a certificate in the data directory"),
    ],
)
def test_what_cannot_be_meant_or_done_is_refused(text: str, problem: str, problems: Load) -> None:
    found = problems("-dev", f"-hcl={text}")
    assert found[0].startswith("-hcl")
    assert problem in found[0]


@pytest.mark.parametrize("name", ["https", "dns_tls"])
def test_a_port_for_tls_stays_closed_without_a_certificate(name: str, loaded: Load) -> None:
    result = loaded("-dev", f"-hcl=ports {{ {name} = 8501 }}")
    assert getattr(result.settings.ports, name) == -1
    assert result.warnings == (
        f"-hcl:1: ports.{name}: the port is disabled, because it has no certificate: add tls.https.cert_file and key_file",
    )


CLIENT = ("-data-dir=/d", "-retry-join=10.0.0.1")


def test_defaults_may_ask_for_the_names_of_servers(loaded: Load) -> None:
    found = loaded("-dev", f"-hcl={ALL}", "-hcl=tls { defaults { verify_server_hostname = true } }")
    assert (section(found.settings, "internal_rpc").verify_server_hostname, found.warnings) == (True, ())


@pytest.mark.parametrize(
    "text", ['ca_file = "a"', 'ca_file = "a" verify_outgoing = true', 'tls { defaults { ca_file = "a" verify_incoming = true } }']
)
def test_a_client_may_have_only_an_authority(text: str, loaded: Load, write: Load) -> None:
    found = loaded(*CLIENT, f"-hcl={text}")
    agents = section(found.settings, "internal_rpc")
    assert (agents.has_authority, agents.is_on, agents.verify_incoming) == (True, False, False)
    only_tls = json.dumps({"tls": json.loads(as_json(found))["tls"]})  # as DNS workers get it
    assert section(loaded(*CLIENT, "-config-file", write("effective.json", only_tls)).settings, "internal_rpc") == agents


def test_a_role_listener_needs_a_certificate_for_tls(problems: Load) -> None:
    found = problems(*CLIENT, "-grpc-addr=10.1.2.3:7000", '-hcl=ca_file = "a" verify_outgoing = true')
    assert "add cert_file and key_file" in found[0]


def test_a_certificate_without_an_authority_is_for_the_ports_of_clients(loaded: Load) -> None:
    found = loaded("-dev", "-https-port=8501", '-hcl=tls { defaults { cert_file = "a" key_file = "b" } }')
    assert [section(found.settings, name).is_on for name in SECTIONS] == [True, True, False]
    assert found.warnings == ("-hcl:1: connections between agents do not use TLS: to enable it, add ca_file (or ca_path) to tls.defaults",)


@pytest.mark.parametrize(
    "text",
    [
        "verify_incoming_https = true",
        "tls { https { verify_outgoing = true } }",
        "ports { grpc = -1 } tls { grpc { verify_incoming = true } }",
        'server_name = "n1.example"',
        "enable_agent_tls_for_checks = true",
    ],
)
def test_what_opens_nothing_without_a_certificate_is_warned_of(text: str, loaded: Load) -> None:
    assert "has no effect" in loaded("-dev", f"-hcl={text}").warnings[-1]


def test_a_version_below_1_2_is_raised(loaded: Load) -> None:
    found = loaded("-dev", f"-hcl={ALL}", '-hcl=tls_min_version = "tls10"')
    assert {section(found.settings, name).tls_min_version for name in SECTIONS} == {"tlsv1_2"}
    assert "the minimum version that this agent supports is TLS 1.2" in found.warnings[-1]


def test_the_two_sections_for_grpc_share_their_restrictions(loaded: Load) -> None:
    newest = '-hcl=tls { %s { tls_min_version = "TLSv1_3" } }'
    assert loaded("-dev", f"-hcl={ALL}", newest % "defaults").warnings == ()
    assert "both ports accept only what both settings permit" in loaded("-dev", f"-hcl={ALL}", newest % "internal_rpc").warnings[0]


def test_a_grpc_port_that_no_setting_mentions_offers_no_suite_that_https_lacks(loaded: Load) -> None:
    only_https = ("-dev", f"-hcl={ALL}", "-http-port=-1", "-https-port=8501")
    suites = '-hcl=tls { %s { tls_cipher_suites = "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384" } }'
    assert [loaded(*only_https, suites % name).settings.ports.grpc for name in ("defaults", "https")] == [8502, -1]


def test_names_cannot_be_checked_without_a_datacenter_to_have_in_them(problems: Load, loaded: Load) -> None:
    strict = [f"-hcl={ALL}", "-hcl=tls { internal_rpc { verify_server_hostname = true } }"]
    upstreams = ["-consensus=127.0.0.1:1", "-gossip=127.0.0.1:2", "-grpc-addr=127.0.0.1:3"]
    assert "set the datacenter for this process too" in problems(*upstreams, *strict, role="catalog")[0]
    loaded(*upstreams, *strict, "-datacenter=dc1", role="catalog")


@pytest.mark.parametrize(
    ("flags", "named"),
    [
        (["-server", "-bootstrap", "-data-dir=/d", "-bind=10.1.2.3"], "the server port at 10.1.2.3:8300"),
        (["-dev", "-client=0.0.0.0"], "the HTTP port at 0.0.0.0:8500"),
        (["-dev", "-client=0.0.0.0"], "the gRPC port at 0.0.0.0:8502"),
        (["-dev", "-grpc-addr=10.1.2.3:7000"], "the port for other roles at 10.1.2.3:7000"),
    ],
)
def test_a_plaintext_listener_that_others_reach_is_warned_of_by_name(flags: list[str], named: str, loaded: Load) -> None:
    warnings = loaded(*flags).warnings
    assert sum(named in warning and "neither encrypted nor authenticated" in warning for warning in warnings) == 1
    secured = loaded(*flags, f"-hcl={ALL}").warnings
    assert any(named in warning for warning in secured) is ("HTTP port" in named), "HTTP stays plaintext beside HTTPS"


def test_listeners_of_this_machine_alone_are_no_matter(loaded: Load) -> None:
    assert loaded("-dev", "-grpc-addr=127.0.0.1:7000").warnings == ()


def test_https_listens_where_clients_are_unless_configured_otherwise(loaded: Load) -> None:
    assert loaded("-dev", "-client=127.0.0.7").settings.addresses.https == ("127.0.0.7",)
    own = loaded("-dev", f"-hcl={ALL}", "-https-port=8501", '-hcl=addresses { https = "127.0.0.8" }').settings
    assert (own.addresses.https, own.ports.https) == (("127.0.0.8",), 8501)


def test_https_and_http_cannot_share_a_port(problems: Load) -> None:
    assert "both use port 8500" in problems("-dev", f"-hcl={ALL}", "-https-port=8500")[0]


@pytest.mark.parametrize(
    ("flag", "is_open"),
    [
        ("-init", False),
        ('-hcl=acl { enabled = true default_policy = "deny" }', False),
        ('-hcl=acl_datacenter = "dc1" acl_default_policy = "deny"', False),
        ('-hcl=acl { enabled = true default_policy = "allow" }', True),
        ('-hcl=acl { enabled = true default_policy = "deny" report_only = true }', True),
    ],
)
def test_a_listener_that_needs_a_token_is_not_called_open(flag: str, is_open: bool, loaded: Load, tmp_path: Path) -> None:
    warnings = loaded("-server", f"-data-dir={tmp_path}", "-client=0.0.0.0", "-bind=127.0.0.1", flag).warnings
    (warning,) = (each for each in warnings if "the HTTP port at" in each)
    assert ("can read and write the catalog" in warning, "can obtain the tokens" in warning) == (is_open, not is_open)


@pytest.mark.parametrize(("name", "older"), [("https", "verify_incoming_https"), ("internal_rpc", "verify_incoming_rpc")])
def test_the_defaults_do_not_cancel_an_older_key_that_requires_certificates(name: str, older: str, loaded: Load) -> None:
    flags = ("-dev", f"-hcl={older} = true tls {{ defaults {{ verify_incoming = false }} }}")
    assert section(loaded(*flags, f"-hcl={ALL}").settings, name).verify_incoming
    assert not section(loaded(*flags, f"-hcl={ALL} tls {{ {name} {{ verify_incoming = false }} }}").settings, name).verify_incoming
    assert not section(loaded(*flags, '-hcl=cert_file = "a" key_file = "b"').settings, name).verify_incoming


def test_older_keys_that_disagree_about_https_clients_cause_a_warning(loaded: Load) -> None:
    found = loaded("-dev", "-https-port=8501", f"-hcl={ALL} verify_incoming = true verify_incoming_https = false")
    assert not found.settings.tls.https.verify_incoming
    assert any("HTTPS accepts clients without a certificate" in warning for warning in found.warnings)
