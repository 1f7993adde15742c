"""How much longer a small read takes during a backup of 100,000 keys. rostra's backup is a scheduled one; Consul has no schedule.

- During a backup. The health read is the first for a service with 500 instances, on a server with 100,000 keys. rostra runs a scheduled
  backup; Consul has no scheduler and serves ``/v1/snapshot``. The slowdown is relative to the same read without a backup.
"""

import asyncio
import math
import random
import statistics
import time
from collections.abc import Iterator, Sequence
from typing import Final

from fleet_load import Http
from large_catalog import Size, backup_file
from large_requests import health_of, read_key
from large_server import START_S, Server, fill_all
from rows import Row, cost_row

from tests.support.waiting import until

READS: Final = 5
INSTANCES: Final = 500
"""Of each service."""
KEYS: Final = 100_000
INTO_BACKUP_S: Final = 0.05
"""The time from the begin of a backup to the read."""


def small_reads(servers: Sequence[Server], scale: float) -> Iterator[Row]:
    """Each service and key is read once. A first read of each kind does not count."""
    nodes, services = max(1, round(INSTANCES * scale)), 1 + math.ceil(READS * min(1.0, 10 * scale))
    size = Size(nodes, nodes * services, services, round(KEYS * scale), wide=0)
    chance = random.Random(1)
    reads = {"health": [*map(health_of, range(services))], "key": [read_key(size, chance) for _ in range(services)]}
    fill_all(servers, backup_file(size, in_consuls_format=True))
    without, during = ([_times_ms(server, reads, with_backups=with_backups) for server in servers] for with_backups in (False, True))
    slowdowns = (
        [ms / statistics.median(alone["health"]) for ms in beside["health"]] for alone, beside in zip(without, during, strict=True)
    )
    yield cost_row("during a backup: health read slowdown", "times", *slowdowns)
    yield cost_row("during a backup: health read latency", "ms", *(times["health"] for times in during))
    yield cost_row("during a backup: KV read latency", "ms", *(times["key"] for times in during))


def _times_ms(server: Server, reads: dict[str, list[Http]], *, with_backups: bool) -> dict[str, list[float]]:
    async def time_all(requests: Sequence[Http]) -> list[float]:
        await server.ask(requests[0])
        if not with_backups:
            await server.until_quiet()
        return [await (_during_backup_ms if with_backups else _time_ms)(server, request) for request in requests[1:]]

    server.start(backup_every_s=1 if with_backups and server.is_ours else 0)
    try:
        server.wait_for_data()
        return {kind: asyncio.run(time_all(requests)) for kind, requests in reads.items()}
    finally:
        server.stop()


async def _during_backup_ms(server: Server, request: Http) -> float:
    async with asyncio.TaskGroup() as group:
        if server.is_ours:
            await until(lambda: not server.is_saving(), START_S, "the last backup is complete")
            await until(server.is_saving, START_S, "a backup begins")
        else:
            group.create_task(server.backup())
        return await _time_ms(server, request)


async def _time_ms(server: Server, request: Http) -> float:
    await asyncio.sleep(INTO_BACKUP_S)
    began = time.perf_counter()
    await server.ask(request)
    return (time.perf_counter() - began) * 1000
