"""What an operator does to the servers: list, hand over, remove, and go on after a lost quorum (``peers.json``)."""

import json
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.waiting import eventually

from ..harness.defaults import QUICK_PROMOTION
from ..harness.machines import Machine, Site, servers_in, started
from ..harness.program import prepared_rostra
from ..harness.running import Running

pytestmark = [pytest.mark.process, pytest.mark.timeout(180)]

CLIENT_HOST = "127.0.0.69"
FAILED = 4


@pytest.fixture
def servers(tmp_path: Path) -> Iterator[Site]:
    """Three that have agreed on a leader."""
    with started(servers_in(tmp_path, 3, [QUICK_PROMOTION], first_host=61)) as found:
        yield found


@pytest.fixture
def client(servers: Site, tmp_path: Path) -> Iterator[str]:
    """The HTTP address of a client agent, which has no consensus of its own."""
    first = servers.machines[0]
    flags = [*first.ports.flags("http", "serf_lan"), "-dns-port=-1", "-grpc-port=-1", f"-bind={CLIENT_HOST}", f"-client={CLIENT_HOST}"]
    command = ["agent", f"-data-dir={tmp_path / 'client'}", "-node=c1", f"-retry-join={first.host}:{first.ports.serf_lan}", *flags]
    running = Running(prepared_rostra(), tmp_path / "c1", command)
    try:
        yield f"{CLIENT_HOST}:{first.ports.http}"
    finally:
        running.kill()


def operate(directory: Path, address: str, *words: str) -> str:
    """The output of ``rostra operator raft …``, which must succeed."""
    done = prepared_rostra().run(directory, "operator", "raft", *words, env={"CONSUL_HTTP_ADDR": address})
    assert done.returncode == 0, done.stderr
    return done.stdout


def states(listed: str) -> dict[str, tuple[str, str]]:
    """Node to state and voter, of what ``list-peers`` prints."""
    rows = [line.split() for line in listed.splitlines()[1:]]
    return {row[0]: (row[3], row[4]) for row in rows}


def wait_for_states(directory: Path, address: str, expected: dict[str, tuple[str, str]]) -> None:
    eventually(lambda: states(operate(directory, address, "list-peers")) == expected, 30, f"{expected} listed by {address}")


def status_of(server: Machine, other: Machine) -> int:
    """What gossip says of another server."""
    members = server.api.get("/v1/agent/members").json()
    return next(int(member["Status"]) for member in members if member["Name"] == other.name)


def id_of(server: Machine) -> str:
    return str(server.api.get("/v1/agent/self").json()["Config"]["NodeID"])


def peers_in_metrics(server: Machine) -> set[str]:
    """The peers for which the server reports how long replication took."""
    samples = server.api.get("/v1/agent/metrics").json()["Samples"]
    return {each["Labels"]["peer_id"] for each in samples if each["Name"] == "consul.raft.replication.appendEntries.rpc"}


def test_servers_are_listed_handed_over_to_and_removed_from_any_agent(servers: Site, client: str, tmp_path: Path) -> None:
    leader = servers.wait_for_leader()
    follower, other = (server for server in servers.machines if server is not leader)
    expected = {server.name: ("leader" if server is leader else "follower", "true") for server in servers.machines}
    for address in (leader.http, follower.http, client):
        wait_for_states(tmp_path, address, expected)
    eventually(lambda: peers_in_metrics(leader) == {id_of(follower), id_of(other)}, 20, "the leader tells of each peer")

    for _ in range(2):  # the second time, it leads already
        assert operate(tmp_path, client, "transfer-leader", f"-id={id_of(other)}") == "Success\n"
    assert servers.wait_for_leader() is other
    assert operate(tmp_path, follower.http, "transfer-leader") == "Success\n"
    now = servers.wait_for_leader()
    assert now is not other

    lost = next(server for server in servers.machines if server is not now)
    lost.kill()
    eventually(lambda: status_of(now, lost) == FAILED, 60, f"{lost.name} has failed")  # else it would pass for one that is leaving
    address = f"{lost.host}:{lost.ports.server}"
    removed = operate(tmp_path, client, "remove-peer", f"-address={address}")
    assert removed == f'Removed peer with address "{address}"\n'
    left = {server.name: ("leader" if server is now else "follower", "true") for server in servers.up}
    for server in servers.up:
        wait_for_states(tmp_path, server.http, left)
    lost.start()
    servers.wait_for_voters(3)  # one that is alive is taken in again


def test_the_survivor_of_a_lost_quorum_goes_on_with_peers_json_and_all_it_has(servers: Site) -> None:
    survivor, *lost = servers.machines
    for number in range(20):
        servers.wait_for_leader().api.register(f"before-{number}", "127.0.0.1")
    eventually(lambda: len(survivor.api.get("/v1/catalog/nodes?stale").json()) >= 23, 20)
    own = id_of(survivor)
    for server in servers.machines:
        server.kill()
    for server in lost:
        shutil.rmtree(server.data)
    directory = survivor.data / "raft"  # where Consul has it
    directory.mkdir()
    file = directory / "peers.json"

    file.write_text(json.dumps([{"id": own, "address": "127.0.0.1:1", "voter": True}]))
    survivor.start()
    assert survivor.process.wait(20) != 0, "it started on a file that makes no sense"
    assert "peers.json" in survivor.process.output
    assert "voter" in survivor.process.output

    file.write_text(json.dumps([{"id": own, "address": f"{survivor.host}:{survivor.ports.server}", "non_voter": False}]))
    survivor.start()
    servers.wait_for_leader()
    assert not file.exists()
    survivor.api.register("after", "127.0.0.1")
    nodes = {node["Node"] for node in survivor.api.get("/v1/catalog/nodes").json()}
    assert nodes >= {"after", *(f"before-{number}" for number in range(20))}

    for server in lost:
        server.start()
    servers.wait_for_voters(3)
    for server in lost:
        nodes = {node["Node"] for node in server.api.get("/v1/catalog/nodes").json()}
        assert nodes >= {"after", "before-0"}
