"""What the health probes report while a process is partitioned, drains or leaves."""

import signal

import grpc
import httpx
import pytest

from rostra.common.backup.newest import SHORT_ID
from rostra.common.backup.schedule import file_name
from rostra.standard.health_pb2 import HealthCheckRequest, HealthCheckResponse, HealthListRequest, HealthListResponse
from tests.process.harness.deployment import HOST, TRUSTING, Deployment, dev_agent
from tests.process.harness.replicas import Replica
from tests.support.ports import Ports
from tests.support.waiting import eventually


def probe(node, name):
    (port,) = node.metrics_ports.values()
    return httpx.get(f"http://{HOST}:{port}/health/{name}", timeout=20, trust_env=False)


def test_a_replica_without_servers_is_ready_but_not_connected_and_names_no_leader(owned, tmp_path):
    server = owned(dev_agent(tmp_path / "server"))
    server.start()
    replica = owned(Replica(tmp_path / "replica", [server]))
    replica.start()
    eventually(lambda: probe(replica, "connected").status_code == 200, 20)
    server.only.send(signal.SIGSTOP)
    eventually(lambda: probe(replica, "connected").status_code == 503, 20)
    assert probe(replica, "ready").status_code == 200
    eventually(lambda: replica.api.get("/v1/status/leader").json() == "", 20)
    server.only.send(signal.SIGCONT)
    eventually(lambda: probe(replica, "connected").status_code == 200, 20)
    eventually(lambda: replica.api.get("/v1/status/leader").json(), 20)


@pytest.mark.parametrize("kind", ["replica", "server"])
def test_no_grpc_service_is_serving_during_a_drain(owned, tmp_path, kind):
    long_drain = '-hcl=performance { leave_drain_time = "10m" }'
    node = server = owned(dev_agent(tmp_path / "server", long_drain, TRUSTING, "-hcl=leave_on_terminate = true"))
    server.start()
    if kind == "replica":
        node = owned(Replica(tmp_path / "replica", [server], long_drain))
        node.start()
    else:  # a server that is alone does not drain
        ports = Ports.free()
        command = [
            "agent",
            "-node=client",
            f"-bind={HOST}",
            f"-data-dir={tmp_path / 'data'}",
            f"-retry-join={HOST}:{server.ports.serf_lan}",
        ]
        owned(Deployment(tmp_path / "client", "client", ports, {"agent": [*command, *ports.flags()]})).start()
    with grpc.insecure_channel(node.grpc_address) as channel:
        watch = channel.unary_stream("/grpc.health.v1.Health/Watch", HealthCheckRequest.SerializeToString, HealthCheckResponse.FromString)
        list_all = channel.unary_unary("/grpc.health.v1.Health/List", HealthListRequest.SerializeToString, HealthListResponse.FromString)
        changes = watch(HealthCheckRequest(service="rostra.v1.CatalogService"), timeout=30)
        assert any(each.status == HealthCheckResponse.SERVING for each in changes)
        node.only.send(signal.SIGTERM)
        assert next(changes).status == HealthCheckResponse.NOT_SERVING
        assert {each.status for each in list_all(HealthListRequest(), timeout=30).statuses.values()} == {HealthCheckResponse.NOT_SERVING}
    assert probe(node, "connected").status_code == 503
    node.kill()


def test_a_replica_is_not_ready_until_the_operator_accepts_an_empty_cluster(owned, tmp_path):
    backups = tmp_path / "backups"
    backups.mkdir()
    (backups / file_name("dc1-" + "a" * SHORT_ID + "-solo-", 1_700_000_000, is_sealed=False)).write_bytes(b"backup of a lost cluster")
    server = owned(dev_agent(tmp_path / "server", f"-backup-to={backups}"))
    server.start()
    (note,) = eventually(lambda: list(backups.glob("*began-empty.txt")), 20)
    replica = owned(Replica(tmp_path / "replica", [server]))
    replica.start_one("replica").wait_for_line("not ready.*is waiting for a backup to be restored")
    assert probe(replica, "ready").status_code == 503
    note.unlink()
    replica.wait_until_ready()
