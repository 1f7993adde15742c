"""``rostra ROLE -dev``: start order, restarts, the temporary directory and ACLs."""

import queue

import grpc
import pytest

from rostra.common.model.identity import Identity
from rostra.common.rpc.hello import make_hello
from rostra.v1 import consensus_pb2, consensus_pb2_grpc
from tests.support.ports import Ports
from tests.support.waiting import eventually

from ..harness.defaults import SOON_S
from ..harness.deployment import FIVE, dev_services
from ..harness.reflection import call
from ..harness.running import Running

pytestmark = [pytest.mark.process, pytest.mark.ci]

ROOT = "0b2f7c52-6d0b-4c0e-9d53-3f1f0c1f6a11"
ACL = f'-hcl=acl {{ enabled = true default_policy = "deny" tokens {{ initial_management = "{ROOT}" agent = "{ROOT}" dns = "{ROOT}" }} }}'


@pytest.fixture
def services(tmp_path):
    with dev_services(tmp_path) as prepared:
        yield prepared


def wait_until_healthy(services):
    command = ("status", f"-http-addr={services.http_address}")
    eventually(lambda: services.program.run(services.directory, *command).returncode == 0, SOON_S, "status passes")


def test_a_service_names_the_command_that_it_waits_for(services):
    dns = services.start_one("dns")
    dns.wait_for_line("waiting for gossip.*rostra gossip -dev")
    services.start_one("gossip")
    dns.wait_for_line("waiting for catalog.*rostra catalog -dev")
    services.start_one("catalog").wait_for_line("waiting for consensus.*rostra consensus -dev")
    services.start()


def test_only_a_restart_of_consensus_loses_data_and_nothing_outlasts_all_five(services):
    services.start()
    services.cli("kv", "put", "greeting", "hello")
    services.cli("services", "register", "-name=web")
    node_id = services.api.get("/v1/catalog/nodes").json()[0]["ID"]
    for role in ("gossip", "catalog", "dns", "gateway", "consensus"):
        services.running[role].kill()
        services.start()
        wait_until_healthy(services)
        assert services.api.get("/v1/kv/greeting").status_code == (404 if role == "consensus" else 200)
        assert services.api.get("/v1/agent/self").json()["Member"]["Tags"]["id"] == node_id
        assert "web" in services.api.get("/v1/agent/services").json()
        eventually(lambda: services.dns.addresses("web.service.consul"), SOON_S, f"web resolves after a restart of {role}")

    services.kill()
    services.start()
    assert services.api.get("/v1/agent/services").json() == {}
    services.cli("leave")
    assert {process.wait(SOON_S) for process in services.running.values()} == {0}
    assert list(services.data.iterdir()) == []


def test_a_second_gossip_process_runs_beside_the_first(services, request):
    services.bring_back("gossip")
    flags = ["-node=second", f"-join={services.address}:8301", *Ports.free().flags("serf_lan", "serf_wan")]
    second = Running(services.program, services.directory, ["gossip", "-dev", *flags])
    request.addfinalizer(second.kill)
    eventually(lambda: len(call(f"{services.address}:8511", "GossipService/ListMembers").members) == 2, SOON_S)


def test_a_directory_that_others_can_write_is_refused(services):
    services.bring_back("gossip")
    (directory,) = services.data.iterdir()
    directory.chmod(0o777)
    assert services.start_one("catalog").wait() == 1
    assert "must be owned by this user and inaccessible to others" in services.output


@pytest.mark.parametrize("with_acls", [FIVE, ("catalog", "dns", "gateway")], ids=["all", "some"])
def test_the_default_ports_enforce_acls(services, with_acls):
    for role in with_acls:
        services.commands[role].append(ACL)
    services.api.act_for(ROOT)
    services.start()
    gossip, consensus, catalog = (f"{services.address}:{port}" for port in (8511, 8512, 8513))
    for_tokens = [
        (gossip, "GossipService/ListMembers"),
        (gossip, "GossipService/GetStatus"),
        (consensus, "ConsensusService/GetConfiguration"),
    ]
    for_roles = [(gossip, "ProcessService/Report"), (consensus, "ConsensusService/Attach"), (consensus, "ConsensusService/Propose")]
    for address, method in (*for_tokens, *for_roles, (gossip, "GossipService/Leave"), (gossip, "ProcessService/Relay")):
        with pytest.raises(grpc.RpcError, match="PERMISSION_DENIED"):
            call(address, method)
    assert not call(catalog, "CatalogService/ListNodes").nodes
    for address, method in (*for_tokens, (catalog, "CatalogService/ListNodes")):
        assert "laptop" in str(call(address, method, ROOT))

    services.running["catalog"].kill()
    with pytest.raises(grpc.RpcError):
        call(gossip, "GossipService/ListMembers")


def test_a_stream_that_was_opened_before_acls_were_enabled_does_not_get_the_tokens(services):
    for role in ("gossip", "consensus"):
        services.bring_back(role)
    requests = queue.Queue()
    requests.put(consensus_pb2.AttachRequest(hello=make_hello(Identity("laptop", "", "dc1", services.address, "", True), "catalog")))
    requests.put(consensus_pb2.AttachRequest(open={"command_level": 99}))
    with grpc.insecure_channel(f"{services.address}:8512") as channel:
        log = consensus_pb2_grpc.ConsensusServiceStub(channel).Attach(iter(requests.get, None), timeout=SOON_S)
        next(log)
        services.commands["catalog"].append(ACL)
        services.start_one("catalog")
        with pytest.raises(grpc.RpcError, match="PERMISSION_DENIED"):
            assert not any(ROOT.encode() in each.SerializeToString() for each in log)
        requests.put(None)
