"""Advice for a cluster whose log is on a real etcd."""

import re

import pytest

from tests.process.etcd.cluster import PREFIX
from tests.process.harness.defaults import SOON_S
from tests.process.harness.etcd import Etcd, started
from tests.support.waiting import eventually

from .cluster import advises, copy_directory, logs, move_away, stop, use_new_directory

pytestmark = [pytest.mark.process, pytest.mark.interop("etcd", "etcdctl", "etcdutl"), pytest.mark.timeout(300)]

SAVE = "rostra snapshot save -stale FILE"


@pytest.fixture
def etcd(tmp_path):
    with started(Etcd(tmp_path, 1)) as etcd:
        yield etcd


def flags_of(etcd):
    return ["-consensus-engine=etcd", f"-etcd-endpoint={etcd.endpoints[0]}"]


def test_no_write_is_lost_when_etcd_is_rolled_back_and_then_emptied(cluster, etcd):
    server, older = cluster.start(*flags_of(etcd)), cluster.site.directory / "etcd.db"
    etcd.save(older)
    cluster.value = "newer than the backup of etcd"
    server.cli("kv", "put", "kept", cluster.value)
    etcd.restore(older)
    assert 'delete the key "cluster" under the prefix' in advises(server, "progress", SAVE)
    assert f"delete the key {PREFIX}cluster" in logs(server, SAVE)
    copy = cluster.save("-stale")
    etcd.ctl("del", f"{PREFIX}cluster")
    cluster.restore(copy)
    cluster.has_data(server)

    etcd.ctl("del", "--prefix", PREFIX)
    assert "restart one server" in advises(server, "progress", SAVE)
    assert SAVE in logs(server, "restart a server to start with an empty catalog")
    copy = cluster.save("-stale")
    stop(server).start()
    cluster.restore(copy)
    cluster.has_data(server)


def test_a_secure_cluster_outlives_the_loss_of_its_log_and_is_replaced_without_deleting_it(secure, etcd):
    secure.site.flags += flags_of(etcd)
    server, new = secure.start(), secure.site.machine("new")
    etcd.ctl("del", "--prefix", PREFIX)
    said = new.start(secure.bootstrap[0]).refusal()
    assert f"{SAVE}, stop all servers, and restore" in said
    from_backup = (f"-init-from={secure.save('-stale')}", f"-backup-key-file={secure.secrets}/backup.key")
    stop(server)
    secure.has_data(new.start(*from_backup))

    new.cli("kv", "put", "later", "only here")
    use_new_directory(server)
    assert "To replace it, stop its servers and choose another etcd.prefix" in server.start(*from_backup).refusal()
    stop(new)
    secure.has_data(server.start(*from_backup, "-etcd-prefix=/second/"))
    stop(server)
    assert new.start().serves().cli("kv", "get", "later").strip() == "only here"


def test_a_copy_of_a_server_joins_with_an_empty_directory(cluster, etcd):
    cluster.site.flags += flags_of(etcd)
    server, copy = cluster.start(), cluster.site.machine("server" if cluster.is_secure else "copy")
    copy_directory(server, copy)
    copy.start(*server.flags).refusal()
    assert "A new server must start with an empty directory" in copy.output
    use_new_directory(copy)
    copy.name = "copy"
    cluster.has_data(copy.start(*cluster.joining(as_server=True)))


def test_a_second_migration_to_etcd_keeps_both_raft_logs(cluster, etcd):
    server = cluster.start()
    backup, index = cluster.save(), server.api.get("/v1/kv/kept").json()[0]["ModifyIndex"]
    (stop(server).data / "consensus.before-etcd").mkdir()
    said = server.start(*server.flags, *flags_of(etcd), f"-hcl=etcd {{ first_index = {index + 1000} }}").refusal()
    move_away(*re.findall(r"(\S+) already exists: move it out of the data directory", said))
    server.start()
    cluster.restore(backup)
    cluster.has_data(server)
    eventually((server.data / "consensus.before-etcd" / "log.mdb").exists, SOON_S)
