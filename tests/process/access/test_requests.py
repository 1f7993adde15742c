"""Request IDs, requests without a right, and the bootstrap, with real servers of this version and the released one."""

import codecs
import json
import subprocess
import uuid
from collections.abc import Generator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import grpc
import pytest

from rostra.v1 import acl_pb2, acl_pb2_grpc, keys_pb2, keys_pb2_grpc
from tests.support.waiting import eventually

from ..deploy.previous import LAST, NoHistory, commit_of, prepared_version
from ..harness.deployment import Deployment, dev_agent, durable_agent, six_processes
from ..harness.fleet import AGENTS, QUICK, Fleet
from ..harness.program import Program, prepared_rostra, this_rostra
from .guarded import REFUSED, ask

pytestmark = [pytest.mark.process, pytest.mark.timeout(300)]

DENY = '-hcl=acl { enabled = true default_policy = "deny" }'
SECRET = "5ec4e700-1111-4222-8333-444444444444"
DENIED, INVALID = grpc.StatusCode.PERMISSION_DENIED, grpc.StatusCode.INVALID_ARGUMENT


def released(version: str) -> Program:
    try:
        return prepared_version(commit_of(version))
    except NoHistory as reason:
        pytest.skip(str(reason))


@contextmanager
def running(*nodes: Deployment) -> Generator[None]:
    """Starts nodes that have no token yet."""
    try:
        for node in nodes:
            for name in node.commands:
                if not node.is_running(name):
                    node.start_one(name)
        for node in nodes:
            wait_for_access(node)
        yield
    finally:
        for node in nodes:
            node.stop()


def wait_for_access(node: Deployment) -> None:
    eventually(lambda: "lacks permission" in ask(node, "", "/v1/acl/tokens").text, 90, f"{node.node} has the anonymous token")


def restart(node: Deployment, program: Program) -> None:
    node.kill()
    node.program = program
    node.start_one("agent")
    wait_for_access(node)


def call(node: Deployment, method: str, request_id: bytes, secret: str = "", datacenter: str = "", **fields: Any) -> Any:
    """The response, or the code of the error."""
    module, stub = (keys_pb2, keys_pb2_grpc.KeyValueServiceStub) if method == "PutKey" else (acl_pb2, acl_pb2_grpc.AclServiceStub)
    request = getattr(module, f"{method}Request")(header={"request_id": request_id, "datacenter": datacenter}, **fields)
    with grpc.insecure_channel(node.grpc_address) as channel:
        try:
            return getattr(stub(channel), method)(request, timeout=20, metadata=[("x-consul-token", secret)])
        except grpc.RpcError as error:
            return error.code()


def bootstrap(node: Deployment, body: Any = None, query: str = "") -> Any:
    return ask(node, "", f"/v1/acl/bootstrap{query}", body, method="PUT")


def audit_to(path: Path) -> str:
    return f'-hcl=audit {{ enabled = true sink "file" {{ path = "{path}" }} }}'


def audit_ids(path: Path, verb: str) -> list[bytes]:
    lines = [json.loads(line)["payload"] for line in path.read_text().splitlines()]
    found = [line for line in lines if line["request"]["changes"][0]["verb"] == verb and line["response"]["outcome"] == "applied"]
    return [bytes.fromhex(line["id"]) for line in found]


def last_index(node: Deployment, secret: str) -> int:
    """The index of a new write."""
    return int(call(node, "PutKey", b"", secret, key=b"mark").index)


def test_the_ids_in_audit_logs_of_both_versions_find_no_token(tmp_path: Path) -> None:
    audit = tmp_path / "audit.json"
    node = durable_agent(tmp_path, DENY, audit_to(audit))
    node.program = released("0.2.0")
    with running(node):
        root = bootstrap(node).json()["SecretID"]
        assert ask(node, root, "/v1/acl/token", {}, method="PUT").status_code == 200
        old = eventually(lambda: audit_ids(audit, "create"), 20, "the line") + audit_ids(audit, "bootstrap")
        assert call(node, "BootstrapAcl", old[1]).token.secret_id == root, "version 0.2 has the hole"
        restart(node, prepared_rostra())
        request_id = uuid.uuid4().bytes
        assert call(node, "SetAclRecord", request_id, root, create=True, record={"token": {}}).record.token.secret_id
        new = eventually(lambda: audit_ids(audit, "create")[1:], 20, "the line")
        assert request_id not in new
        for each in (*old, *new, request_id):
            assert (call(node, "BootstrapAcl", each), call(node, "PutKey", each, key=b"a")) == (DENIED, DENIED)


def test_a_cluster_of_both_versions(tmp_path: Path) -> None:
    fleet = Fleet(tmp_path, AGENTS, block=163, flags=[DENY])
    for server in fleet.servers:
        server.program = released(LAST)
    with running(*fleet.servers):
        old = fleet.leader()
        new = next(server for server in fleet.servers if server is not old)
        restart(new, prepared_rostra())
        if fleet.leader() is new:
            restart(new, prepared_rostra())
        old = fleet.leader()
        assert old is not new

        root = bootstrap(new).json()["SecretID"]
        done = {}
        for one, other in ((old, new), (new, old)):
            put, create = uuid.uuid4().bytes, uuid.uuid4().bytes
            done[put] = call(one, "PutKey", put, root, key=b"a", flags=len(done))
            made = call(one, "SetAclRecord", create, root, create=True, record={"token": {}})
            assert done[put].applied
            assert call(other, "PutKey", put, root, key=b"a", flags=7) == done[put]
            assert call(other, "SetAclRecord", create, root, create=True, record={"token": {}}).record == made.record
            assert (call(new, "PutKey", put, key=b"a"), call(new, "PutKey", put, root, key=b"b")) == (DENIED, INVALID)
        restart(old, prepared_rostra())
        fleet.leader()
        for server in fleet.servers:
            assert {put: call(server, "PutKey", put, root, key=b"a", flags=7) for put in done} == done
        assert ask(new, root, "/v1/kv/a").json()[0]["Flags"] == 1


def test_requests_without_a_token_leave_the_log_alone(tmp_path: Path) -> None:
    """The responses are those of Consul 1.8.7."""
    node, unknown = six_processes(tmp_path), str(uuid.uuid4())
    node.commands = {name: [*command, DENY] for name, command in node.commands.items()}
    query = {"Session": unknown, "Service": {"Service": "web"}}
    with running(node):
        root = bootstrap(node, {"BootstrapSecret": SECRET}).json()["SecretID"]
        assert root == SECRET
        eventually(lambda: ask(node, root, "/v1/health/service/consul?passing").json(), 30, "the leader has registered the node")
        before = last_index(node, root)
        for method, path, body, status, text in [
            ("PUT", f"session/destroy/{unknown}", None, 200, "true"),
            ("DELETE", f"query/{unknown}", None, 500, "Cannot modify non-existent prepared query"),
            ("PUT", f"query/{unknown}", query, 500, "Cannot modify non-existent prepared query"),
            ("POST", "query", query, 500, "invalid session"),
            ("PUT", "acl/bootstrap", None, REFUSED, "ACL bootstrap no longer allowed"),
            ("PUT", "txn", [], 200, "Results"),
            ("POST", "acl/logout", None, REFUSED, "ACL not found"),
            ("POST", "acl/login", {"AuthMethod": "x", "BearerToken": "y"}, REFUSED, "ACL not found"),
            ("PUT", "catalog/deregister", {"Node": "none"}, REFUSED, "Permission denied"),
        ]:
            response = ask(node, "", f"/v1/{path}", body, method=method)
            assert (response.status_code, text in response.text) == (status, True), (path, response.text)
        assert last_index(node, root) == before + 1


def test_a_wrong_secret_does_not_use_the_bootstrap_up(tmp_path: Path) -> None:
    node = durable_agent(tmp_path, DENY, "-log-level=trace")
    with running(node):
        for body, status, text in [
            ({"BootstrapSecret": SECRET[:-1]}, 500, "not a valid UUID"),
            ({"BootstrapSecret": "00000000-0000-0000-0000-000000000009"}, 500, "reserved"),
            ({"BootstrapSecret": 7}, 400, "BootstrapSecret"),
            (SECRET, 400, "decoding failed"),
        ]:
            response = bootstrap(node, body)
            assert (response.status_code, text in response.text, SECRET[:-1] in response.text) == (status, True, False), response.text
        path = tmp_path / "secret"
        for content, argument, text in [("", path, "is empty"), (SECRET[:-1], path, "not a UUID"), ("", SECRET, "must be a file")]:
            path.write_text(content)
            done = node.program.run(node.directory, "acl", "bootstrap", str(argument), env={"CONSUL_HTTP_ADDR": node.http_address})
            assert (done.returncode != 0, text in done.stderr, SECRET[:-1] in done.stderr) == (True, True, False), done.stderr
        path.write_bytes(codecs.BOM_UTF8 + SECRET.encode() + b"\r\n")
        first = json.loads(node.cli("acl", "bootstrap", "-format=json", str(path)))
        assert first["SecretID"] == SECRET

        assert bootstrap(node, {"BootstrapSecret": SECRET}).status_code == REFUSED
        (node.data / "acl-bootstrap-reset").write_text(str(first["CreateIndex"]))
        for used in (SECRET, first["AccessorID"]):
            assert bootstrap(node, {"BootstrapSecret": used}).text == "Invalid Token: BootstrapSecret is already in use"
        second, program = str(uuid.uuid4()), this_rostra()
        environment = {**program.environment_in(node.directory), "CONSUL_HTTP_ADDR": node.http_address}
        command = [*program.command, "acl", "bootstrap", "-"]
        subprocess.run(command, input=f"{second}\r\n".encode("utf-16"), env=environment, capture_output=True, timeout=60, check=True)
        assert ask(node, second, "/v1/acl/tokens").status_code == 200
        assert SECRET not in node.output


def test_a_secondary_datacenter_passes_the_bootstrap_on(tmp_path: Path) -> None:
    flags = (DENY, *QUICK, '-hcl=primary_datacenter = "dc1"')
    primary = dev_agent(tmp_path / "dc1", *flags, node="one")
    join = f"-retry-join-wan={primary.address}:{primary.ports.serf_wan}"
    copies = "-hcl=acl { enable_token_replication = true }"
    secondary = dev_agent(tmp_path / "dc2", *flags, "-datacenter=dc2", copies, join, node="two")
    with running(primary), running(secondary):
        eventually(lambda: "dc1" in secondary.api.get("/v1/catalog/datacenters").json(), 30, "the datacenters know each other")
        assert bootstrap(secondary, {"BootstrapSecret": SECRET}).json()["SecretID"] == SECRET
        assert ask(primary, SECRET, "/v1/acl/tokens").status_code == 200
