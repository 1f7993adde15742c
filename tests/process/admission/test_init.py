"""Clusters whose secrets ``rostra init`` has written, and the first token of ``-init``."""

import json
from pathlib import Path

import pytest

from rostra.common.admission.cluster_file import read_cluster_file
from tests.process.harness.defaults import SOON_S
from tests.process.harness.deployment import ROLES
from tests.process.harness.machines import Machine, Site, site_in
from tests.support.waiting import eventually

from .secrets import init, token_in

NAMES = {"one", "two", "three"}


def found_by(listed: Path, *machines: Machine) -> str:
    """The flag that finds these machines, as a name in DNS would."""
    listed.write_text(" ".join(each.host for each in machines))
    return f"-retry-join=exec=cat {listed}"


def moved(site: Site, old: Machine) -> Machine:
    """The machine with its data directory, at a new address."""
    old.kill()
    new = site.machine(old.name)
    old.data.rename(new.data)
    return new


def replace_first_token(site: Site, server: Machine) -> str:
    """Returns the secret of the deleted one."""
    first, old = server.api.get("/v1/acl/token/self").json()["AccessorID"], site.token
    site.token = server.api.put("/v1/acl/token", {"Policies": [{"Name": "global-management"}]}).json()["SecretID"]
    server.serves().cli("acl", "token", "delete", "-id", first)
    return old


def voter_ids(machine: Machine) -> set[str]:
    return {each["ID"] for each in machine.api.get("/v1/operator/raft/configuration").json()["Servers"] if each["Voter"]}


def node_id(machine: Machine) -> str:
    return (machine.data / "node-id").read_text().strip()


def is_known(server: Machine, secret: str) -> bool:
    return server.api.get("/v1/acl/token/self?consistent", headers={"X-Consul-Token": secret}).is_success


@pytest.mark.timeout(600)
def test_equal_servers_form_one_cluster_and_keep_it_through_lost_directories_and_new_addresses(tmp_path: Path) -> None:
    with site_in(tmp_path, "-retry-interval=1s") as site:
        secrets, listed = init(site, "secrets", "-datacenter=East"), tmp_path / "servers"
        site.token = token_in(secrets)
        (secrets / "cluster.json").chmod(0o400)
        one, two, three, client = (site.machine(name) for name in ("one", "two", "three", "client"))
        join = found_by(listed, one, two, three)
        line = (f"-init-from={secrets}/cluster.json", "-bootstrap-expect=3", join)

        # The client is first, and each server starts when the one before has found no cluster.
        client.start(f"-invite-file={secrets}/invite", join)
        for server in (three, one, two):
            server.start(*line).processes[-1].wait_for_line("no existing cluster found", SOON_S)
        eventually(lambda: client.serves().voters() == NAMES, SOON_S)
        invitations = {each["Server"]: each["ID"] for each in client.api.get("/v1/acl/invitations").json()}
        assert len(invitations) == 2
        client.cli("invite", "revoke", invitations[False])
        deleted = replace_first_token(site, client)

        # All get new addresses. The one without a directory is first, and finds nobody.
        one, two, three = (moved(site, each) for each in (one, two, three))
        two.destroy()
        found_by(listed, one, two, three)
        two.start(*line).processes[-1].wait_for_line("no existing cluster found", SOON_S)
        one.start(*line)
        three.start(*line)
        eventually(lambda: voter_ids(client) == set(map(node_id, (one, two, three))), 3 * SOON_S, "the new server has replaced the old one")

        # The secrets of the file get out of date. One server misses the cluster at its first poll, and one finds it.
        for secret in ("gossip-key", "authority"):
            client.serves().cli("rotate", secret)
        one.destroy()
        found_by(listed, one)
        one.start().processes[-1].wait_for_line("no existing cluster found", SOON_S)
        four = site.machine("four")
        found_by(listed, one, two, three)
        assert "no existing cluster found" not in four.start(*line).serves().output
        eventually(lambda: {node_id(one), node_id(four)} <= voter_ids(client), 3 * SOON_S, "both vote")
        assert not is_known(one.serves(), deleted)
        assert [each["ID"] for each in client.api.get("/v1/acl/invitations").json()] == [invitations[True]]

        client.cli("invite", "revoke", invitations[True])
        assert "-init-from: the invitation is invalid or was revoked" in site.machine("five").start(*line).refusal()
        two.kill()
        assert "belong to different clusters" in two.start(f"-init-from={init(site, 'others')}/cluster.json", *line[1:]).refusal()
        file = read_cluster_file((secrets / "cluster.json").read_bytes())
        hidden = (deleted, file.tokens.server_invitation, file.tokens.client_invitation, "PRIVATE KEY")
        assert [each.name for each in site.machines for secret in hidden if secret in each.output] == []


def test_six_processes_start_from_the_file_and_a_joining_node_passes_over_other_servers(tmp_path: Path) -> None:
    with site_in(tmp_path) as site:
        stranger = site.first("stranger")
        server, dead = site.machine("server"), site.machine("dead")
        secrets = init(site, "secrets", f"-servers={stranger.host}:{site.admission_port},{dead.host}:{site.admission_port}")
        site.token = token_in(secrets)
        client = site.machine("client").start(f"-invite-file={secrets}/invite", f"-retry-join={server.host}")
        assert "of another cluster" in client.processes[0].wait_for_line("no server has admitted this node yet", SOON_S)
        line = (f"-init-from={secrets}/cluster.json", "-bootstrap-expect=1")
        assert "or this cluster.json is outdated" in server.start(*line).refusal()
        stranger.kill()
        server.start(*line, roles=ROLES[::-1]).serves()
        client.serves()
        sealed_to = read_cluster_file((secrets / "cluster.json").read_bytes()).cluster_secrets.seal_to
        credentials, stored = server.data / "admission" / "node.json", server.data / "admission" / "secrets.json"
        eventually(lambda: json.loads(credentials.read_text())["epoch"], SOON_S, "the server has the secrets of the log")
        assert json.loads(stored.read_text())["SealTo"] == sealed_to


def test_init_begins_no_second_cluster_and_its_token_stays_deleted(tmp_path: Path) -> None:
    with site_in(tmp_path) as site:
        first = site.first("first", "-retry-join=127.0.33.1", "-retry-join=127.0.33.2")
        second = site.machine("second").start("-server", "-init", f"-retry-join={first.host}")
        assert f"a cluster already exists at {first.host}" in second.refusal()
        assert not (second.data / "admission").exists()

        deleted = replace_first_token(site, first)
        first.kill()
        assert not is_known(first.start().serves(), deleted)
        assert first.api.put("/v1/acl/bootstrap").status_code == 403
