"""Where the agent is: arguments, environment variables, and TLS."""

import re
import ssl
import urllib.parse
from pathlib import Path

import pytest

from rostra.agent.tls.authority import make_authority, make_certificate
from rostra.agent.tls.material import utc_now
from rostra.client import BadSetting, Client, NotReachable
from rostra.client.settings import Settings, quote

from .small_agent import SmallAgent, answer, small_agent


@pytest.mark.parametrize(
    ("address", "url", "authority"),
    [
        ("", "http://127.0.0.1:8500", "127.0.0.1:8500"),
        ("agent:8500", "http://agent:8500", "agent:8500"),
        ("http://agent", "http://agent:80", "agent:80"),
        ("https://agent/consul/", "https://agent:443/consul", "agent:443"),
        ("[::1]:8500", "http://[::1]:8500", "[::1]:8500"),
        ("unix:///run/agent.sock", "unix:///run/agent.sock", "localhost:80"),
    ],
)
def test_an_address_has_the_forms_of_the_commands(address: str, url: str, authority: str) -> None:
    agent = Settings(address, environ={}).agent
    assert (agent.url, agent.authority) == (url, authority)


@pytest.mark.parametrize(
    ("address", "complaint"),
    [
        ("ftp://agent", "address ftp://agent: unknown protocol scheme 'ftp'"),
        (":8500", "address :8500: no host in it: expected HOST:PORT"),
        ("agent:web", "address agent:web: Port could not be cast"),
        ("http://user:secret@agent", "expected HOST:PORT"),
    ],
)
def test_a_wrong_address_is_named(address: str, complaint: str) -> None:
    with pytest.raises(BadSetting, match=re.escape(complaint)):
        Client(address)


async def test_variables_are_those_of_the_commands_and_arguments_go_before_them(
    agent: SmallAgent, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    (tmp_path / "token").write_text(" from file \n")
    variables = {
        "ADDR": agent.address.removeprefix("http://"), "TOKEN": "given", "TOKEN_FILE": str(tmp_path / "token"), "AUTH": "user:secret",
    }  # fmt: skip
    for name, value in variables.items():
        monkeypatch.setenv(f"CONSUL_HTTP_{name}", value)
    agent.script(*[answer([])] * 2)
    for client in (Client(), Client(agent.address + "/consul", token="mine", datacenter="dc2")):
        async with client:
            await client.catalog.nodes()
    first, second = agent.requests
    assert (first.headers["x-consul-token"], first.headers["authorization"]) == ("from file", "Basic dXNlcjpzZWNyZXQ=")
    assert (second.headers["x-consul-token"], second.target) == ("mine", "/consul/v1/catalog/nodes?dc=dc2")


@pytest.mark.parametrize(
    ("given", "variables", "found"),
    [
        ({"token": "a"}, {"CONSUL_HTTP_TOKEN_FILE": "b"}, ("a", "token")),
        ({"token": "a", "token_file": "b"}, {"CONSUL_HTTP_TOKEN_FILE": "c"}, ("in b", "token_file")),
        ({"token": "a", "token_file": "empty"}, {"CONSUL_HTTP_TOKEN": "b"}, ("a", "token")),
        ({"token_file": "empty"}, {"CONSUL_HTTP_TOKEN_FILE": "b"}, ("in b", "CONSUL_HTTP_TOKEN_FILE")),
        ({}, {"CONSUL_HTTP_TOKEN": "a"}, ("a", "CONSUL_HTTP_TOKEN")),
    ],
)
def test_an_argument_goes_before_any_variable_and_a_file_before_a_token(given, variables, found) -> None:
    def read(path: str) -> str:
        return "" if path == "empty" else f"in {path}"

    settings = Settings(**given, environ=variables)
    assert settings.find_token(read) == found


@pytest.mark.parametrize(
    ("given", "complaint"),
    [
        ({"token": "a\r\nX-Other: b"}, "token: "),
        ({"token_file": "/nowhere/token"}, "cannot read the token file /nowhere/token"),
        ({"address": "https://agent", "ca_file": "/nowhere/ca.pem"}, "cannot load the TLS files /nowhere/ca.pem"),
    ],
)
def test_a_wrong_token_or_file_is_named_at_once(given: dict[str, str], complaint: str) -> None:
    with pytest.raises(BadSetting, match=complaint):
        Client(**given)


async def test_agent_and_client_show_each_other_certificates(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    now = utc_now()
    authority = make_authority(now, 1)
    files = {"ca": authority.certificate}
    for kind, name in (("server", "server.dc1.consul"), ("cli", "cli.dc1.consul")):
        pair = make_certificate(authority, kind, now, 1, [name])
        files |= {kind: pair.certificate, f"{kind}-key": pair.key}
    for file, content in files.items():
        (tmp_path / file).write_bytes(content)
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=str(tmp_path / "ca"))
    context.load_cert_chain(tmp_path / "server", tmp_path / "server-key")
    context.verify_mode = ssl.CERT_REQUIRED
    async with small_agent(tls=context) as agent:
        agent.script(*[answer([])] * 3)
        mine = {"client_cert": str(tmp_path / "cli"), "client_key": str(tmp_path / "cli-key")}
        trusted = {**mine, "ca_file": str(tmp_path / "ca"), "tls_server_name": "server.dc1.consul"}
        async with Client(agent.address, **trusted) as client:
            await client.catalog.nodes()
            await client.catalog.nodes()
        assert agent.connections["made"] == 1
        monkeypatch.setenv("CONSUL_HTTP_SSL", "true")
        monkeypatch.setenv("CONSUL_CAPATH", str(tmp_path))
        async with Client(agent.address.replace("https:", "http:"), **mine, tls_server_name="server.dc1.consul") as client:
            await client.catalog.nodes()
        async with Client(agent.address, **mine) as client:
            with pytest.raises(NotReachable, match="wrong certificate: IP address mismatch"):
                await client.catalog.nodes()


@pytest.mark.parametrize("safe", ["", "/", " ", "/%:@"])
def test_quote_is_that_of_the_standard_library(safe: str) -> None:
    for text in (bytes(range(256)), "a b/ä%€", ""):
        assert quote(text, safe=safe) == urllib.parse.quote(text, safe=safe)
