"""Servers that leave by Ctrl-C, or are killed all at once, come back under the same commands with everything."""

import signal
import threading
import time
from collections.abc import Callable, Iterator
from itertools import groupby
from pathlib import Path

import httpx
import pytest

from tests.support.pressure import stretched
from tests.support.waiting import eventually

from ..harness.defaults import QUICK_PROMOTION
from ..harness.http import PLAIN
from ..harness.machines import Machine, Site, servers_in, started
from .chaos import ON_ETCD, on
from .committed import log_of

pytestmark = [pytest.mark.process, pytest.mark.timeout(180)]

WRITER_PAUSE_S = 0.02
QUICK = ('-hcl=performance { leave_drain_time = "1s" }', QUICK_PROMOTION)


@pytest.fixture
def servers(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Site]:
    """Three that have agreed on a leader, on Raft unless the test says otherwise."""
    with on(getattr(request, "param", "raft"), tmp_path, 0, 3, QUICK, first_host=51) as (found, _), started(found):
        yield found


def write(server: Machine, name: str) -> str:
    """A node that must be acknowledged; returns its name."""
    server.api.register(name, "127.0.0.1")
    return name


def _takes_writes(server: Machine) -> Callable[[], bool]:
    return lambda: server.api.put("/v1/catalog/register", {"Node": "warm", "Address": "127.0.0.1"}).is_success


def assert_all_are_there(servers: Site, written: list[str]) -> None:
    for server in servers.machines:
        nodes = {node["Node"] for node in server.api.get("/v1/catalog/nodes").json()}
        assert set(written) <= nodes, f"acknowledged, and not in the catalog of {server.name}"
    logs = [log_of(server).entries for server in servers.machines]
    shortest = min(len(entries) for entries in logs)
    assert logs[0][:shortest] == logs[1][:shortest] == logs[2][:shortest]


def test_three_stopped_by_ctrl_c_in_turn_come_back_with_a_leader_and_every_acknowledged_write(servers: Site) -> None:
    written = []
    for server in servers.machines:
        written += [write(each, f"before-{server.name}-left-{each.name}") for each in servers.up]
        server.stop(signal.SIGINT)
        if servers.up:
            servers.wait_for_leader()
            servers.wait_for_voters(len(servers.up))
    servers.start()
    servers.wait_for_voters(3)
    assert_all_are_there(servers, written)
    assert_all_are_there(servers, [*written, *(write(server, f"after-{server.name}") for server in servers.machines)])


def test_three_killed_at_once_come_back_with_a_leader_and_every_acknowledged_write(servers: Site) -> None:
    written = [write(server, f"before-{number}-{server.name}") for number in range(10) for server in servers.machines]
    for server in servers.machines:
        server.process.send(signal.SIGKILL)
    for server in servers.machines:
        server.kill()
    servers.start()
    assert_all_are_there(servers, written)
    servers.wait_for_voters(3)


@pytest.mark.parametrize("servers", ["raft", pytest.param("etcd", marks=ON_ETCD)], indirect=True)
def test_no_client_of_the_others_sees_a_failed_write_while_the_leader_leaves(servers: Site) -> None:
    leader = servers.wait_for_leader()
    others = [server for server in servers.machines if server is not leader]
    for server in others:
        eventually(_takes_writes(server), 5)
    time.sleep(2.0)  # autopilot polls every second: a server that left before its first poll would be taken in again for a moment
    stop = threading.Event()
    failed: list[str] = []
    done: list[str] = []

    def client(server: Machine) -> None:
        with httpx.Client(**PLAIN, timeout=60.0) as http:
            while not stop.is_set():
                name = f"{server.name}-{len(done)}"
                response = http.put(f"http://{server.http}/v1/catalog/register", json={"Node": name, "Address": "127.0.0.1"})
                (done if response.status_code == 200 else failed).append(f"{name}: {response.status_code} {response.text}")
                stop.wait(WRITER_PAUSE_S)

    clients = [threading.Thread(target=client, args=(server,), daemon=True) for server in others]
    for thread in clients:
        thread.start()
    eventually(lambda: len(done) > 10, 30)
    leader.stop(signal.SIGINT)
    before = len(done)
    eventually(lambda: len(done) > before + 10, 30, "writes go on")
    stop.set()
    for thread in clients:
        thread.join(90)
    assert failed == []
    lines = others[0].process.lines
    if any("configuration changed" in line for line in lines):  # only Raft has one in its log
        members = (line.partition("configuration=")[2].partition("]")[0] for line in lines if "configuration changed" in line)
        changes = [each for each, _ in groupby(members)][1:]  # the first is the bootstrap; a new level keeps the members
        assert len(changes) == 1, f"it was taken in again while it left: {changes}"


def test_every_server_names_the_leader_as_soon_as_it_knows_one(tmp_path: Path) -> None:
    with started(servers_in(tmp_path, 3, QUICK, first_host=51)) as servers:
        leader = servers.wait_for_leader()
        other = next(server for server in servers.machines if server is not leader)
        other.kill()
        other.start()
        deadline = time.monotonic() + stretched(20)
        while time.monotonic() < deadline:
            try:
                if other.api.get("/v1/agent/self", within_s=1.0).json()["Stats"]["raft"]["last_contact"] == "never":
                    continue
            except httpx.HTTPError, LookupError, ValueError:
                continue
            break
        assert other.leader() == f"{leader.host}:{leader.ports.server}"
