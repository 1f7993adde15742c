"""``rostra status`` counts and names the missing voters, and a faultless first start logs no warning."""

import json
import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.tiers import TESTS
from tests.support.waiting import eventually

from .admission.secrets import init, token_in
from .harness.defaults import SOON_S
from .harness.deployment import ROLES
from .harness.machines import Machine, Site, servers_in, site_in, started

pytestmark = pytest.mark.process

LAYOUTS = pytest.mark.parametrize("roles", [("agent",), ROLES], ids=["agent", "six processes"])


def verdict(machine: Machine, subject: str) -> dict[str, str]:
    (found,) = (each for each in json.loads(machine.run("status", "-format=json").stdout)["verdicts"] if each["subject"] == subject)
    return dict(found)


def says(machine: Machine, *parts: str) -> str:
    """Waits until the critical result about the servers has these parts, and returns its text and advice."""

    def has_them() -> str:
        found = verdict(machine, "servers")
        said = f"{found['text']} {found['advice']}"
        assert found["state"] == "critical", found
        assert all(part in said for part in parts), said
        return said

    return eventually(has_them, SOON_S)


def secure_servers(site: Site, *flags: str) -> list[Machine]:
    """Three servers as in the guide, not started yet."""
    servers = [site.machine(f"s{number}") for number in (1, 2, 3)]
    secrets = init(site, "secrets", f"-servers={','.join(f'{each.host}:{site.admission_port}' for each in servers)}")
    site.token = token_in(secrets)
    for server in servers:
        server.flags = [f"-init-from={secrets}/cluster.json", *flags]
    return servers


def warnings(site: Site) -> list[str]:
    return [line for machine in site.machines for line in machine.output.splitlines() if re.search(r"\[(WARN|ERROR)\]", line)]


@pytest.mark.ci
def test_after_a_power_cut_a_server_and_a_client_name_the_missing_voters(tmp_path: Path) -> None:
    with started(servers_in(tmp_path)) as site:
        site.wait_for_voters(3)
        one, two, three = (each.serves() for each in site.machines)
        for server in (one, two, three):
            server.kill()
        one.start()
        client = site.machine("client", f"-retry-join={one.lan}").start()
        for machine in (one, client):
            assert "Enough" not in says(machine, "Alive: 1 of 3 servers. Needed: 2. Missing: s2, s3.", "Start s2, s3")
        overview = one.api.get("/v1/console/now").json()["cluster"]
        assert (overview["servers"], "Missing: s2, s3" in overview["text"]) == (3, True)
        assert one.dns.ask("consul.service.consul").rcode() == 2
        explained = one.run("explain", "consul")
        assert (explained.returncode, "SERVFAIL" in explained.stdout) == (2, True), explained

        two.destroy()
        says(two.start(), "Alive: 1 of 3", "s2: the server at", "does not have its Raft log")
        three.start()
        site.wait_for_leader()
        eventually(lambda: one.run("explain", "consul").returncode == 0, SOON_S)


def test_after_ctrl_c_on_all_servers_the_last_one_is_missing(tmp_path: Path) -> None:
    with started(servers_in(tmp_path)) as site:
        site.wait_for_voters(3)
        one, two, three = (each.serves() for each in site.machines)
        for server in (one, two, three):
            server.stop(signal.SIGINT)
        for server in (one.start(), two.start()):
            assert "Enough" not in says(server, "Missing: s3.", "Start s3")
        three.start().serves()


@LAYOUTS
def test_a_new_secure_cluster_names_the_missing_server_and_never_warns(tmp_path: Path, roles: tuple[str, ...]) -> None:
    with site_in(tmp_path) as site:
        one, two, three = secure_servers(site, "-bootstrap-expect=3")
        one.start(roles=roles).process.wait_for_line("listening", SOON_S)
        two.start()
        says(one, "Found 2 of 3 servers.", f"Missing: {three.host}.", "start 1 more server.")
        assert "Run rostra status" in one.run("members").stderr
        # The line is repeated after 30 s, which is longer than the patience of every warning.
        eventually(lambda: two.output.count("found 2 of 3") > 1, 2 * SOON_S)
        three.start()
        eventually(lambda: all(each.run("status").returncode == 0 for each in (one, two, three)), SOON_S)
        assert warnings(site) == []

        for server in (one, two, three):
            server.kill()
        says(one.start(roles=roles), "Alive: 1 of 3 servers. Needed: 2. Missing: s2, s3.")
        eventually(lambda: "kind=stale_views" in one.output, SOON_S, "a lost quorum is still a problem")


@pytest.mark.ci
def test_secure_servers_start_together_without_a_warning_and_a_client_misses_them(tmp_path: Path) -> None:
    with site_in(tmp_path) as site:
        one, two, three = (each.start() for each in secure_servers(site, "-bootstrap-expect=3"))
        for server in (one, two, three):
            server.serves()
        assert warnings(site) == []

        client = site.machine("client", f"-invite-file={tmp_path}/secrets/invite").start().serves()
        admin, weak = site.token, json.loads(one.cli("acl", "token", "create", "-service-identity=web", "-format=json"))["SecretID"]
        site.token = weak
        eventually(lambda: "lacks permission to read this" in verdict(client, "servers")["text"], SOON_S)
        site.token = admin
        eventually(lambda: verdict(client, "servers")["state"] == "passing", SOON_S)
        two.kill()
        three.pause()
        says(client, "Missing: s2, s3.", two.host)
        for site.token in (weak, "99999999-1111-1111-1111-111111111111"):
            said = says(client, "Alive: 1 of 3 servers. Needed: 2. Missing: s2, s3.")
            assert not any(secret in said for secret in ("s1", two.host, three.host, "refused")), said


def test_the_first_server_of_init_does_not_warn(tmp_path: Path) -> None:
    with site_in(tmp_path) as site:
        site.first("first")
        assert warnings(site) == []


def test_the_first_example_of_the_grpc_guide_works_in_a_secure_cluster(tmp_path: Path) -> None:
    guide = (TESTS.parent / "docs/guides/use/grpc.md").read_text()
    example = guide.partition("<!-- file: first.py -->\n```python\n")[2].partition("```")[0]
    with site_in(tmp_path) as site:
        first = site.first("first")
        command = [sys.executable, "-c", example.replace("127.0.0.1:8502", first.grpc)]
        done = subprocess.run(command, env={"CONSUL_HTTP_TOKEN": site.token}, capture_output=True, text=True, timeout=SOON_S, check=False)
        assert done.stdout == "printing at 10.0.0.41:631\n", done.stderr


def test_an_open_cluster_that_waits_for_a_server_does_not_warn(tmp_path: Path) -> None:
    with servers_in(tmp_path) as site:
        one, two, three = site.machines
        says(one.start(), "Found 1 of 3 servers: s1.", f"Missing: {two.lan}, {three.lan}.", "start 2 more servers.")
        eventually(lambda: one.output.count("found 1 of 3") > 1, 2 * SOON_S)
        for server in (two.start(), three.start(), one):
            server.serves()
        assert warnings(site) == []


@pytest.mark.timeout(300)
@LAYOUTS
def test_a_new_server_that_finds_no_other_is_never_in_sync_and_warns_after_a_minute(tmp_path: Path, roles: tuple[str, ...]) -> None:
    with servers_in(tmp_path) as site:
        one = site.machines[0]
        one.start(*one.flags, '-hcl=service { name = "web" }', roles=roles)
        says(one, "This node has not found a cluster", "If a cluster exists")
        assert verdict(one, "sync")["state"] == "unknown"
        for expected in ("kind=stale_views", "kind=unsynced", "join failed", "failed to sync with the catalog"):
            eventually(lambda: any(expected in line for line in warnings(site)), 2 * SOON_S, expected)  # noqa: B023
        eventually(lambda: verdict(one, "sync")["state"] == "critical", SOON_S)


@pytest.mark.parametrize("loses_log", [False, True])
def test_a_former_member_is_never_silent(tmp_path: Path, loses_log: bool) -> None:
    with started(servers_in(tmp_path)) as site:
        site.wait_for_voters(3)
        one, two, three = (each.serves() for each in site.machines)
        eventually(lambda: json.loads((one.data / "gossip/lan.peers").read_text())["peers"]["cluster"], SOON_S)
        for server in (one, two, three):
            server.kill()
        if loses_log:
            shutil.rmtree(one.data / "consensus")
        assert "[WARN]" in one.start().process.wait_for_line("join failed", SOON_S)
        assert re.search(r"It has lasted 1\ds", one.process.wait_for_line("kind=stale_views", SOON_S))
        one.process.wait_for_line("WARN.*failed to sync with the catalog", SOON_S)


@pytest.mark.ci
def test_a_forgotten_bootstrap_expect_is_named(tmp_path: Path) -> None:
    with site_in(tmp_path) as site:
        secure = secure_servers(site)[0].start()
        assert "-bootstrap-expect 3" in secure.process.wait_for_line("no server has admitted this node yet", SOON_S)
        says(site.machine("open", "-server").start(), "restart the servers with -bootstrap-expect")


@pytest.mark.ci
@pytest.mark.parametrize(
    ("flags", "cure"),
    [
        (["-init-from={}", "-bootstrap-expect=3"], "use -init-from {}/cluster.json"),
        (["-init-from={}"], "use -init-from {}/cluster.json"),
        (["-invite-file={}"], "use -invite-file {}/invite"),
    ],
)
def test_the_directory_of_the_secrets_in_place_of_a_file_is_corrected(tmp_path: Path, flags: list[str], cure: str) -> None:
    with site_in(tmp_path) as site:
        secrets = init(site, "secrets", "-servers=127.0.33.1")
        refused = site.machine("s1").start(*(each.format(secrets) for each in flags)).refusal()
        assert cure.format(secrets) in refused
