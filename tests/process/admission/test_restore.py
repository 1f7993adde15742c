"""Restores in a cluster that admits its nodes: after a mistake, and after the loss of all servers."""

import shutil
from pathlib import Path

from rostra.common.backup.archive import Meta
from rostra.common.backup.reader import SnapshotReader
from rostra.common.backup.sources import open_backup
from rostra.common.model.access import MANAGEMENT_POLICY
from rostra.common.model.keys import KeyValue
from tests.process.admission.fenced_store import Store
from tests.process.admission.secrets import init, token_in
from tests.process.harness.defaults import SOON_S
from tests.process.harness.machines import Machine, site_in
from tests.support.waiting import eventually


def is_valid(machine: Machine, secret: str) -> bool:
    status = machine.api.get("/v1/acl/token/self", headers={"X-Consul-Token": secret}).status_code
    assert status in (200, 403)
    return status == 200


def offer(machine: Machine, service: str) -> None:
    assert machine.api.put("/v1/agent/service/register", {"Name": service, "Port": 80}).is_success
    eventually(lambda: machine.dns.addresses(f"{service}.service.consul") == [machine.host], SOON_S)


def content(file: Path) -> tuple[Meta, list[bytes]]:
    reader = SnapshotReader()
    with open_backup(str(file)) as (_, parts):
        keys = [each.key for each in reader.read(parts) if isinstance(each, KeyValue)]
    return reader.meta, keys


def test_a_restore_keeps_a_newer_client_and_revives_nothing(tmp_path: Path) -> None:
    with site_in(tmp_path) as site:
        server, file = site.first("server"), str(tmp_path / "friday.snap")
        leaked = server.api.put("/v1/acl/token", {"Description": "leaked"}).json()
        first = server.api.get("/v1/acl/token/self").json()
        invitation = server.invite(Uses=1)
        assert server.api.put("/v1/kv/kept", "value").is_success
        policy = server.api.put("/v1/acl/policy", {"Name": "config", "Rules": 'operator = "read"'}).json()
        server.cli("snapshot", "save", file)
        assert server.api.put(f"/v1/acl/policy/{policy['ID']}", {"Name": "config", "Rules": ""}).is_success

        client = site.machine("newer").start(f"-invite={invitation}").serves()
        site.token = server.api.put("/v1/acl/token", {"Policies": [{"ID": MANAGEMENT_POLICY}]}).json()["SecretID"]
        server.serves()
        offer(client.serves(), "web")
        for path in (f"acl/token/{leaked['AccessorID']}", f"acl/token/{first['AccessorID']}", "kv/kept"):
            assert server.api.ask("DELETE", f"/v1/{path}").is_success

        done = client.run("snapshot", "restore", file)
        assert (done.returncode, done.stdout) == (0, "Restored snapshot\n"), done.stderr
        assert f"Token {leaked['AccessorID']} (leaked) is in the backup, but was not restored" in done.stderr
        assert f"Management token {first['AccessorID']}" in done.stderr
        assert server.api.get("/v1/kv/kept?raw").json() == "value"
        assert not is_valid(server, leaked["SecretID"])
        eventually(lambda: server.dns.addresses("web.service.consul") == [client.host], SOON_S, "the service of the newer client is back")
        client.serves()

        assert "add -revive-policy config" in done.stderr
        assert 'does not contain "confg"' in client.run("snapshot", "restore", "-revive-policy=confg", file).stderr
        assert client.cli("snapshot", "restore", "-revive-policy=config", file) == "Revived policy config\nRestored snapshot\n"
        assert server.api.get(f"/v1/acl/policy/{policy['ID']}").json()["Rules"] == policy["Rules"]
        assert not is_valid(server, leaked["SecretID"])
        assert "catalog: restored from a backup  [by token " in client.cli("changes", "-kind=key")

        assert "(leaked) was added" in client.run("snapshot", "restore", "-revive-tokens", file).stderr
        assert (is_valid(server, leaked["SecretID"]), is_valid(server, first["SecretID"])) == (True, False)
        assert "used up" in site.machine("second").start(f"-invite={invitation}").refusal()


def test_init_from_restores_before_it_serves_or_saves_and_finishes_after_a_crash(tmp_path: Path) -> None:
    with site_in(tmp_path) as site:
        old = site.first("old")
        client = site.machine("client").start(f"-invite={old.invite()}").serves()
        offer(client, "web")
        for number in range(40):  # enough parts for a crash between two of them
            keys = [{"KV": {"Verb": "set", "Key": f"k/{number}/{each}", "Value": "dg=="}} for each in range(64)]
            assert old.api.put("/v1/txn", keys).is_success
        (directory := tmp_path / "saved").mkdir()
        old.cli("snapshot", "save", str(directory / "last.snap"))
        shutil.copy(directory / "last.snap", tmp_path / "again.snap")
        old_token, (saved, keys_saved) = site.token, content(directory / "last.snap")
        old.destroy()

        new, old.name = old, "new"  # at the address that the client knows
        new.start(f"-init-from={directory}")
        new.processes[-1].wait_for_line("restoring a backup", SOON_S)
        new.kill()
        assert str(directory / "last.snap") in new.output
        shutil.rmtree(directory)
        site.token = new.admin_token
        new.start().api.act_for(site.token)

        def first_response() -> object:
            assert client.dns.addresses("web.service.consul") == [client.host]
            response = new.api.get("/v1/kv/k/?keys&stale")
            return response if response.status_code < 500 else None

        assert len(eventually(first_response, SOON_S).json()) == 40 * 64
        eventually(lambda: new.dns.addresses("web.service.consul") == [client.host], SOON_S, "the client has returned")
        client.serves()
        assert is_valid(client, old_token)
        scheduled = eventually(lambda: sorted((new.data / "backups").glob("*.snap")), SOON_S)
        meta, keys_now = content(scheduled[0])
        assert (keys_now, meta.cluster_secrets.ancestors, meta.cluster_secrets.epoch) == (
            keys_saved,
            (saved.cluster,),
            saved.cluster_secrets.epoch + 1,
        )

        # A start that has only failed to delete the copy does not restore again.
        assert new.api.put("/v1/kv/later", "value").is_success
        new.kill()
        shutil.copy(tmp_path / "again.snap", copy := new.data / "admission" / "init-from.snap")
        assert new.start().serves().api.get("/v1/kv/later").is_success
        assert not copy.exists()

        done = new.run("snapshot", "restore", str(tmp_path / "again.snap"))
        assert (done.returncode, done.stderr) == (0, "")
        client.serves()


def test_servers_that_start_anew_from_their_first_secrets_get_their_clients_back_by_a_restore(tmp_path: Path) -> None:
    with site_in(tmp_path) as site:
        secrets, file = init(site, "secrets"), str(tmp_path / "last.snap")
        site.token = token_in(secrets)
        server = site.machine("server").start(f"-init-from={secrets}/cluster.json", "-bootstrap-expect=1").serves()
        client = site.machine("client").start(f"-invite={server.invite()}").serves()
        offer(client, "web")
        server.cli("snapshot", "save", file)
        store = Store()
        store.is_written_by_many(client, site.token)
        server.destroy()
        done = server.start().serves().run("snapshot", "restore", f"-key-file={secrets}/backup.key", file)
        assert (done.returncode, "log was lost" in done.stderr) == (0, True), done.stderr
        eventually(lambda: server.dns.addresses("web.service.consul") == [client.host], SOON_S, "the client has returned")
        offer(client.serves(), "later")
        store.accepts_next_holders(client, site.token)


def test_a_cluster_by_hand_moves_in_while_another_server_than_the_first_leads(tmp_path: Path) -> None:
    """The steps of "Secure an existing cluster" in cluster.md, for an old cluster without access control and then with it."""
    with site_in(tmp_path) as site:
        old = site.machine("old").start("-server", "-bootstrap")
        eventually(lambda: old.api.put("/v1/kv/motto", "hello").is_success, SOON_S)
        offer(old, "web")
        eventually(lambda: "serfHealth" in old.api.get("/v1/health/node/old").text, SOON_S, "a backup shows it as an agent's node")
        old.cli("snapshot", "save", str(tmp_path / "open.snap"))
        old.kill()
        old.start("-server", "-bootstrap", '-hcl=acl { enabled = true, default_policy = "deny" }')
        old_admin = eventually(lambda: old.api.put("/v1/acl/bootstrap").json(), SOON_S)
        old.api.act_for(old_admin["SecretID"])
        site.token = old_admin["SecretID"]
        old.cli("snapshot", "save", str(tmp_path / "guarded.snap"))
        old.destroy()

        first = site.first("first")
        second = site.machine("second").start(f"-invite={first.invite(Server=True)}").serves()
        eventually(lambda: first.voters() == {"first", "second"}, SOON_S)

        def second_leads() -> bool:
            if second.host in second.api.get("/v1/status/leader").json():
                return True
            first.run("operator", "raft", "transfer-leader")
            return False

        eventually(second_leads, SOON_S)
        invitation = second.invite()
        for name in ("open.snap", "guarded.snap"):
            done = second.run("snapshot", "restore", str(tmp_path / name))
            assert (done.returncode, "another cluster" in done.stderr) == (0, True), done.stderr
            assert second.api.ask("PUT", "/v1/acl/bootstrap", headers={"X-Consul-Token": ""}).status_code == 403
            assert second.api.get("/v1/kv/motto?raw").json() == "hello"
            assert {each["Node"] for each in second.api.get("/v1/catalog/nodes").json()} == {"first", "second"}
        assert f"Management token {old_admin['AccessorID']}" in done.stderr
        assert is_valid(second, old_admin["SecretID"])
        offer(old.start(f"-invite={invitation}").serves(), "web")
