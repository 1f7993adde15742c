"""Callers without a token flood each port of the test's own processes, while writes, DNS and health checks go on."""

import contextlib
import http.client
import re
import signal
import socket
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc
import httpx
import pytest

from rostra.v1.keys_pb2 import PutKeyRequest
from rostra.v1.keys_pb2_grpc import KeyValueServiceStub
from tests.support.ports import free_port
from tests.support.pressure import stretched
from tests.support.waiting import eventually

from ..harness.deployment import HOST, durable_agent, six_processes
from ..harness.program import Program
from ..harness.replicas import Replica

pytestmark = [pytest.mark.process, pytest.mark.timeout(600), pytest.mark.skipif(not Path("/proc/net").exists(), reason="needs /proc")]

FILES = 512
TOKEN = "aaaaaaaa-0000-4000-8000-000000000001"
ACL = f'-hcl=acl {{ enabled = true default_policy = "deny" tokens {{ initial_management = "{TOKEN}" agent = "{TOKEN}" dns = "{TOKEN}" }} }}'
NO_ADDRESS_LIMITS = "-hcl=limits { http_max_conns_per_client = 0 } dns_config { max_connections_per_client = 1024 }"
PUT = "/rostra.v1.KeyValueService/PutKey"
LARGE = PutKeyRequest(key=b"large", value=bytes(9 << 20)).SerializeToString()
MAX_GROWTH_MB = 150


@contextlib.contextmanager
def running(node):
    node.program = Program(["sh", "-c", f'ulimit -n {FILES}; exec "$0" "$@"', *node.program.command], node.program.environment)
    node.api.act_for(TOKEN)
    try:
        node.start()
        yield node
        node.assert_alive()
        assert "too many open files" not in node.output.lower()
    finally:
        node.stop()


def listening_ports(process):
    """Asks the kernel, so that a new port is tested too."""
    files = set()
    for link in Path(f"/proc/{process.pid}/fd").iterdir():
        with contextlib.suppress(OSError):
            files.add(str(link.readlink()))
    rows = [line.split() for table in Path("/proc/net").glob("tcp*") for line in table.read_text().splitlines()[1:]]
    return sorted({int(row[1][-4:], 16) for row in rows if row[3] == "0A" and f"socket:[{row[9]}]" in files})


@contextlib.contextmanager
def bounded_memory(node):
    def megabytes(field):
        texts = (Path(f"/proc/{each.pid}/status").read_text() for each in node.running.values())
        return [int(re.search(rf"{field}:\s+(\d+)", text)[1]) // 1024 for text in texts]

    before = megabytes("VmRSS")
    yield
    growth = [peak - start for peak, start in zip(megabytes("VmHWM"), before, strict=True)]
    assert max(growth) < MAX_GROWTH_MB, growth


def burst(port, calls, path=PUT, *, connections=8, token="", timeout_s=None):
    """Returns the status codes of concurrent large calls."""
    with contextlib.ExitStack() as stack:
        options = [("grpc.use_local_subchannel_pool", 1)]
        channels = [stack.enter_context(grpc.insecure_channel(f"{HOST}:{port}", options)) for _ in range(connections)]
        methods = [channel.unary_unary(path) for channel in channels] * (calls // connections)
        futures = [method.future(LARGE, timeout=timeout_s or stretched(120), metadata=[("x-consul-token", token)]) for method in methods]
        return {future.code().name for future in futures}


def send_large_requests(port):
    burst(port, 32)
    with contextlib.closing(http.client.HTTPConnection(HOST, port, timeout=30)) as client:  # noqa: SIM117
        with contextlib.suppress(OSError, http.client.HTTPException):
            client.request("PUT", "/v1/kv/large", LARGE * 8)
            assert client.getresponse().status >= 400


def is_closed(connection):
    try:
        while connection.recv(65536):
            pass
    except BlockingIOError:
        return False
    except OSError:
        pass
    return True


def assert_works(node, checked, flooded):
    """Uses new connections, except on the flooded port."""
    assert node.api.put("/v1/kv/alive", "yes").json() is True
    if flooded != node.ports.http:
        assert httpx.get(f"http://{node.http_address}/v1/status/leader", timeout=stretched(20), trust_env=False).json()
    if flooded != node.ports.grpc:
        with grpc.insecure_channel(node.grpc_address) as channel:
            KeyValueServiceStub(channel).PutKey(PutKeyRequest(key=b"alive"), timeout=stretched(20), metadata=[("x-consul-token", TOKEN)])
    assert node.dns.addresses(f"{checked.node}.node.consul") == [HOST]
    with socket.create_server((HOST, 0)) as service:
        name = f"check-{service.getsockname()[1]}"
        checked.api.put("/v1/agent/check/register", {"Name": name, "TCP": f"{HOST}:{service.getsockname()[1]}", "Interval": "1s"})
        eventually(lambda: name in node.api.get("/v1/health/state/passing").text, 20, "a new check passes")
        checked.api.put(f"/v1/agent/check/deregister/{name}")


def flood(node, checked, process, port):
    with contextlib.ExitStack() as stack:
        node.api.put("/v1/kv/alive", "yes")  # opens its connection
        held = []
        for number in range(FILES + 50):
            source = (f"127.0.0.{2 + number % 32}", 0)
            held.append(stack.enter_context(socket.create_connection((HOST, port), 20, source)))
            held[-1].setblocking(False)
        assert_works(node, checked, port)
        assert len(list(Path(f"/proc/{process.pid}/fd").iterdir())) < FILES * 0.9
        request = iter(b"PUT /v1/kv/" + b"a" * 8000)

        def send_slowly():
            """Half of the connections send one more byte. Returns whether all are closed."""
            byte = bytes([next(request)])
            for connection in held[::2]:
                with contextlib.suppress(OSError):
                    connection.send(byte)
            node.api.put("/v1/kv/alive", "yes").raise_for_status()
            return all(map(is_closed, held))

        eventually(send_slowly, 45, f"port {port} closes idle and slow connections")
    with ThreadPoolExecutor(1) as threads:
        sending = threads.submit(send_large_requests, port)
        assert_works(node, checked, port)
        sending.result()


@pytest.mark.parametrize("layout", ["agent", "secure agent", "services", "replica"])
def test_a_flood_on_any_port_stops_nothing_else(tmp_path, layout):
    flags = [ACL, NO_ADDRESS_LIMITS, '-hcl=http_config { idle_timeout = "10s" }']
    if layout == "secure agent":
        flags += ["-init", f"-hcl=ports {{ https = {free_port(HOST)} }}"]
    server = (six_processes if layout == "services" else durable_agent)(tmp_path, *flags)
    if layout == "secure agent":
        server.commands["agent"].remove("-bootstrap")
    for command in server.commands.values():
        command.append(f"-grpc-addr={HOST}:{free_port(HOST)}")
    with contextlib.ExitStack() as stack:
        node = stack.enter_context(running(server))
        if layout == "replica":
            node = stack.enter_context(running(Replica(tmp_path / "replica", [server], *flags)))
        ports = [(process, port) for process in node.running.values() for port in listening_ports(process)]
        assert {node.ports.http, node.ports.grpc, node.ports.dns} < {port for _, port in ports}
        with bounded_memory(node):
            for process, port in ports:
                flood(node, server, process, port)


@pytest.mark.ci
def test_a_full_server_port_is_reported_and_harms_nothing(tmp_path):
    with running(durable_agent(tmp_path, ACL, '-hcl=limits { rpc_handshake_timeout = "1h" }')) as agent, contextlib.ExitStack() as held:
        for _ in range(FILES + 50):
            held.enter_context(socket.create_connection((HOST, agent.ports.server), 20))
        assert_works(agent, agent, agent.ports.server)
        metric = 'rostra_port_full{port="server"} 1'
        eventually(lambda: metric in agent.api.get("/v1/agent/metrics?format=prometheus").text, 20, "the metric shows the port")
        environment = {"CONSUL_HTTP_ADDR": agent.http_address, "CONSUL_HTTP_TOKEN": TOKEN}
        eventually(lambda: "connection limit" in agent.program.run(tmp_path, "status", env=environment).stdout, 20, "status shows it")


@pytest.mark.parametrize("calls", [pytest.param(64, marks=pytest.mark.ci), 640])
@pytest.mark.parametrize("layout", [durable_agent, six_processes])
def test_large_calls_without_permission_take_bounded_memory(tmp_path, layout, calls):
    with running(layout(tmp_path, ACL)) as node, bounded_memory(node):
        powerless = node.api.put("/v1/acl/token", {}).json()["SecretID"]
        for port in (node.ports.grpc, node.ports.server):
            assert burst(port, calls) == {"PERMISSION_DENIED"}
            assert burst(port, 32, connections=32, token=powerless) == burst(port, 32, token="unknown") == {"PERMISSION_DENIED"}
            for path in ("rostra.v1.CatalogStreamService/Write", "grpc.health.v1.Health/Watch", "rostra.v1.KeyValueService/Missing"):
                assert "OK" not in burst(port, 32, f"/{path}")
            burst(port, 32, "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo")


@pytest.mark.parametrize("method", ["CatalogStreamService/Write", "SnapshotService/SaveSnapshot", "KeyValueService/PutKey"])
@pytest.mark.parametrize("rounds", [1, 20], ids=["patient", "abandoned"])
def test_large_calls_take_bounded_memory_while_the_catalog_hangs(tmp_path, method, rounds):
    with running(six_processes(tmp_path, ACL)) as node, bounded_memory(node):
        for port in (node.ports.grpc, node.ports.server):
            node.running["catalog"].send(signal.SIGSTOP)
            try:
                for _ in range(rounds):
                    codes = burst(port, 32 // rounds, f"/rostra.v1.{method}", connections=1, timeout_s=6 / rounds)
                    assert codes <= {"DEADLINE_EXCEEDED", "UNAVAILABLE", "UNKNOWN"}
            finally:
                node.running["catalog"].send(signal.SIGCONT)
            eventually(lambda: node.api.put("/v1/kv/alive", "yes").is_success, 20, "writes work again")


@pytest.mark.ci
def test_large_values_are_served_after_a_reload_has_raised_the_limit(tmp_path):
    (file := tmp_path / "limits.hcl").write_text("")
    with running(durable_agent(tmp_path, ACL, f"-config-file={file}")) as agent, grpc.insecure_channel(agent.grpc_address) as channel:
        file.write_text("limits { kv_max_value_size = 8388608 }")
        agent.cli("reload")
        request = PutKeyRequest(key=b"large", value=bytes(8 << 20))
        KeyValueServiceStub(channel).PutKey(request, timeout=stretched(60), metadata=[("x-consul-token", TOKEN)])
        assert agent.api.get("/v1/kv/large?raw").content == request.value
