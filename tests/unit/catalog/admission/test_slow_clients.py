"""How long a change of secrets waits for a client."""

import pytest

from rostra.catalog.admission.slow_clients import SlowClients
from rostra.common.role_clients.secrets import Follower

WEB = Follower("web")


def skips(patience, now, *followers, epoch=2, reported=1):
    patience.update(epoch, followers, lambda name: reported, now)
    return list(patience.skipped)


@pytest.fixture
def patience():
    patience = SlowClients()
    assert skips(patience, 0, WEB) == []
    return patience


@pytest.mark.parametrize("reported", [0, 1, 99])
def test_a_client_gains_no_time_by_going_away_or_by_another_epoch(patience, reported):
    assert skips(patience, 30, reported=reported) == skips(patience, 59, WEB, reported=reported) == []
    assert skips(patience, 61, WEB, reported=reported) == skips(patience, 62, WEB, reported=reported) == ["web"]


@pytest.mark.parametrize("reported", [2, None], ids=["it reports", "it is removed"])
def test_later_steps_do_not_wait_for_it_until_its_record_changes(patience, reported):
    assert skips(patience, 61, WEB) == skips(patience, 62, WEB, epoch=3) == skips(patience, 63, epoch=4) == ["web"]
    assert skips(patience, 64, WEB, epoch=5, reported=reported) == []


def test_each_step_and_each_joining_node_has_its_own_time(patience):
    assert skips(patience, 59, WEB, epoch=3) == skips(patience, 100, WEB, epoch=3) == []
    assert skips(patience, 121, WEB, Follower("new"), epoch=3) == ["web"]


def test_a_server_is_never_skipped_and_clients_get_their_time_after_it(patience):
    assert skips(patience, 500, WEB, Follower("s1", is_server=True)) == skips(patience, 501, WEB) == []
    assert skips(patience, 562, WEB) == ["web"]


def test_a_large_cluster_has_the_time_to_spread_its_reports(patience):
    others = [Follower(str(number), has_keys=True, has_authority=True) for number in range(5000)]
    assert (skips(patience, 200, WEB, *others), skips(patience, 211, WEB, *others)) == ([], ["web"])
