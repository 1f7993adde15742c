"""A change is answered when the catalog has it. Without a catalog, it is answered after a short time and sent later."""

import asyncio
import contextlib
import logging
import math
from collections.abc import AsyncGenerator

import pytest

from rostra.common.model.changes import Command
from rostra.errors import NoLeader
from rostra.local import push
from rostra.local.push import SYNC_WAIT_MAX_S
from tests.support.virtual_time import run

from .push_bench import Bench, Cluster, names

WRITE_S = 0.005


class SlowCluster(Cluster):
    """Takes a moment for each write."""

    async def write(self, command: Command, **more: object) -> int:
        await asyncio.sleep(WRITE_S)
        return await super().write(command, **more)


class WaitingBench(Bench):
    """A bench whose callers wait; ``waited_s`` says how long the last one did."""

    def __init__(self) -> None:
        super().__init__(SlowCluster())
        self.waited_s = 0.0

    async def register(self, name: str, port: int = 0) -> None:
        self.add(name, port)
        await self._wait(name)

    async def deregister(self, name: str) -> None:
        self.remove(name)
        await self._wait(name)

    async def _wait(self, name: str) -> None:
        started = asyncio.get_running_loop().time()
        await self.push.wait_until_synced({f"service\0{name}"})
        self.waited_s = asyncio.get_running_loop().time() - started


@contextlib.asynccontextmanager
async def running() -> AsyncGenerator[WaitingBench]:
    bench = WaitingBench()
    task = asyncio.create_task(bench.push.run())
    await asyncio.sleep(1.0)
    assert bench.push.synced
    yield bench
    task.cancel()
    await asyncio.wait([task])


def test_a_change_is_in_the_catalog_when_it_is_answered() -> None:
    async def main() -> None:
        async with running() as bench:
            for _ in range(3):
                await bench.register("web", 1)
                assert bench.cluster.catalog.services["web"].port == 1
                await bench.register("web", 2)
                assert bench.cluster.catalog.services["web"].port == 2
                await bench.deregister("web")
                assert names(bench) == ["consul"]
            assert bench.waited_s == pytest.approx(WRITE_S)

    run(main())


def test_a_change_that_is_undone_while_it_is_sent_is_answered_when_that_is_sent_too() -> None:
    """Else the catalog would show what was removed, once the first command has come through."""

    async def main() -> None:
        async with running() as bench:
            first = asyncio.create_task(bench.register("web"))
            await asyncio.sleep(WRITE_S / 2)
            await bench.deregister("web")
            assert names(bench) == ["consul"]
            await first

    run(main())


def test_without_a_catalog_a_change_is_answered_after_a_short_while_and_sent_later() -> None:
    async def main() -> None:
        async with running() as bench:
            bench.cluster.failure = NoLeader()
            await bench.register("first")
            assert bench.waited_s == SYNC_WAIT_MAX_S
            await bench.register("second")
            assert bench.waited_s == 0.0, "the catalog is known to be away"
            await asyncio.sleep(600.0)
            bench.cluster.failure = None
            await bench.register("third")
            assert names(bench) == ["consul", "first", "second", "third"]

    run(main())


def test_after_a_long_outage_the_catalog_is_updated_as_soon_as_there_is_a_leader() -> None:
    async def main() -> None:
        async with running() as bench:
            bench.cluster.failure = NoLeader()
            bench.add("web")
            await asyncio.sleep(600.0)
            bench.cluster.failure = None
            await asyncio.sleep(2 * push.LEADER_POLL_INTERVAL_S)
            assert names(bench) == ["consul", "web"]

    run(main())


def test_a_service_that_the_catalog_refuses_is_answered_at_once_and_named_in_the_log(caplog: pytest.LogCaptureFixture) -> None:
    async def main() -> None:
        async with running() as bench:
            bench.cluster.refuses = {"bad"}
            await bench.register("bad")
            assert bench.waited_s < 0.1
            await bench.register("good")
            assert bench.waited_s == pytest.approx(WRITE_S), "one that was refused holds up no other"
            assert names(bench) == ["consul", "good"]

    run(main())
    assert "the catalog refuses service 'bad'" in [record.message for record in caplog.records if record.levelno == logging.WARNING]


@pytest.mark.ci
def test_many_changes_at_once_are_few_writes() -> None:
    async def main() -> None:
        async with running() as bench:
            before = bench.cluster.writes
            await asyncio.gather(*(bench.register(f"s{number}") for number in range(1000)))
            assert len(names(bench)) == 1001
            assert bench.cluster.writes - before <= math.ceil(1000 / push.MAX_COMMANDS_PER_WRITE) + 1

    run(main())


@pytest.mark.ci
def test_a_caller_waits_behind_no_backlog() -> None:
    async def main() -> None:
        async with running() as bench:
            for number in range(3200):
                bench.add(f"s{number}")
            await asyncio.sleep(WRITE_S / 2)
            await bench.register("web")
            assert bench.waited_s < 3 * WRITE_S
            assert len(names(bench)) < 3200

    run(main())
