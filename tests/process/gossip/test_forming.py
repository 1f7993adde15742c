"""The usual ways to start servers and dev agents form one cluster."""

from __future__ import annotations

from tests.process.harness.deployment import TRUSTING
from tests.process.harness.machines import Machine, Site
from tests.support.waiting import eventually

from .pools import PATIENT, json

LIMIT_S = 60.0
DEV = ("-dev", TRUSTING, "-retry-interval=1s", '-hcl=autopilot { server_stabilization_time = "0s" }')


def wait_for_one_cluster(*servers: Machine) -> None:
    def voters(server: Machine) -> set[str]:
        return {each["ID"] for each in json(server.api.get("/v1/operator/raft/configuration"))["Servers"] if each["Voter"]}

    def all_vote() -> bool:
        node_ids = {json(each.api.get("/v1/agent/self"))["Config"]["NodeID"] for each in servers}
        return all(voters(each) == node_ids for each in servers)

    eventually(all_vote, LIMIT_S, "all servers are voters of one cluster")


def write(agent: Machine) -> None:
    eventually(lambda: agent.api.put(f"/v1/kv/{agent.name}").is_success, LIMIT_S, f"{agent.name} accepts a write")


def wait_for_keys(agent: Machine, *keys: str) -> None:
    eventually(lambda: json(agent.api.get("/v1/kv/?keys")) == list(keys), LIMIT_S, f"{agent.name} has the keys {keys}")


def test_bootstrap_expect_on_one_server_is_enough_and_a_leaderless_server_logs_why(agents: Site) -> None:
    a = agents.agent("a", "-server", PATIENT, "-bootstrap-expect=3", "-node-id=ffffffff-0000-4000-8000-000000000001")
    b = agents.agent("b", "-server", PATIENT, f"-retry-join={a.lan}")
    for each in (a, b):
        each.process.wait_for_line("found 2 of 3 servers: a, b", LIMIT_S)
    c = agents.agent("c", "-server", PATIENT, f"-retry-join={a.lan}")
    wait_for_one_cluster(a, b, c)
    a.kill()
    b.kill()
    c.process.wait_for_line("an election needs 2 of 3 voters; waiting for a, b", LIMIT_S)


def test_dev_agents_that_list_each_other_form_one_cluster(agents: Site) -> None:
    servers = [agents.machine(name) for name in "abc"]
    for each in servers:
        each.start(*DEV, *(f"-retry-join={other.lan}" for other in servers))
    wait_for_one_cluster(*servers)


def test_a_dev_agent_leads_alone_until_its_target_starts(agents: Site) -> None:
    target = agents.machine("target", *DEV)
    early = agents.agent("early", *DEV, f"-retry-join={target.lan}")
    write(early)
    target.start().responds()
    write(target)
    wait_for_one_cluster(target, early)
    early.process.wait_for_line("discards its data", LIMIT_S)
    wait_for_keys(early, "target")

    late = agents.agent("late", *DEV, f"-join={target.lan}")
    wait_for_one_cluster(target, early, late)
    wait_for_keys(late, "target")
