"""Machines that return at other addresses, and clients whose servers are replaced."""

import shutil
import signal
from functools import partial
from pathlib import Path

import pytest

from rostra.common.model.servers import CLUSTER_TAG
from tests.process.harness.machines import Machine, Site
from tests.support.waiting import eventually

from .pools import PATIENT, metrics

pytestmark = pytest.mark.process


def value(agent: Machine, key: str = "key") -> str:
    response = agent.api.get(f"/v1/kv/{key}?raw")
    return response.json() if response.status_code == 200 else ""


def write(agent: Machine, text: str) -> None:
    eventually(lambda: agent.api.put("/v1/kv/key", text).status_code == 200, 30, f"a write at {agent.name}")


def at(agents: Site, agent: Machine, host: str, *flags: str) -> Machine:
    """The same name and data directory at another address; not started."""
    moved = agents.machine(agent.name, *flags, host=host)
    agent.data.rename(moved.data)
    return moved


def test_a_cluster_returns_at_permuted_addresses_and_then_at_new_ones(agents: Site) -> None:
    def flags(name: str, seeds: list[str]) -> list[str]:
        return [PATIENT, *(f"-retry-join={seed}" for seed in seeds), *(("-server", "-bootstrap-expect=3") if name[0] == "s" else ())]

    network = agents.network
    fleet: list[Machine] = []
    for numbers, end in (((11, 12, 13, 14, 15), signal.SIGTERM), ((12, 13, 11, 15, 14), signal.SIGKILL), ((13, 14, 22, 11, 25), None)):
        hosts = [f"{network}.{number}" for number in numbers]
        if fleet:
            fleet = [at(agents, each, host, *flags(each.name, hosts[:3])) for each, host in zip(fleet, hosts, strict=True)]
        else:
            names = ("s1", "s2", "s3", "c1", "c2")
            fleet = [agents.machine(name, *flags(name, hosts[:3]), host=host) for name, host in zip(names, hosts, strict=True)]
        for agent in fleet:
            running = agent.start().process
            if agent is fleet[0] and numbers[0] != 11:
                running.wait_for_line("starting election", 20)  # its requests go to the old addresses
        eventually(lambda: is_where_it_runs(fleet), 45, f"every agent shows the addresses {numbers}")  # noqa: B023
        for agent in fleet:
            write(agent, f"{agent.name} at {agent.host}")
            assert value(fleet[0]) == f"{agent.name} at {agent.host}"
            assert "trouble begins" not in agent.process.output
        if end is not None:
            for agent in fleet:
                agent.process.send(end)
            for agent in fleet:
                agent.process.wait(20)


def is_where_it_runs(fleet: list[Machine]) -> bool:
    servers = sorted(f"{each.host}:{each.ports.server}" for each in fleet[:3])
    for agent in fleet:
        nodes = agent.api.get("/v1/catalog/nodes")
        if nodes.status_code != 200 or {each["Node"]: each["Address"] for each in nodes.json()} != {each.name: each.host for each in fleet}:
            return False
        if agent.api.get("/v1/status/peers").json() != servers or agent.api.get("/v1/operator/autopilot/health").status_code != 200:
            return False
    return {each.name for each in fleet[:3]} == {each.partition(".")[0] for each in fleet[0].members(wan=True)}


def test_clients_follow_their_configuration_to_a_new_cluster_and_say_so(agents: Site, tmp_path: Path) -> None:
    name = tmp_path / "servers"
    join = f"-retry-join=exec=cat {name}"

    def new_server(number: int) -> Machine:
        server = agents.server(f"s{number}")
        write(server, f"cluster {number}")
        name.write_text(server.host)
        return server

    server = new_server(1)
    clients = [agents.agent(each, join) for each in ("c1", "c2")]
    for number in (1, 2, 3):
        for client in clients:
            eventually(lambda: value(client) == f"cluster {number}", 30, f"{client.name} reads cluster {number}")  # noqa: B023
        if number == 1:
            peers = clients[0].data / "gossip" / "lan.peers"
            eventually(lambda: clients[1].lan in peers.read_text() and '"cluster":""' not in peers.read_text(), 10, "c1 remembers")  # noqa: B023
            clients[0].kill()
        if number < 3:
            server.kill()
            server = new_server(number + 1)
        if number == 1:
            clients[0].start().responds()
    for client in clients:
        eventually(lambda at=client: at.process.output.count("this node now belongs to another cluster") == 2, 20)
        client.process.wait_for_line("the servers belong to another cluster: dropping all cached data")
        assert not has_trouble(client)


def test_two_clusters_in_one_pool_are_reported_and_clients_keep_to_their_own(agents: Site) -> None:
    own, stranger = agents.server("own", PATIENT), agents.server("stranger", PATIENT)
    client = agents.agent("client", PATIENT, f"-retry-join={own.host}")
    write(client, "own")
    write(stranger, "other")
    eventually(lambda: client.api.get("/v1/agent/self").json()["Member"]["Tags"].get(CLUSTER_TAG), 20, "the client knows its cluster")
    client.cli("join", stranger.host)
    for agent in (own, stranger, client):
        eventually(partial(has_trouble, agent), 20, f"{agent.name} reports two clusters")
    assert value(client) == "own"
    assert client.api.get("/v1/status/peers").json() == [f"{own.host}:{own.ports.server}"]

    peers = client.data / "gossip" / "lan.peers"
    eventually(lambda: stranger.lan in peers.read_text(), 10, "the client remembers the stranger")
    own.kill()
    client.kill()
    client.start(PATIENT, f"-retry-join={own.host}", '-hcl=performance { rpc_hold_timeout = "500ms" }').responds()
    client.sees(stranger="alive")
    eventually(lambda: has_trouble(client) and "No known servers" in client.api.get("/v1/kv/key").text, 20, "no server of its own")
    assert value(client) == ""
    own.start().responds()
    eventually(lambda: value(client) == "own", 30, "the client reads its own cluster again")

    own.process.send(signal.SIGINT)
    stranger.cli("join", client.host)
    eventually(lambda: value(client) == "other", 30, "the client follows the server that was told to join it")
    eventually(lambda: not has_trouble(stranger) and not has_trouble(client), 20, "the trouble ends")


def test_a_server_with_bootstrap_and_an_empty_disk_joins_the_cluster_that_it_can_see(agents: Site) -> None:
    others = [agents.machine(name, "-server", PATIENT) for name in ("s2", "s3")]
    first = agents.server("s1", PATIENT, *(f"-retry-join={each.host}" for each in others))
    for each in others:
        each.start("-server", PATIENT, f"-retry-join={first.host}")
    first.cli("operator", "autopilot", "set-config", "-server-stabilization-time=0s")
    voters = lambda: sum(each["Voter"] for each in others[0].api.get("/v1/operator/raft/configuration").json()["Servers"])  # noqa: E731
    eventually(lambda: voters() == 3, 30, "three voters")
    write(first, "kept")
    first.kill()
    shutil.rmtree(first.data)
    first.start().responds()
    first.process.wait_for_line("found an existing cluster")
    eventually(lambda: value(first) == "kept", 30, "the cluster has added the server")
    assert not any("trouble begins" in each.process.output for each in (first, *others))


def has_trouble(agent: Machine) -> bool:
    return 'rostra_trouble{kind="other_cluster"} 1.0' in metrics(agent)
