"""A gRPC port that no setting mentions is no more open than the HTTP API."""

import itertools
from collections.abc import Callable
from ipaddress import ip_address

import pytest

from rostra.config import Loaded
from rostra.config.effective import as_text

type Load = Callable[..., Loaded]

FILES = 'ca_file = "ca.pem" cert_file = "cert.pem" key_file = "key.pem"'
ONLY_HTTPS = "ports { http = -1 https = 8501 }"
LOCAL_HTTP = 'client_addr = "0.0.0.0" addresses { http = "127.0.0.1" }'


def load(loaded: Load, *fragments: str) -> Loaded:
    return loaded("-dev", *(f"-hcl={fragment}" for fragment in fragments))


def listens(found: Loaded) -> str:
    return " ".join(found.settings.addresses.grpc) if found.settings.ports.grpc > 0 else "closed"


@pytest.mark.ci
@pytest.mark.parametrize(
    ("client", "http", "grpc"),
    [
        ("0.0.0.0", "127.0.0.1", "127.0.0.1"),
        ("0.0.0.0", "127.0.0.1 10.1.2.3", "127.0.0.1 10.1.2.3"),
        ("0.0.0.0", "unix:///run/http.sock 10.1.2.3", "10.1.2.3"),
        ("0.0.0.0", "{{ GetPrivateIP }}", "10.1.2.3"),
        ("0.0.0.0", "::1", "::1"),
        ("0.0.0.0", "0.0.0.0 ::1", "0.0.0.0 ::1"),
        ("::", "127.0.0.1", "127.0.0.1"),
        ("::", "0.0.0.0", "0.0.0.0"),
        ("127.0.0.1 10.1.2.3", "10.1.2.3", "10.1.2.3"),
        ("10.1.2.3", "127.0.0.1", "127.0.0.1"),
        ("10.1.2.3", "0.0.0.0", "10.1.2.3"),
        ("127.0.0.1", "0.0.0.0", "127.0.0.1"),
        ("127.0.0.1", "10.1.2.3", "127.0.0.1"),
        ("198.51.100.7", "10.1.2.3", "closed"),
        ("127.0.0.1", "unix:///run/http.sock", "closed"),
    ],
)
def test_the_port_listens_only_where_http_does(loaded: Load, client: str, http: str, grpc: str) -> None:
    found = load(loaded, f'client_addr = "{client}" addresses {{ http = "{http}" }}')
    assert listens(found) == grpc
    assert bool(found.settings.public_grpc.note) == (grpc != client)


@pytest.mark.ci
def test_no_address_of_a_network_is_new_or_beyond_those_of_http(loaded: Load) -> None:
    one = ["0.0.0.0", "::", "127.0.0.1", "::1", "10.1.2.3", "fd00::1"]
    lists = [*([each] for each in one), ["127.0.0.1", "10.1.2.3"], ["0.0.0.0", "::"]]
    for client, http in itertools.product(lists, lists):
        found = load(loaded, f'client_addr = "{" ".join(client)}" addresses {{ http = "{" ".join(http)}" }}')
        for address in found.settings.addresses.grpc if found.settings.ports.grpc > 0 else ():
            same = {address, "::" if ":" in address else "0.0.0.0"}
            assert ip_address(address).is_loopback or (same & {*http} and {*same, "::"} & {*client}), (client, http)
            assert address != "::" or "0.0.0.0" in http or found.settings.public_grpc.refuses_ipv4


@pytest.mark.parametrize(
    ("settings", "reason"),
    [
        ("ports { http = -1 }", "neither HTTP nor HTTPS"),
        (ONLY_HTTPS, "neither HTTP nor HTTPS"),  # without a certificate, HTTPS stays closed
        (f'{ONLY_HTTPS} addresses {{ https = "unix:///run/s" }} tls {{ https {{ {FILES} }} }}', "neither HTTP nor HTTPS"),
        (f'{ONLY_HTTPS} tls {{ https {{ {FILES} tls_min_version = "TLSv1_3" }} }}', "TLS 1.3"),
    ],
)
def test_the_port_stays_closed_if_it_cannot_be_as_strict(loaded: Load, settings: str, reason: str) -> None:
    found = load(loaded, settings)
    assert listens(found) == "closed"
    (warning,) = (line for line in found.warnings if line.startswith("addresses.grpc: "))
    assert reason in warning
    assert warning.endswith("set addresses.grpc")


@pytest.mark.parametrize("verifies", ["true", "false"])
@pytest.mark.parametrize("no_http", ["ports { http = -1 }", 'addresses { http = "unix:///run/s" }'])
def test_with_only_https_the_port_has_its_tls(loaded: Load, verifies: str, no_http: str) -> None:
    found = load(
        loaded, no_http, f'client_addr = "0.0.0.0" ports {{ https = 8501 }} tls {{ https {{ {FILES} verify_incoming = {verifies} }} }}'
    )
    assert found.settings.tls.grpc == found.settings.tls.https
    assert listens(found) == "0.0.0.0"
    assert not [line for line in found.warnings if "neither encrypted" in line and "gRPC port" in line]
    assert "follows the HTTP API" in next(line for line in as_text(found).split("\n") if line.startswith("tls.grpc.cert_file"))


def test_a_certificate_of_the_defaults_stays_but_clients_are_checked_as_by_https(loaded: Load) -> None:
    grpc = load(loaded, ONLY_HTTPS, f"{FILES} verify_incoming_https = true").settings.tls.grpc
    assert (grpc.cert_file, grpc.verify_incoming) == ("cert.pem", True)
    own = 'https { ca_file = "people.pem" cert_file = "web.pem" key_file = "web-key.pem" }'
    grpc = load(loaded, ONLY_HTTPS, f"tls {{ defaults {{ {FILES} verify_incoming = true }} {own} }}").settings.tls.grpc
    assert (grpc.cert_file, grpc.ca_file, grpc.verify_incoming) == ("cert.pem", "people.pem", True)


@pytest.mark.parametrize(
    ("tls", "grpc"),
    [
        (f"https {{ {FILES} }}", "127.0.0.1"),
        (f"defaults {{ {FILES} }}", "0.0.0.0"),
        (f"defaults {{ {FILES} verify_incoming = true }}", "0.0.0.0"),
        (f"defaults {{ {FILES} }} https {{ verify_incoming = true }}", "127.0.0.1"),
        (f'defaults {{ {FILES} }} https {{ tls_min_version = "TLSv1_3" }}', "127.0.0.1"),
    ],
)
def test_beside_plain_http_the_addresses_of_https_count_if_the_port_is_as_strict(loaded: Load, tls: str, grpc: str) -> None:
    assert listens(load(loaded, LOCAL_HTTP, f"ports {{ https = 8501 }} tls {{ {tls} }}")) == grpc


@pytest.mark.ci
@pytest.mark.parametrize(
    "settings",
    [
        "ports { grpc = 8502 }",
        f"tls {{ grpc {{ {FILES} }} }}",
        'tls { grpc { cert_file = "" } }',
        f"tls {{ defaults {{ {FILES} }} grpc {{ verify_incoming = false }} }}",
        'ports { grpc_tls = 8503 } addresses { grpc_tls = "0.0.0.0" }',
        'grpc_addr = "127.0.0.1:9000"',
    ],
)
def test_only_its_own_address_opens_the_port_more_widely_than_http(loaded: Load, settings: str) -> None:
    assert listens(load(loaded, LOCAL_HTTP, settings)) == "127.0.0.1"
    assert listens(load(loaded, LOCAL_HTTP, settings, 'addresses { grpc = "0.0.0.0" }')) == "0.0.0.0"


def test_flags_and_variables_count_as_files_do(loaded: Load) -> None:
    assert listens(loaded("-dev", "-http-port=-1", "-grpc-port=8502")) == "closed"
    assert listens(loaded("-dev", "-client=0.0.0.0", env={"ROSTRA_ADDRESSES_HTTP": "127.0.0.1"})) == "127.0.0.1"
    assert listens(loaded("-dev", "-http-port=-1", env={"ROSTRA_ADDRESSES_GRPC": "127.0.0.1"})) == "127.0.0.1"


def test_nothing_is_said_if_nothing_differs_or_the_process_has_no_such_port(loaded: Load) -> None:
    assert loaded("-dev", "-client=0.0.0.0").settings.public_grpc.note == ""
    assert loaded("-data-dir=/data", "-http-port=-1", role="dns").warnings == ()
