"""A server returns with less than it had acknowledged, or with committed entries that the others have lost."""

import copy

import pytest
from msgspec.structs import replace

from rostra.consensus.core.messages import AppendRequest, Contradiction, SnapshotInstalled
from rostra.consensus.core.model import Entry, EntryKind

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


@pytest.mark.parametrize("is_compacted", [False, True])
@pytest.mark.parametrize(("previous", "count"), [(2, 1), (2, 5), (3, 0), (4, 0), (4, 1)])
def test_a_server_acknowledges_no_log_that_lacks_its_committed_entries(previous: int, count: int, is_compacted: bool) -> None:
    """Entries 3 and 4 were committed in term 2. The leader of term 9 has lost them in a recovery, and has others in their place."""
    cluster = Cluster(3)
    cluster.elect("n1").propose(b"lost", b"too")
    cluster.advance(0.5)
    core = cluster["n2"].core
    snapshot = core.describe_snapshot(4, "snapshot")
    if is_compacted:
        core.snapshot_saved(snapshot)
        core.make_room()
    header = core.cluster_id, cluster["n3"].id, core.id, 9
    entries = [Entry(previous + 1 + number, 9, EntryKind.COMMAND, 0, b"new") for number in range(count)]
    append = AppendRequest(
        *header, round=1, previous_index=previous, previous_term=2 if previous == 2 else 9, commit_index=7, entries=entries
    )
    for message in (append, SnapshotInstalled(*header, meta=replace(snapshot, term=9))):
        with pytest.raises(Contradiction, match="empty data directory"):
            core.step(message, cluster.now)
    cluster["n2"].pump()
    assert not cluster.queue
    assert core.log.last_index == core.commit_index == 4

    assert core.has_diverged
    core.step(replace(append, previous_index=2, previous_term=2, entries=[]), cluster.now)
    assert core.has_diverged, "the logs agree only in their beginning"
    core.step(AppendRequest(*header[:3], 10, round=1, previous_index=4, previous_term=2, commit_index=4, entries=[]), cluster.now)
    assert not core.has_diverged
