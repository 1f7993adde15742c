"""Failures that no gossip saw: a power cut after which some machines stay off, and a leader whose gossip hangs."""

import shutil
import signal
from pathlib import Path

import pytest

from tests.process.harness.fleet import AGENTS, ROLES_APART, Fleet, Node
from tests.support.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.timeout(300)]

SOON_S = 30.0
CRITICAL_S = 30.0


def serve_and_lock(client: Node) -> str:
    """Registers ``web``, and takes a lock named as the node. Returns the session."""
    assert client.api.put("/v1/agent/service/register", {"Name": "web", "Port": 80}).status_code == 200
    session = client.api.put("/v1/session/create", {}).json()["ID"]
    assert client.api.put(f"/v1/kv/{client.node}?acquire={session}").json() is True
    return session


def holder(server: Node, key: str) -> str:
    return server.api.get(f"/v1/kv/{key}").json()[0].get("Session", "")


def voters(server: Node) -> list[str]:
    return sorted(each["Node"] for each in server.api.get("/v1/operator/raft/configuration").json()["Servers"] if each["Voter"])


def autopilot(server: Node) -> tuple[bool, int]:
    health = server.api.get("/v1/operator/autopilot/health").json()
    return health["Healthy"], health["FailureTolerance"]


def test_after_a_power_cut_the_dead_are_critical_and_replaceable_and_the_living_keep_their_locks(tmp_path: Path) -> None:
    fleet = Fleet(tmp_path, AGENTS, block=120)
    dead, living = fleet.add_client("dead"), fleet.add_client("living")
    with fleet.running():
        first, second, third = fleet.servers
        serve_and_lock(dead)
        session = serve_and_lock(living)
        first.api.register("external", "127.0.0.9", Service={"Service": "web"})
        for node in fleet.nodes.values():
            node.kill()

        # The worst case: no gossip remembers a peer, and the client has no address to join.
        for node in (first, second, living):
            shutil.rmtree(node.directory / "data" / "gossip")
        living.commands = {"agent": [each for each in living.commands["agent"] if not each.startswith("-retry-join")]}
        living.bring_back("agent")
        first.start_one("agent")
        second.start_one("agent")
        fleet.leader()
        assert eventually(lambda: autopilot(first), SOON_S) == (False, 0)

        eventually(lambda: first.passing() == {first.node, second.node, "living"}, CRITICAL_S, "only the living are passing")
        for node in (first, second, living):
            eventually(lambda node=node: sorted(node.dns.addresses("web.service.consul")) == ["127.0.0.9", living.address], SOON_S, "DNS")
        assert (holder(first, "dead"), holder(first, "living")) == ("", session)
        assert first.nodes() == sorted([*fleet.nodes, "external"])

        fourth = fleet.add_server("fourth")
        fourth.start_one("agent")
        eventually(lambda: voters(first) == [first.node, second.node, "fourth"], SOON_S, "the third server is replaced")
        eventually(lambda: autopilot(first) == (True, 1), SOON_S, "healthy again")
        assert first.status_of("dead") == "failed"
        fourth.cli("force-leave", "dead")
        fourth.cli("force-leave", "-prune", third.node)
        eventually(lambda: first.nodes() == [first.node, second.node, "external", "fourth", "living"], SOON_S, "both are removed")


def test_a_leader_whose_gossip_hangs_hands_over_and_the_failure_that_it_missed_is_noticed(tmp_path: Path) -> None:
    fleet = Fleet(tmp_path, ROLES_APART, block=122)
    client = fleet.add_client("client")
    client.commands = {"gossip": client.commands["gossip"], "gateway": client.commands["gateway"]}
    for server in fleet.servers:
        server.commands = {role: command for role, command in server.commands.items() if role not in ("local", "dns")}
    with fleet.running():
        leader, (other, _) = fleet.leader(), fleet.followers()
        leader.running["gossip"].send(signal.SIGSTOP)
        client.kill()
        eventually(lambda: other.serf_health("client") == "critical", SOON_S, "the client is critical")
        assert fleet.leader() is not leader
        eventually(lambda: autopilot(other) == (False, 0), SOON_S, "the server without gossip is not healthy")
