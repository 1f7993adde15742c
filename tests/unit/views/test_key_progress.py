"""When a watch of keys owes its client a progress message."""

import math

import pytest

from rostra.views.key_progress import ProgressTimer
from tests.support.virtual_time import in_virtual_time


@pytest.mark.parametrize(("interval_ms", "left_s"), [(0, math.inf), (2000, 2.0)])
@in_virtual_time
async def test_a_watch_waits_for_one_interval_or_without_limit(interval_ms: int, left_s: float) -> None:
    timer = ProgressTimer(interval_ms)
    timer.restart()
    assert timer.left_s == pytest.approx(left_s)
