"""Secure clusters and real releases: the last one is replaced without an outage, and older ones only after a complete stop."""

from pathlib import Path

import pytest

from rostra.version import too_old_message
from tests.process.deploy.previous import LAST, NoHistory, commit_of, prepared_version
from tests.process.harness.defaults import SOON_S
from tests.process.harness.machines import Machine, Site, site_in
from tests.process.harness.program import Program, prepared_rostra
from tests.support.waiting import eventually

from .load import PATIENT, load_on
from .secrets import SECRETS, follows, is_over, keys_of, trusted_by

pytestmark = [pytest.mark.process, pytest.mark.timeout(600)]


def release(version: str) -> Program:
    try:
        return prepared_version(commit_of(version))
    except NoHistory as reason:
        pytest.skip(str(reason))


def start_cluster(site: Site, *other_servers: str) -> tuple[list[Machine], Machine]:
    """Returns the servers and a client."""
    one = site.first("one")
    others = [site.machine(name).start(f"-invite={one.invite(Server=True)}") for name in other_servers]
    client = site.machine("client").start(f"-invite={one.invite()}")
    for machine in (*others, client):
        machine.serves()
    eventually(lambda: one.voters() == {"one", *other_servers}, SOON_S, "all servers vote")
    return [one, *others], client


def rotate_both(site: Site, through: Machine) -> None:
    """Runs the commands of ``site.program``, and checks that every node has only new secrets."""
    one = site["one"]
    eventually(lambda: is_over(through), SOON_S, "all nodes have reported")
    keys, authorities = keys_of(one), trusted_by(one)
    for secret in ("gossip-key", "authority"):
        through.cli("rotate", secret)
    assert not set(keys) & set(keys_of(one))
    assert not set(authorities) & set(trusted_by(one))
    eventually(lambda: all(follows(machine, one) for machine in site.up), SOON_S, "all nodes have the new secrets")


@pytest.mark.parametrize("version", ["0.3.0", "0.5.0", "0.11.0"])
def test_a_stopped_cluster_starts_with_this_version_and_rotates_its_secrets(tmp_path: Path, version: str) -> None:
    with site_in(tmp_path) as site:
        site.program = release(version)
        (one, _), client = start_cluster(site, "two")
        client.cli("kv", "put", "motto", "hello")
        for machine in site.machines:
            machine.kill()

        site.program = prepared_rostra()
        for machine in site.machines:
            machine.start()
        for machine in site.machines:
            machine.serves()
        rotate_both(site, client)
        assert client.serves().cli("kv", "get", "motto").strip() == "hello"
        site.machine("new").start(f"-invite={one.invite()}").serves()
        assert "unsupported version" not in site.output


def test_the_last_release_is_replaced_under_load_and_both_versions_admit_and_rotate(tmp_path: Path) -> None:
    with site_in(tmp_path, PATIENT) as site:
        old = site.program = release(LAST)
        (one, two, three), client = start_cluster(site, "two", "three")

        def upgrade(server: Machine) -> None:
            server.stop().start(program=prepared_rostra()).serves()

        with load_on(client):
            new = site.machine("new").start(f"-invite={one.invite()}", program=prepared_rostra()).serves()
            upgrade(three)
            site.program = prepared_rostra()
            rotate_both(site, three)
            site.program = old
            upgrade(two)
            upgrade(one)
            site.machine("late").start(f"-invite={one.invite()}").serves()
            for agent in (new, client):
                rotate_both(site, agent)
                agent.cli("rotate", "backup-key", str(tmp_path / "backup.key"))
                assert "no change is under way" in agent.cli("rotate", "status")
                assert all(server.name in agent.cli("operator", "raft", "list-peers") for server in (one, two, three))
        assert "unsupported version" not in site.output


def test_an_old_node_is_not_admitted_and_joins_with_the_same_invitation_after_its_upgrade(tmp_path: Path) -> None:
    with site_in(tmp_path) as site:
        server = site.first("server")
        old = site.machine("old").start(f"-invite={server.invite(Uses=1)}", program=release("0.11.0"))
        refusal = too_old_message("old")
        assert refusal in old.refusal()
        eventually(lambda: refusal in server.output, SOON_S, "the server logs the refusal")
        old.start(program=prepared_rostra()).serves()


@pytest.mark.parametrize(("version", "named"), [("0.3.0", ""), ("0.11.0", "0.11.0")])
def test_an_old_client_gets_no_new_secret_until_it_is_upgraded(tmp_path: Path, version: str, named: str) -> None:
    with site_in(tmp_path, '-hcl=certificate_lifetime = "24s"') as site:  # version 0.3 reports only to renew its certificate
        site.program = release(version)
        (server,), client = start_cluster(site)
        server.kill()
        site.program = prepared_rostra()
        server.start().serves().sees(client="alive")
        before = keys_of(client)
        eventually(lambda: server.api.put(f"{SECRETS}/gossip-key").is_success, SOON_S, "the rotation starts")

        refusal = too_old_message("client", named)
        eventually(lambda: refusal in server.output and refusal in client.output, SOON_S, "both nodes log the refusal")
        assert keys_of(client) == before
        client.kill()
        client.start().serves()
        eventually(lambda: is_over(server) and keys_of(client) == keys_of(server) != before, SOON_S, "the client has the new key")
