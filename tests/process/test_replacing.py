"""Each of the six processes is replaced while clients ask, and no request fails (docs/guides/operate/processes.md#replace-a-process)."""

import json
import re
import select
import signal
import socket
import threading
from collections import Counter
from collections.abc import Callable, Generator, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path

import grpc
import httpx
import pytest

from rostra.v1 import agent_pb2, agent_pb2_grpc, catalog_pb2, catalog_pb2_grpc, gossip_pb2, gossip_pb2_grpc, keys_pb2, keys_pb2_grpc
from tests.support.ports import free_port
from tests.support.waiting import eventually

from .harness.deployment import HOST, ROLES, Deployment, six_processes
from .harness.http import PLAIN, Api, index_of
from .harness.running import Running

pytestmark = pytest.mark.process

PATIENCE_S = 120.0
"""The hold time, and the limit of each request: on a busy machine, a start may take longer than the default."""
PAUSE_S = 0.05
RULES = Path(__file__).parents[2] / "docs/guides/use/grpc.md"


def documented_retry_options():
    """Returns the channel options from the manual. Only the replacement of a gateway needs them."""
    (fields,) = re.findall(r'`(.*"retryPolicy".*)`', RULES.read_text())
    method_config = {"name": [{}], **json.loads(f"{{{fields}}}")}
    return [("grpc.service_config", json.dumps({"methodConfig": [method_config]}))]


@pytest.fixture(scope="module")
def six(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Deployment]:
    directory = tmp_path_factory.mktemp("replacing")
    node = six_processes(directory, f'-hcl=performance {{ rpc_hold_timeout = "{PATIENCE_S:.0f}s" }}')
    try:
        node.start()
        node.api.register("db-1", "127.0.0.9", Service={"Service": "web", "Port": 80})
        assert node.api.put("/v1/agent/service/register", {"Name": "kept", "Check": {"TTL": "1h"}}).is_success
        assert node.api.put("/v1/kv/kept", 1).is_success
        yield node
    finally:
        node.stop()


def replace(node: Deployment, role: str) -> None:
    """As the guide says: a gateway or a DNS service after its successor has started, the others before."""
    old = node.running[role]
    if role in ("gateway", "dns"):
        node.metrics_ports[role] = free_port(HOST)
        try:
            node.start_one(role)
            eventually(lambda: node.is_ready(role), PATIENCE_S, "the successor is ready")
        except BaseException:
            old.kill()
            raise
    old.send(signal.SIGTERM)
    assert old.wait() == 0
    if node.running[role] is old:
        node.bring_back(role)
    node.wait_until_ready()


@contextmanager
def requests_of(node: Deployment, *, grpc_retries: bool) -> Generator[Mapping[str, Callable[[], object]]]:
    """Each function sends requests of one kind, and raises if one fails."""
    options = documented_retry_options() if grpc_retries else []
    api = Api(node.http_address)

    def http(method: str, path: str, body: object = None, **headers: str) -> httpx.Response:
        response = api.ask(method, path, body, within_s=PATIENCE_S, headers=headers)
        assert response.status_code == 200, f"{method} {path}: {response.status_code} {response.text}"
        return response

    def once_each() -> None:
        """The second of two deregistrations would fail, and so would the second of two writes with the same index."""
        http("PUT", "/v1/agent/service/register", {"Name": "brief"})
        http("PUT", "/v1/agent/service/deregister/brief")
        assert http("PUT", "/v1/kv/brief?cas=0", 1).json()
        http("DELETE", "/v1/kv/brief")

    def names(*, tcp: bool) -> None:
        assert node.dns.addresses("web.service.consul", tcp=tcp, within_s=PATIENCE_S) == ["127.0.0.9"]

    with grpc.insecure_channel(node.grpc_address, options) as channel, closing(api):
        catalog, keys = catalog_pb2_grpc.CatalogServiceStub(channel), keys_pb2_grpc.KeyValueServiceStub(channel)
        agent, gossip = agent_pb2_grpc.AgentServiceStub(channel), gossip_pb2_grpc.GossipServiceStub(channel)
        ttl = agent_pb2.UpdateTtlRequest(check_id="service:kept", status=catalog_pb2.HEALTH_STATUS_PASSING)
        yield {
            "catalog": lambda: http("GET", "/v1/health/service/web"),
            "new connections": lambda: http("GET", "/v1/catalog/nodes", Connection="close"),
            "node": lambda: [http("GET", f"/v1/{path}") for path in ("agent/self", "agent/members", "event/list", "status/peers")],
            "writes": once_each,
            "UDP": lambda: names(tcp=False),
            "TCP": lambda: names(tcp=True),
            "gRPC catalog": lambda: catalog.ListNodes(catalog_pb2.ListNodesRequest(), timeout=PATIENCE_S),
            "gRPC keys": lambda: keys.PutKey(keys_pb2.PutKeyRequest(key=b"by-grpc", value=b"1"), timeout=PATIENCE_S),
            "gRPC local": lambda: agent.UpdateTtl(ttl, timeout=PATIENCE_S),
            "gRPC gossip": lambda: gossip.ListMembers(gossip_pb2.ListMembersRequest(), timeout=PATIENCE_S),
        }


@contextmanager
def traffic(requests: Mapping[str, Callable[[], object]]) -> Generator[None]:
    """Repeats each kind in a thread. Each has succeeded before the block, and once more after it."""
    done, failures, ended = Counter[str](), list[str](), threading.Event()

    def repeat(name: str) -> None:
        while not ended.wait(PAUSE_S):
            try:
                requests[name]()
            except Exception as error:
                failures.append(f"{name}: {error!r}")
            done[name] += 1

    def wait_for_each() -> None:
        before = done.copy()
        eventually(lambda: all(done[name] > before[name] + 1 for name in requests), PATIENCE_S, "each kind of request has ended")

    with ThreadPoolExecutor(len(requests)) as threads:
        threads.map(repeat, requests)
        try:
            wait_for_each()
            yield
            wait_for_each()
        finally:
            ended.set()
    assert not failures, "\n".join(failures[:10])


@pytest.mark.parametrize("role", ROLES)
def test_no_request_fails_while_a_process_is_replaced(six: Deployment, role: str) -> None:
    with requests_of(six, grpc_retries=role == "gateway") as requests, traffic(requests):
        replace(six, role)


def test_the_documented_retry_policy_survives_a_connection_that_the_old_gateway_resets():
    address = (HOST, free_port(HOST))
    target = "{}:{}".format(*address)
    with ThreadPoolExecutor(1) as threads, grpc.insecure_channel(target, documented_retry_options()) as channel:
        successor = grpc.server(threads)
        with socket.create_server(address, reuse_port=True) as old:
            call = channel.unary_unary("/any/Method").future(b"", timeout=PATIENCE_S)
            assert select.select([old], [], [], PATIENCE_S)[0]
            successor.add_insecure_port(target)
            successor.start()
        try:
            assert call.code() is grpc.StatusCode.UNIMPLEMENTED  # the successor's response
        finally:
            successor.stop(None).wait()


def blocked(node: Deployment) -> int:
    metrics = httpx.get(f"http://{HOST}:{node.metrics_ports['gateway']}/metrics", **PLAIN).text
    return int(float(re.findall(r"^rostra_gateway_blocked_queries (\S+)", metrics, re.MULTILINE)[0]))


@pytest.mark.parametrize("role", ["local", "gateway"])
def test_blocking_queries_get_an_answer(six: Deployment, role: str) -> None:
    paths = ["/v1/health/service/web", "/v1/kv/kept", "/v1/event/list"]
    waiting = [f"{path}?index={index_of(six.api.get(path))}" for path in paths]
    waiting.append(f"/v1/agent/service/kept?hash={six.api.get('/v1/agent/service/kept').headers['X-Consul-Contenthash']}")
    with ThreadPoolExecutor(len(waiting)) as threads:
        responses = [threads.submit(six.api.get, path, within_s=PATIENCE_S) for path in waiting]
        eventually(lambda: blocked(six) == len(waiting), PATIENCE_S, "the queries wait")
        replace(six, role)
        if role == "local":  # the others still wait
            six.api.register("db-1", "127.0.0.9", Service={"Service": "web", "Port": 81})
            six.api.put("/v1/kv/kept", 2)
            six.api.put("/v1/agent/service/register", {"Name": "kept", "Port": 1})
        assert [response.result().status_code for response in responses] == [200] * len(waiting)


@pytest.mark.parametrize("role", ["dns", "gateway"])
def test_the_ports_are_in_use_for_a_process_of_another_directory(six: Deployment, role: str, tmp_path: Path) -> None:
    """For a gateway, the gRPC port: only that one has ``SO_REUSEPORT``."""
    stranger = Running(six.program, tmp_path, [*six.commands[role], f"-data-dir={tmp_path / 'data'}", f"-http-port={free_port(HOST)}"])
    try:
        assert stranger.wait(PATIENCE_S) == 1
        assert "Address already in use" in stranger.output
    finally:
        stranger.kill()
