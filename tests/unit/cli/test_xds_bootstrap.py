"""``rostra xds bootstrap``."""

import json
from pathlib import Path
from typing import Any

import pytest

from rostra.cli.main import main


def bootstrap(capfd: pytest.CaptureFixture[str], *flags: str) -> Any:
    assert main(["xds", "bootstrap", *flags]) == 0
    return json.loads(capfd.readouterr().out)


def test_the_agent_of_this_machine_is_the_default_and_there_is_always_a_locality(capfd: pytest.CaptureFixture[str]) -> None:
    found = bootstrap(capfd)
    (server,) = found["xds_servers"]
    assert (server["server_uri"], server["channel_creds"]) == ("127.0.0.1:8502", [{"type": "insecure"}])
    assert found["node"]["locality"] == {"zone": ""}


def test_agents_are_in_the_order_given_with_the_authority_for_their_certificates(capfd: pytest.CaptureFixture[str], tmp_path: Path) -> None:
    authority = tmp_path / "ca.pem"
    authority.write_text("")
    found = bootstrap(capfd, "-grpc-addr=[::1]:8502", "-grpc-addr=unix:/run/grpc.sock", "-zone=east", f"-ca-file={authority}")
    assert [server["server_uri"] for server in found["xds_servers"]] == ["[::1]:8502", "unix:/run/grpc.sock"]
    credentials = {"type": "tls", "config": {"ca_certificate_file": str(authority)}}
    assert all(server["channel_creds"] == [credentials] for server in found["xds_servers"])
    assert found["node"]["locality"] == {"zone": "east"}


@pytest.mark.parametrize("flag", ["-grpc-addr=web", "-grpc-addr=web:0", "-grpc-addr=http://web:80", "-ca-file=/no/such/file"])
def test_a_wrong_value_is_named(capfd: pytest.CaptureFixture[str], flag: str) -> None:
    assert main(["xds", "bootstrap", flag]) == 1
    said = capfd.readouterr()
    assert (said.out, flag.partition("=")[2] in said.err) == ("", True)


@pytest.mark.parametrize("missing", ["-ca-file", "-client-cert", "-client-key"])
def test_a_client_certificate_needs_its_key_and_an_authority(capfd: pytest.CaptureFixture[str], missing: str) -> None:
    assert (
        main(["xds", "bootstrap", *(f"{flag}={__file__}" for flag in ("-ca-file", "-client-cert", "-client-key") if flag != missing)]) == 1
    )
    assert capfd.readouterr().err.startswith(f"{missing} is missing")
