"""Who is admitted by a cluster that began with ``-init``, and who is not."""

import json
import shutil
import stat
from collections.abc import Iterator
from pathlib import Path

import grpc
import pytest
from msgspec.structs import replace

from rostra.common.admission.invitation import read_invitation
from tests.process.access.grpc_calls import discovery, found
from tests.process.harness.defaults import SOON_S
from tests.process.harness.machines import Machine, Site, site_in
from tests.support.waiting import eventually


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    directory = tmp_path_factory.mktemp("site")
    with site_in(directory) as site:
        site.first("first", f'-hcl=audit {{ enabled = true sink "file" {{ path = "{directory}/audit.json" }} }}')
        yield site


@pytest.fixture
def first(site: Site) -> Machine:
    return site.machines[0]


def changed(invitation: str, **fields: object) -> str:
    return replace(read_invitation(invitation), **fields).text


def audited(site: Site, node: str) -> list[tuple[str, str]]:
    """The token and the outcome of each admission of the node."""
    lines = [json.loads(line)["payload"] for file in site.directory.glob("audit*.json") for line in file.read_text().splitlines()]
    admissions = [each for each in lines if (change := each["request"]["changes"][0])["verb"] == "admit" and change["name"] == node]
    return [(each["auth"]["accessor_id"], each["response"]["outcome"]) for each in admissions]


def test_the_cluster_is_closed_and_its_secrets_are_private(first: Machine) -> None:
    stranger = {"X-Consul-Token": ""}
    for method, path in (("PUT", "/v1/kv/a"), ("PUT", "/v1/acl/invitation"), ("PUT", "/v1/acl/bootstrap"), ("GET", "/v1/snapshot")):
        assert first.api.ask(method, path, headers=stranger).status_code == 403
    files = [first.data / "admin.env", *(first.data / "admission").iterdir()]
    assert {stat.S_IMODE(each.stat().st_mode) for each in files} == {0o600}
    own = json.loads((first.data / "admission" / "node.json").read_text())["token"]
    shown = first.api.get("/v1/agent/self").text
    assert own not in shown
    assert first.api.token not in shown
    for secret in (own, read_invitation(first.invite(Server=True)).secret):
        assert first.api.get("/v1/snapshot", headers={"X-Consul-Token": secret}).status_code == 403
    assert 'needs_restart=""' in (first.cli("reload") and first.processes[0].wait_for_line("configuration reloaded"))


def test_an_agent_without_an_invitation_cannot_join(site: Site, first: Machine) -> None:
    stranger = site.machine("stranger").start(f"-join={first.host}")
    stranger.refusal()
    assert "join" in stranger.output
    assert "stranger" not in first.cli("members")


def test_a_client_joins_once_works_with_its_token_and_is_removed(site: Site, first: Machine, tmp_path: Path) -> None:
    made = first.run("invite", "-uses=1")
    (tmp_path / "invitation").write_text(made.stdout)
    invitation_id = made.stderr.split()[1]
    assert len(made.stdout.split()) == 1

    # A file in the place of the gossip directory stops the first start after the cluster has counted the use.
    client = site.machine("client")
    client.data.mkdir()
    (client.data / "gossip").touch()
    assert "gossip" in client.start(f"-invite-file={tmp_path}/invitation").refusal()
    (client.data / "gossip").unlink()
    client.start().serves()
    with grpc.insecure_channel(f"{client.host}:{site.ports.grpc}") as channel, discovery(channel, "consul") as call:
        assert found(next(call)) == [first.host]
    assert f"{invitation_id}  clients  1 of 1" in first.cli("invite", "list")
    assert eventually(lambda: audited(site, "client"), SOON_S)[0] == (invitation_id, "applied")
    assert "used up" in site.machine("second").start(f"-invite={made.stdout}").refusal()
    namesake = site.machine("CLIENT").start(f"-invite={first.invite(Server=True)}")
    eventually(lambda: "the name CLIENT is in use by a" in namesake.output, SOON_S, "the namesake waits")
    namesake.kill()

    # Neither the file nor the flag is needed again.
    (tmp_path / "invitation").unlink()
    client.kill()
    client.start().serves().kill()
    client.start("-log-level=info").serves()

    assert "is a server" in first.run("invite", "revoke", "-node=first").stderr
    assert "No admitted node" in first.run("invite", "revoke", "-node=nobody").stderr
    first.cli("invite", "revoke", "-node=client")
    eventually(lambda: client.dns.addresses("first.node.consul") == [], SOON_S, "the client can read nothing")
    client.kill()


def test_each_bad_invitation_gets_its_own_message(site: Site, first: Machine) -> None:
    short, revoked, good = first.invite(TTL="1s"), first.run("invite"), first.invite()
    first.cli("invite", "revoke", revoked.stderr.split()[1])
    assert "invitation not found" in first.run("invite", "revoke", revoked.stderr.split()[1]).stderr
    secret = {"X-Consul-Token": read_invitation(short).secret}
    eventually(lambda: first.api.get("/v1/acl/token/self", headers=secret).status_code == 403, SOON_S)
    joining_node = site.machine("newcomer")
    for invitation, message in (
        (short, "the invitation expired on"),
        (revoked.stdout, "invalid or was revoked"),
        (changed(good, secret=site.token), "invalid or was revoked"),
        (changed(good, fingerprint=bytes(32)), "a server of another cluster"),
    ):
        assert message in joining_node.start(f"-invite={invitation}").refusal()
    # The server with the wrong fingerprint has never got the secret.
    assert eventually(lambda: len(lines := audited(site, "newcomer")) >= 3 and [each[1] for each in lines], SOON_S) == ["refused"] * 3


def test_an_invitation_for_clients_gives_nothing_of_a_server_whatever_its_text_says(site: Site, first: Machine) -> None:
    liar = site.machine("liar").start(f"-invite={changed(first.invite(), for_servers=True)}").serves()
    liar.kill()
    assert liar.certificate.subject.rfc4514_string() == "CN=client.dc1.consul"
    assert not (liar.data / "admission" / "authority-key.pem").exists()


def test_init_replaces_no_cluster_and_a_node_never_runs_without_its_keys(site: Site, first: Machine) -> None:
    other = site.machine("first")
    shutil.copytree(first.data, other.data, ignore=shutil.ignore_patterns("*.sock", "lan.keyring", "*.peers", "*.new", "backups"))
    assert "lan.keyring is missing" in other.start("-server", "-init").refusal()
    shutil.rmtree(other.data / "admission")
    for flags in (("-server", "-init"), (f"-invite={first.invite(Server=True)}",)):
        assert "already belongs to a cluster" in other.start(*flags).refusal()
    assert not (other.data / "admission").exists()


def test_init_begins_again_after_a_crash_and_a_foreign_backup_is_reported(site: Site, first: Machine, tmp_path: Path) -> None:
    other = site.machine("other")
    (other.data / "admission" / "node.json.new").mkdir(parents=True)  # the last step fails
    other.start("-server", "-init").refusal()
    (other.data / "admission" / "node.json.new").rmdir()
    first.cli("snapshot", "save", str(tmp_path / "first.snap"))
    other.start().processes[-1].wait_for_line("cluster created: load the management token", SOON_S)
    token, site.token = site.token, other.admin_token
    try:
        done = other.serves().run("snapshot", "restore", str(tmp_path / "first.snap"))
        assert "a different CA" in done.stdout + done.stderr
        other.serves()  # its own token and that of admin.env come back
    finally:
        site.token = token
        other.kill()
