"""Three servers of rostra with ``raft_multiplier = 1`` go through backups, a garbage collection and every list, under steady small
requests. There must be no election, and no request may fail.

- Three servers. A rostra cluster runs a garbage collection on each server, a scheduled backup, and every list at the leader. Meanwhile,
  each server receives the same three reads and a write. These small requests fail if the response is wrong or takes more than 10 s.
"""

import asyncio
import time
from collections.abc import Iterator, Sequence
from typing import Final

from large_catalog import Size
from large_requests import READS, Tally, is_answered, lists, steady_requests, write_key
from large_server import LONG_S, START_S, Server
from rows import Row, cost_row

from tests.support.waiting import eventually, until

BACKUP_EVERY_S: Final = 60


def play(servers: Sequence[Server], size: Size, scale: float) -> Iterator[Row]:
    """The first server has the data, and saves scheduled backups. The others join it."""
    first = servers[0]
    first.start(backup_every_s=max(1, round(BACKUP_EVERY_S * scale)))
    first.wait_for_data()
    for server in servers[1:]:
        server.start(join=first)
    for server in servers[1:]:
        server.wait_for_data()
    eventually(lambda: len(first.agent.get("/v1/status/peers")) == len(servers), START_S, "all servers vote")
    for server in servers[1:]:
        asyncio.run(server.until_quiet())
    term = _term(servers)
    tally, unanswered = asyncio.run(_long_work(servers, size))
    yield cost_row("three servers: elections", "elections", [_term(servers) - term])
    yield cost_row("three servers: failed requests", "requests", [tally.failed + unanswered])
    yield cost_row("three servers: small requests sent", "requests", [len(tally.waits_ms)])
    yield cost_row("three servers: slowest small request", "ms", [max(tally.waits_ms)])


async def _long_work(servers: Sequence[Server], size: Size) -> tuple[Tally, int]:
    """Returns the small requests, and the number of lists that were not answered."""
    address = servers[0].agent.get("/v1/status/leader")
    leader = next(server for server in servers if address.startswith(f"{server.listener.host}:"))
    async with steady_requests(servers, size, [*READS, write_key]) as tally:
        began = time.time()
        for server in servers:
            await asyncio.to_thread(server.clock.collect)
        unanswered = sum([not await is_answered(leader, wanted) for wanted in lists(size)])
        await until(lambda: servers[0].saved_at() > began, LONG_S, "a backup that began during the requests is complete")
    return tally, unanswered


def _term(servers: Sequence[Server]) -> int:
    return max(server.raft("term") for server in servers)
