"""The periods of a history in which there may have been no leader."""

import pytest

from rostra.catalog.console.history import ServiceHistory
from rostra.catalog.core.state import CatalogState
from rostra.common.access.caller import unrestricted
from rostra.v1.console_pb2 import GetServiceHistoryRequest

SECOND_NS = 10**9


@pytest.mark.parametrize(
    ("lost_at_s", "has_leader", "expected"),
    [
        pytest.param({1: 150}, True, [(150, 200)], id="witnessed"),
        pytest.param({}, True, [(110, 200)], id="this server was down"),
        pytest.param({1: 198}, True, [], id="an ordinary election"),
        pytest.param({1: 198, 2: 250}, True, [], id="the same leader is back"),
        pytest.param({1: 198, 2: 250}, False, [(250, 300)], id="ongoing"),
    ],
)
def test_a_period_lasts_from_the_last_sign_of_one_leader_to_the_first_entry_of_the_next(
    lost_at_s: dict[int, int], has_leader: bool, expected: list[tuple[int, int]]
) -> None:
    state = CatalogState()
    state.changes.before_ns = SECOND_NS
    for index, (term, at_s) in enumerate([(1, 100), (1, 110), (2, 200), (2, 210)], 1):
        state.skip(index, term, at_s * SECOND_NS)
        state.set_date(at_s * SECOND_NS)
    history = ServiceHistory(state, GetServiceHistoryRequest(service="web"), unrestricted(), 300_000)
    periods = history.leaderless({term: at_s * SECOND_NS for term, at_s in lost_at_s.items()}, has_leader=has_leader)
    assert [(each.from_ms // 1000, each.until_ms // 1000) for each in periods] == expected
