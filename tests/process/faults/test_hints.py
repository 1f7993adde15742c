"""Default reads stay linearizable while they skip barriers, and separate processes are frozen, killed and replaced."""

import signal

import httpx
import pytest

from tests.support.waiting import eventually

from ..harness.fleet import ROLES_APART, Fleet
from ..harness.hints import saved_reads
from ..harness.register import READS, WAIT_S, clients, transaction

pytestmark = [pytest.mark.guard, pytest.mark.process, pytest.mark.timeout(900)]


def wait_until_skipping(node):
    """On a follower, that takes a read grant."""
    before = eventually(lambda: [saved_reads(node, "barrier")], WAIT_S, "the gateway has metrics")[0]
    eventually(lambda: saved_reads(node, "barrier") > before, WAIT_S, f"{node.node} skips barriers")


@pytest.fixture(scope="module")
def fleet(tmp_path_factory):
    with Fleet(tmp_path_factory.mktemp("hints"), ROLES_APART, block=141).running() as running:
        running.leader().api.put("/v1/txn", transaction()).raise_for_status()
        yield running


def test_a_restore_is_visible_at_once(fleet):
    def values():
        return {node.api.get(READS[0]).json()[0]["Value"] for node in fleet.servers}

    leader, before = fleet.leader(), values()
    backup = leader.api.get("/v1/snapshot").content
    with clients(fleet.servers) as history:
        history.goes_on()
        for node in fleet.servers:
            wait_until_skipping(node)
    assert values() != before
    httpx.put(f"http://{leader.http_address}/v1/snapshot", content=backup, timeout=WAIT_S, trust_env=False).raise_for_status()
    assert values() == before


@pytest.mark.parametrize("role", ["consensus", "catalog", "gateway"])
@pytest.mark.parametrize("place", ["follower", "leader"])
def test_a_frozen_or_killed_process_causes_no_stale_read(fleet, place, role):
    def victim():
        node = fleet.leader() if place == "leader" else fleet.followers()[0]
        wait_until_skipping(node)
        return node

    with clients(fleet.servers) as history:
        process = victim().running[role]
        process.send(signal.SIGSTOP)
        try:
            history.goes_on()
        finally:
            process.send(signal.SIGCONT)
        history.goes_on()
        node = victim()
        node.running[role].kill()
        node.bring_back(role)
        history.goes_on()
        wait_until_skipping(node)


def test_transfers_and_membership_changes_cause_no_stale_read(fleet):
    added = fleet.add_server("dc1-s4")

    def transfer():
        eventually(lambda: fleet.leader().api.ask("POST", "/v1/operator/raft/transfer-leader").is_success, WAIT_S, "a transfer")

    with clients(fleet.up) as history:
        for change in (transfer, transfer, fleet.start, added.leave):
            for node in fleet.servers[:3]:
                wait_until_skipping(node)
            change()
            history.goes_on()


def test_the_servers_in_cached_responses_follow_each_change(fleet):
    def reported(node, query):
        """Reads twice, so that the second response may be a cached one."""
        paths = ("/v1/status/leader", "/v1/status/peers", "/v1/operator/raft/configuration")
        return [[node.api.get(path + query).json() for _ in range(2)][-1] for path in paths]

    def wait_for(peers):
        for node in servers:
            eventually(lambda node=node: reported(node, "") == reported(node, "?consistent"), WAIT_S, f"{node.node} is current")
            eventually(lambda node=node: len(reported(node, "")[2]["Servers"]) == peers, WAIT_S, f"{node.node} lists {peers} servers")

    servers = fleet.servers[:3]
    wait_for(3)
    added = fleet.add_server("dc1-s5")
    added.start()
    wait_for(4)
    added.leave()
    wait_for(3)
    eventually(lambda: fleet.leader().api.ask("POST", "/v1/operator/raft/transfer-leader").is_success, WAIT_S, "a transfer")
    wait_for(3)
