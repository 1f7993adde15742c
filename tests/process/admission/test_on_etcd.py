"""A secure cluster with its log on a real etcd."""

import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from rostra.config.values import ALL_ROLES
from tests.process.admission.fenced_store import Store
from tests.process.harness.defaults import SOON_S
from tests.process.harness.etcd import Etcd, started
from tests.process.harness.machines import Machine, Site, site_in
from tests.support.waiting import eventually

from .etcd_secrets import init

pytestmark = [pytest.mark.process, pytest.mark.interop("etcd", "etcdctl"), pytest.mark.timeout(600)]

ALIVE, FAILED = 1, 4


@pytest.fixture
def etcd(tmp_path: Path) -> Iterator[Etcd]:
    with started(Etcd(tmp_path, 1)) as etcd:
        yield etcd


@pytest.fixture
def site(tmp_path: Path, etcd: Etcd) -> Iterator[Site]:
    with site_in(tmp_path, "-consensus-engine=etcd", f"-etcd-endpoint={etcd.endpoints[0]}") as site:
        yield site


def is_well(machine: Machine) -> None:
    eventually(lambda: machine.cli("status"), SOON_S, f"{machine.name} is well")


def secrets_of(machine: Machine) -> tuple[str, str]:
    return (machine.data / "admission" / "authority.pem").read_text(), (machine.data / "gossip" / "lan.keyring").read_text()


def seen_by(machine: Machine, name: str) -> tuple[str, int]:
    return next((each["Addr"], each["Status"]) for each in machine.api.get("/v1/agent/members").json() if each["Name"] == name)


def node_id(machine: Machine) -> str:
    return (machine.data / "node-id").read_text()


def test_all_servers_lose_their_directories_after_both_secrets_were_changed_and_the_client_follows(site: Site) -> None:
    secrets = init(site, "secrets")
    file = f"-init-from={secrets}/cluster.json"
    s1, s2 = site.machine("s1").start(file), site.machine("s2").start(file)
    web = site.machine("web").start(f"-invite-file={secrets}/invite").serves()
    eventually(lambda: s1.serves() and s2.serves().voters() == {"s1", "s2"}, SOON_S)
    first = secrets_of(web)
    web.cli("kv", "put", "kept", "as it was")
    web.cli("rotate", "gossip-key")
    web.cli("rotate", "authority")
    present, ids = secrets_of(web), [node_id(s1), node_id(s2)]
    assert not set(first) & set(present)

    s1.destroy()
    s2.destroy()
    s1.processes.clear()
    s1.start(roles=ALL_ROLES)
    moved = site.machine("s2").start(file)
    for server in (s1, moved):
        eventually(lambda server=server: "loaded cluster secrets from the log" in server.output, SOON_S)
        assert secrets_of(server) == present
    assert [node_id(s1), node_id(moved)] == ids
    for machine in (s1, moved, web):
        is_well(machine.serves())
    assert web.cli("kv", "get", "kept").strip() == "as it was"
    assert "cluster secrets updated" not in s1.output + moved.output, "they never ran with those of the file"
    assert "is reserved by node" not in s1.output + moved.output
    assert len(web.processes) == 1

    moved.kill()
    web.cli("rotate", "gossip-key")  # it does not wait for a server without a lease
    assert "only running server" in web.run("node", "remove", "s1").stderr
    moved.start()
    eventually(lambda: secrets_of(moved) == secrets_of(web) != present, SOON_S)

    moved.serves().destroy()
    eventually(lambda: all(seen_by(each, "s2") == (moved.host, FAILED) for each in (s1, web)), SOON_S)
    last = site.machine("s2").start(file).serves()
    eventually(lambda: all(seen_by(each, "s2") == (last.host, ALIVE) for each in (s1, web)), SOON_S)


def test_the_log_refuses_other_secrets_and_a_name_in_use_and_an_invited_server_joins(site: Site) -> None:
    secrets, other = init(site, "secrets"), init(site, "other")
    file = f"-init-from={secrets}/cluster.json"
    first = site.machine("s1").start(file).serves()
    stranger = site.machine("s2").start(f"-init-from={other}/cluster.json")
    assert "the log belongs to another cluster" in stranger.refusal()
    assert "etcd has no log at /typo/" in site.machine("s3").start(file, "-etcd-prefix=/typo/").refusal()

    invited = site.machine("s4").start(f"-invite={first.invite(Server=True)}").serves()
    eventually(lambda: invited.voters() == {"s1", "s4"}, SOON_S)
    twin = site.machine("s4").start(file)
    eventually(lambda: "another server with this name holds a lease" in twin.output, SOON_S)
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection((twin.host, site.admission_port)).close()
    invited.kill()
    is_well(twin.serves())

    assert "revoke the node's etcd login" in twin.cli("node", "remove", "s1")  # the leader
    eventually(lambda: twin.voters() == {"s4"}, SOON_S)
    assert [each["Node"] for each in twin.api.get("/v1/acl/nodes").json()] == ["s4"]

    assert "a server of another cluster" in stranger.start(f"-init-from={other}/cluster.json", "-etcd-prefix=/other/").refusal()
    first.kill()
    stranger.start()
    eventually(lambda: "loaded cluster secrets from the log" in stranger.output, SOON_S)
    stranger.kill()
    assert "the log belongs to another cluster" in stranger.start("-server").refusal()


def test_a_backup_begins_the_cluster_again_when_etcd_has_lost_the_log(site: Site, etcd: Etcd) -> None:
    secrets, backup = init(site, "secrets"), site.directory / "saved.snap"
    file = f"-init-from={secrets}/cluster.json"
    from_backup = (f"-init-from={backup}", f"-backup-key-file={secrets}/backup.key")
    old, new = site.machine("s1").start(file), site.machine("s2")
    web = site.machine("web").start(f"-invite-file={secrets}/invite").serves()
    web.cli("kv", "put", "kept", "as it was")
    web.cli("rotate", "authority")
    old.serves().cli("snapshot", "save", str(backup))
    store = Store()
    store.is_written_by_many(web, site.token)
    old.destroy()
    assert "a cluster already exists, and a backup" in new.start(*from_backup).refusal()

    etcd.ctl("del", "--prefix", "/rostra/")
    new.start().serves()
    old.start(file).serves()
    assert web.serves().cli("kv", "get", "kept").strip() == "as it was"
    assert secrets_of(old) == secrets_of(web)
    store.accepts_next_holders(web, site.token)


@pytest.mark.interop("etcd", "etcdctl", "etcdutl")
def test_a_restore_of_etcd_does_not_bring_back_secrets_that_were_replaced(site: Site, etcd: Etcd) -> None:
    secrets = init(site, "secrets")
    server = site.machine("s1").start(f"-init-from={secrets}/cluster.json")
    web = site.machine("web").start(f"-invite-file={secrets}/invite").serves()
    etcd.save(site.directory / "etcd.db")
    web.cli("rotate", "gossip-key")
    web.cli("rotate", "authority")
    present = secrets_of(web)
    server.kill()
    etcd.restore(site.directory / "etcd.db")
    etcd.ctl("del", "/rostra/dc1/cluster")
    server.start().serves()

    def all_follow() -> bool:
        status = server.api.get("/v1/operator/secrets").json()
        return status["Epoch"] > 1 and not status["GossipKey"]["Waiting"] and not status["Authority"]["Waiting"]

    eventually(all_follow, SOON_S)
    assert secrets_of(server) == secrets_of(web.serves()) == present


def test_a_server_without_a_record_that_has_missed_both_secrets_takes_them_from_the_log(site: Site) -> None:
    """Its record ends here by a removal, as it does by itself after an hour."""
    file = f"-init-from={init(site, 'secrets')}/cluster.json"
    s1, s2 = site.machine("s1").start(file), site.machine("s2").start(file)
    s2.serves().kill()
    eventually(lambda: s1.serves().voters() == {"s1"}, SOON_S)
    s1.cli("node", "remove", "s2")
    s1.cli("rotate", "authority")
    s2.start().serves()
    eventually(lambda: s2.voters() == {"s1", "s2"}, SOON_S)
    eventually(lambda: secrets_of(s2) == secrets_of(s1), SOON_S)
