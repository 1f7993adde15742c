"""When nodes report, in virtual time."""

import random
from collections import Counter

import pytest

from rostra.agent.admission.report_schedule import MAX_TAG_DELAY_S, REPORTS_PER_S, ReportSchedule


def rested(members: int = 3, seed: int = 1) -> ReportSchedule:
    times = ReportSchedule(random.Random(seed))
    times.members = members
    assert times.is_due(0, needs_report=False, sees_newer_epoch=False), "a node reports when it starts"
    times.on_success(0, has_new_epoch=False)
    return times


def reports(times: ReportSchedule, until_s: int, *, has_need: bool = False, has_news: bool = False, fails: bool = False) -> list[float]:
    found = []
    for now in (step / 2 for step in range(2, 2 * until_s)):
        if times.is_due(now, needs_report=has_need, sees_newer_epoch=has_news):
            found.append(now)
            if fails:
                times.on_failure(now)
            else:
                times.on_success(now, has_new_epoch=False)
    return found


def test_an_idle_node_does_not_report() -> None:
    assert reports(rested(), 3600) == []


def test_new_secrets_are_confirmed_at_once() -> None:
    times = rested()
    times.on_success(5, has_new_epoch=True)
    assert times.is_due(5, needs_report=False, sees_newer_epoch=False)


def test_a_forged_tag_causes_one_report_a_minute() -> None:
    assert 50 < len(reports(rested(), 3600, has_news=True)) < 3600 / MAX_TAG_DELAY_S + 8


@pytest.mark.ci
def test_thousands_of_clients_spread_their_reports_of_a_new_epoch() -> None:
    per_second = Counter(int(reports(rested(2000, seed), 23, has_news=True)[0]) for seed in range(2000))
    assert max(per_second.values()) < 1.5 * REPORTS_PER_S


def test_thousands_of_clients_that_fail_stay_below_what_a_port_takes() -> None:
    tried = reports(rested(5000), 2000, has_need=True, fails=True)
    assert 0 < 5000 * len([each for each in tried if each >= 1000]) / 1000 < REPORTS_PER_S


def test_a_server_that_comes_ends_a_long_pause() -> None:
    times = rested()
    last = reports(times, 100, has_need=True, fails=True)[-1]
    assert not times.is_due(last + 2, needs_report=True, sees_newer_epoch=False)
    times.on_new_server(last + 1)
    assert times.is_due(last + 2, needs_report=True, sees_newer_epoch=False)


def test_a_node_that_has_lost_most_servers_reports_until_one_answers_and_then_rests() -> None:
    times = rested()
    times.update_server_counts(live=2, failed=1, now=0)
    assert reports(times, 100) == []
    times.update_server_counts(live=1, failed=2, now=0)
    assert reports(times, 300, fails=True)[-1] > 280
    times.on_success(300, has_new_epoch=False)
    times.update_server_counts(live=1, failed=2, now=0)
    assert not times.is_due(1000, needs_report=False, sees_newer_epoch=False)


def test_thousands_of_clients_that_cannot_fetch_a_new_epoch_back_off() -> None:
    tried = reports(rested(5000), 2000, has_news=True, fails=True)
    assert 0 < 5000 * len([each for each in tried if each >= 1000]) / 1000 < REPORTS_PER_S


def search(members: int, restored_at: float, *, same_key: bool = False) -> tuple[Counter[int], Counter[int], list[float]]:
    """All clients lose their servers at second 1. Returns the reports and the joins in each second, and when each client got a response.
    With ``same_key``, gossip shows the restored server to all clients 2 s after the restore."""
    tried: Counter[int] = Counter()
    joins: Counter[int] = Counter()
    answered = []
    for seed in range(members):
        times, now = rested(members, seed), 1.0
        times.update_server_counts(live=0, failed=3, now=now)
        while True:
            now += 0.5
            sees_server = same_key and now >= restored_at + 2
            times.update_live_servers({"new"} if sees_server else set(), now)
            if times.is_due(now, needs_report=not sees_server, sees_newer_epoch=sees_server):
                tried[int(now)] += 1
                if now >= restored_at:
                    break
                times.on_search_failure(now)
        joins[int(now)] += not sees_server and times.is_chosen_to_join()
        answered.append(now - restored_at)
    return tried, joins, answered


@pytest.mark.parametrize("members", [1, 20, pytest.param(200, marks=pytest.mark.ci)])
@pytest.mark.parametrize("restored_at", [2, 100])
def test_clients_find_a_restored_server_within_seconds(members: int, restored_at: float) -> None:
    _, joins, answered = search(members, restored_at)
    assert max(answered) <= 4.5
    assert joins.total() >= min(members, 20)


@pytest.mark.ci
@pytest.mark.parametrize(("restored_at", "same_key"), [(2, False), (2, True), (130, False), (130, True)])
def test_thousands_of_clients_do_not_overwhelm_a_restored_server(restored_at: float, same_key: bool) -> None:
    tried, joins, answered = search(3000, restored_at, same_key=same_key)
    assert max(tried.values()) < 2 * REPORTS_PER_S
    assert max(sum(tried[start + each] for each in range(10)) for start in tried) < 10 * 1.7 * REPORTS_PER_S
    assert max(joins.values()) <= 5
    assert max(answered) <= 61
