"""People log in with real providers, at two servers."""

import json
import re
import shlex
import socket
import subprocess
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, urlsplit

import httpx
import pytest

from tests.support.consul import running_consul
from tests.support.oidc_provider import CLIENT_SECRET, USERS, Provider, fill_in, running_provider
from tests.support.ports import free_port
from tests.support.waiting import eventually

from ...browser.chromium import chromium, find_browser
from ...process.access.guarded import ROOT, SETTINGS, Guarded, ask, wait_for_agents
from ...process.harness.http import index_of
from ...process.harness.program import this_rostra
from .glewlwyd import Glewlwyd, running_glewlwyd

pytestmark = [pytest.mark.process, pytest.mark.timeout(300)]

HOST = "127.0.0.1"
GUIDE = Path(__file__).parents[3] / "docs/guides/operate/logins.md"
ADA = "ada@example.org"
AUDIT = 'audit { enabled = true sink "all" { type = "file" format = "json" path = "audit.json" delivery_guarantee = "best-effort" } }'


@dataclass
class Company:
    fleet: Guarded
    provider: Provider
    port: int

    def set_method(self, name: str, **config: Any) -> None:
        api = self.fleet.servers[0].api
        api.put("/v1/acl/auth-method", {"Name": name, "Type": "oidc", "Config": self.provider.config(**config)}).raise_for_status()
        rule = {"AuthMethod": name, "BindType": "policy", "BindName": "ops", "Selector": "ops in list.groups"}
        api.put("/v1/acl/binding-rule", rule).raise_for_status()

    def auth_url(self, method: str = "company", **changes: str) -> httpx.Response:
        body = {"AuthMethod": method, "RedirectURI": self.provider.redirect_uris[0], "ClientNonce": "mine", **changes}
        return ask(self.fleet.servers[0], "", "/v1/acl/oidc/auth-url", body, method="POST")

    def begin(self, user: str = "ada", method: str = "company") -> dict[str, str]:
        """The body of the second request."""
        query = dict(parse_qsl(urlsplit(self.provider.log_in(self.auth_url(method).json()["AuthURL"], user)).query))
        return {"AuthMethod": method, "State": query["state"], "Code": query["code"], "Iss": query["iss"], "ClientNonce": "mine"}

    def finish(self, body: dict[str, str]) -> httpx.Response:
        """At the other server."""
        return ask(self.fleet.servers[1], "", "/v1/acl/oidc/callback", body, method="POST")

    def refusal(self, body: dict[str, str], status: int = 403) -> str:
        response = self.finish(body)
        assert response.status_code == status, response.text
        return response.text

    def audit(self) -> str:
        return "".join(file.read_text() for file in self.fleet.directory.rglob("audit*.json"))


@pytest.fixture(scope="module")
def company(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Company]:
    port = free_port()
    with running_provider([f"http://{HOST}:{port}/oidc/callback"], user_info_only=True) as provider:
        fleet = Guarded(tmp_path_factory.mktemp("oidc"), block=244, servers=2, settings=SETTINGS + AUDIT, down_policies=["extend-cache"])
        with fleet.running():
            wait_for_agents(fleet)
            policy = {"Name": "ops", "Rules": 'key_prefix "" { policy = "write" }'}
            fleet.servers[0].api.put("/v1/acl/policy", policy).raise_for_status()
            found = Company(fleet, provider, port)
            found.set_method("company")
            yield found


@pytest.fixture(scope="module")
def other(company: Company) -> Iterator[Company]:
    """The same cluster with Glewlwyd, at the same redirect URI. ``eve`` has entered the address of ``ada``."""
    groups = [*(f"CN=group {number},OU=Groups,DC=example,DC=org" for number in range(1000)), "ops"]
    users = {"ada": USERS["ada"], "eve": {**USERS["ada"], "email_verified": False}, "bob": {**USERS["bob"], "groups": groups}}
    with running_glewlwyd(company.provider.redirect_uris, users) as provider:
        found = Company(company.fleet, provider, company.port)
        found.set_method("other")
        yield found


def test_a_person_logs_in_at_two_servers_and_is_named_also_after_the_logout(company: Company) -> None:
    first, second = company.fleet.servers
    (old_client,) = company.fleet.clients
    assert ask(first, "", "/v1/acl/oidc/methods").json()[0] == {"Name": "company", "DisplayName": ""}
    before = index_of(first.api.get("/v1/acl/tokens"))
    body = company.begin()
    assert index_of(first.api.get("/v1/acl/tokens")) == before
    token = company.finish(body).raise_for_status().json()
    assert (token["Name"], [link["Name"] for link in token["Policies"]]) == (ADA, ["ops"])

    for number, node in enumerate((first, old_client)):
        assert ask(node, token["SecretID"], f"/v1/kv/by-ada/{number}", 1, method="PUT").json() is True
    ask(old_client, token["SecretID"], "/v1/acl/logout", method="POST").raise_for_status()
    for server in (first, second):
        eventually(lambda at=server: at.cli("changes").count(f'[by "{ADA}", token {token["AccessorID"]} deleted]') == 2, 20, "changes")
    assert old_client.api.get("/v1/console/changes").status_code == 200

    def recorded() -> list[tuple[str, str]]:
        lines = [json.loads(line)["payload"] for line in company.audit().splitlines() if token["AccessorID"] in line]
        return sorted((line["auth"].get("name", ""), line["request"]["changes"][0].get("name", "")) for line in lines)

    eventually(lambda: recorded() == [("", ADA), (ADA, ""), (ADA, "by-ada/0"), (ADA, "by-ada/1")], 20, "the audit log")


def test_a_replayed_code_a_foreign_state_a_wrong_audience_and_an_unlisted_redirect_are_refused(company: Company) -> None:
    company.set_method("elsewhere", BoundAudiences=["another client"])
    used = company.begin()
    company.finish(used).raise_for_status()
    before = index_of(company.fleet.servers[1].api.get("/v1/acl/tokens"))
    assert "already used" in company.refusal(used)
    mine, other, elsewhere = company.begin(), company.begin(), company.begin(method="elsewhere")
    assert "ClientNonce" in company.refusal({**mine, "ClientNonce": "of another client"})
    assert "another auth method" in company.refusal({**mine, "State": elsewhere["State"]})
    assert "rejected the Code" in company.refusal({**mine, "State": other["State"]})  # it has another verifier
    assert "aud claim" in company.refusal(elsewhere)
    assert company.refusal(company.begin("bob")) == "Permission denied"
    unlisted = company.auth_url(RedirectURI=f"http://{HOST}:{company.port}/other")
    assert (unlisted.status_code, "AllowedRedirectURIs" in unlisted.text) == (400, True)
    assert index_of(company.fleet.servers[1].api.get("/v1/acl/tokens")) == before
    company.fleet.servers[0].api.ask("DELETE", "/v1/acl/auth-method/elsewhere").raise_for_status()


def test_a_changed_client_secret_ends_begun_logins_and_no_token(company: Company) -> None:
    token, begun = company.finish(company.begin()).json(), company.begin()
    company.set_method("company", OIDCClientSecret="not that of the provider")
    try:
        assert "client secret has changed" in company.refusal(begun)
        assert f"{company.provider.url} failed: it rejected OIDCClientID or OIDCClientSecret" in company.refusal(company.begin(), 500)
        assert ask(company.fleet.servers[0], token["SecretID"], "/v1/acl/token/self").status_code == 200
    finally:
        company.set_method("company")


def test_only_a_token_that_may_write_sees_the_client_secret(company: Company) -> None:
    mark, reader = CLIENT_SECRET.rpartition("=")[0], company.fleet.create('acl = "read" operator = "read"').secret
    company.finish(company.begin()).raise_for_status()
    for node in company.fleet.nodes.values():
        assert mark in ask(node, ROOT, "/v1/acl/auth-method/company").text
        for path in ("/v1/acl/auth-method/company", "/v1/acl/auth-methods", "/v1/console/changes"):
            assert mark not in ask(node, reader, path).raise_for_status().text
        assert ask(node, reader, "/v1/snapshot").status_code == 403
    eventually(lambda: "auth method" in company.audit(), 20, "the audit log has the method")
    assert mark not in company.fleet.output + company.audit()


def test_the_commands_of_the_guide_give_the_role(company: Company, tmp_path: Path) -> None:
    section = GUIDE.read_text().partition("## Single sign-on")[2]
    settings, commands = re.findall(r"```\w+\n(.*?)```", section, re.DOTALL)[:2]
    own = {name: company.provider.config()[name] for name in ("OIDCDiscoveryURL", "OIDCClientSecret", "AllowedRedirectURIs")}
    (tmp_path / "oidc.json").write_text(json.dumps(json.loads(settings) | own))
    for line in commands.replace("company", "guided").replace("@", f"@{tmp_path}/").splitlines():
        company.fleet.servers[0].cli(*shlex.split(line)[1:])
    token = company.finish(company.begin(method="guided")).json()
    assert (token["Name"], [link["Name"] for link in token["Roles"]]) == (ADA, ["ops"])
    company.fleet.servers[0].api.ask("DELETE", "/v1/acl/auth-method/guided").raise_for_status()


@contextmanager
def logging_in(company: Company, directory: Path) -> Generator[tuple[subprocess.Popen[str], str]]:
    """``rostra login``, and the address that it shows."""
    program, server = this_rostra(), company.fleet.servers[0]
    flags = [
        f"-http-addr={server.http_address}",
        f"-oidc-callback-listen-addr={HOST}:{company.port}",
        f"-token-sink-file={directory}/token",
    ]
    command, pipe = [*program.command, "login", "-method=company", "-type=oidc", *flags], subprocess.PIPE
    with subprocess.Popen(command, env=program.environment_in(directory), stdin=pipe, stderr=pipe, text=True) as process:
        try:
            assert process.stderr is not None
            yield process, next(line.strip() for line in process.stderr if re.match(r"\s+http", line))
        finally:
            process.kill()


def name_in(company: Company, directory: Path) -> str:
    return str(ask(company.fleet.servers[1], (directory / "token").read_text(), "/v1/acl/token/self").json()["Name"])


@pytest.mark.browser
def test_the_command_gets_the_answer_from_a_browser_and_ignores_that_of_another_login(company: Company, tmp_path: Path) -> None:
    if (program := find_browser()) is None:
        pytest.skip("needs chromium on PATH, or ROSTRA_BROWSER")
    with chromium(program, HOST) as browser, logging_in(company, tmp_path) as (process, url):
        page = browser.new_page()
        page.goto(company.provider.log_in(company.auth_url().json()["AuthURL"], "bob"))
        assert "not the callback for the current login" in page.content()
        page.goto(url)
        fill_in(page, "ada")
        page.get_by_text("return to the terminal").wait_for()
        assert process.wait(60) == 0  # while its standard input is still open
    assert name_in(company, tmp_path) == ADA


def test_the_address_can_be_pasted_also_if_the_port_is_taken(company: Company, tmp_path: Path) -> None:
    with socket.create_server((HOST, company.port)), logging_in(company, tmp_path) as (process, url):
        assert process.stdin is not None
        assert process.stderr is not None
        process.stdin.write(f"\nhttp://[\n {company.provider.log_in(url, 'ada')} \n")
        process.stdin.flush()
        assert (process.wait(60), process.stderr.read().count("not the callback for the current login")) == (0, 1)
    assert name_in(company, tmp_path) == ADA


def test_the_command_shows_a_refusal_of_the_provider_and_writes_no_file(company: Company, tmp_path: Path) -> None:
    with logging_in(company, tmp_path) as (process, url):
        state = dict(parse_qsl(urlsplit(url).query))["state"]
        _, said = process.communicate(f"{company.provider.redirect_uris[0]}?error=access_denied&state={state}\n", 60)
    assert (process.returncode, "the provider returned access_denied" in said, list(tmp_path.glob("*token*"))) == (1, True, [])
    eventually(lambda: "rejected the authorization request: access_denied" in company.fleet.output, 20, "the log has the error")


def test_the_command_refuses_the_code_of_another_provider(company: Company, other: Company, tmp_path: Path) -> None:
    foreign = other.begin(method="other")
    with logging_in(company, tmp_path) as (process, url):
        state = dict(parse_qsl(urlsplit(url).query))["state"]
        _, said = process.communicate(f"?code={foreign['Code']}&iss={foreign['Iss']}&state={state}\n", 60)
    assert (process.returncode, f'Iss is "{other.provider.url}"' in said) == (1, True)
    assert "Iss is empty" in company.refusal({**company.begin(), "Iss": ""})


@pytest.mark.parametrize("way", ["client_secret_basic", "client_secret_post"])
def test_glewlwyd_gets_the_secret_in_the_way_of_its_client_and_its_errors_are_logged(other: Company, way: str) -> None:
    assert isinstance(other.provider, Glewlwyd)
    other.provider.add_client(way, "onlyletters", [way])
    other.set_method(way.replace("client", "other"), OIDCClientID=way, OIDCClientSecret="onlyletters")
    body = other.begin("bob", way.replace("client", "other"))
    assert other.finish(body).raise_for_status().json()["Name"] == "bob@example.org"
    assert other.refusal(body).endswith(f"token request: 403 Forbidden: invalid_code ({way})")  # the way is remembered

    other.set_method(body["AuthMethod"], OIDCClientID=way, OIDCClientSecret="wrong")
    said = other.refusal(other.begin("ada", body["AuthMethod"]), 500)
    assert re.search(f"the token request to the provider {other.provider.url} failed: .*403 Forbidden: unauthorized_client", said)
    eventually(lambda: said in other.fleet.output, 20, "the log has the error")


def test_the_account_of_an_author_outlives_the_token_and_a_restore(other: Company, tmp_path: Path) -> None:
    server = other.fleet.servers[0]
    server.api.put("/v1/operator/kv-history/kept/").raise_for_status()
    ada, eve = (other.finish(other.begin(user, "other")).raise_for_status().json() for user in ("ada", "eve"))
    assert (ada["Name"], eve["Account"]) == (ADA, f"{other.provider.url}#{eve['Name']}")
    for number, token in enumerate((ada, eve)):
        ask(server, token["SecretID"], "/v1/kv/kept/key", number, method="PUT").raise_for_status()
        ask(server, token["SecretID"], "/v1/acl/logout", method="POST").raise_for_status()
    for read_text in (lambda: server.api.get("/v1/console/changes").text, other.audit, lambda: other.fleet.output):
        eventually(lambda read=read_text: eve["Account"] in read(), 20, "the account is recorded")
    for verb in ("save", "restore"):
        server.cli("snapshot", verb, str(tmp_path / "backup"))
    authors = [each["Author"] for each in server.api.get("/v1/kv-history/kept/key").json()["Versions"]]
    assert [(each["Name"], each["Account"]) for each in authors] == [(each["Name"], each["Account"]) for each in (eve, ada)]


@pytest.mark.interop("consul")
def test_consul_restores_a_snapshot_with_the_method_and_its_snapshot_brings_the_method_back(company: Company, tmp_path: Path) -> None:
    server, file = company.fleet.servers[0], tmp_path / "backup.snap"
    secret = company.finish(company.begin()).json()["SecretID"]
    server.cli("snapshot", "save", str(file))
    acl = f'-hcl=acl {{ enabled = true default_policy = "deny" tokens {{ master = "{ROOT}" }} }}'
    with running_consul("-dev", acl, token=ROOT, ready=lambda agent: agent.get("/v1/acl/token/self")) as consul:
        restore = ["consul", "snapshot", "restore", f"-http-addr={consul.http_address}", f"-token={ROOT}", str(file)]
        subprocess.run(restore, capture_output=True, timeout=60, check=True)
        assert consul.get("/v1/acl/auth-method/company")["Config"] == company.provider.config()
        url = f"http://{consul.http_address}/v1/kv/in-consul"
        assert httpx.put(url, headers={"X-Consul-Token": secret}, timeout=30, trust_env=False, verify=False).json() is True
        subprocess.run([*restore[:2], "save", *restore[3:]], capture_output=True, timeout=60, check=True)
    server.cli("snapshot", "restore", str(file))
    assert server.api.get("/v1/kv/in-consul").status_code == 200
    assert company.finish(company.begin()).json()["Name"] == ADA
