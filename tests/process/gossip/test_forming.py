"""The usual ways to start servers and dev agents form one cluster."""

import signal

import pytest

from tests.process.harness.deployment import TRUSTING
from tests.process.harness.machines import Machine, Site
from tests.support.waiting import eventually

from .pools import PATIENT, json

LIMIT_S = 60.0
DEV = ("-dev", TRUSTING, "-retry-interval=1s", '-hcl=autopilot { server_stabilization_time = "0s" }')


def wait_for_one_cluster(*servers: Machine, voters: int = 1) -> None:
    def is_one_cluster() -> bool:
        node_ids = {json(each.api.get("/v1/agent/self"))["Config"]["NodeID"] for each in servers}
        for server in servers:
            members = json(server.api.get("/v1/operator/raft/configuration"))["Servers"]
            assert node_ids <= {each["ID"] for each in members}
            assert sum(each["Voter"] for each in members) == voters
        return True

    eventually(is_one_cluster, LIMIT_S, "all servers belong to one cluster")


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
    wait_for_one_cluster(a, b, c, voters=3)
    a.kill()
    b.kill()
    c.process.wait_for_line("an election needs 2 of 3 voters; waiting for a, b", LIMIT_S)


@pytest.mark.parametrize("name", ["b", "renamed"])
def test_a_server_that_is_re_created_before_the_bootstrap_counts_once(agents: Site, name: str) -> None:
    flags = ("-server", "-bootstrap-expect=3", "-retry-interval=1s", '-hcl=gossip_lan { probe_interval = "3s" gossip_interval = "1s" }')
    a = agents.agent("a", *flags, "-node-id=00000000-0000-4000-8000-000000000001")
    former = agents.agent("b", *flags, f"-retry-join={a.lan}")
    a.process.wait_for_line("found 2 of 3 servers: a, b", LIMIT_S)
    c = agents.agent("c", *flags)
    former.destroy()
    b = agents.agent(name, *flags, *(() if name == "b" else (f"-retry-join={a.lan}",)), host=former.host)
    if name != "b":
        a.process.wait_for_line("the address now belongs to node|found 2 of 3 servers: a, renamed|cluster bootstrapped", LIMIT_S)
        assert "cluster bootstrapped" not in a.output
    assert c.api.put(f"/v1/agent/join/{a.lan}").is_success
    wait_for_one_cluster(a, b, c, voters=3)


@pytest.mark.parametrize(("names", "number"), [("ab", signal.SIGTERM), ("abc", signal.SIGINT)])
def test_dev_agents_that_list_each_other_keep_their_data_when_the_leader_restarts(agents: Site, names, number) -> None:
    servers = [agents.machine(name) for name in names]
    flags = (*DEV, *(f"-retry-join={other.lan}" for other in servers))
    for each in servers:
        each.start(*flags)
    wait_for_one_cluster(*servers)
    write(servers[0])
    for each in servers:
        wait_for_keys(each, "a")
    leader = agents.wait_for_leader().stop(number)
    wait_for_keys(agents.up[0], "a")
    leader.start(*flags)
    wait_for_one_cluster(*servers)
    wait_for_keys(leader, "a")


@pytest.mark.parametrize("kind", [DEV, ("-server", "-bootstrap-expect=1", *DEV[1:])], ids=["dev", "durable"])
def test_stopped_and_restarted_dev_agents_do_not_affect_their_target(agents: Site, kind) -> None:
    target = agents.agent("target", *kind)
    write(target)
    joined = [agents.agent(name, *DEV, f"-retry-join={target.lan}") for name in "ab"]
    for number in (signal.SIGTERM, signal.SIGKILL):
        wait_for_one_cluster(target, *joined)
        eventually(lambda: target.run("status").returncode == 0, LIMIT_S, "the target is healthy")
        for each in joined:
            each.stop() if number is signal.SIGTERM else each.kill()
        assert target.api.get("/v1/kv/target?consistent").is_success
        for each in joined:
            wait_for_keys(each.start(), "target")
    assert "promoting" not in target.output


def test_a_dev_agent_that_started_first_gives_its_vote_to_a_durable_server_that_cannot_bootstrap(agents: Site) -> None:
    durable = agents.machine("durable")
    early = agents.agent("early", *DEV, f"-retry-join={durable.lan}")
    write(early)
    durable.start("-server", f"-retry-join={early.lan}")
    durable.process.wait_for_line("adding server to raft: early", LIMIT_S)
    wait_for_one_cluster(durable, early)
    wait_for_keys(early, "early")
    early.kill()
    write(durable)


@pytest.mark.parametrize("count", [1, 3])
@pytest.mark.parametrize("crashes", [True, False])
def test_durable_servers_do_not_depend_on_a_dev_agent_that_started_first(agents: Site, count, crashes) -> None:
    durable = [agents.machine(f"s{number}") for number in range(count)]
    slow_promotion = '-hcl=autopilot { server_stabilization_time = "1h" }'
    early = agents.agent("early", *DEV[:-1], slow_promotion, f"-retry-join={durable[0].lan}")
    write(early)
    for each in durable:
        each.start("-server", f"-bootstrap-expect={count}", f"-retry-join={early.lan}")
    write(durable[0])
    if crashes:
        early.kill()
    wait_for_one_cluster(*agents.up, voters=count)
    for each in agents.up:
        wait_for_keys(each, "s0")


def test_dev_agents_that_list_each_other_recover_from_a_crash_of_the_voter(agents: Site) -> None:
    servers = [agents.machine(name) for name in "abc"]
    for each in servers:
        each.start(*DEV, *(f"-retry-join={other.lan}" for other in servers))
    wait_for_one_cluster(*servers)
    voter = agents.wait_for_leader()
    voter.kill()
    write(voter.start())
    for each in servers:
        wait_for_keys(each, voter.name)


def test_a_dev_agent_does_not_hold_up_its_only_server_after_a_lost_disk(agents: Site) -> None:
    joined = agents.machine("joined")
    durable = agents.agent("durable", "-server", "-bootstrap", f"-retry-join={joined.lan}", "-node-id=ffffffff-0000-4000-8000-000000000001")
    write(durable)
    wait_for_keys(joined.start(*DEV, f"-retry-join={durable.lan}"), "durable")
    durable.destroy()
    durable.start()
    write(joined)
    wait_for_keys(durable, "joined")


def test_dev_agents_follow_a_restarted_target(agents: Site) -> None:
    target = agents.agent("target", *DEV)
    joined = agents.agent("joined", *DEV, f"-retry-join={target.lan}")
    wait_for_one_cluster(target, joined)
    write(target.stop().start())
    wait_for_keys(joined, "target")


def test_a_dev_agent_leads_alone_until_its_target_starts(agents: Site) -> None:
    target = agents.machine("target", *DEV)
    early = agents.agent("early", *DEV, f"-retry-join={target.lan}")
    write(early)
    target.start().responds()
    write(target)
    wait_for_one_cluster(target, early)
    early.process.wait_for_line("discarding this dev agent's data", LIMIT_S)
    wait_for_keys(early, "target")

    late = agents.agent("late", *DEV, f"-join={target.lan}")
    wait_for_one_cluster(target, early, late)
    wait_for_keys(late, "target")
