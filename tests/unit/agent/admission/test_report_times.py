"""When nodes report, in virtual time."""

from __future__ import annotations

import random
from collections import Counter

import pytest

from rostra.agent.admission.report_times import LONGEST_DOUBT_S, REPORTS_PER_S, ReportTimes


def rested(members: int = 3, seed: int = 1) -> ReportTimes:
    times = ReportTimes(random.Random(seed))
    times.members = members
    assert times.is_due(0, has_need=False, has_news=False), "a node reports when it starts"
    times.answered(0, has_learned=False)
    return times


def reports(times: ReportTimes, until_s: int, *, has_need: bool = False, has_news: bool = False, fails: bool = False) -> list[float]:
    found = []
    for now in (step / 2 for step in range(2, 2 * until_s)):
        if times.is_due(now, has_need=has_need, has_news=has_news):
            found.append(now)
            if fails:
                times.failed(now)
            else:
                times.answered(now, has_learned=False)
    return found


def test_an_idle_node_does_not_report() -> None:
    assert reports(rested(), 3600) == []


def test_new_secrets_are_confirmed_at_once() -> None:
    times = rested()
    times.answered(5, has_learned=True)
    assert times.is_due(5, has_need=False, has_news=False)


def test_a_forged_tag_causes_one_report_a_minute() -> None:
    assert 50 < len(reports(rested(), 3600, has_news=True)) < 3600 / LONGEST_DOUBT_S + 8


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
    assert not times.is_due(last + 2, has_need=True, has_news=False)
    times.server_came(last + 1)
    assert times.is_due(last + 2, has_need=True, has_news=False)


def test_a_node_that_has_lost_most_servers_reports_until_one_answers_and_then_rests() -> None:
    times = rested()
    times.see_servers(living=2, failed=1)
    assert reports(times, 100) == []
    times.see_servers(living=1, failed=2)
    assert reports(times, 300, fails=True)[-1] > 280
    times.answered(300, has_learned=False)
    times.see_servers(living=1, failed=2)
    assert not times.is_due(1000, has_need=False, has_news=False)


def test_thousands_of_clients_that_cannot_fetch_a_new_epoch_back_off() -> None:
    tried = reports(rested(5000), 2000, has_news=True, fails=True)
    assert 0 < 5000 * len([each for each in tried if each >= 1000]) / 1000 < REPORTS_PER_S
