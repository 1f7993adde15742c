"""Early runs, against a target that answers one request after the other."""

import random
from collections import deque

import pytest

from rostra.local.early_runs import EarlyRunSchedule


def hurried(count, interval_s):
    schedule = EarlyRunSchedule(random.Random(1))
    for number in range(count):
        schedule.add(str(number), interval_s, 0)
        schedule.request_early_run(str(number), 0, is_urgent=number == count - 1)
    return schedule


@pytest.mark.ci
@pytest.mark.parametrize(("count", "response_s"), [(2000, 0.01), (300, 0.04), (500, 0.0)])
def test_no_request_waits_a_second_and_the_rate_stays_low(count, response_s):
    schedule, waiting, free_at, starts = hurried(count, 60), deque(), 0, []
    for step in range(12_000):
        now = step / 200
        while waiting and waiting[0][0] <= now:
            schedule.on_run_finished(waiting.popleft()[1], now)
        for check in schedule.due(now):
            free_at = max(free_at, now) + response_s
            waiting.append((free_at, check))
            starts.append((now, check))
        assert free_at - now < 1
    assert len({check for _, check in starts}) == count
    assert starts[0] == (0, str(count - 1)), "the urgent one"
    assert sum(at < 1 for at, _ in starts) < 100


def test_runs_that_hang_take_no_turn_away_and_are_not_doubled():
    schedule, started = hurried(100, 60), []
    for now in range(61):
        started += schedule.due(now)
        schedule.request_early_run(started[0], now, is_urgent=True)
    assert sorted(map(int, started)) == list(range(100))
    assert schedule.deadline is None
