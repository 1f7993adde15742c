"""``rostra operator autopilot state -wait``, on a fake clock, against answers that the gateway's own code makes."""

from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from rostra.cli.operations import restart_wait
from rostra.common.model.autopilot import AutopilotConfiguration, AutopilotServer, AutopilotState
from rostra.common.model.members import Member, MemberStatus
from rostra.gateway.status.cluster import by_autopilot, by_gossip

STEADY_S = restart_wait.STEADY_S


def cluster(count=3, *, expected=3, tolerance=1, in_gossip=(), **of_last):
    servers = [AutopilotServer(f"id-{n}", f"s{n}", "", "alive", "", n == 1, True, 0, 2, 9, True, 0) for n in range(1, count + 1)]
    servers[-1] = replace(servers[-1], **of_last)
    state = AutopilotState(AutopilotConfiguration(min_quorum=expected), servers, tolerance)
    return {**by_autopilot(state, gossip_servers=in_gossip), "members_known": True, "hidden": []}


WELL = cluster()
NO_LEADER = {**by_gossip([], has_leader=False, shows_servers=True), "members_known": True, "hidden": []}
FAULTS = {
    "s3: its catalog role is not running.": cluster(healthy=False, reason="its catalog role is not running"),
    "s5: gossip reports it as failed.": cluster(5, healthy=False, serf_status="failed"),
    "s4: not yet a voter.": cluster(4, voter=False),
    "Only 4 of 5 expected servers are voters.": cluster(4, expected=5),
    "No leader is responding.": NO_LEADER,
    "expected number of servers is unknown": {**WELL, "members_known": False},
    "code: 500": (500, "No known servers"),
}


@pytest.fixture
def wait(agent, rostra, monkeypatch):
    """Runs the command while the agent answers ``at(seconds)``. Returns the outcome, and the time that it took."""
    clock = SimpleNamespace(now=0.0)
    clock.monotonic = lambda: clock.now
    clock.sleep = lambda seconds: setattr(clock, "now", clock.now + seconds)
    monkeypatch.setattr(restart_wait, "time", clock)

    def run(at, *flags, ready_at=0):
        agent.responses["GET /v1/console/cluster"] = lambda _: at(clock.now)
        agent.responses["GET /v1/console/status"] = lambda _: {
            "node": "s3",
            "services": [{"roles": ["catalog"], "state": "running" if clock.now >= ready_at else "waiting"}],
        }
        return rostra("operator", "autopilot", "state", "-wait=1m", *flags), clock.now

    return run


@pytest.mark.ci
@pytest.mark.parametrize("reason", FAULTS)
def test_a_fault_that_the_leader_notices_late_is_named_and_waited_out(wait, reason):
    outcome, took_s = wait(lambda now: FAULTS[reason] if 16 <= now < 25 else WELL)
    assert (outcome.code, took_s) == (0, 25 + STEADY_S)
    assert reason in outcome.err
    assert outcome.out == "All 3 servers are voters, are healthy and have caught up. The next server may be restarted.\n"


@pytest.mark.ci
@pytest.mark.parametrize("after", [cluster(stable_since_ns=5 * 10**9), {**WELL, "term": 3}], ids=["restart", "election"])
def test_an_event_between_two_polls_starts_the_wait_again(wait, after):
    outcome, took_s = wait(lambda now: WELL if now < 5 else after)
    assert (outcome.code, took_s) == (0, 5 + STEADY_S)


@pytest.mark.ci
def test_the_asked_node_must_be_ready_itself(wait):
    outcome, took_s = wait(lambda _: WELL, ready_at=30)
    assert (outcome.code, took_s, "s3 is not ready: catalog" in outcome.err) == (0, 30 + STEADY_S, True)


@pytest.mark.parametrize(
    ("response", "code", "after_s", "text"),
    [
        (NO_LEADER, 2, 60, "Do not restart the next server. No leader is responding."),
        (cluster(2, expected=2, tolerance=0), 2, STEADY_S, "a cluster of 2 tolerates no failure"),
        ({**NO_LEADER, "hidden": ["operator"]}, 1, STEADY_S, "operator:read"),
        ((403, "ACL not found"), 1, STEADY_S, "ACL not found"),
        ((404, ""), 1, STEADY_S, "may be Consul. Use a rostra agent that supports -wait."),
        (b"<html>", 1, STEADY_S, "not from a rostra agent"),
    ],
)
def test_it_fails_with_the_reason(wait, response, code, after_s, text):
    outcome, took_s = wait(lambda _: response)
    assert (outcome.code, outcome.out, took_s) == (code, "", after_s)
    assert text in outcome.err.splitlines()[-1]


def test_a_token_that_a_starting_agent_does_not_know_yet_is_no_failure(wait):
    assert wait(lambda now: (403, "ACL not found") if now < 5 else WELL)[0].code == 0


@pytest.mark.parametrize("flag", ["-wait=0", "-wait=", "-wait=10s", "-wait=soon", "-format=json"])
def test_a_wrong_flag_asks_nothing(wait, agent, flag):
    outcome, _ = wait(lambda _: WELL, flag)
    assert (outcome.code, "-wait" in outcome.err, agent.requests) == (1, True, [])


def test_a_dev_agent_is_not_expected_to_vote(wait):
    in_gossip = [Member("s4", "10.0.0.4", 8301, {"dev_join": "1"}, MemberStatus.ALIVE, 1)]
    outcome, _ = wait(lambda _: cluster(4, in_gossip=in_gossip, voter=False))
    assert outcome.code == 0
