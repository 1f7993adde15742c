"""Whole rostra agents, started as a user starts them, in one pool with real Serf and Consul agents."""

import asyncio
import json
import re
from collections.abc import AsyncIterator
from functools import partial

import httpx
import pytest

from tests.support.waiting import until

from ...process.harness.http import PLAIN
from .peers import Agent, Cluster, output_of, running_cluster
from .rostra_agent import NEW, OLD, start

pytestmark = [pytest.mark.interop("consul", "serf"), pytest.mark.timeout(180)]


@pytest.fixture
async def cluster() -> AsyncIterator[Cluster]:
    async with running_cluster((bytes(range(16)),)) as found:
        yield found


async def test_keys_are_rotated_through_rostra_keyring_across_a_mixed_pool(cluster: Cluster) -> None:
    consul = await cluster.consul("consul")
    serf = await cluster.serf("serf", join=f"{consul.address}:8301", tags=("role=web",))
    server = await start(cluster, "ours", "-server", "-bootstrap", f"-retry-join={consul.address}")
    client = await start(cluster, "client", f"-retry-join={server.address}")
    everyone = ("consul", "serf", "ours", "client")
    for agent in (consul, serf, server, client):
        for name in everyone:
            await until(partial(agent.sees, name, "alive"), 20, f"{agent.name} sees {name}")

    for change in (f"-install={NEW}", f"-use={NEW}", f"-remove={OLD}"):
        assert (await server.run("keyring", change)).startswith("==> ")
        assert "rror" not in await server.run("keyring", "-list")
    assert f"dc1 (LAN):\n  {NEW} [4/4]" in await server.run("keyring", "-list")
    # The real Consul's own WAN pool is another one: its keyring is still the old. In the LAN pool it has followed.
    assert re.search(rf"dc1 \(LAN\):\s+{re.escape(NEW)} \[4/4\]", await consul.run("keyring", "-list"))
    assert json.loads((cluster.directory / "client-data/gossip/lan.keyring").read_text()) == [NEW]
    for agent in (consul, serf, server, client):
        statuses = await agent.statuses()
        assert [statuses[name] for name in everyone] == ["alive"] * 4, agent.name
    assert "member failed" not in server.output + client.output

    await client.kill()
    await until(partial(serf.sees, "client", "failed"), 30, "serf saw it fail")
    await client.start()  # with the old key in its flags
    for agent in (consul, serf, server):
        await until(partial(agent.sees, "client", "alive"), 40, f"{agent.name} has it back")


async def test_beside_consul_servers_we_warn_and_neither_takes_the_other_for_its_own(cluster: Cluster) -> None:
    consul = await cluster.consul("consul")
    server = await start(cluster, "ours", "-server", "-bootstrap", f"-retry-join={consul.address}")
    await until(partial(consul.sees, "ours", "alive"), 20, "it sees us")
    await until(lambda: "this pool contains Consul servers" in server.output, 10, "we warn")
    warning = next(line for line in server.output.splitlines() if "this pool contains Consul servers" in line)
    assert "membership and events are shared" in warning
    assert "Consul clients cannot use rostra servers" in warning
    assert server.output.count("this pool contains Consul servers") == 1
    assert "server=consul" not in server.output, "it is no server of ours"

    async def raft_peers() -> list[str]:
        return [line.split()[0] for line in (await consul.run("operator", "raft", "list-peers")).splitlines()[1:]]

    await until(raft_peers, 20, "it leads")
    assert await raft_peers() == ["consul"]
    peers = await asyncio.to_thread(_get, f"http://{server.address}:8500/v1/status/peers")
    assert peers == [f"{server.address}:8300"]
    assert "is not a server role" in await server.run("join", "-wan", consul.address)
    assert _names(await server.run("members", "-wan")) == ["ours.dc1"]
    assert _names(await consul.run("members", "-wan")) == ["consul.dc1"]


async def test_force_leave_and_rtt_work_among_agents_of_all_kinds(cluster: Cluster) -> None:
    consul = await cluster.consul("consul")
    server = await start(cluster, "ours", "-server", "-bootstrap", f"-retry-join={consul.address}")
    serf = await cluster.serf("serf", join=f"{consul.address}:8301")
    for agent in (consul, server):
        await until(partial(agent.sees, "serf", "alive"), 20, f"{agent.name} sees serf")

    async def knows_both() -> bool:
        return "rtt:" in await server.run("rtt", "consul", "serf")

    await until(knows_both, 20, "coordinates of both")
    await serf.kill()
    for agent in (consul, server):
        await until(partial(agent.sees, "serf", "failed"), 40, f"{agent.name} saw it fail")
    assert await server.run("force-leave", "serf") == ""
    for agent in (consul, server):
        await until(partial(agent.sees, "serf", "left"), 20, f"{agent.name} took our word")
    assert await output_of("consul", "force-leave", "-prune", f"-http-addr={consul.address}:8500", "serf") == ""

    async def gone(agent: Agent) -> bool:
        return "serf" not in await agent.statuses()

    for agent in (consul, server):
        await until(partial(gone, agent), 30, f"{agent.name} pruned it")


def _get(url: str) -> object:
    return httpx.get(url, **PLAIN).json()


def _names(table: str) -> list[str]:
    return [line.split()[0] for line in table.splitlines()[1:]]
