"""Advice that ends with the restore of a backup, or follows a recovery."""

import json
import re
import shutil
from contextlib import closing

import httpx
import pytest

from tests.process.harness.defaults import SOON_S
from tests.process.harness.http import PLAIN, Api
from tests.support.consul import running_consul
from tests.support.ports import Ports
from tests.support.waiting import eventually

from .cluster import advises, cluster_in, logs, move_away, stop, use_new_directory, zero

pytestmark = [pytest.mark.process, pytest.mark.timeout(300)]


def scheduled_backup(cluster, directory):
    """Restarts the server without its earlier backups, so that it saves one with the data."""
    stop(cluster.server)
    shutil.rmtree(directory, ignore_errors=True)
    cluster.server.start().serves()
    return eventually(lambda: [*directory.glob("*.snap"), *directory.glob("*.snap.age")], SOON_S, "a backup")[0]


def test_an_empty_cluster_gets_the_lost_data_back_or_is_accepted(cluster):
    backups = cluster.site.directory / "backups"
    server = cluster.start(f"-backup-to={backups}")
    scheduled_backup(cluster, backups)
    server.destroy()
    said = advises(server.start().serves(), "identity", "Run rostra snapshot restore FILE with the latest backup")
    cluster.restore(backups / re.findall(r"latest backup is (\S+)\.", said)[0])
    cluster.has_data(server)

    server.destroy()
    earlier = set(backups.glob("*.snap*"))
    cluster.start(f"-backup-to={backups}")
    advises(server, "identity", "delete the file that ends in began-empty.txt")
    (marker,) = backups.glob("*began-empty.txt")
    marker.unlink()
    cluster.has_data(server)
    assert {each for each in earlier if each.suffix != ".partial"} <= set(backups.iterdir())


def test_the_only_server_replaces_its_corrupt_log_with_a_backup(cluster):
    backups = cluster.server.data / "backups"
    server = cluster.start(*([] if cluster.is_secure else [f"-backup-to={backups}"]))
    backup = scheduled_backup(cluster, backups)
    zero(stop(server).data / "consensus" / "log.mdb")
    said = server.start().refusal()
    assert "If it was the only one, start it and restore a backup" in said

    move_away(*re.findall(r"Move the directory (\S+) away", said))
    server.start()
    cluster.restore(backup)
    cluster.has_data(server)


def test_the_only_server_replaces_its_corrupt_credentials_and_restores_a_backup(secure):
    server = secure.start()
    client = secure.add("client")
    backup = scheduled_backup(secure, server.data / "backups")
    zero(stop(server).data / "admission" / "node.json")
    said = server.start().refusal()
    assert "If no other server has the Raft log, restore a backup" in said

    move_away(*re.findall(r"move the directories (\S+) and (\S+) elsewhere, and start with cluster.json", said)[0])
    server.start()
    secure.restore(backup)
    secure.has_data(server, client)


def test_a_server_of_init_recovers_from_nothing_but_its_own_directory(secure):
    """Its only backups, its management token and its CA are all there."""
    server, backups = secure.server, secure.server.data / "backups"
    secure.site.token = server.start("-server", "-init").admin_token
    server.serves().cli("kv", "put", "kept", secure.value)
    backup = scheduled_backup(secure, backups)
    zero(stop(server).data / "consensus" / "log.mdb")
    move_away(*re.findall(r"Move the directory (\S+) away", server.start().refusal()))
    server.start().serves().cli("snapshot", "restore", str(backup))
    secure.has_data(server)

    zero(stop(server).data / "admission" / "node.json")
    move_away(*re.findall(r"move the directories (\S+) and (\S+) elsewhere", server.start().refusal())[0])
    assert "and was left as it is: use an empty directory" in server.start("-server", f"-init-from={backup}").refusal()
    use_new_directory(server)
    secure.has_data(server.start())


def test_a_backup_without_the_ca_is_restored_into_a_new_cluster(secure):
    server = secure.start()
    plain = secure.save("-plain")
    server.destroy()
    assert "bootstrap a new cluster, and run rostra snapshot restore there" in server.start(f"-init-from={plain}").refusal()
    server.start("-server", "-init")
    secure.site.token = server.admin_token
    server.serves().cli("snapshot", "restore", str(plain))
    secure.has_data(server)


def test_a_bootstrap_from_the_backup_keeps_the_clients_even_if_its_first_copy_is_corrupt(secure):
    site, server = secure.site, secure.start()
    client, backup, token = secure.add("client"), secure.save(), site.token
    server.destroy()
    site.token = server.start("-server", "-init").admin_token
    done = server.serves().run("snapshot", "restore", *secure.key_flags, str(backup))
    assert "To keep them, bootstrap a new cluster with -init-from FILE" in done.stderr

    site.token = token
    use_new_directory(stop(server))
    server.start(f"-init-from={backup}", f"-backup-key-file={secure.secrets}/backup.key").serves()
    (stop(server).data / "admission" / "init-from.snap").write_bytes(bytes(100))  # the copy that a crash during the restore leaves
    assert "start again with an empty data directory" in server.start().refusal()

    use_new_directory(server)
    secure.has_data(server.start(), client)


def test_a_new_cluster_with_the_advised_first_index_keeps_the_indexes_rising(tmp_path):
    with cluster_in(tmp_path, "open") as cluster:
        server = cluster.start(f"-hcl=raft_first_index = {2**40}")
        index, backup = server.api.get("/v1/kv/kept").json()[0]["ModifyIndex"], cluster.save()
        server.destroy()
        server.start(*cluster.bootstrap, "-hcl=raft_first_index = 1").serves()
        said = server.run("snapshot", "restore", str(backup)).stderr
        (setting,) = re.findall(r"restore into a new cluster with (raft_first_index = \d+)", said)

        use_new_directory(stop(server))
        server.start(*cluster.bootstrap, f"-hcl={setting}")
        cluster.restore(backup)
        cluster.has_data(server)
        assert server.api.get("/v1/kv/kept").json()[0]["ModifyIndex"] >= index


@pytest.mark.interop("consul")
def test_a_new_cluster_with_the_advised_first_index_keeps_consuls_indexes(tmp_path):
    with cluster_in(tmp_path, "open") as cluster:
        backup, server = tmp_path / "consul.snap", cluster.server
        with running_consul("-dev", host="127.0.33.9", ports=Ports.free("127.0.33.9")) as consul, closing(Api(consul.http_address)) as api:
            for number in range(100):
                api.put("/v1/kv/kept", number).raise_for_status()
            cluster.value, index = "99", api.get("/v1/kv/kept").json()[0]["ModifyIndex"]
            backup.write_bytes(api.get("/v1/snapshot").content)
        said = server.start(*cluster.bootstrap, "-hcl=raft_first_index = 1").serves().run("snapshot", "restore", str(backup)).stderr
        (setting,) = re.findall(r"To keep them, restore into a new cluster with (raft_first_index = \d+)", said)

        use_new_directory(stop(server))
        server.start(*cluster.bootstrap, f"-hcl={setting}")
        cluster.restore(backup)
        cluster.has_data(server)
        assert server.api.get("/v1/kv/kept").json()[0]["ModifyIndex"] == index


def test_an_encrypted_backup_is_restored_with_its_key(cluster):
    key = cluster.site.directory / "own.key"
    recipient = cluster.server.cli("snapshot", "keygen", str(key)).strip()
    server = cluster.start(f'-hcl=backup {{ seal_to = "{recipient}" }}')
    backup = cluster.save()
    server.cli("kv", "delete", "kept")
    refused = httpx.put(
        f"http://{server.http}/v1/snapshot", headers={"X-Consul-Token": cluster.site.token}, content=backup.read_bytes(), **PLAIN
    )
    assert "use rostra snapshot restore -key-file KEY FILE" in refused.text
    server.cli("snapshot", "restore", f"-key-file={key}", str(backup))
    cluster.has_data(server)


def test_a_server_with_entries_that_a_recovery_lost_joins_with_an_empty_directory(cluster):
    servers = survivor, second, third = [cluster.server, cluster.site.machine("second"), cluster.site.machine("third")]
    for server in servers:
        server.start(cluster.bootstrap[0], "-bootstrap-expect=3", *(f"-retry-join={each.host}" for each in servers))
    survivor.serves().cli("kv", "put", "kept", cluster.value)
    cluster.has_data(*servers)
    stop(survivor)
    second.serves().cli("kv", "put", "lost", "by the recovery")
    second.serves()  # a later write stores the commit index
    third.kill()
    stop(second)

    peer = {"id": (survivor.data / "node-id").read_text().strip(), "address": f"{survivor.host}:{survivor.ports.server}"}
    (survivor.data / "consensus" / "peers.json").write_text(json.dumps([peer]))
    survivor.start().serves()
    logs(second.start(), "Stop this server, move its data elsewhere, and start it with an empty data directory")
    advises(survivor, "identity", "Stop that server, move its data elsewhere")

    use_new_directory(second.stop())
    cluster.has_data(second.start(), survivor)
    eventually(lambda: survivor.voters() == {"server", "second"}, SOON_S, "both vote")
    assert second.api.get("/v1/kv/lost?stale").status_code == 404
