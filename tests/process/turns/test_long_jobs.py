"""Beside each long job, a short request takes few turns of the event loop, and no turn has much of the job."""

import json
import socket
import sys
from collections.abc import Generator, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import replace
from http.client import HTTPConnection
from pathlib import Path

import httpx
import pytest

from tests.support.ports import free_port
from tests.support.pressure import stretched
from tests.support.waiting import eventually
from tests.unit.catalog.backup.restoring import file_of
from tests.unit.catalog.helpers import Book, check, op, service

from ..harness.deployment import HOST, TRUSTING, durable_agent
from ..harness.http import PLAIN
from ..harness.program import this_rostra
from . import counting_agent

pytestmark = pytest.mark.process

KEYS = 16_000
INSTANCES = 2000
MAX_TURNS = 60
"""A short request takes 3 to 12. One that waits for a whole job takes hundreds."""
MAX_CALLS_IN_TURN = 15_000
"""Fewer than there are keys."""
SNAPSHOT_ENTRIES = 50
JOB_S = 60.0
SHORT = ("/v1/kv/0/0?stale", "/v1/health/service/s{}?stale", "/v1/kv/{}/?recurse&stale&index=1")
"""Stale reads wait for no disk and no other server. The last one begins a watch, so its keys come on the Watch stream."""


class Server:
    """A durable server that runs as a ``counting_agent``."""

    def __init__(self, directory: Path, name: str, *, bootstraps: bool) -> None:
        snapshots = f'-hcl=raft_snapshot_threshold = {SNAPSHOT_ENTRIES} raft_snapshot_interval = "1s" raft_trailing_logs = 1'
        no_new_voter = '-hcl=autopilot { server_stabilization_time = "1h" }'
        self.node = durable_agent(directory, snapshots, no_new_voter, TRUSTING, node=name)
        self.node.commands = {"agent": [flag for flag in self.node.commands["agent"] if bootstraps or flag != "-bootstrap"]}
        self._control_port = free_port(HOST)
        command = [sys.executable, counting_agent.__file__, str(self._control_port), str(self.node.ports.http)]
        self.node.program = replace(this_rostra(), command=command)

    def ask(self, method: str, path: str, body: bytes = b"") -> bytes:
        response = httpx.request(method, f"http://{self.node.http_address}{path}", content=body, timeout=stretched(JOB_S), **PLAIN)
        assert response.status_code == 200, response.text
        return response.content

    def raft(self, figure: str) -> int:
        return int(self.node.api.get("/v1/agent/self").json()["Stats"]["raft"][figure])

    def take_snapshot(self) -> None:
        before = self.raft("commit_index")
        for number in range(SNAPSHOT_ENTRIES + 1):
            self.node.api.put("/v1/kv/written", number).raise_for_status()
        eventually(lambda: self.raft("last_snapshot_index") >= before, JOB_S, "the server has taken a snapshot")

    @contextmanager
    def taking_turns(self, paths: Sequence[str] = SHORT) -> Generator[None]:
        """Fails unless the work of the block takes turns with requests for the paths."""
        with socket.create_connection((HOST, self._control_port), stretched(JOB_S)) as control, control.makefile() as responses:
            control.sendall(" ".join(paths).encode() + b"\n")
            responses.readline()
            yield
            control.sendall(b"\n")
            counts = counting_agent.Counts(**json.load(responses))
        assert counts.failures == []
        assert counts.most_calls_in_turn <= MAX_CALLS_IN_TURN
        assert counts.turns_of_requests, "no short request ran beside the job"
        assert {path: max(turns) for path, turns in counts.turns_of_requests.items() if max(turns) > MAX_TURNS} == {}


@pytest.fixture(scope="module")
def backup() -> bytes:
    book = Book()
    for number in range(INSTANCES):
        name = f"s{number % counting_agent.NAMES}"
        book.register(f"n{number // 10}", service=service(name), checks=(check(name, service_id=name),))
    for number in range(KEYS):
        book.ok(op("set", b"%d/%d" % (number % counting_agent.NAMES, number), b"value"))
    return file_of(book.state)


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory, backup: bytes) -> Iterator[Server]:
    server = Server(tmp_path_factory.mktemp("turns"), "first", bootstraps=True)
    try:
        server.node.start()
        server.ask("PUT", "/v1/snapshot", backup)
        yield server
    finally:
        server.node.stop()


def test_a_backup(server: Server) -> None:
    with server.taking_turns():
        server.ask("GET", "/v1/snapshot")


def test_a_restore(server: Server, backup: bytes) -> None:
    with server.taking_turns():
        server.ask("PUT", "/v1/snapshot", backup)


def test_a_snapshot(server: Server) -> None:
    with server.taking_turns():
        server.take_snapshot()


def test_a_transaction_that_reads_all_keys(server: Server) -> None:
    with server.taking_turns():
        response = server.ask("PUT", "/v1/txn", json.dumps([{"KV": {"Verb": "get-tree", "Key": ""}}]).encode())
    assert response.count(b'"Key"') >= KEYS


def test_transactions_with_the_most_writes(server: Server) -> None:
    with server.taking_turns():
        for directory in range(10):
            writes = [{"KV": {"Verb": "set", "Key": f"txn/{directory}/{number}", "Value": "dg=="}} for number in range(128)]
            server.ask("PUT", "/v1/txn", json.dumps(writes).encode())


@pytest.mark.parametrize(
    ("path", "item", "count"),
    [("/v1/kv/?recurse", b'"Key"', KEYS), ("/v1/health/state/any", b'"CheckID"', INSTANCES)],
    ids=["keys", "checks"],
)
def test_a_large_list(server: Server, path: str, item: bytes, count: int) -> None:
    with server.taking_turns():
        for _ in range(8):  # a single list has so few calls that no short request is due
            assert server.ask("GET", path).count(item) >= count


@pytest.mark.parametrize(
    "path",
    ["/v1/agent/metrics?format=prometheus", "/metrics", "/v1/agent/self", "/v1/catalog/services?node-meta=a:b"],
)
def test_a_flood_of_one_route(server, path):
    port = server.node.metrics_ports["agent"] if path == "/metrics" else server.node.ports.http

    def flood(count):
        with ExitStack() as stack:
            connections = [stack.enter_context(closing(HTTPConnection(HOST, port, timeout=stretched(JOB_S)))) for _ in range(count)]
            for connection in connections:
                connection.connect()
            for connection in connections:
                connection.request("GET", path)
            for connection in connections:
                with connection.getresponse() as response:
                    assert response.status == 200

    for _ in range(3):
        flood(1)  # imports modules
    if "node-meta" in path:
        # Only a flood subscribes to all services. Until their views are loaded, their readers and new watches wait behind them.
        with server.taking_turns(["/v1/kv/0/0?stale", "/v1/health/service/other{}?stale", "/v1/status/leader"]):
            flood(40)
    with server.taking_turns([*SHORT, "/v1/status/leader"]):
        flood(40)


def test_a_scheduled_backup(server: Server, tmp_path: Path) -> None:
    command = server.node.commands["agent"]
    server.node.kill()
    server.node.commands = {"agent": [*command, f"-backup-to={tmp_path}/blocked/backups"]}
    (tmp_path / "blocked").touch()  # the attempts fail until the count has begun
    server.node.start()
    with server.taking_turns():
        (tmp_path / "blocked").unlink()
        server.node.only.wait_for_line("backup saved and verified", JOB_S)


def test_a_new_server(server: Server, tmp_path: Path) -> None:
    server.take_snapshot()
    new = Server(tmp_path, "new", bootstraps=False)
    try:
        new.node.bring_back("agent")
        with server.taking_turns(), new.taking_turns(["/v1/agent/services"]):
            new.ask("PUT", f"/v1/agent/join/{HOST}:{server.node.ports.serf_lan}")
            new.node.only.wait_for_line("snapshot loaded", JOB_S)
    finally:
        new.node.stop()
