"""Processes of which only some have the ``acl`` block. The cluster decides, not the process that is asked."""

import base64
import json
from collections.abc import Generator, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Final

import grpc
import httpx
import pytest

from rostra.v1 import agent_pb2, agent_pb2_grpc, consensus_pb2_grpc, gossip_pb2, gossip_pb2_grpc, keys_pb2, keys_pb2_grpc
from tests.support.pressure import stretched
from tests.support.waiting import eventually

from ..harness.deployment import Deployment, core_and_edge, six_processes
from ..harness.fleet import AGENTS, Fleet
from ..harness.http import PLAIN, index_of
from .guarded import REFUSED, ROOT, UNCHECKED, UNKNOWN, ask, status, waits

pytestmark = [pytest.mark.process, pytest.mark.timeout(400)]

KEY: Final = base64.b64encode(b"the gossip key of this cluster..").decode()
NEW_KEY: Final = base64.b64encode(b"another gossip key, for a while.").decode()
ENCRYPT: Final = f'-hcl=encrypt = "{KEY}"'
ON: Final = f'-hcl=acl {{ enabled = true default_policy = "deny" tokens {{ initial_management = "{ROOT}" }} }}'
REPORT: Final = ON.replace("enabled = true", "enabled = true report_only = true")
KEYRING: Final = "/v1/operator/keyring"
RAFT: Final = "/v1/operator/raft/configuration"
OF_THE_AGENT: Final = ("/v1/agent/self", "/v1/agent/host", "/v1/agent/metrics")


def restart(node: Deployment, *flags: str, names: Sequence[str] = ("agent",)) -> None:
    """Starts these processes again, with ``flags`` in place of their ``acl`` block."""
    for name in names:
        if node.is_running(name):
            node.running[name].kill()
        node.commands = {**node.commands, name: [*(each for each in node.commands[name] if each not in (ON, REPORT)), *flags]}
        node.bring_back(name)


def is_ready(node: Deployment, name: str = "agent") -> bool:
    return httpx.get(f"http://127.0.0.1:{node.metrics_ports[name]}/health/ready", timeout=stretched(5.0), **PLAIN).status_code == 200


def put(node: Deployment, secret: str, key: str = "a") -> httpx.Response:
    return ask(node, secret, f"/v1/kv/{key}", "value", method="PUT", within_s=20.0)


def grpc_put(address: str, secret: str = "") -> tuple[str, str]:
    """The status of a write, and its text."""
    with grpc.insecure_channel(address) as channel:
        request = keys_pb2.PutKeyRequest(key=b"by-grpc", value=b"x")
        try:
            keys_pb2_grpc.KeyValueServiceStub(channel).PutKey(request, metadata=[("x-consul-token", secret)], timeout=20)
        except grpc.RpcError as error:
            return error.code().name, error.details() or ""
    return "OK", ""


def assert_guarded(node: Deployment) -> None:
    """The node serves the management token, and shows nothing without a token."""
    eventually(lambda: put(node, ROOT).status_code == 200, 30, "a valid token writes")
    for path in ("/v1/kv/a", RAFT, *OF_THE_AGENT):
        assert [status(node, secret, path) for secret in (ROOT, "", UNKNOWN, ROOT, "")] == [200, REFUSED, REFUSED, 200, REFUSED], path
    eventually(lambda: ask(node, ROOT, "/v1/health/state/any").json(), 30, "the leader has registered the node")
    for path in ("/v1/agent/members", "/v1/catalog/nodes", "/v1/catalog/nodes?stale", "/v1/health/state/any"):
        assert [bool(ask(node, secret, path).json()) for secret in (ROOT, "", ROOT, "")] == [True, False, True, False], path
    eventually(lambda: KEY in ask(node, ROOT, KEYRING).text, 30, "all members name their keys, also one that has just started")
    refused = ask(node, "", KEYRING)
    assert (refused.status_code, refused.text) == (500, "Reading keyring denied by ACLs")
    assert put(node, "").status_code == REFUSED
    assert ask(node, "", "/v1/agent/service/register", {"Name": "intruder"}, method="PUT").status_code == REFUSED
    with grpc.insecure_channel(node.grpc_address) as channel:
        members = gossip_pb2_grpc.GossipServiceStub(channel).ListMembers
        request = gossip_pb2.ListMembersRequest(pool=gossip_pb2.POOL_LAN)
        assert members(request, metadata=[("x-consul-token", ROOT)], timeout=10).members
        assert not members(request, timeout=10).members
        with pytest.raises(grpc.RpcError, match="Permission denied"):
            agent_pb2_grpc.AgentServiceStub(channel).GetSelf(agent_pb2.GetSelfRequest(), timeout=10)


class Mixed(Fleet):
    """Servers with ``flags`` and an audit log, and a client agent without the ``acl`` block."""

    def __init__(self, directory: Path, block: int, *flags: str, servers: int = 3, has_audit: bool = True) -> None:
        super().__init__(directory, AGENTS, block=block, servers=servers, flags=[ENCRYPT], token=ROOT)
        for server in self.servers:
            audit = f'-hcl=audit {{ enabled = true sink "file" {{ path = "{directory}/{server.node}.audit" }} }}'
            server.commands = {"agent": [*server.commands["agent"], *flags, *([audit] if has_audit else [])]}
        self.client = self.add_client("client")

    @property
    def audit(self) -> str:
        return "".join(path.read_text() for path in self.directory.glob("*.audit"))

    def recorded(self, verb: str, kind: str) -> list[str]:
        """The outcomes of these changes."""
        lines = [json.loads(line)["payload"] for line in self.audit.splitlines()]
        found = [line for line in lines if (verb, kind) in [(each["verb"], each["kind"]) for each in line["request"]["changes"]]]
        return sorted(line["response"]["outcome"] for line in found)


@pytest.fixture(scope="module")
def shared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Mixed]:
    fleet = Mixed(tmp_path_factory.mktemp("mixed"), 162, ON)
    with fleet.running():
        yield fleet


@pytest.fixture
def mixed(shared: Mixed) -> Mixed:
    shared.start()
    shared.leader()
    return shared


def test_a_client_agent_without_the_block_follows_its_servers(mixed: Mixed) -> None:
    assert_guarded(mixed.client)
    mixed.client.only.wait_for_line("this process has no acl block")


def test_it_passes_on_the_token_of_a_registration_and_of_a_blocking_query(mixed: Mixed) -> None:
    client, path = mixed.client, "/v1/health/service/web"
    mixed.leader().api.register("other", "10.0.0.9", Service={"Service": "web"})
    index = index_of(ask(client, ROOT, path))
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(ask, client, ROOT, f"{path}?index={index}&wait=60s", within_s=70.0)
        assert ask(client, ROOT, "/v1/agent/service/register", {"Name": "web"}, method="PUT").status_code == 200
        assert sorted(each["Node"]["Node"] for each in waiting.result().json()) == ["client", "other"]
    assert ask(client, "", path).json() == []
    assert ask(client, ROOT, "/v1/agent/service/deregister/web", method="PUT").status_code == 200
    eventually(lambda: len(ask(client, ROOT, path).json()) == 1, 20, "the service has left the catalog")


def test_changes_of_the_servers_are_judged_and_recorded_whoever_is_asked(mixed: Mixed) -> None:
    client, transfer = mixed.client, "/v1/operator/raft/transfer-leader"
    leader, follower = mixed.leader(), mixed.followers()[0]
    removal = f"/v1/operator/raft/peer?address={follower.server_address}"
    assert ask(client, "", removal, method="DELETE").status_code == REFUSED
    assert ask(client, "", transfer, method="POST").status_code == REFUSED
    assert (mixed.leader(), len(ask(client, ROOT, RAFT).json()["Servers"])) == (leader, 3)
    for node in (client, leader):
        assert ask(node, ROOT, transfer, method="POST").status_code == 200
        mixed.leader()
    eventually(lambda: mixed.recorded("transfer", "leadership") == ["applied"] * 2, 10, "both transfers are recorded")
    follower = mixed.followers()[0]
    follower.kill()
    assert ask(mixed.leader(), ROOT, f"/v1/operator/raft/peer?address={follower.server_address}", method="DELETE").status_code == 200
    eventually(lambda: mixed.recorded("remove", "server") == ["applied"], 10, "the removal is recorded")
    eventually(lambda: client.status_of(follower.node) in ("failed", "left"), 60, "the server has failed")
    assert ask(client, "", f"/v1/agent/force-leave/{follower.node}", method="PUT").status_code == REFUSED
    assert ask(client, ROOT, f"/v1/agent/force-leave/{follower.node}", method="PUT").status_code == 200
    eventually(lambda: mixed.recorded("force-leave", "member") == ["permitted"], 10, "force-leave is recorded")


def test_changes_of_the_keyring_are_recorded_without_the_key(mixed: Mixed) -> None:
    server = mixed.leader()
    assert ask(server, "", KEYRING, {"Key": NEW_KEY}, method="POST").text == "Modifying keyring denied due to ACLs"
    assert NEW_KEY not in server.cli("keyring", "-list")
    server.cli("keyring", "-install", NEW_KEY)
    assert NEW_KEY in mixed.client.cli("keyring", "-list")
    server.cli("keyring", "-remove", NEW_KEY)
    eventually(lambda: mixed.recorded("remove", "gossip key") == ["permitted"], 10, "the removal is recorded")
    assert mixed.recorded("install", "gossip key") == ["permitted", "refused"]
    assert NEW_KEY not in mixed.audit


def test_a_server_without_the_block_refuses_everything_and_says_why(mixed: Mixed) -> None:
    assert put(mixed.client, ROOT).status_code == 200
    odd = mixed.followers()[0]
    restart(odd)
    try:
        reason = f"the catalog of node {odd.node} has no acl block, but the catalog of node dc1-s"
        odd.only.wait_for_line(f"ERROR.*is refusing all requests.*{reason}", 30)
        eventually(lambda: reason in put(odd, "").text, 30, "the error names the server")
        for path in ("/v1/kv/a", "/v1/kv/a?stale", "/v1/catalog/nodes?stale", "/v1/snapshot?stale", "/v1/agent/members", KEYRING, RAFT):
            response = ask(odd, "", path, within_s=20.0)
            assert (response.status_code, reason in response.text) == (500, True), path
        for address in (odd.grpc_address, odd.server_address):
            code, text = grpc_put(address)
            assert (code, reason in text) == ("UNAVAILABLE", True)
        with grpc.insecure_channel(odd.server_address) as channel, pytest.raises(grpc.RpcError, match="only for"):
            next(consensus_pb2_grpc.ConsensusServiceStub(channel).Propose(iter(()), timeout=10))
        assert not is_ready(odd)
        assert_guarded(mixed.client)

        leader = mixed.leader()
        (odd_id,) = (each["ID"] for each in leader.api.get(RAFT).json()["Servers"] if each["Node"] == odd.node)
        ask(leader, ROOT, f"/v1/operator/raft/transfer-leader?id={odd_id}", method="POST")
        odd.only.wait_for_line("transferring leadership", 30)
        eventually(lambda: mixed.leader() is not odd, 30, "it does not stay the leader")
    finally:
        restart(odd, ON)


def test_without_a_leader_operators_still_see_the_servers_but_without_a_server_nobody_gets_the_key(mixed: Mixed) -> None:
    client, (last, *others) = mixed.client, mixed.servers
    assert status(client, ROOT, RAFT) == 200
    for server in others:
        server.kill()
    eventually(lambda: not last.leader(), 30, "there is no leader")
    for node in (last, client):
        eventually(lambda node=node: status(node, ROOT, f"{RAFT}?stale") == 200, 40, f"{node.node} shows the servers")
        assert status(node, "", f"{RAFT}?stale") == REFUSED
    eventually(lambda: KEY in ask(last, ROOT, f"{KEYRING}?local-only=true", within_s=30.0).text, 90, "the keyring needs no leader")
    last.kill()
    restart(client)
    for query in ("", "?local-only=true"):
        response = ask(client, "", KEYRING + query, within_s=30.0)
        assert (response.status_code, KEY in response.text) == (500, False)
    assert "client" in client.alive()  # it must be possible to join a cluster


def test_a_blocking_query_keeps_its_token_when_the_servers_get_access_control(tmp_path: Path) -> None:
    fleet = Mixed(tmp_path, 163, servers=1)
    with fleet.running():
        client, (server,), path = fleet.client, fleet.servers, "/v1/catalog/service/web"
        server.api.register("other", "10.0.0.9", Service={"Service": "web"})
        restart(server, REPORT)
        eventually(lambda: status(server, ROOT, "/v1/acl/tokens") == 200, 30, "the management token exists")
        restart(server)
        eventually(lambda: put(client, "not a token: \t!").status_code == 200, 30, "access control is off")
        assert [status(client, "", "/v1/kv/a") for _ in range(3)] == [200] * 3
        index, before = index_of(ask(client, ROOT, path)), waits(client)
        with ThreadPoolExecutor() as pool:
            waiting = pool.submit(ask, client, ROOT, f"{path}?index={index}&wait=60s", within_s=70.0)
            eventually(lambda: waits(client) > before, 10, "the query waits")
            restart(server, ON)
            eventually(lambda: status(client, "", "/v1/agent/self") == REFUSED, 30, "the client follows")
            server.api.register("another", "10.0.0.10", Service={"Service": "web"})
            assert "other" in [each["Node"] for each in waiting.result().json()]
        assert_guarded(client)


def test_it_is_switched_on_and_off_one_agent_at_a_time_without_an_outage(tmp_path: Path) -> None:
    fleet = Mixed(tmp_path, 164)
    with fleet.running():
        for flags, secrets in (((REPORT,), ("", ROOT)), ((ON,), (ROOT,)), ((REPORT,), (ROOT,)), ((), ("", ROOT))):
            for node in [*fleet.followers(), fleet.leader(), fleet.client]:
                restart(node, *flags)
                eventually(lambda node=node: "dc1-s1" in node.passing(), 30, f"{node.node} serves")
                fleet.leader()
                for each in fleet.nodes.values():
                    for secret in secrets:
                        responses = [put(each, secret), *(ask(each, secret, path) for path in ("/v1/kv/a", "/v1/agent/self", RAFT))]
                        assert [response.text for response in responses if response.status_code != 200] == [], (flags, node.node, each.node)
                        assert len(ask(each, secret, "/v1/catalog/nodes").json()) == 4
                assert "is refusing all requests" not in fleet.output
            if flags == (ON,):
                assert_guarded(fleet.client)


def test_the_token_reaches_another_datacenter_from_one_without_access_control(tmp_path: Path) -> None:
    here = Fleet(tmp_path / "dc1", AGENTS, block=166, servers=1)
    there = Fleet(tmp_path / "dc2", AGENTS, block=167, servers=1, datacenter="dc2", flags=[ON], token=ROOT)
    with here.running(), there.running():
        (node,), (remote,) = here.servers, there.servers
        node.cli("join", "-wan", f"{remote.address}:{remote.ports.serf_wan}")
        eventually(lambda: node.api.get("/v1/catalog/datacenters").json() == ["dc1", "dc2"], 30, "the datacenters are joined")
        path = "/v1/catalog/nodes?dc=dc2"
        assert [len(ask(node, secret, path).json()) for secret in (ROOT, "", ROOT, "")] == [1, 0, 1, 0]
        assert [put(node, secret, "a?dc=dc2").status_code for secret in (ROOT, "")] == [200, REFUSED]
        for path in ("/v1/kv/a?dc=dc2", f"{RAFT}?dc=dc2"):
            assert [status(node, secret, path) for secret in (ROOT, "", UNKNOWN)] == [200, REFUSED, REFUSED], path
        assert [put(node, secret).status_code for secret in (ROOT, "", UNKNOWN)] == [200] * 3


@contextmanager
def started(node: Deployment, without: Sequence[str]) -> Generator[Deployment]:
    """The node, with the ``acl`` block in all processes but these."""
    node.commands = {name: [*command, ENCRYPT, *([] if name in without else [ON])] for name, command in node.commands.items()}
    try:
        for name in node.commands:
            node.start_one(name)
        for name in node.commands:
            node.wait_until_live(name)
        yield node
    finally:
        node.stop()


def test_an_edge_without_the_block_is_guarded_as_its_core_is(tmp_path: Path) -> None:
    with started(core_and_edge(tmp_path), without=["edge"]) as node:
        assert_guarded(node)


def test_roles_without_the_block_follow_their_catalog_and_stay_closed_without_it(tmp_path: Path) -> None:
    with started(six_processes(tmp_path), without=["gateway", "dns", "local"]) as node:
        assert_guarded(node)
        assert [grpc_put(node.grpc_address, secret)[0] for secret in (ROOT, "")] == ["OK", "PERMISSION_DENIED"]
        assert node.dns.addresses("split.node.consul") == []
        node.running["catalog"].kill()
        restart(node, names=["gateway"])
        for path in ("/v1/agent/members", KEYRING, *OF_THE_AGENT):
            assert eventually(lambda path=path: status(node, "", path), 10, "the gateway answers") == UNCHECKED, path


@pytest.mark.parametrize(("without", "enforcing"), [(["catalog"], "gossip"), (["gossip", "consensus", "catalog"], "gateway")])
def test_a_catalog_without_the_block_does_not_open_the_node(tmp_path: Path, without: Sequence[str], enforcing: str) -> None:
    with started(six_processes(tmp_path), without) as node:
        reason = f"the catalog of node split has no acl block, but the {enforcing} of node split enforces access control"
        node.running["gateway"].wait_for_line(reason, 30)
        for response in (
            put(node, ""),
            put(node, ROOT),
            *(ask(node, "", path) for path in ("/v1/kv/a?stale", KEYRING, "/v1/agent/members")),
        ):
            assert (response.status_code, reason in response.text) == (500, True), response.request
        code, text = grpc_put(node.grpc_address)
        assert (code, reason in text) == ("UNAVAILABLE", True)
        assert [is_ready(node, name) for name in ("gateway", "dns", "local")] == [False] * 3
        if enforcing == "gossip":
            assert (grpc_put(f"127.0.0.1:{node.ports.server}")[0], is_ready(node, "catalog")) == ("UNAVAILABLE", False)
        restart(node, ON, names=["catalog"])
        assert_guarded(node)
