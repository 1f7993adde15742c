"""The pause between join attempts."""

import random
from unittest.mock import AsyncMock

import pytest

from rostra.agent.compose.gossip import _retry
from rostra.errors import Unavailable
from rostra.gossip.joining import JoinResult, join_with_retries


@pytest.mark.parametrize(("interval_s", "pause_s"), [(0.0, 1.0), (0.05, 0.05)])
async def test_every_retry_follows_a_pause(interval_s: float, pause_s: float) -> None:
    join, sleep = AsyncMock(return_value=[JoinResult("a", "refused")]), AsyncMock()
    with pytest.raises(Unavailable, match="after 3 attempts"):
        await join_with_retries(_retry(["a"], interval_s, 3), join, "lan", random.Random(1), sleep)
    assert [each.args[0] for each in sleep.await_args_list] == pytest.approx([pause_s] * 2, rel=0.25)
