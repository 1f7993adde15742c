"""Read grants: a follower answers default reads by itself, and nobody can know of an entry that it lacks."""

from collections.abc import Callable

import pytest
from msgspec.structs import replace

from rostra.consensus.core.grants import HYSTERESIS, MAX_COMMIT_DELAY_S, PENALTY_S, READ_RATE_WINDOW_S, HeldGrant
from rostra.consensus.core.lease import CLOCK_RATE_MARGIN
from rostra.consensus.core.messages import AppendRequest, AppendResponse, ReadGrant, ReadIndexQuery, TimeoutNow, VoteRequest, VoteResponse
from rostra.consensus.core.model import ChangeAction, PeerId, ReadMode, ReadResult
from rostra.consensus.core.raft import Role
from rostra.consensus.core.ready import Options
from rostra.consensus.peers.wire import message_from_proto, message_to_proto

from ..helpers import CLUSTER, Cluster, Server

LENGTH_S = 0.3
LONGEST_S = LENGTH_S / CLOCK_RATE_MARGIN
"""A leader waits for this long after the last response of a follower with a grant."""
OPTIONS = Options(grants_from=0.0, grant_s=LENGTH_S)


def granted(count: int = 3) -> tuple[Cluster, Server, Server]:
    """A cluster, its leader, and a follower with a grant. Only this follower asks for one."""
    cluster = Cluster(count, OPTIONS)
    leader, follower = cluster.elect("n1"), cluster["n2"]
    for name, server in cluster.servers.items():
        if name != "n2":
            server.core._held_grant._min_read_rate = 1e9
    cluster.advance(READ_RATE_WINDOW_S * 2)
    assert follower.core.has_read_grant(cluster.now)
    return cluster, leader, follower


def test_a_follower_with_a_grant_answers_default_reads_without_a_message() -> None:
    cluster, leader, follower = granted()
    follower.read(ReadMode.LEASE, 7)
    assert follower.reads == [ReadResult(7, leader.core.commit_index)]
    assert not cluster.queue
    follower.read(ReadMode.QUORUM, 8)
    assert [type(message) for message in cluster.queue] == [ReadIndexQuery], "a consistent read needs a quorum"


def test_the_leader_commits_nothing_that_the_follower_lacks_until_the_grant_has_ended() -> None:
    cluster, leader, follower = granted()
    cluster.cut = {"n2"}
    cut_at, index = cluster.now, leader.propose(b"a")
    cluster.deliver()
    assert leader.core.progress[cluster["n3"].id].match_index == index > leader.core.commit_index
    while leader.core.commit_index < index:
        assert cluster.now <= cut_at + LONGEST_S + 0.15, "the next heartbeat after the end of the grant commits the entry"
        cluster.advance(0.02)
    assert not follower.core.has_read_grant(cluster.now)


def test_an_entry_that_waited_for_the_end_of_a_grant_needs_no_further_message() -> None:
    cluster, leader, _ = granted()
    cluster.cut = {"n2"}
    index = leader.propose(b"a")
    cluster.deliver()
    cluster.now += LONGEST_S
    leader.read(ReadMode.QUORUM)  # a turn after the end of the grant, and before the heartbeat that notices it
    cluster.queue.clear()
    cluster.advance(0.1, deliver=False)
    assert leader.core.commit_index == index


def test_a_follower_asks_the_leader_while_an_entry_that_it_has_may_be_committed() -> None:
    cluster, leader, follower = granted()
    index = leader.propose(b"a")
    cluster.deliver(drop=[AppendResponse])
    assert (follower.core.log.stable_index, follower.core.commit_index) == (index, index - 1)
    follower.read(ReadMode.LEASE)
    assert [type(message) for message in cluster.queue] == [ReadIndexQuery]


def test_a_follower_whose_disk_is_slow_loses_its_grant_and_gets_none_for_a_while() -> None:
    cluster, leader, follower = granted()
    follower.disk = False
    index, began = leader.propose(b"a"), cluster.now
    cluster.advance(MAX_COMMIT_DELAY_S + 0.15)
    assert leader.core.commit_index == index, "sooner than the grant would have ended"
    assert not follower.core.has_read_grant(cluster.now)
    follower.disk = True
    follower.pump()
    cluster.advance(began + PENALTY_S - cluster.now)
    assert not follower.core.has_read_grant(cluster.now)
    cluster.advance(0.5)
    assert follower.core.has_read_grant(cluster.now)


def test_a_transfer_first_ends_the_grants() -> None:
    cluster, leader, _ = granted()
    leader.core.transfer(cluster["n3"].id, cluster.now)
    leader.pump()
    assert not any(isinstance(message, TimeoutNow) for message in cluster.queue)
    began = cluster.now
    cluster.deliver(drop=[VoteRequest])
    assert any(isinstance(message, TimeoutNow) for message in cluster.delivered), "the answers show that the grants have ended"
    assert cluster.now == began
    assert not cluster["n2"].core.has_read_grant(cluster.now)


def test_a_transfer_waits_for_the_grant_of_a_follower_that_does_not_answer() -> None:
    cluster, leader, _ = granted()
    cluster.advance(0.02)
    cluster.cut = {"n2"}
    cut_at = cluster.now
    leader.core.transfer(cluster["n3"].id, cluster.now)
    while cluster["n3"].core.role is not Role.LEADER:
        cluster.advance(0.02)
        asked = any(isinstance(message, TimeoutNow) for message in cluster.delivered)
        assert not (asked and cluster["n2"].core.has_read_grant(cluster.now))
    assert cluster.now < cut_at + LONGEST_S + 0.15


def test_a_follower_is_removed_only_when_its_grant_has_ended() -> None:
    """Otherwise a leader that is left alone could restart, and lead at once while the removed follower still answers reads."""
    cluster, leader, follower = granted(2)
    cluster.cut = {"n2"}
    member = leader.core.configuration.by_id[follower.id]
    index = leader.core.change_membership(ChangeAction.REMOVE, member, cluster.now)
    leader.pump()
    assert leader.core.configuration.voters == {leader.id}
    assert leader.core.commit_index < index
    while leader.core.commit_index < index:
        cluster.advance(0.02)
    assert not follower.core.has_read_grant(cluster.now)


def test_a_leader_that_lost_its_office_grants_no_vote_before_its_grants_have_ended() -> None:
    cluster, leader, follower = granted()
    rival = cluster["n3"]
    newer = AppendResponse(CLUSTER, rival.id, leader.id, leader.core.term + 1, round=0, success=False, match_index=0)
    leader.core.step(newer, cluster.now)
    leader.pump()
    assert leader.core.role is Role.FOLLOWER

    def votes() -> bool:
        cluster.queue.clear()
        request = VoteRequest(CLUSTER, rival.id, leader.id, leader.core.term, last_index=99, last_term=99)
        leader.core.step(request, cluster.now)
        leader.pump()
        return any(isinstance(message, VoteResponse) and message.granted for message in cluster.queue)

    began = cluster.now
    while follower.core.has_read_grant(cluster.now):
        assert not votes()
        cluster.now += 0.01
    cluster.now = began + LONGEST_S
    assert votes()


# -- the follower's part -----------------------------------------------------------------------------------------------


def test_a_grant_counts_from_the_request() -> None:
    held = HeldGrant(0.0, 0.0)
    held.on_append(1, 1, ReadGrant(10.0, 0.3), 10.2)
    assert held.holds(10.29)
    assert not held.holds(10.3)
    held.drop()
    assert not held.holds(10.2)


@pytest.mark.parametrize(
    "state",
    [
        lambda held: held.on_append(2, 5, None, 10.1),
        lambda held: held.on_append(3, 1, None, 10.1),
    ],
)
def test_a_statement_that_was_overtaken_does_not_count(state: Callable[[HeldGrant], None]) -> None:
    held = HeldGrant(0.0, 0.0)
    state(held)
    held.on_append(2, 4, ReadGrant(10.0, 0.3), 10.1)
    assert not held.holds(10.1)


@pytest.mark.parametrize("requested", [9.9, 10.2])
def test_a_request_from_before_the_start_gives_no_grant(requested: float) -> None:
    """The second one is of a machine that was started again, so that its clock went back."""
    held = HeldGrant(10.0, 0.0)
    held.on_append(1, 1, ReadGrant(requested, 0.3), 10.1)
    assert not held.holds(10.1)


def test_a_grant_is_wanted_while_there_are_many_reads() -> None:
    held, now = HeldGrant(0.0, 50.0), 0.0
    for rate, is_wanted in [(49, False), (51, True), (50 * HYSTERESIS + 1, True), (50 * HYSTERESIS - 1, False), (49, False)]:
        for _ in range(round(rate * 2)):
            held.count_read()
        now += 2.0
        assert held.request(now) == (now if is_wanted else 0.0), rate


# -- other versions ----------------------------------------------------------------------------------------------------


def test_grants_survive_the_wire() -> None:
    head = CLUSTER, PeerId("n1", "a"), PeerId("n2", "b"), 3
    append = AppendRequest(*head, round=4, previous_index=5, previous_term=2, commit_index=5, entries=[])
    response = AppendResponse(*head, round=4, success=True, match_index=5)
    grant = ReadGrant(12345.678901, 0.25)
    for message in (append, response, replace(append, grant=grant), replace(response, grant_requested=grant.requested)):
        assert message_from_proto(message_to_proto(message)) == message
    assert not message_to_proto(append).append_request.HasField("read_grant")


def test_a_commit_needs_the_followers_with_a_grant_and_those_that_have_most_of_the_log() -> None:
    cluster, leader, follower = granted(5)
    cluster.cut = {"n2", "n3"}
    leader.propose(b"a")
    cluster.deliver()
    quick = {cluster["n4"].id, cluster["n5"].id}
    assert set(leader.core.needed_to_commit()) == {follower.id, *quick}
    leader.core.expedite("n3", leader.core.commit_index + 1)
    assert set(leader.core.needed_to_commit()) == {follower.id, cluster["n3"].id, cluster["n4"].id}


def test_a_follower_publishes_no_hint_while_an_entry_that_it_has_may_be_committed() -> None:
    cluster, leader, follower = granted()
    assert follower.core.read_hint(0)[0] == leader.core.commit_index
    leader.propose(b"a")
    cluster.deliver(drop=[AppendResponse])
    assert follower.core.read_hint(0)[0] == 0


@pytest.mark.parametrize("reads", [0, 255])
def test_reads_by_hint_keep_the_grant(reads) -> None:
    cluster, _, follower = granted()
    follower.core._held_grant._min_read_rate = 10
    for _ in range(12):
        follower.core.read_hint(reads)
        cluster.advance(READ_RATE_WINDOW_S / 2)
    assert follower.core.has_read_grant(cluster.now) == bool(reads)
