"""gRPC key watches at a replica, which serves them from its views: on each kind of server, and when the history changes."""

import shutil
from contextlib import contextmanager
from itertools import islice

import grpc
import pytest

from rostra.v1.keys_pb2 import PutKeyRequest, WatchKeysRequest
from rostra.v1.keys_pb2_grpc import KeyValueServiceStub
from tests.process.etcd.cluster import on_etcd
from tests.process.harness import etcd
from tests.process.harness.deployment import TRUSTING, dev_agent, durable_agent, six_processes
from tests.process.harness.machines import started
from tests.process.harness.replicas import Replica
from tests.support.pressure import stretched
from tests.support.waiting import eventually

LIMIT_S = 60
WRITES = 100


@pytest.fixture
def start(owned):
    def run(deployment):
        owned(deployment).start()
        return deployment

    return run


@pytest.fixture
def server(start, tmp_path):
    return start(dev_agent(tmp_path / "server", TRUSTING))


@pytest.fixture
def replica(start, server, tmp_path):
    return start(Replica(tmp_path / "replica", [server]))


@contextmanager
def keys_at(address):
    with grpc.insecure_channel(address) as channel:
        yield KeyValueServiceStub(channel)


def watch(keys, **fields):
    return keys.WatchKeys(WatchKeysRequest(key=b"app/", with_prefix=True, **fields), timeout=stretched(LIMIT_S))


def content(message):
    return message.present, [record.value for record in message.changed]


def assert_same_changes(replica, server_address, **fields):
    """The open watch gets its changes from the view. For the resumed one, the replica fetches them from the server."""
    with keys_at(server_address) as origin, keys_at(replica.grpc_address) as edge:
        direct, viewed = watch(origin), watch(edge, **fields)
        assert content(next(direct)) == content(next(viewed)) == (True, [])
        requests = [PutKeyRequest(key=b"app/a", value=b"%d" % number) for number in range(WRITES)]
        for write in [origin.PutKey.future(request, timeout=stretched(LIMIT_S)) for request in requests]:
            assert write.result().applied
        changes = list(islice(direct, WRITES))
        assert list(islice(viewed, WRITES)) == changes
        assert list(islice(watch(edge, after=changes[0].position, **fields), WRITES - 1)) == changes[1:]


def test_every_change_arrives_from_separate_services(start, tmp_path):
    server = start(six_processes(tmp_path / "server", TRUSTING))
    assert_same_changes(start(Replica(tmp_path / "replica", [server])), server.grpc_address)


@pytest.mark.interop
def test_every_change_arrives_from_a_log_on_etcd(start, tmp_path):
    with etcd.started(etcd.Etcd(tmp_path)) as cluster, started(on_etcd(tmp_path, cluster, count=1)) as servers:
        (server,) = servers.machines
        replica = start(Replica(tmp_path / "replica", f"{server.host}:{server.ports.server}"))
        assert_same_changes(replica, f"{server.host}:{server.ports.grpc}")


def test_every_change_arrives_from_another_datacenter(start, server, replica, tmp_path):
    join = f"-retry-join-wan=127.0.0.1:{server.ports.serf_wan}"
    far = start(dev_agent(tmp_path / "far", TRUSTING, "-datacenter=far", join, node="there"))
    eventually(lambda: replica.api.get("/v1/catalog/nodes?dc=far").status_code == 200, LIMIT_S)
    assert server.api.put("/v1/kv/app/a", "only in dc1").json() is True
    assert_same_changes(replica, far.grpc_address, header={"datacenter": "far"})


def test_open_and_resumed_watches_get_a_snapshot_after_a_restore(server, replica, tmp_path):
    backup = str(tmp_path / "backup.snap")
    server.api.put("/v1/kv/app/a", 1)
    server.cli("snapshot", "save", backup)
    server.api.put("/v1/kv/app/b", 2)
    with keys_at(replica.grpc_address) as keys:
        staying = watch(keys)
        before = next(staying)
        assert content(before) == (True, [b"1", b"2"])
        server.cli("snapshot", "restore", backup)
        calls = [staying, watch(keys, after=before.position)]
        assert [content(next(call)) for call in calls] == [(True, [b"1"])] * 2
        server.api.put("/v1/kv/app/c", 3)
        assert [content(next(call)) for call in calls] == [(False, [b"3"])] * 2


def test_a_watch_that_resumes_in_a_rebuilt_cluster_gets_a_snapshot(server, replica):
    for number in range(WRITES):  # so that the index falls
        server.api.put("/v1/kv/app/a", number)
    with keys_at(replica.grpc_address) as keys:
        before = next(watch(keys))
        server.kill()
        server.start()
        eventually(lambda: replica.api.put("/v1/kv/app/b", 1).status_code == 200, LIMIT_S)
        assert content(next(watch(keys, after=before.position))) == (True, [b"1"])


def test_a_watch_that_resumes_after_a_storage_rollback_gets_a_snapshot(start, tmp_path):
    """The new log passes the lost position while another watcher keeps its changes available."""
    server = start(durable_agent(tmp_path / "server"))
    replica = start(Replica(tmp_path / "replica", [server]))
    server.kill()
    shutil.copytree(server.data / "consensus", tmp_path / "copy")
    server.start()
    for number in range(10):
        server.api.put("/v1/kv/app/lost", number)
    with keys_at(replica.grpc_address) as edge:
        lost = next(watch(edge)).position
    server.kill()
    shutil.rmtree(server.data / "consensus")
    shutil.copytree(tmp_path / "copy", server.data / "consensus")
    server.start()
    with keys_at(server.grpc_address) as origin, keys_at(replica.grpc_address) as edge:
        other = watch(origin)
        next(other)
        for number in range(20):
            server.api.put("/v1/kv/app/new", number)
            for keys in (origin, edge):
                assert content(next(watch(keys, after=lost, progress_interval_ms=1000))) == (True, [b"%d" % number])
        assert next(watch(origin)).position.index > lost.index
