"""New clusters have small indexes, and a recovery continues above the lost ones."""

import pytest

from rostra.common.model.first_index import (
    EPOCH_S,
    FALLBACK_JUMP,
    BackupPoint,
    clock_index,
    first_index,
    is_clear_of,
    recovery_index,
    recovery_warnings,
)

DAY_S = 86_400
YEAR_S = 365 * DAY_S
NOW_S = EPOCH_S + 2 * YEAR_S
SMALL = BackupPoint(5_000_000, NOW_S)
BY_CLOCK = BackupPoint(clock_index(NOW_S - DAY_S), NOW_S)
AHEAD = BackupPoint(2**52, NOW_S)


def test_a_new_cluster_starts_at_1_or_at_its_configured_index() -> None:
    assert [first_index(NOW_S, configured=each) for each in (0, 1, 10**9)] == [1, 1, 10**9]


def test_the_configured_index_is_a_lower_bound_of_a_recovery_and_1_ignores_the_clock() -> None:
    assert first_index(NOW_S, configured=1000, backup=SMALL) == recovery_index(SMALL, NOW_S)
    assert first_index(NOW_S, configured=10**15, backup=SMALL) == 10**15
    assert first_index(NOW_S + YEAR_S, configured=1, backup=SMALL) == SMALL.last_index + FALLBACK_JUMP


@pytest.mark.parametrize("backup", [SMALL, BY_CLOCK, AHEAD])
@pytest.mark.parametrize("age_s", [0, 60, DAY_S, 4 * DAY_S, YEAR_S])
def test_a_recovery_is_above_the_lost_cluster_and_above_an_earlier_recovery(backup: BackupPoint, age_s: int) -> None:
    first = recovery_index(backup, NOW_S + age_s)
    assert first > backup.last_index + 9_999 * age_s
    for later_s in (1, 3600, 2 * DAY_S):
        assert recovery_index(backup, NOW_S + age_s + later_s) > first + 9_999 * later_s


def test_a_recovery_warns_when_it_passes_31_bits_which_takes_over_two_days() -> None:
    def warnings(backup: BackupPoint, days: int) -> list[str]:
        return recovery_warnings(backup, NOW_S + days * DAY_S, recovery_index(backup, NOW_S + days * DAY_S))

    assert recovery_index(SMALL, NOW_S + 2 * DAY_S) < 2**31
    assert warnings(SMALL, 2) == warnings(BY_CLOCK, 3) == []
    assert "above 2^31" in warnings(SMALL, 3)[0]


@pytest.mark.parametrize("backup", [SMALL, BY_CLOCK, AHEAD])
@pytest.mark.parametrize("wall_s", [0, NOW_S - 2 * DAY_S, NOW_S - 600])
def test_a_clock_that_is_behind_leaves_room_and_causes_a_warning(backup: BackupPoint, wall_s: int) -> None:
    index = recovery_index(backup, wall_s)
    assert index >= backup.last_index + 50_000_000
    assert is_clear_of(index, backup)
    assert "Check the server's clock" in recovery_warnings(backup, wall_s, index)[0]


def test_large_indexes_do_not_depend_on_the_backup() -> None:
    for backup in (BY_CLOCK, BackupPoint(7, NOW_S - 5 * DAY_S), BackupPoint(7, NOW_S - YEAR_S)):
        assert recovery_index(backup, NOW_S) == clock_index(NOW_S)


def test_indexes_fit_into_lua_and_json() -> None:
    assert recovery_index(SMALL, EPOCH_S + 30 * YEAR_S) < 10**14
    assert recovery_index(SMALL, 1e30) < 2**53 - 10**15
