"""A durable node whose local role was never deployed."""

import re

import grpc
import pytest

from tests.support.ports import Ports, free_port
from tests.support.waiting import eventually

from ..harness.defaults import SOON_S
from ..harness.deployment import FIVE, HOST, ROLES, Deployment
from ..harness.fleet import ROLES_APART, Fleet
from ..harness.reflection import call

pytestmark = [pytest.mark.process, pytest.mark.ci]


def run(node, *arguments):
    return node.program.run(node.directory, *arguments, env={"CONSUL_HTTP_ADDR": node.http_address, "CONSUL_HTTP_TOKEN": node.api.token})


@pytest.fixture(params=["open", "secure"])
def node(request, tmp_path):
    ports, data = Ports.free(), tmp_path / "d"
    start = ["-init", f"-admission-port={free_port()}"] if request.param == "secure" else ["-bootstrap"]
    flags = ["-server", *start, "-node=five", f"-bind={HOST}", f"-data-dir={data}", f"-config-dir={tmp_path}", *ports.flags()]
    node = Deployment(tmp_path, "five", ports, {role: [role, *flags] for role in ROLES}, data)
    try:
        for role in FIVE:
            node.start_one(role)
        if request.param == "secure":
            eventually((data / "admin.env").exists, SOON_S)
            node.api.act_for(re.search(r"TOKEN=\W*([\w-]+)", (data / "admin.env").read_text())[1])
        node.wait_until_ready()
        eventually(lambda: run(node, "status").returncode == 0, SOON_S, "status passes")
        yield node
    finally:
        node.stop()


def test_everything_works_except_what_needs_local(node):
    assert "rostra local" in " ".join(node.cli("status").split())
    assert node.cli("lock", "job", "echo held") == "held\n"
    assert '"consul"' in node.cli("watch", "-type=services")
    assert "leader = true" in node.cli("info")
    (node.directory / "meta.hcl").write_text('node_meta { rack = "r1" }')
    node.cli("reload")
    if node.api.token:  # only a secure node registers itself without local
        eventually(lambda: node.api.get("/v1/catalog/nodes?node-meta=rack:r1").json(), SOON_S)
    assert call(node.grpc_address, "AgentService/GetSelf", node.api.token).node.name == "five"
    for command in (("services", "register", "-name=web"), ("maint", "-enable"), ("watch", "-type=event")):
        assert re.search("501.*rostra local", run(node, *command).stderr)
    with pytest.raises(grpc.RpcError, match="rostra local"):
        call(node.grpc_address, "AgentService/ListLocalServices", node.api.token)
    if node.api.token:
        with pytest.raises(grpc.RpcError, match="PERMISSION_DENIED"):
            call(node.grpc_address, "AgentService/Leave")
    assert "waiting for local" not in node.output
    node.cli("leave")
    assert {process.wait(SOON_S) for process in node.running.values()} == {0}


@pytest.mark.parametrize("node", ["open"], indirect=True)
def test_local_can_be_added_and_is_then_missed(node):
    node.bring_back("local")
    node.cli("services", "register", "-name=web")
    eventually(lambda: "6 processes" in run(node, "status").stdout, SOON_S)
    node.running["local"].kill()
    eventually(lambda: "local is down" in run(node, "status").stdout, SOON_S)
    assert "500" in run(node, "services", "register", "-name=web").stderr


def test_one_of_two_servers_leaves_raft_and_the_other_keeps_its_quorum(tmp_path):
    fleet = Fleet(tmp_path, ROLES_APART, block=183, servers=2, flags=["-hcl=autopilot { min_quorum = 1 }"])
    for server in fleet.servers:
        del server.commands["local"]
        server.commands["gateway"] = [each for each in server.commands["gateway"] if not each.startswith(("-local", "-consensus"))]
    with fleet.running():
        leader = fleet.leader()
        leader.leave()
        assert "removed from the raft configuration" in leader.running["gateway"].output
        fleet.up[0].cli("kv", "put", "greeting", "hello")
