"""A new log begins above every earlier one."""

from __future__ import annotations

import pytest

from rostra.common.model.first_index import EPOCH_S, LEAP, first_index

YEAR_S = 365.25 * 86_400
NOW_S = EPOCH_S + 2 * YEAR_S


def test_a_log_begins_above_one_that_wrote_90_000_entries_in_each_second() -> None:
    for age_s in (1, 600, 10 * YEAR_S):
        assert first_index(NOW_S + age_s) > first_index(NOW_S) + 90_000 * age_s


def test_an_index_has_14_digits_for_30_years_and_is_exact_in_json_with_any_clock() -> None:
    assert first_index(EPOCH_S + 30 * YEAR_S) < 10**14
    assert (first_index(0), first_index(1e30) < 2**53 - 10**15) == (1, True)


def test_a_setting_is_a_lower_bound_so_that_a_forgotten_one_does_no_harm() -> None:
    assert first_index(NOW_S, configured=10**9) == first_index(NOW_S)
    assert first_index(NOW_S, configured=10**15) == 10**15
    assert first_index(NOW_S, configured=1) == 1


@pytest.mark.parametrize(("wall_s", "backup_index"), [(0, 3036), (NOW_S - 60, first_index(NOW_S)), (NOW_S, 2**52)])
def test_a_log_leaps_over_a_backup_that_is_ahead_of_the_clock(wall_s: float, backup_index: int) -> None:
    assert first_index(wall_s, backup_index=backup_index) == backup_index + LEAP


def test_with_a_right_clock_a_backup_does_not_put_the_log_ahead_of_the_next_one() -> None:
    assert first_index(NOW_S + 1, backup_index=first_index(NOW_S) + 50) < first_index(NOW_S + 2)
