"""Servers that have lost their disks begin an empty cluster, and everybody is notified."""

import re
from pathlib import Path

import pytest

from tests.process.admission.secrets import init, token_in
from tests.process.harness.defaults import SOON_S
from tests.process.harness.machines import Machine, site_in
from tests.support.waiting import eventually


def verdict(machine: Machine, subject: str) -> str:
    (found,) = (each for each in machine.api.get("/v1/console/status", within_s=15).json()["verdicts"] if each["subject"] == subject)
    return f"{found['state']}: {found['text']} {found['advice']}"


def says(machine: Machine, subject: str, words: str) -> str:
    return eventually(lambda: words in (said := verdict(machine, subject)) and said, SOON_S, f"{machine.name} says {words}")


@pytest.mark.parametrize("changes_key", [True, False])
def test_servers_and_clients_name_the_restore_which_ends_it(tmp_path: Path, changes_key: bool) -> None:
    with site_in(tmp_path) as site:
        secrets, destination = init(site, "secrets"), tmp_path / "place"
        site.token = token_in(secrets)
        server = (
            site.machine("server").start(f"-init-from={secrets}/cluster.json", "-bootstrap-expect=1", f"-backup-to={destination}").serves()
        )
        client = site.machine("client").start(f"-invite={server.invite()}").serves()
        if changes_key:
            server.cli("rotate", "gossip-key")
        says(server, "backups", "passing")
        server.destroy()

        said = says(server.start().serves(), "identity", "critical")
        assert "rostra snapshot restore" in said
        at_client = says(client, "identity", "have bootstrapped a new cluster")
        assert (at_client.startswith("critical"), "rostra snapshot restore" in at_client) == (True, True)
        assert "admission subdirectory" not in at_client + client.output

        joining_node = site.machine("newcomer").start(f"-invite={server.invite()}").serves()
        assert says(joining_node, "identity", "was bootstrapped empty").startswith("critical")

        server.cli(
            "snapshot", "restore", f"-key-file={secrets}/backup.key", str(destination / re.findall(r"latest backup is (\S+)\.", said)[0])
        )
        for machine in (server, client.serves(), joining_node):
            says(machine, "identity", "passing")
        assert not list(destination.glob("*.txt"))

        if not changes_key:  # the same machines show that a token is missed
            token = server.api.put("/v1/acl/token", {"ServiceIdentities": [{"ServiceName": "web"}]}).json()
            client.api.act_for(token["SecretID"])
            assert client.api.put("/v1/agent/service/register", {"Name": "web"}).is_success
            client.api.act_for(site.token)
            assert server.api.ask("DELETE", f"/v1/acl/token/{token['AccessorID']}").is_success
            assert says(client, "access", "Their IDs: web.").startswith("warning")
            assert says(server, "elsewhere", "client: The token").startswith("passing")


@pytest.mark.parametrize("name", ["server", "new"])
def test_clients_follow_a_restore_without_waiting_for_gossip_to_give_their_servers_up(tmp_path: Path, name: str) -> None:
    """No suspicion times out here. The restored server has a new address, and joins only one client."""
    with site_in(tmp_path, "-hcl=gossip_lan { suspicion_mult = 1000 }") as site:
        server, file, moved = site.first("server"), tmp_path / "last.snap", f"{site.network}.9"
        second = site.machine("second").start(f"-invite={server.invite(Server=True)}").serves()
        finder = site.machine("finder").start(f"-invite={server.invite()}").serves()
        other = site.machine("other").start(f"-invite={server.invite()}").serves()
        server.cli("snapshot", "save", str(file))
        other.cli("services", "register", "-name=later")
        for each in (second, server):
            each.destroy()

        server.name = name
        server.move_to(moved)
        server.start(f"-init-from={file}").serves()
        server.cli("join", finder.lan)
        for client in (finder, other):
            client.serves()
            eventually(lambda client=client: client.dns.addresses("later.service.consul") == [other.host], SOON_S)
