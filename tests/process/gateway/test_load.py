"""Clients that ask too much of real agents: all descriptors, high rates, long lists, large transactions."""

import base64
import contextlib
import re
import socket
from collections.abc import Generator, Iterator
from pathlib import Path

import grpc
import pytest

from rostra.common.model.identity import Identity
from rostra.common.rpc.hello import make_hello
from rostra.v1 import catalog_stream_pb2, catalog_stream_pb2_grpc, keys_pb2, keys_pb2_grpc
from tests.support.waiting import eventually

from ..harness.deployment import HOST, durable_agent
from ..harness.fleet import AGENTS, Fleet, Node
from ..harness.program import Program

pytestmark = [pytest.mark.process, pytest.mark.timeout(240)]

BLOCK = 137


def test_a_server_goes_on_writing_while_clients_want_all_of_its_256_files(tmp_path: Path) -> None:
    agent = durable_agent(tmp_path, "-hcl=limits { http_max_conns_per_client = 0 }")
    agent.program = Program(["sh", "-c", 'ulimit -n 256; exec "$0" "$@"', *agent.program.command], agent.program.environment)
    with contextlib.ExitStack() as running:
        running.callback(agent.stop)
        agent.start()
        with contextlib.ExitStack() as held:

            def flood(port: int) -> socket.socket:
                return [held.enter_context(socket.create_connection((HOST, port), 20)) for _ in range(150)][-1]

            assert flood(agent.ports.grpc).recv(100) == b""
            flood(agent.ports.http)
            assert flood(agent.ports.http).recv(1000).startswith(b"HTTP/1.1 429 ")
            with socket.create_connection((HOST, agent.ports.dns), 20) as asking:
                asking.sendall(b"\0\x22\0\1\1\0\0\1\0\0\0\0\0\0\4kept\4node\6consul\0\0\1\0\1")
                assert asking.recv(1000), "DNS over TCP has room when HTTP is full"
            assert flood(agent.ports.dns).recv(100) == b""
            for number in range(40):  # on the connection that was there before
                assert agent.api.put(f"/v1/kv/{number}", "x" * 400_000).status_code == 200
            assert len(list(Path(f"/proc/{agent.only.pid}/fd").iterdir())) <= 256 * 0.85 + 2
            agent.only.wait_for_line(r"a port is at its connection limit.*port=http.*limit=256")
            metrics = agent.api.get("/v1/agent/metrics?format=prometheus").text
            assert set(re.findall(r'rostra_connections_refused_total\{door="(\w+)"\} [1-9]', metrics)) == {"http", "dns"}
        with grpc.insecure_channel(agent.grpc_address) as channel:
            ask = keys_pb2_grpc.KeyValueServiceStub(channel).GetKeys
            assert ask(keys_pb2.GetKeysRequest(keys=[b"39"]), timeout=30, wait_for_ready=True).results[0].record.value


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Node, Node, Path]]:
    """A server and a client agent, and the file with the limits of both."""
    directory = tmp_path_factory.mktemp("pair")
    file = directory / "limits.hcl"
    file.write_text("")
    fleet = Fleet(directory, AGENTS, block=BLOCK, servers=1, flags=[f"-config-file={file}"])
    client = fleet.add_client("c1")
    with fleet.running():
        yield fleet.servers[0], client, file


@contextlib.contextmanager
def limited(node: Node, file: Path, limits: str) -> Generator[None]:
    try:
        file.write_text(f"limits {{ {limits} }}")
        assert node.api.put("/v1/agent/reload").status_code == 200
        yield
    finally:
        file.write_text("")
        assert node.api.put("/v1/agent/reload").status_code == 200


def test_a_transaction_reads_11_mb_through_both_agents(pair: tuple[Node, Node, Path]) -> None:
    server, client, _ = pair
    for number in range(28):
        assert server.api.put(f"/v1/kv/t/{number:02}", "x" * 400_000).status_code == 200
    for node in (server, client):
        response = node.api.put("/v1/txn", [{"KV": {"Verb": "get-tree", "Key": "t/"}}], within_s=30)
        assert response.status_code == 200, response.text[:200]
        found = [(each["KV"]["Key"], len(base64.b64decode(each["KV"]["Value"]))) for each in response.json()["Results"]]
        assert found == [(f"t/{number:02}", 400_002) for number in range(28)]


def test_a_server_limits_the_clients_of_other_agents_but_not_renewals_and_anti_entropy(pair: tuple[Node, Node, Path]) -> None:
    server, client, file = pair
    session = client.api.put("/v1/session/create", {"TTL": "60s"}).json()["ID"]
    with limited(server, file, 'request_limits { mode = "enforcing"\n read_rate = 0.0001\n write_rate = 0.0001 }'):
        assert [client.api.put("/v1/kv/a", 1).status_code for _ in range(3)] == [200, 503, 503]
        assert client.api.put("/v1/catalog/register", {"Node": "n", "Address": "10.0.0.1"}).status_code == 503
        assert [client.api.get(f"/v1/kv/a{query}").status_code for query in ("", "", "?stale", "?keys")] == [200, 503, 429, 503]
        assert server.api.put("/v1/kv/a", 1).status_code == 503
        assert [node.api.put(f"/v1/session/renew/{session}").status_code for node in (client, server)] == [200, 200]
        for node in (server, client):
            assert node.api.put("/v1/agent/service/register", {"Name": "web"}).status_code == 200
        eventually(lambda: len(client.dns.addresses("web.service.consul")) == 2, 20, "both agents have synced")
    assert client.api.put("/v1/kv/a", 1).status_code == 200


def test_an_agent_limits_its_own_clients_over_http_and_grpc(pair: tuple[Node, Node, Path]) -> None:
    server, client, file = pair
    with limited(server, file, "rpc_rate = 0.0001\n rpc_max_burst = 2"), grpc.insecure_channel(server.grpc_address) as channel:
        put = keys_pb2_grpc.KeyValueServiceStub(channel).PutKey
        assert server.api.put("/v1/kv/a", 1).status_code == 200
        assert put(keys_pb2.PutKeyRequest(key=b"a"), timeout=20).applied
        with pytest.raises(grpc.RpcError, match=r"(?s)RESOURCE_EXHAUSTED.*RPC rate limit exceeded"):
            put(keys_pb2.PutKeyRequest(key=b"a"), timeout=20)
        assert server.api.get("/v1/catalog/nodes").status_code == 429
        assert client.api.put("/v1/kv/a", 1).status_code == 200


def test_a_long_list_fails_its_own_write_and_not_the_stream(pair: tuple[Node, Node, Path]) -> None:
    node = {"name": "long", "address": "10.0.0.1"}
    writes = [
        {"sequence": 1 + number, "command": {"register": {"node": node, "checks": [{}] * count}}}
        for number, count in enumerate((20_000, 0))
    ]
    hello = make_hello(Identity(name="test", id="", datacenter="dc1", address=""), "gateway", "")
    requests = [catalog_stream_pb2.WriteRequest(hello=hello), catalog_stream_pb2.WriteRequest(batch={"writes": writes})]
    with grpc.insecure_channel(pair[0].grpc_address) as channel:
        responses = catalog_stream_pb2_grpc.CatalogStreamServiceStub(channel).Write(iter(requests), timeout=20)
        fields = {
            result.sequence: (result.error.field, bool(result.index)) for response in responses for result in response.results.results
        }
    assert fields == {1: ("command.register.checks", False), 2: ("", True)}
