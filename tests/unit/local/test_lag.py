"""The push knows since when a change waits for the catalog, whatever keeps it from getting there."""

import asyncio

import pytest

from rostra.errors import NoLeader
from tests.support.virtual_time import in_virtual_time

from .push_bench import Cluster, running


class HangingCluster(Cluster):
    """Each write takes ``write_s``, and gives no sign meanwhile."""

    write_s = 0.0

    async def write(self, command, **more):
        await asyncio.sleep(self.write_s)
        return await super().write(command, **more)


@pytest.mark.parametrize(
    ("fault", "value", "cause"),
    [("failure", NoLeader(), " Last error: No cluster leader."), ("refuses", {"api"}, " Last error: no."), ("write_s", 200.0, "")],
)
@in_virtual_time
async def test_a_change_that_does_not_arrive_has_a_lag_until_it_does(fault, value, cause):
    cluster = HangingCluster()
    async with running(cluster) as bench:
        await asyncio.sleep(10)
        assert bench.push.lag() is None
        before, changed_at = getattr(cluster, fault), asyncio.get_running_loop().time()
        setattr(cluster, fault, value)
        for port in range(1, 50):  # neither attempts nor further changes make it young again
            bench.add("api", port)
            await asyncio.sleep(3)
            assert (bench.push.lag().since, bench.push.lag().details) == (changed_at, f"Pending entries: 1.{cause}")
        setattr(cluster, fault, before)
        await asyncio.sleep(100)
        assert bench.push.lag() is None


@in_virtual_time
async def test_an_entry_that_changes_all_the_time_lags_only_by_its_last_write():
    cluster = HangingCluster()
    cluster.write_s = 1.0
    async with running(cluster) as bench:
        await asyncio.sleep(10)
        for port in range(1, 200):
            bench.add("web", port)
            await asyncio.sleep(0.3)
            assert asyncio.get_running_loop().time() - bench.push.lag().since < 2


@in_virtual_time
async def test_a_refused_entry_that_is_removed_and_a_refused_built_in_one_are_no_lag():
    cluster = Cluster()
    cluster.refuses = {"consul", "web"}
    async with running(cluster) as bench:
        await asyncio.sleep(100)
        assert "Pending entries: 1." in bench.push.lag().details
        bench.remove("web")
        await asyncio.sleep(1)
        assert bench.push.lag() is None
