"""One server returns with an older copy of its store, while the leader stays."""

from __future__ import annotations

import copy

import pytest

from ..helpers import Cluster


@pytest.mark.parametrize("writes_go_on", [False, True])
def test_a_follower_that_has_lost_acknowledged_entries_gets_them_again(writes_go_on: bool) -> None:
    cluster = Cluster(3)
    leader, follower = cluster.elect("n1"), cluster["n3"]
    leader.propose(b"before")
    cluster.advance(0.5)
    older = copy.deepcopy(follower.store)
    leader.propose(b"lost", b"too")
    cluster.advance(0.5)
    follower.store = older
    follower.start()
    if writes_go_on:
        leader.propose(b"after")
    cluster.advance(2.0)
    assert follower.terms() == leader.terms()
    assert follower.core.commit_index == leader.core.commit_index == leader.core.log.last_index
