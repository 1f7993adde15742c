"""A request is followed through processes and machines: by its ID in their logs, and as one trace at a collector."""

import signal
import threading
import uuid
from collections.abc import Iterator, Mapping
from dataclasses import replace
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import grpc
import pytest
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest
from opentelemetry.proto.trace.v1.trace_pb2 import Span

from rostra.v1 import keys_pb2, keys_pb2_grpc
from tests.support.ports import free_port
from tests.support.waiting import eventually

from ..harness.deployment import HOST, Deployment, dev_agent, six_processes
from ..harness.fleet import AGENTS, Fleet

pytestmark = pytest.mark.process

SECRET, VALUE = str(uuid.uuid4()), "a value that only the store has"
TOKENS = " ".join(f'{name} = "{SECRET}"' for name in ("initial_management", "agent", "dns"))
ACL = f'-hcl=acl {{ enabled = true default_policy = "deny" tokens {{ {TOKENS} }} }}'


class Collector(ThreadingHTTPServer):
    """Receives OTLP over HTTP. ``spans`` has each span with the attributes of its process."""

    def __init__(self) -> None:
        super().__init__((HOST, 0), Receiver)
        self.received = b""
        self.spans: list[tuple[Any, dict[str, Any]]] = []


class Receiver(BaseHTTPRequestHandler):
    server: Collector

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        self.server.received += body
        for process in ExportTraceServiceRequest.FromString(body).resource_spans:
            about = {each.key: each.value.string_value or each.value.int_value for each in process.resource.attributes}
            self.server.spans += [(span, about) for scope in process.scope_spans for span in scope.spans]
        self.send_response(200)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_: object) -> None:
        pass


@pytest.fixture(scope="module")
def collector() -> Iterator[Collector]:
    with Collector() as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


def prepare(node: Deployment, environment: Mapping[str, str], *flags: str) -> None:
    node.commands = {name: [*command, *flags] for name, command in node.commands.items()}
    node.program = replace(node.program, environment={**node.program.environment, **environment})


def exporting_to(port: int) -> dict[str, str]:
    return {"OTEL_EXPORTER_OTLP_ENDPOINT": f"http://{HOST}:{port}", "OTEL_BSP_SCHEDULE_DELAY": "200"}


@pytest.fixture(scope="module")
def six(tmp_path_factory: pytest.TempPathFactory, collector: Collector) -> Iterator[Deployment]:
    node = six_processes(tmp_path_factory.mktemp("six"))
    prepare(node, exporting_to(collector.server_port) | {"OTEL_TRACES_SAMPLER": "parentbased_always_off"}, "-log-level=debug", ACL)
    node.api.act_for(SECRET)
    try:
        node.start()
        yield node
    finally:
        node.stop()


def send(node: Deployment, method: str, path: str, body: object = None, status: int = 200, **headers: str) -> str:
    """Returns the ID of the request."""
    name = str(uuid.uuid4())
    response = node.api.ask(method, path, body, within_s=10.0, headers={"X-Request-Id": name, **headers})
    assert (response.status_code, response.headers["X-Request-Id"]) == (status, name), response.text
    return name


def await_lines(node: Deployment, name: str, *services: str) -> None:
    """Waits until each of these services has logged the ID, in its own process if it has one."""

    def has_line(service: str) -> bool:
        lines = (node.running.get(service) or node.only).lines
        return any(f"] {service}" in line and f"x_request_id={name}" in line for line in tuple(lines))

    for service in services:
        eventually(lambda: has_line(service), 10.0, f"{service} of {node.node} has logged the request")  # noqa: B023


def ask_each_service(node: Deployment) -> None:
    await_lines(node, send(node, "PUT", "/v1/kv/a", VALUE), "gateway", "catalog", "consensus")
    await_lines(node, send(node, "PUT", "/v1/agent/service/register", {"Name": "web"}), "gateway", "local", "catalog", "consensus")
    await_lines(node, send(node, "GET", "/v1/agent/members"), "gateway", "gossip")
    for name in [send(node, "GET", path) for path in ("/v1/kv/a", "/v1/kv/?keys", "/v1/query") * 4]:  # later ones are in batches
        await_lines(node, name, "gateway", "catalog")


def test_each_process_logs_the_id(six: Deployment) -> None:
    ask_each_service(six)
    await_lines(six, send(six, "PUT", "/v1/kv/a", status=403, **{"X-Consul-Token": "anonymous"}), "gateway", "catalog")


def attributes(span: Span) -> dict[str, object]:
    return {each.key: each.value.string_value or each.value.int_value for each in span.attributes}


def server_span(collector: Collector, trace: str) -> Span:
    (span,) = eventually(
        lambda: [span for span, _ in collector.spans if span.trace_id.hex() == trace and span.kind == Span.SPAN_KIND_SERVER], 10.0
    )
    return span


def test_a_span_has_no_unknown_path_and_a_refused_call_is_no_error_of_the_server(six: Deployment, collector: Collector) -> None:
    by_http, by_grpc = uuid.uuid4().hex, uuid.uuid4().hex
    send(six, "GET", f"/v1/none/{SECRET}", status=404, traceparent=f"00-{by_http}-00f067aa0ba902b7-01")
    with grpc.insecure_channel(six.grpc_address) as channel, pytest.raises(grpc.RpcError):
        keys_pb2_grpc.KeyValueServiceStub(channel).PutKey(
            keys_pb2.PutKeyRequest(key=b"a"),
            metadata=[("traceparent", f"00-{by_grpc}-00f067aa0ba902b7-01"), ("tracestate", "a=1"), ("tracestate", "b=2")],
        )
    assert attributes(server_span(collector, by_http))["url.path"] == "/REDACTED"
    span = server_span(collector, by_grpc)
    assert span.trace_state == "a=1,b=2"
    wanted = {"rpc.system.name": "grpc", "rpc.method": "rostra.v1.KeyValueService/PutKey", "rpc.response.status_code": "PERMISSION_DENIED"}
    assert ({key: value for key, value in attributes(span).items() if not key.startswith("rostra.")}, span.status.code) == (wanted, 0)


def test_an_unusual_method_names_no_span(six: Deployment, collector: Collector) -> None:
    trace = uuid.uuid4().hex
    send(six, "PURGE", "/v1/kv/a", status=405, traceparent=f"00-{trace}-00f067aa0ba902b7-01")
    span = server_span(collector, trace)
    assert attributes(span).items() >= {("http.request.method", "_OTHER"), ("http.request.method_original", "PURGE")}
    assert span.name == "HTTP"


def test_a_collector_gets_one_trace_from_three_processes(six: Deployment, collector: Collector) -> None:
    trace, parent = uuid.uuid4().hex, "00f067aa0ba902b7"
    name = send(six, "PUT", f"/v1/kv/a?token={SECRET}", VALUE, traceparent=f"00-{trace}-{parent}-01", tracestate="a=1 2, b=3")

    def chain() -> list[tuple[str, str, int]]:
        by_parent = {span.parent_span_id.hex(): (span, about) for span, about in collector.spans if span.trace_id.hex() == trace}
        found, above = [], parent
        while above in by_parent:
            span, about = by_parent[above]
            found.append((span.name, about["service.name"], about["process.pid"]))
            above = span.span_id.hex()
        return found

    steps = {"gateway": "PUT /v1/kv/{key}", "catalog": "write KeyOperation", "consensus": "propose"}
    wanted = [(step, f"rostra-{role}", six.running[role].pid) for role, step in steps.items()]
    eventually(lambda: chain() == wanted, 10.0, "the collector has the three spans")
    assert {span.trace_state for span, _ in collector.spans if span.trace_id.hex() == trace} == {"a=1 2,b=3"}
    kinds = {span.name: span.kind for span, _ in collector.spans if span.trace_id.hex() == trace}
    assert {name for name, kind in kinds.items() if kind != Span.SPAN_KIND_INTERNAL} == {steps["gateway"]}
    assert attributes(server_span(collector, trace)).items() >= {("url.scheme", "http"), ("url.path", "/v1/kv/{key}")}
    assert name.encode() in collector.received
    assert SECRET.encode() not in collector.received
    assert VALUE.encode() not in collector.received
    stored = b"".join(path.read_bytes() for path in Path(six.data or "").rglob("*") if path.is_file())
    assert VALUE.encode() in stored
    assert not any(each in stored for each in (name.encode(), trace.encode(), bytes.fromhex(trace)))


def test_grpc_has_the_id_in_answers_and_errors(six: Deployment) -> None:
    with grpc.insecure_channel(six.grpc_address) as channel:
        stub, token = keys_pb2_grpc.KeyValueServiceStub(channel), ("x-consul-token", SECRET)
        request = keys_pb2.GetKeysRequest(keys=[b"a"])
        _, call = stub.GetKeys.with_call(request, metadata=[token, ("x-request-id", "by-grpc")])
        assert dict(call.trailing_metadata())["x-request-id"] == "by-grpc"
        await_lines(six, "by-grpc", "gateway", "catalog")

        stream = stub.ListKeyValues(keys_pb2.ListKeyValuesRequest(), metadata=[token, ("x-request-id", "a-stream")])
        assert list(stream)
        assert dict(stream.trailing_metadata())["x-request-id"] == "a-stream"
        await_lines(six, "a-stream", "gateway", "catalog")

        with pytest.raises(grpc.RpcError) as refused:
            stub.GetKeys(request, metadata=[("x-request-id", "refused")])
        assert refused.value.code() is grpc.StatusCode.PERMISSION_DENIED
        assert [value for key, value in refused.value.trailing_metadata() if key == "x-request-id"] == ["refused"]

        _, call = stub.GetKeys.with_call(request, metadata=[token, ("x-request-id", "<evil>"), ("traceparent", "evil")])
        await_lines(six, dict(call.trailing_metadata())["x-request-id"], "gateway", "catalog")
        assert "evil" not in six.output


def test_one_agent_logs_each_service_and_bears_a_dead_collector(tmp_path: Path) -> None:
    agent = dev_agent(tmp_path)
    prepare(agent, exporting_to(free_port(HOST)), "-log-level=debug", "-enable-script-checks")
    try:
        agent.start()
        ask_each_service(agent)
        agent.only.wait_for_line("spans may be lost")
        assert len(agent.api.get("/v1/kv/a").headers["X-Request-Id"]) == 32  # with spans, each request begins a trace
        send(agent, "PUT", "/v1/agent/check/register", {"Name": "script", "Args": ["true"], "Interval": "1s"})
        eventually(lambda: agent.api.get("/v1/agent/checks").json()["script"]["Status"] == "passing", 10.0, "the script has run")
        agent.only.send(signal.SIGTERM)
        assert (agent.only.wait(), agent.only.errors) == (0, [])
    finally:
        agent.stop()


def test_the_id_goes_from_a_client_agent_to_the_leader(tmp_path: Path) -> None:
    fleet = Fleet(tmp_path, AGENTS, block=146, servers=2, flags=["-log-level=debug"])
    client = fleet.add_client("c1")
    with fleet.running():
        for asked in (client, fleet.followers()[0]):
            name = send(asked, "PUT", "/v1/kv/a", VALUE)
            for server in fleet.servers if asked.is_server else (fleet.leader(),):
                await_lines(server, name, "consensus")
