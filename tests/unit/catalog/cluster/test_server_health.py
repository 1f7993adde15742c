"""Autopilot calls a server healthy only if gossip and Raft both vouch for it."""

import pytest
from msgspec.structs import replace

from rostra.catalog.cluster.server_health import Observation, ServerHealth
from rostra.common.model.autopilot import NOT_A_MEMBER, REJOINED, AutopilotState
from rostra.common.model.members import MemberStatus
from rostra.common.model.proto import autopilot_state_from_proto, autopilot_state_to_proto
from rostra.common.role_clients.consensus import Configuration

from .servers import ALL, SETTINGS, THREE, raft, server


def report(members=THREE, servers=ALL, *, health: ServerHealth | None = None, at_s: int = 0, last_index: int = 100) -> AutopilotState:
    by_id = None if servers is None else {each.tags["id"]: each for each in servers}
    seen = Observation(Configuration(7, "cluster", members, leader_id="1"), by_id, 5, last_index, 0.1, at_s * 10**9, at_s)
    return (health or ServerHealth()).report(seen, SETTINGS)


def summary(state: AutopilotState) -> tuple[bool, int, list[str]]:
    assert all(each.healthy != bool(each.reason) for each in state.servers)
    return state.healthy, state.failure_tolerance, [each.reason for each in state.servers]


def test_three_healthy_servers_may_lose_one() -> None:
    assert summary(report()) == (True, 1, ["", "", ""])


@pytest.mark.parametrize(
    ("third", "reason"),
    [
        (raft("3", match=0), "it has not answered the leader yet"),
        (raft("3", contact_ms=None), "it has not answered the leader yet"),
        (raft("3", contact_ms=4000), "no answer to the leader for 4s"),
        (replace(raft("3"), cannot_write=True), "its disk is full"),
        (replace(raft("3"), unfit="its gossip is partitioned"), "its gossip is partitioned"),
    ],
)
def test_a_server_that_raft_cannot_count_on_is_not_healthy(third, reason: str) -> None:
    state = report([*THREE[:2], third])
    assert summary(state) == (False, 0, ["", "", reason])
    assert autopilot_state_from_proto(autopilot_state_to_proto(state)) == state


def test_a_new_leader_claims_no_contact_and_no_term_for_a_server_that_has_not_answered() -> None:
    third = report([*THREE[:2], raft("3", match=0, contact_ms=5)]).servers[2]
    assert (third.last_contact_ms, third.last_term) == (None, 0)


def test_the_leaders_own_full_disk_counts() -> None:
    assert summary(report([replace(THREE[0], cannot_write=True), *THREE[1:]])) == (False, 0, ["its disk is full", "", ""])


@pytest.mark.parametrize(("status", "reason"), [(MemberStatus.ALIVE, REJOINED), (MemberStatus.FAILED, NOT_A_MEMBER)])
def test_the_old_entry_of_a_wiped_server_is_named_as_such(status: MemberStatus, reason: str) -> None:
    successor = replace(server("new", status), name=THREE[2].node_name)
    assert summary(report(servers=[*ALL[:2], successor])) == (False, 0, ["", "", reason])


def test_a_server_that_gossip_does_not_vouch_for_is_not_healthy() -> None:
    assert summary(report(servers=ALL[:2])) == (False, 0, ["", "", "it is not a gossip member"])
    assert summary(report(servers=[*ALL[:2], server("3", MemberStatus.FAILED)])) == (False, 0, ["", "", "gossip reports it as failed"])
    assert summary(report(servers=None)) == (False, 0, ["the leader's gossip role is not responding"] * 3)


def test_a_server_without_its_catalog_is_not_healthy() -> None:
    third = replace(ALL[2], tags={**ALL[2].tags, "down": "catalog"})
    assert summary(report(servers=[*ALL[:2], third])) == (False, 0, ["", "", "its catalog role is not running"])


def test_a_server_that_reports_that_it_does_not_apply_is_not_healthy() -> None:
    third = replace(ALL[2], tags={**ALL[2].tags, "trouble": "clock_off,not_applying"})
    assert summary(report(servers=[*ALL[:2], third])) == (False, 0, ["", "", "it is not storing or applying Raft log entries"])


def test_a_server_whose_consensus_votes_but_is_cut_off_from_its_gossip_is_not_healthy() -> None:
    third = replace(ALL[2], tags={**ALL[2].tags, "down": "consensus"})
    assert summary(report(servers=[*ALL[:2], third])) == (
        False,
        0,
        ["", "", "its consensus role is not running, or cannot reach its gossip role"],
    )


def test_no_servers_are_not_healthy() -> None:
    assert summary(report([], [])) == (False, 0, [])


def test_a_server_that_answers_but_stores_nothing_is_not_healthy_until_it_stores_again() -> None:
    health = ServerHealth()

    def at(at_s: int, match: int, last_index: int) -> AutopilotState:
        return report([raft("1"), raft("2", match=last_index), raft("3", match=match)], health=health, at_s=at_s, last_index=last_index)

    assert at(0, 100, 100).healthy
    assert at(60, 100, 101).healthy, "it was not behind while nothing was written"
    assert summary(at(64, 100, 101)) == (False, 0, ["", "", "it is responding, but not storing new Raft log entries"])
    assert all(at(65 + second, 101 + second, 110 + second).healthy for second in range(10)), "behind, but it keeps up"
