"""Only the gossip of the leader is partitioned. In a pool of three, it declares the others failed before it can transfer leadership."""

import subprocess

import pytest

from tests.support.waiting import eventually

from ..harness.defaults import GOSSIP_KEY
from ..harness.fleet import AGENTS, Fleet
from ..harness.lan import Lan, reason_against
from .acl_cluster import ACL, MANAGEMENT, SERVERS, TOGETHER_S, put

pytestmark = [pytest.mark.process, pytest.mark.timeout(300)]

FAILED = 4
DEFAULT_SUSPICION = "-hcl=gossip_lan { suspicion_mult = 4 }"
"""With the lower value of ``Fleet``, an unconfirmed suspicion lasts 18 s instead of 4 s."""


@pytest.fixture
def lan():
    if reason := reason_against():
        pytest.skip(reason)
    with Lan(SERVERS).running() as lan:
        yield lan


def iptables(host, rule):
    subprocess.run(["ip", "netns", "exec", host.namespace, "iptables", "-w", *rule.split()], check=True)


def members(node):
    return node.api.get("/v1/agent/members").json()


def test_healthy_nodes_keep_their_sessions_and_leadership_moves(lan, tmp_path):
    fleet = Fleet(tmp_path, AGENTS, lan=lan, flags=[ACL, f"-encrypt={GOSSIP_KEY}", DEFAULT_SUSPICION], token=MANAGEMENT)
    with fleet.running():
        fleet.wait_until_whole(TOGETHER_S)
        leader = fleet.leader()
        host, others = lan.hosts[leader.node], [each for each in fleet.servers if each is not leader]
        sessions = {put(each, "/v1/session/create", {})["ID"] for each in others}  # each ends as soon as its node is critical
        ports = ",".join({str(each["Port"]) for each in members(leader)})
        for chain in ("INPUT", "OUTPUT"):
            for protocol in ("udp", "tcp"):
                iptables(host, f"-A {chain} -p {protocol} -m multiport --dports {ports} -j DROP")

        api = others[0].api
        eventually(lambda: [each["Status"] for each in members(leader)].count(FAILED) == 2, TOGETHER_S)
        eventually(lambda: fleet.leader() is not leader, TOGETHER_S, "leadership has moved")
        eventually(lambda: "the server is partitioned from the other gossip members" in api.get("/v1/console/status").text, TOGETHER_S)
        eventually(lambda: [each["Node"] for each in api.get("/v1/health/state/critical").json()] == [leader.node], TOGETHER_S)

        iptables(host, "-F")
        fleet.wait_until_whole(TOGETHER_S)
        assert {each["ID"] for each in api.get("/v1/session/list").json()} == sessions
