"""Leaving a server cancels the calls to it."""

import asyncio
from itertools import pairwise

from rostra.errors import Unavailable
from rostra.views.failover.connection import Connection
from rostra.views.failover.core import Reason
from rostra.views.failover.upstreams import Upstream


async def test_many_calls_are_cancelled_gradually_and_the_newest_first() -> None:
    connection, ended = Connection(Upstream("server", None)), list[int]()
    responses = [asyncio.Future[None]() for _ in range(1000)]

    async def call(number: int) -> None:
        try:
            await connection.await_call(responses[number], Reason.BEHIND)
        except Unavailable:
            ended.append(number)

    calls = asyncio.gather(*map(call, range(len(responses))))
    await asyncio.sleep(0)
    connection.close(Reason.SILENT)
    responses[0].set_result(None)
    counts = [0]
    while not calls.done():
        await asyncio.sleep(0)
        counts.append(len(ended))
    assert len(responses) - 1 in ended[:100]
    assert sorted(ended) == list(range(1, len(responses))), "a response that arrives in the meantime is returned"
    assert max(after - before for before, after in pairwise(counts)) <= 200
