"""Runs gossip pools on real sockets."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable
from typing import Any

import pytest
from msgspec import structs

from rostra.common.model.members import MemberStatus
from rostra.gossip.pool import Pool, PoolConfig
from rostra.gossip.swim.timing import LAN

QUICK = structs.replace(
    LAN, probe_interval_s=30.0, gossip_interval_s=0.01, leave_propagate_delay_s=0.02, broadcast_timeout_s=1.0, query_timeout_mult=3000
)  # fmt: skip
"""Quick, but for how long a response may take: every member of these pools has to find time for it, and nobody is to be thought dead."""


class Pools:
    """Pools that one test runs."""

    def __init__(self) -> None:
        self.tasks: dict[Pool, asyncio.Task[None]] = {}

    def config(self, name: str, **config: Any) -> PoolConfig:
        return PoolConfig("lan", name, **{"bind_host": "127.0.0.1", "bind_port": 0, "tags": {"role": "test"}, "timing": QUICK, **config})

    async def start(self, name: str, **config: Any) -> Pool:
        pool = Pool(self.config(name, **config))
        self.tasks[pool] = asyncio.create_task(pool.run())
        await pool.ready.wait()
        return pool

    async def pair(self, **config: Any) -> tuple[Pool, Pool]:
        a, b = await self.start("a", **config), await self.start("b", **config)
        assert [result.error for result in await b.join([str(a.address)])] == [""]
        await has(a, lambda: len(a.members()) == 2)
        return a, b

    async def stop(self, pool: Pool) -> None:
        task = self.tasks.pop(pool)
        task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await task


@pytest.fixture
async def pools() -> AsyncIterator[Pools]:
    found = Pools()
    yield found
    for pool in list(found.tasks):
        await found.stop(pool)


async def has(pool: Pool, condition: Callable[[], bool]) -> None:
    """Wait for the change after which it is so."""
    with pool.watch().changes as changes:
        while not condition():
            await anext(changes)


def status(pool: Pool, name: str) -> MemberStatus | None:
    return next((member.status for member in pool.members() if member.name == name), None)
