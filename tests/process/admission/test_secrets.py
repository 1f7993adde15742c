"""The gossip key and the authority change while the cluster runs."""

import json
import threading
from collections.abc import Generator
from contextlib import contextmanager
from pathlib import Path

import pytest
from cryptography import x509

from tests.process.harness.defaults import SOON_S
from tests.process.harness.deployment import ROLES
from tests.process.harness.machines import Machine, site_in
from tests.support.waiting import eventually

from .load import PATIENT, load_on
from .secrets import SECRETS, follows, is_over, keys_of, progress, trusted_by


def living(machine: Machine) -> set[str]:
    return {each["Name"] for each in machine.api.get("/v1/agent/members").json() if each["Status"] == 1}


@contextmanager
def traffic_on(machine: Machine) -> Generator[None]:
    """Writes, reads and DNS, none of which may fail."""
    done, responses = threading.Event(), []

    def ask() -> None:
        while not done.wait(0.1):
            try:
                responses.append(tuple(machine.dns.addresses(f"{machine.name}.node.consul")))
            except Exception as error:
                responses.append((repr(error),))

    worker = threading.Thread(target=ask)
    worker.start()
    try:
        with load_on(machine):
            yield
    finally:
        done.set()
        worker.join()
    assert set(responses) == {(machine.host,)}


@pytest.mark.timeout(600)
def test_both_secrets_change_under_traffic_and_nodes_that_were_off_follow(tmp_path: Path) -> None:
    with site_in(tmp_path, PATIENT) as site:
        one = site.first("one")
        for_servers, for_clients = one.invite(Server=True), one.invite()
        two, three = (site.machine(name).start(f"-invite={for_servers}") for name in ("two", "three"))
        client, away = (site.machine(name).start(f"-invite={for_clients}") for name in ("client", "away"))
        for machine in (client, away, two, three):
            machine.serves()
        eventually(lambda: client.voters() == {"one", "two", "three"} and is_over(client), SOON_S)
        (old_key,), (old_authority,) = keys_of(one), trusted_by(one)
        old_private = (one.data / "admission" / "authority-key.pem").read_text().splitlines()[1]

        with traffic_on(client):
            assert "Changed the gossip key on 5 nodes" in client.cli("rotate", "gossip-key")
            printed = client.cli("rotate", "authority")
        assert ("Step 1 of 2" in printed, printed.count("rostra invite revoke"), "backup contains the current" in printed) == (
            True,
            1,
            True,
        )
        assert [each.name for each in site.machines if not follows(each, one)] == []
        assert (old_key in keys_of(one), old_authority in trusted_by(one), keys_of(two, "wan")) == (False, False, keys_of(one))
        assert [file for file in (two.data / "admission").iterdir() if old_private in file.read_text()] == []

        # The leader dies after the first step. The changes wait for it while it is a voter. It and a client are off until both are over.
        away.kill()
        address = eventually(lambda: client.api.get("/v1/status/leader").json(), SOON_S, "there is a leader")
        (leader,) = (each for each in (one, two, three) if address.startswith(f"{each.host}:"))
        other, before = next(each for each in (one, two) if each is not leader), keys_of(one)
        for what in ("authority", "gossip-key"):
            client.api.put(f"{SECRETS}/{what}").raise_for_status()
        leader.kill()
        eventually(lambda: f"Not running: {leader.name}." in client.cli("rotate", "status"), SOON_S)
        other.cli("force-leave", leader.name)
        eventually(lambda: is_over(client), SOON_S)
        assert (len(keys_of(other)), keys_of(other) == before, follows(leader, other)) == (1, False, False)
        for machine in (away, leader):
            machine.start()
        late = site.machine("late").start(f"-invite={for_clients}")
        for machine in (away, leader, late):
            eventually(lambda machine=machine: follows(machine.serves(), other), SOON_S)
        eventually(lambda: client.voters() == {"one", "two", "three"} and len(living(away)) == 6, SOON_S)

        # The command line of a member may have an invitation of any authority of its cluster.
        late.kill()
        late.start(f"-invite={client.invite()}").serves()
        assert "no change is under way" in late.cli("rotate", "status")
        assert [each.name for each in site.machines for secret in (*keys_of(other), "PRIVATE KEY") if secret in each.output] == []


def test_six_processes_follow_both_changes_and_a_refused_client_says_so(tmp_path: Path) -> None:
    with site_in(tmp_path, PATIENT) as site:
        server = site.first("six", roles=ROLES[::-1])
        client = site.machine("client").start(f"-invite={server.invite()}").serves()
        progress(server)
        with traffic_on(server):
            server.cli("rotate", "authority")
            server.cli("rotate", "gossip-key")
        assert follows(client.serves(), server)
        for machine in (server, client):
            names = machine.certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
            wanted = {"localhost", f"{machine.name}.node.consul", "127.0.0.1", "::1", machine.host, f"rostra:node:{machine.name}"}
            assert {str(each.value) for each in names} - wanted == {f"{'server' if machine is server else 'client'}.dc1.consul"}
            assert len(names) == len(wanted) + 1

        # The token of a node that may write the name is not enough, if it is not the one of the record.
        client.kill()
        credentials = json.loads((file := client.data / "admission" / "node.json").read_text())
        file.write_text(json.dumps(credentials | {"token": site.token}))
        client.start()
        eventually(lambda: "start it with a new invitation" in " ".join(client.run("status").stdout.split()), SOON_S)
