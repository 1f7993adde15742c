"""Port 8502: as open as the HTTP API, its streams and the default token, and its services on a client agent."""

import json
import socket
import uuid
from collections.abc import Callable, Generator, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import grpc
import pytest
from grpc_health.v1 import health_pb2, health_pb2_grpc

from rostra.common.listener.forward import SERVICES
from rostra.v1 import agent_pb2, catalog_pb2, catalog_stream_pb2, event_pb2, gossip_pb2, keys_pb2, registration_pb2, sessions_pb2
from rostra.v1.agent_pb2_grpc import AgentServiceStub
from rostra.v1.catalog_pb2_grpc import CatalogServiceStub
from rostra.v1.catalog_stream_pb2_grpc import CatalogStreamServiceStub
from rostra.v1.event_pb2_grpc import EventServiceStub
from rostra.v1.gossip_pb2_grpc import GossipServiceStub
from rostra.v1.keys_pb2_grpc import KeyValueServiceStub
from rostra.v1.registration_pb2_grpc import RegistrationServiceStub
from rostra.v1.sessions_pb2_grpc import SessionServiceStub
from tests.support.ports import Ports
from tests.support.waiting import eventually

from ..harness.deployment import Deployment, six_processes
from ..harness.fleet import AGENTS, Fleet, Node
from ..tls.clients import is_let_in, shown_by
from ..tls.pki import Pki
from .grpc_calls import LIMIT_S, discovery, found, kept_open

pytestmark = pytest.mark.process

HERE, ELSEWHERE = "127.64.1.1", "127.64.1.2"
"""Addresses on which no other test uses port 8502."""
PORT = f"{HERE}:8502"
ROOT = "secret of the management token"
ACL = f'-hcl=acl {{ enabled = true default_policy = "deny" tokens {{ initial_management = "{ROOT}" agent = "{ROOT}" }} }}'
HELLO = {"protocol_min": 1, "protocol_max": 1}
DENIED, UNAVAILABLE = grpc.StatusCode.PERMISSION_DENIED, grpc.StatusCode.UNAVAILABLE


@contextmanager
def unmentioned(directory: Path, *flags: str, is_split: bool = False) -> Generator[Deployment]:
    """A node whose settings do not name the gRPC port."""
    if is_split:
        ports, commands = (six := six_processes(directory)).ports, dict(six.commands)
        six.stop()
        commands["gateway"] = [*(flag for flag in commands["gateway"] if not flag.startswith("-grpc-port")), f"-client={HERE}", *flags]
    else:
        ports = Ports.free(HERE)
        named = ports.flags("http", "dns", "server", "serf_lan", "serf_wan")
        commands = {"agent": ["agent", "-dev", f"-client={HERE}", *named, *flags]}
    node = Deployment(directory, "solo", ports, commands, client_host=HERE)
    try:
        for name in commands:
            node.start_one(name)
        for name in commands:
            node.wait_until_live(name)
        yield node
    finally:
        node.stop()


def listens(host: str) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((host, 8502)) == 0


def error_of(call: Callable[[], object]) -> tuple[grpc.StatusCode, str]:
    with pytest.raises(grpc.RpcError) as caught:
        call()
    return caught.value.code(), caught.value.details()


def watch(kind: Any, name: str = "") -> tuple[Any, ...]:
    subscribe = {"subscription": 1, "topic": {"kind": kind, "name": name}}
    return catalog_stream_pb2.WatchRequest(hello=HELLO), catalog_stream_pb2.WatchRequest(subscribe=subscribe)


def write(key: bytes) -> tuple[Any, ...]:
    batch = {"writes": [{"sequence": 1, "command": {"key": {"verb": keys_pb2.KEY_VERB_SET, "key": key}}}]}
    return catalog_stream_pb2.WriteRequest(hello=HELLO), catalog_stream_pb2.WriteRequest(batch=batch)


def test_the_port_listens_only_where_http_does_and_the_agent_says_so(tmp_path: Path) -> None:
    flags = (f"-client={HERE} {ELSEWHERE}", f'-hcl=addresses {{ http = "{HERE}" }}')
    said = f"it listens only on {HERE}; to serve gRPC more widely than HTTP, set addresses.grpc"
    with unmentioned(tmp_path, *flags) as node:
        assert (listens(HERE), listens(ELSEWHERE)) == (True, False)
        node.only.wait_for_line(f"WARN.*{said}")
        node.only.wait_for_line(f"==> Note: .*{said}")
        assert said in node.program.run(tmp_path, "validate", "--", "-dev", *flags).stderr
    with unmentioned(tmp_path, *flags, "-grpc-port=8502"):
        assert (listens(HERE), listens(ELSEWHERE)) == (True, False)
    with unmentioned(tmp_path, *flags, f'-hcl=addresses {{ grpc = "{HERE} {ELSEWHERE}" }}'):
        assert (listens(HERE), listens(ELSEWHERE)) == (True, True)
    with unmentioned(tmp_path, "-http-port=-1"):
        assert not listens(HERE)


def test_with_only_https_the_port_demands_the_same_certificates(tmp_path: Path) -> None:
    pki = Pki(tmp_path / "pki")
    with unmentioned(tmp_path, "-http-port=-1", "-https-port=8501", pki.block("https", more="verify_incoming = true")):
        assert is_let_in(PORT, shown_by(pki))
        assert not is_let_in(PORT, grpc.ssl_channel_credentials(pki.ca_file.read_bytes()))
        assert not is_let_in(PORT, None)


@pytest.mark.parametrize("is_split", [False, True])
def test_writers_and_blocked_endpoints_are_those_of_http(tmp_path: Path, is_split: bool) -> None:
    flags = ("-allow-write-http-from=10.0.0.0/8", '-hcl=http_config { block_endpoints = ["/v1/kv/secret", "/v1/agent/self"] }')
    with unmentioned(tmp_path, *flags, is_split=is_split) as node, grpc.insecure_channel(PORT) as channel:
        keys, streams = KeyValueServiceStub(channel), CatalogStreamServiceStub(channel)
        eventually(lambda: CatalogServiceStub(channel).ListNodes(catalog_pb2.ListNodesRequest(), timeout=LIMIT_S).nodes, LIMIT_S)
        assert [node.api.put("/v1/kv/a").status_code, node.api.get("/v1/kv/secret/a").status_code] == [403, 403]
        assert [node.api.get(f"/v1/kv-history/{key}").status_code for key in ("a", "secret/a")] == [200, 403]
        assert error_of(lambda: keys.ListKeyVersions(keys_pb2.ListKeyVersionsRequest(key=b"secret/a"), timeout=LIMIT_S))[0] is DENIED
        code, text = error_of(lambda: keys.PutKey(keys_pb2.PutKeyRequest(key=b"a"), timeout=LIMIT_S))
        assert (code, "allow_write_http_from" in text) == (DENIED, True)
        with kept_open(streams.Write, *write(b"a")) as call:
            assert error_of(lambda: list(call))[0] is DENIED
        assert node.api.get("/v1/kv/a").status_code == 404
        keys.GetKeys(keys_pb2.GetKeysRequest(keys=[b"a"]), timeout=LIMIT_S)
        assert error_of(lambda: keys.GetKeys(keys_pb2.GetKeysRequest(keys=[b"secret/a"]), timeout=LIMIT_S))[0] is DENIED
        assert error_of(lambda: AgentServiceStub(channel).GetSelf(agent_pb2.GetSelfRequest(), timeout=LIMIT_S))[0] is DENIED
        with kept_open(streams.Watch, *watch(catalog_stream_pb2.TOPIC_KIND_KEYS, "sec")) as call:
            assert error_of(lambda: list(call))[0] is DENIED
        with kept_open(streams.Watch, *watch(catalog_stream_pb2.TOPIC_KIND_NODES)) as call:
            assert next(response.snapshot.entries for response in call if response.HasField("snapshot"))
        with discovery(channel, "consul") as call:
            assert found(next(call)) == ["127.0.0.1"]
        assert "Traceback" not in node.output


def test_a_listed_network_writes(tmp_path: Path) -> None:
    with unmentioned(tmp_path, "-allow-write-http-from=127.0.0.0/8") as node, grpc.insecure_channel(PORT) as channel:
        KeyValueServiceStub(channel).PutKey(keys_pb2.PutKeyRequest(key=b"a"), timeout=LIMIT_S)
        with kept_open(CatalogStreamServiceStub(channel).Write, *write(b"b")) as call:
            assert next(response.results.results[0].index for response in call if response.HasField("results"))
        assert node.api.get("/v1/kv/?keys").json() == ["a", "b"]


# --- with access control ---


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    """Three servers with audit logs, and a client agent."""
    directory = tmp_path_factory.mktemp("public")
    fleet = Fleet(directory, AGENTS, block=164, flags=[ACL], token=ROOT)
    for server in fleet.servers:
        audit = f'-hcl=audit {{ enabled = true sink "file" {{ path = "{directory}/{server.node}-audit.json" }} }}'
        server.commands = {"agent": [*server.commands["agent"], audit]}
    fleet.add_client("client")
    with fleet.running():
        yield fleet


@pytest.fixture(params=["dc1-s1", "client"])
def agent(cluster: Fleet, request: pytest.FixtureRequest) -> Node:
    found = cluster.nodes[request.param]
    for slot in ("default", "dns"):
        set_token(found, slot, "")
    return found


def set_token(node: Node, slot: str, secret: str) -> None:
    assert node.api.put(f"/v1/agent/token/{slot}", {"Token": secret}).is_success


def token_for(node: Node, rules: str) -> str:
    policy = node.api.put("/v1/acl/policy", {"Name": f"p-{uuid.uuid4()}", "Rules": rules}).json()
    return str(node.api.put("/v1/acl/token", {"Policies": [{"ID": policy["ID"]}]}).json()["SecretID"])


def test_xds_follows_the_token_for_dns_and_never_calls_a_refusal_an_empty_list(agent: Node) -> None:
    agent.api.register("machine", "10.0.0.1", Service={"Service": "web", "Port": 80})
    service = 'service "web" { policy = "read" }'
    finder = token_for(agent, f'{service} node_prefix "" {{ policy = "read" }}')
    with grpc.insecure_channel(agent.grpc_address) as channel, discovery(channel, "web") as call:
        assert "'service:read' on \"web\"" in found(next(call))
        for slot, secret, expected in (
            ("dns", finder, "10.0.0.1"),
            ("dns", token_for(agent, service), "'node:read'"),
            ("dns", str(uuid.uuid4()), "ACL not found"),
            ("dns", "", "'service:read'"),
            ("default", finder, "10.0.0.1"),
            ("default", "", "'service:read'"),
        ):
            set_token(agent, slot, secret)
            assert expected in found(next(call))
    agent.only.wait_for_line("gRPC clients may not find a service.*web")


@pytest.mark.parametrize("after", ["", "another"])
def test_every_stream_without_a_token_ends_with_the_default_token(agent: Node, after: str) -> None:
    set_token(agent, "default", ROOT)
    name = f"p{uuid.uuid4().hex}"
    program = {"node": {"id": str(uuid.uuid4()), "name": name, "address": "10.0.0.2"}, "service": {"name": "job"}}
    with grpc.insecure_channel(agent.grpc_address) as channel, ExitStack() as stack:
        streams, keys, gossip = CatalogStreamServiceStub(channel), KeyValueServiceStub(channel), GossipServiceStub(channel)
        elect = sessions_pb2.ElectRequest(key=name.encode(), session={"node": agent.node, "ttl": "10s"})
        calls = [
            stack.enter_context(kept_open(streams.Watch, *watch(catalog_stream_pb2.TOPIC_KIND_NODES))),
            stack.enter_context(kept_open(streams.Write, *write(b"a"))),
            stack.enter_context(kept_open(SessionServiceStub(channel).Elect, elect)),
            stack.enter_context(
                kept_open(RegistrationServiceStub(channel).RegisterProgram, registration_pb2.RegisterProgramRequest(registration=program))
            ),
            keys.WatchKeys(keys_pb2.WatchKeysRequest(key=b"a"), timeout=LIMIT_S),
            gossip.WatchMembers(gossip_pb2.WatchMembersRequest(), timeout=LIMIT_S),
            AgentServiceStub(channel).StreamLogs(agent_pb2.StreamLogsRequest(), timeout=LIMIT_S),
            EventServiceStub(channel).WatchEvents(event_pb2.WatchEventsRequest(), timeout=LIMIT_S),
        ]
        own = keys.WatchKeys(keys_pb2.WatchKeysRequest(key=f"{name}/own".encode()), timeout=LIMIT_S, metadata=[("x-consul-token", ROOT)])
        begun = stack.enter_context(ThreadPoolExecutor()).submit(lambda: [next(call) for call in (*calls, own)])
        eventually(lambda: set_token(agent, "dns", "") or begun.done(), LIMIT_S, "each stream has a message; the log gets lines")
        begun.result()
        eventually(lambda: agent.api.get(f"/v1/kv/{name}").json()[0]["Session"], LIMIT_S, "the candidate leads")
        set_token(agent, "default", after and token_for(agent, 'key "b" { policy = "read" }'))
        for call in calls:
            assert error_of(lambda call=call: list(call)) == (UNAVAILABLE, "the agent's default token has changed: retry the call")
        eventually(lambda: "Session" not in agent.api.get(f"/v1/kv/{name}").json()[0], LIMIT_S, "the lock is free")
        assert error_of(lambda: keys.PutKey(keys_pb2.PutKeyRequest(key=b"a"), timeout=LIMIT_S))[0] is DENIED
        assert agent.api.put(f"/v1/kv/{name}/own", "still watched").is_success
        assert any("still watched" in str(response) for response in own)
    assert "Traceback" not in agent.output


def test_a_client_agent_offers_the_catalog_with_the_callers_token_and_address(cluster: Fleet) -> None:
    client = cluster.nodes["client"]
    set_token(client, "default", "")
    narrow = [("x-consul-token", token_for(client, 'key "audited" { policy = "write" }'))]
    with grpc.insecure_channel(client.grpc_address) as channel:
        for service in SERVICES.values():
            if service.name == "AgentlessService":  # only replicas call it, at the server port
                continue
            health = health_pb2_grpc.HealthStub(channel).Check(health_pb2.HealthCheckRequest(service=service.full_name), timeout=LIMIT_S)
            assert health.status == health_pb2.HealthCheckResponse.SERVING, service.name
        keys = KeyValueServiceStub(channel)
        assert error_of(lambda: keys.PutKey(keys_pb2.PutKeyRequest(key=b"audited"), timeout=LIMIT_S))[0] is DENIED
        assert error_of(lambda: keys.PutKey(keys_pb2.PutKeyRequest(key=b"other"), timeout=LIMIT_S, metadata=narrow))[0] is DENIED
        assert keys.PutKey(keys_pb2.PutKeyRequest(key=b"audited"), timeout=LIMIT_S, metadata=narrow).applied

    def lines() -> list[Any]:
        return [
            json.loads(line) for file in cluster.directory.glob("*-audit*") for line in file.read_text().splitlines() if "audited" in line
        ]

    request = eventually(lines, LIMIT_S, "the write is in an audit log")[-1]["payload"]["request"]
    assert request["remote_addr"].startswith("127.")
    assert request["agent_addr"] not in ("", request["remote_addr"])


@pytest.mark.parametrize("fault", ["kill", "hang"])
def test_a_client_agent_moves_to_another_server(cluster: Fleet, fault: str) -> None:
    client, root = cluster.nodes["client"], [("x-consul-token", ROOT)]

    def upstream() -> str:
        return client.api.get("/v1/agent/self").json()["Stats"]["views"]["upstream"]

    with grpc.insecure_channel(client.grpc_address) as channel:
        keys = KeyValueServiceStub(channel)
        cached = keys.WatchKeys(keys_pb2.WatchKeysRequest(key=b"a"), timeout=4 * LIMIT_S, metadata=root)
        next(cached)
        while True:  # the client can move to its preferred server while the watch opens
            address = upstream()
            call = keys.WatchKeys(keys_pb2.WatchKeysRequest(), timeout=LIMIT_S, metadata=root)  # the empty key has no view
            next(call)
            if upstream() == address:
                break
            call.cancel()
        (server,) = (each for each in cluster.servers if each.server_address == address)
        getattr(server, fault)()
        try:
            stale = catalog_pb2.ListNodesRequest(options={"consistency": "CONSISTENCY_STALE"})
            assert CatalogServiceStub(channel).ListNodes(stale, timeout=LIMIT_S, metadata=root).nodes
            assert error_of(lambda: list(call))[0] is UNAVAILABLE
            put = keys_pb2.PutKeyRequest(key=b"a", value=fault.encode())
            eventually(lambda: keys.PutKey(put, timeout=LIMIT_S, metadata=root).applied, LIMIT_S)
            try:
                change = next(cached)
                assert (change.present, change.changed[0].value) == (False, put.value)
            except grpc.RpcError:  # an election can outlast the hold time
                assert (cached.code(), "leader" in cached.details()) == (UNAVAILABLE, True)
        finally:
            server.kill()
            cluster.start()
    assert "Traceback" not in client.output
