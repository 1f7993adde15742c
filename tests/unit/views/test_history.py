"""Whether a position belongs to the log of a server."""

import pytest

from rostra.common.model.log_position import LogPosition, Relation, Timeline
from rostra.common.model.topics import NODES
from rostra.common.role_clients.messages import SnapshotPart
from rostra.errors import Resync
from rostra.views.subscriptions.table import Subscriptions


@pytest.mark.parametrize(
    ("position", "relation"),
    [
        (LogPosition(), Relation.SAME),
        (LogPosition(13, 130), Relation.SAME),
        (LogPosition(10, 100), Relation.SAME),
        (LogPosition(13, 129), Relation.OTHER),
        (LogPosition(11, 111), Relation.OTHER),
        (LogPosition(14, 130), Relation.AHEAD),
        (LogPosition(99, 990), Relation.AHEAD),
        (LogPosition(99, 0), Relation.AHEAD),
        (LogPosition(99, 129), Relation.OTHER),  # a later entry is never older
        (LogPosition(9, 90), Relation.UNKNOWN),
        (LogPosition(12, 0), Relation.UNKNOWN),
        (LogPosition(9, 101), Relation.OTHER),  # an earlier entry is never newer
    ],
)
def test_a_position_is_compared_with_the_entries_that_a_server_remembers(position: LogPosition, relation: Relation) -> None:
    timeline = Timeline()
    for stamp in (100, 110, 120):
        timeline.add(stamp)
    assert timeline.relation(position, LogPosition(13, 130)) is relation


@pytest.fixture
def subscriptions() -> Subscriptions:
    """Without a stream, with the list of nodes at index 40."""
    subscriptions = Subscriptions(iter(range(1, 1000)), max_topics=8, idle_s=60.0)
    subscriptions.open("cluster")
    subscriptions.history.reached(LogPosition(50, 500))
    subscriptions.snapshot(SnapshotPart(subscriptions.get_or_add(NODES, 0.0).number, 40, ()))
    subscriptions.close()
    return subscriptions


@pytest.mark.parametrize(
    ("relation", "resume_index", "is_readable", "index"),
    [(Relation.SAME, 40, True, 40), (Relation.AHEAD, 40, True, 40), (Relation.UNKNOWN, 0, True, 40), (Relation.OTHER, 0, False, 30)],
)
def test_a_view_is_resumed_only_on_its_own_log_and_goes_back_only_on_another(
    subscriptions: Subscriptions, relation: Relation, resume_index: int, is_readable: bool, index: int
) -> None:
    subscriptions.open("cluster", relation)
    request = subscriptions.take()
    assert (request.topic, request.resume_index, subscriptions.get_or_add(NODES, 0.0).loaded) == (NODES, resume_index, is_readable)
    subscriptions.snapshot(SnapshotPart(request.subscription, 30, ()))
    assert (subscriptions.get_or_add(NODES, 0.0).view.index, subscriptions.get_or_add(NODES, 0.0).loaded) == (index, True)


def test_views_that_are_still_to_be_replaced_are_not_replaced_by_those_of_a_server_that_lags(subscriptions: Subscriptions) -> None:
    subscriptions.open("cluster", Relation.UNKNOWN)
    subscriptions.close()
    with pytest.raises(Resync, match="the server is behind"):
        subscriptions.open("cluster", Relation.AHEAD)
