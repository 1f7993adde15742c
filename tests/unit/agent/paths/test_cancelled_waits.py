"""A cancelled wait is freed without the garbage collector. A check runner cancels one for each node that goes."""

import asyncio
import gc
import weakref

from rostra.common.model.consistency import Consistency
from rostra.common.model.topics import NODES
from rostra.views.access.limited_reader import LimitedReader
from tests.support.virtual_time import in_virtual_time

from .expectations import SMALL, at_follower
from .site import SECRETS


@in_virtual_time
async def test_a_cancelled_wait_with_a_token_leaves_no_cycle(tmp_path):
    async with at_follower(tmp_path, SMALL) as site, site.agent("client") as agent:
        reader = LimitedReader(agent.hub, agent.hub.callers, lambda: SECRETS["narrow"])
        task = weakref.ref(asyncio.create_task(reader.wait((NODES,), Consistency.STALE, lambda reading: False, timeout_s=600)))
        await asyncio.sleep(2)
        gc.disable()
        try:
            task().cancel()
            await asyncio.sleep(2)
            assert task() is None
        finally:
            gc.enable()
