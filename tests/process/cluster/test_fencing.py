"""A lock client sees its fencing tokens rise through each kind of recovery. A cluster without locks keeps 32-bit indexes."""

import json
import shutil
import uuid

import consul
import pytest

from tests.support.waiting import eventually

from ..deploy.previous import LAST, commit_of, prepared_version
from ..harness.defaults import SOON_S
from ..harness.http import index_of
from ..harness.machines import site_in

pytestmark = [pytest.mark.process, pytest.mark.timeout(300)]

ALONE = ("-server", "-bootstrap-expect=1")
ROLES = ("gossip", "consensus", "catalog", "local", "dns", "gateway")


class Holders:
    """Takes a lock with py-consul, and deletes the key at the end, so that no backup shows it."""

    def __init__(self):
        self.highest = {"ModifyIndex": 0, "LockIndex": 0}

    def take_turns(self, machine, turns=3):
        """The first request may arrive before the server has a leader."""
        client = consul.Consul(machine.client_host, machine.ports.http)
        session = eventually(lambda: self._new_session(client), SOON_S, "a session")
        for _ in range(turns):
            assert client.kv.put("leader", "", acquire=session)
            _, held = client.kv.get("leader")
            for field, highest in self.highest.items():
                assert held[field] > highest, f"{field} has fallen"
                self.highest[field] = held[field]
            assert client.kv.put("leader", "", release=session)
        client.kv.delete("leader")
        client.session.destroy(session)
        client.http.close()

    @staticmethod
    def _new_session(client):
        try:
            return client.session.create(lock_delay=0)
        except consul.ConsulException, OSError:
            return None


def index_of_next_write(machine):
    assert machine.api.put("/v1/kv/next", str(uuid.uuid4())).is_success
    return index_of(machine.api.get("/v1/kv/next"))


def released():
    return prepared_version(commit_of(LAST))


def recover(*survivors):
    peers = [{"id": (each.data / "node-id").read_text().strip(), "address": f"{each.host}:{each.ports.server}"} for each in survivors]
    for each in survivors:
        (each.data / "consensus" / "peers.json").write_text(json.dumps(peers))
        each.start()


def servers_of(site, count):
    servers = [site.machine(f"server-{number}") for number in range(count)]
    for server in servers:
        server.flags = ["-server", f"-bootstrap-expect={count}", *(f"-retry-join={each.host}" for each in servers)]
    return servers


def test_a_restore_of_an_own_backup_that_is_older_than_the_lock(tmp_path):
    with site_in(tmp_path) as site:
        holders, server, file = Holders(), site.machine("server").start(*ALONE).serves(), str(tmp_path / "own.snap")
        server.cli("snapshot", "save", file)
        holders.take_turns(server)
        server.cli("snapshot", "restore", file)
        holders.take_turns(server)
        assert holders.highest["ModifyIndex"] < 1000


@pytest.mark.parametrize("knows_of_locks", [True, False])
def test_peers_json_on_a_survivor_that_lags(tmp_path, knows_of_locks):
    with site_in(tmp_path) as site:
        holders, (survivor, second, third) = Holders(), servers_of(site, 3)
        site.start()
        if knows_of_locks:
            Holders().take_turns(survivor.serves())
        survivor.serves().kill()
        holders.take_turns(second.serves(), turns=30)
        second.kill()
        third.kill()

        recover(survivor)
        holders.take_turns(survivor)
        assert (holders.highest["ModifyIndex"] > 2**32) is knows_of_locks
        survivor.kill()
        assert index_of_next_write(survivor.start().serves()) < holders.highest["ModifyIndex"] + 1000, "a restart raises nothing"


def test_peers_json_beside_a_server_of_the_last_release_raises_only_the_modify_index(tmp_path):
    with site_in(tmp_path) as site:
        new, old = servers_of(site, 2)
        old.program = released()
        site.start()
        Holders().take_turns(new.serves())
        new.kill()
        old.kill()
        recover(new, old)
        holders = Holders()
        holders.take_turns(new)
        assert holders.highest["ModifyIndex"] > 2**32
        assert index_of_next_write(old) > holders.highest["ModifyIndex"]
        assert "LockIndex may repeat" in new.output


@pytest.mark.parametrize("is_saved_by_last_release", [False, True])
def test_a_second_recovery_from_a_younger_backup(tmp_path, is_saved_by_last_release):
    with site_in(tmp_path) as site:
        holders, lost = Holders(), site.machine("lost")
        holders.take_turns(lost.start(*ALONE, program=released() if is_saved_by_last_release else None))
        files = [str(tmp_path / "older.snap"), str(tmp_path / "younger.snap")]
        lost.cli("snapshot", "save", files[0])
        first = site.machine("first").start(*ALONE).serves()
        first.cli("snapshot", "restore", files[0])
        holders.take_turns(first)
        first.destroy()

        second = site.machine("second").start(*ALONE).serves()
        index_of_next_write(lost)
        lost.cli("snapshot", "save", files[1])
        second.cli("snapshot", "restore", files[1])
        holders.take_turns(second)


@pytest.mark.parametrize("is_lost_by_last_release", [False, True])
def test_the_only_server_loses_its_log_and_keeps_the_rest(tmp_path, is_lost_by_last_release):
    with site_in(tmp_path) as site:
        holders, server = Holders(), site.machine("server")
        holders.take_turns(server.start(*ALONE, program=released() if is_lost_by_last_release else None))
        if is_lost_by_last_release:
            peers = server.data / "gossip" / "lan.peers"
            eventually(lambda: json.loads(peers.read_text())["peers"]["cluster"], SOON_S, "gossip has stored the cluster")
            server.stop()
        for _ in range(2):
            server.kill()
            shutil.rmtree(server.data / "consensus")
            holders.take_turns(server.start(program=site.program))


def test_separate_services_lose_the_log(tmp_path):
    with site_in(tmp_path) as site:
        holders, server = Holders(), site.machine("server")
        holders.take_turns(server.start(*ALONE, roles=ROLES).serves())
        server.kill()
        shutil.rmtree(server.data / "consensus")
        (server.data / "gossip" / "lan.peers").unlink()
        holders.take_turns(server.start(roles=ROLES))


def test_a_cluster_without_locks_keeps_small_indexes_through_an_upgrade_and_every_recovery(tmp_path):
    with site_in(tmp_path) as site:
        server, file = site.machine("server"), str(tmp_path / "last.snap")
        server.start(*ALONE, program=released()).serves().stop()
        server.start(program=site.program).serves()
        assert server.api.put("/v1/session/create").is_success
        eventually(lambda: not json.loads((server.data / "lock-history.json").read_text())["has_locks"], SOON_S)
        server.cli("snapshot", "save", file)

        server.kill()
        shutil.rmtree(server.data / "consensus")
        assert index_of_next_write(server.start().serves()) < 1000
        server.cli("snapshot", "restore", file)
        restored = index_of_next_write(server)
        server.kill()
        recover(server)
        eventually(lambda: "indexes raised for a recovery" in server.output, SOON_S)
        assert 10**8 < restored < index_of_next_write(server.serves()) - 10**8 < 2**30


def test_a_recovery_with_the_last_release_raises_nothing_at_the_upgrade(tmp_path):
    with site_in(tmp_path) as site:
        server = site.machine("server")
        Holders().take_turns(server.start(*ALONE, program=released()))
        server.kill()
        recover(server)
        server.serves().stop()
        holders = Holders()
        holders.take_turns(server.start(program=site.program))
        assert holders.highest["ModifyIndex"] < 1000
