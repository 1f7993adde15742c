"""Machines that return at other addresses, and clients whose servers are replaced."""

from __future__ import annotations

import signal

import pytest

from tests.support.waiting import eventually

from .agents import PATIENT, Agent, Agents

pytestmark = pytest.mark.process


def value(agent: Agent, key: str = "key") -> str:
    answer = agent.api.get(f"/v1/kv/{key}?raw")
    return answer.json() if answer.status_code == 200 else ""


def write(agent: Agent, text: str) -> None:
    eventually(lambda: agent.api.put("/v1/kv/key", text).status_code == 200, 30, f"a write at {agent.name}")


def at(agents: Agents, agent: Agent, host: str, *flags: str) -> Agent:
    """The same name and data folder at another address; not started."""
    moved = agents.make(agent.name, *flags, host=host)
    moved.data.parent.mkdir(parents=True, exist_ok=True)
    agent.data.rename(moved.data)
    return moved


def test_a_cluster_returns_at_permuted_addresses_and_then_at_new_ones(agents: Agents) -> None:
    def flags(name: str, seeds: list[str]) -> list[str]:
        return [PATIENT, *(f"-retry-join={seed}" for seed in seeds), *(("-server", "-bootstrap-expect=3") if name[0] == "s" else ())]

    network = agents.make("unused").host.rpartition(".")[0]
    fleet: list[Agent] = []
    for numbers, end in (((11, 12, 13, 14, 15), signal.SIGTERM), ((12, 13, 11, 15, 14), signal.SIGKILL), ((13, 14, 22, 11, 25), None)):
        hosts = [f"{network}.{number}" for number in numbers]
        if fleet:
            fleet = [at(agents, each, host, *flags(each.name, hosts[:3])) for each, host in zip(fleet, hosts, strict=True)]
        else:
            names = ("s1", "s2", "s3", "c1", "c2")
            fleet = [agents.make(name, *flags(name, hosts[:3]), host=host) for name, host in zip(names, hosts, strict=True)]
        for agent in fleet:
            running = agent.run()
            if agent is fleet[0] and numbers[0] != 11:
                running.wait_for_line("starting election", 20)  # its requests go to the old addresses
        eventually(lambda: is_where_it_runs(fleet), 45, f"every agent shows the addresses {numbers}")  # noqa: B023
        for agent in fleet:
            write(agent, f"{agent.name} at {agent.host}")
            assert value(fleet[0]) == f"{agent.name} at {agent.host}"
            assert "trouble begins" not in agent.running.output
        if end is not None:
            for agent in fleet:
                agent.running.send(end)
            for agent in fleet:
                agent.running.wait(20)


def is_where_it_runs(fleet: list[Agent]) -> bool:
    servers = sorted(f"{each.host}:{each.server[1]}" for each in fleet[:3])
    for agent in fleet:
        nodes = agent.api.get("/v1/catalog/nodes")
        if nodes.status_code != 200 or {each["Node"]: each["Address"] for each in nodes.json()} != {each.name: each.host for each in fleet}:
            return False
        if agent.api.get("/v1/status/peers").json() != servers or agent.api.get("/v1/operator/autopilot/health").status_code != 200:
            return False
    return {each.name for each in fleet[:3]} == {each.partition(".")[0] for each in fleet[0].members(wan=True)}
