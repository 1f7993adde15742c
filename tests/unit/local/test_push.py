"""The catalog is brought in line, whatever becomes of its leader meanwhile."""

import math

import pytest

from rostra.common.model.catalog import HealthStatus, Service
from rostra.errors import NoLeader, RostraError, UnknownOutcome
from rostra.local import push
from rostra.local.push import full_sync_interval_s

from .push_bench import Bench, Cluster, names
from .small_catalog import SmallCatalog


@pytest.fixture
def bench(monkeypatch: pytest.MonkeyPatch) -> Bench:
    monkeypatch.setattr(push, "FIRST_RETRIES_S", (0.001,) * 1000)
    return Bench(Cluster())


async def test_the_catalog_is_brought_in_line_at_the_start(bench: Bench) -> None:
    bench.add("web")
    bench.cluster.catalog.services["stray"] = Service("stray", "stray")
    assert not bench.push.synced
    await bench.until(lambda: bench.push.synced)
    assert names(bench) == ["consul", "web"]


async def test_a_change_is_sent_immediately_without_another_comparison(bench: Bench) -> None:
    await bench.until(lambda: bench.push.synced)
    reads = bench.cluster.reads
    bench.add("web")
    await bench.until(lambda: "web" in bench.cluster.catalog.services)
    assert bench.cluster.reads == reads


async def test_what_a_restored_catalog_lacks_is_sent_immediately(bench: Bench) -> None:
    bench.add("web")
    await bench.until(lambda: bench.push.synced)
    backup = SmallCatalog()
    backup.node = bench.cluster.catalog.node
    bench.cluster.watched = 0

    def is_back() -> bool:
        if bench.cluster.watched and bench.cluster.catalog is not backup:
            bench.cluster.load(backup)
        return bench.cluster.catalog is backup and names(bench) == ["consul", "web"]

    await bench.until(is_back)


async def test_a_log_that_was_put_back_receives_everything_at_once_even_if_it_lacks_the_node(bench: Bench) -> None:
    bench.add("web")
    await bench.until(lambda: bench.push.synced)
    older = SmallCatalog()
    bench.cluster.watched = 0

    def is_back() -> bool:
        if bench.cluster.watched and bench.cluster.catalog is not older:
            bench.cluster.history = "put back"
            bench.cluster.load(older)
        return bench.cluster.catalog is older and names(bench) == ["consul", "web"]

    await bench.until(is_back)


@pytest.mark.parametrize("takes_before_it_fails", [False, True])
@pytest.mark.parametrize("failure", [NoLeader(), UnknownOutcome("perhaps")])
async def test_no_change_is_lost_while_there_is_no_leader(bench: Bench, failure: RostraError, takes_before_it_fails: bool) -> None:
    bench.add("old")
    await bench.until(lambda: bench.push.synced)
    bench.cluster.failure, bench.cluster.takes_before_it_fails = failure, takes_before_it_fails
    written = len(bench.cluster.written)
    bench.add("new")
    bench.remove("old")
    await bench.until(lambda: len(bench.cluster.written) > written)
    bench.add("brief")
    bench.remove("brief")
    bench.add("new", 99)
    bench.cluster.failure = None
    await bench.until(lambda: names(bench) == ["consul", "new"] and bench.cluster.catalog.services["new"].port == 99)


async def test_a_command_that_takes_effect_late_does_not_outlast_what_was_said_since(bench: Bench) -> None:
    bench.add("web", 1)
    await bench.until(lambda: bench.push.synced)
    bench.cluster.failure, bench.cluster.takes_late = UnknownOutcome("perhaps"), True
    written = len(bench.cluster.written)
    bench.add("web", 2)
    bench.add("brief")
    await bench.until(lambda: len(bench.cluster.written) >= written + 2)
    bench.add("web", 1)
    bench.remove("brief")
    bench.cluster.failure = None
    reads = bench.cluster.reads
    await bench.until(lambda: bench.cluster.reads > reads and not bench.cluster.late and bench.push.synced)
    await bench.until(lambda: names(bench) == ["consul", "web"] and bench.cluster.catalog.services["web"].port == 1)


async def test_after_a_failure_the_whole_is_compared(bench: Bench) -> None:
    await bench.until(lambda: bench.push.synced)
    bench.cluster.failure = NoLeader()
    written = len(bench.cluster.written)
    bench.add("web")
    await bench.until(lambda: len(bench.cluster.written) > written)
    bench.cluster.failure = None
    bench.cluster.catalog.services["stray"] = Service("stray", "stray")
    await bench.until(lambda: names(bench) == ["consul", "web"])


@pytest.mark.ci
async def test_a_service_that_the_catalog_refuses_holds_up_no_other(bench: Bench, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(push, "FIRST_RETRIES_S", (1.0,) * 1000)
    bench.cluster.refuses = {"a bad"}
    good = [f"s{number}" for number in range(3 * push.MAX_COMMANDS_PER_WRITE)]
    for name in ("a bad", *good):
        bench.add(name)
    await bench.until(lambda: names(bench) == sorted(["consul", *good]))
    assert bench.cluster.reads == 1
    await bench.until(lambda: bench.push.synced)
    refused = len(bench.cluster.written)
    bench.cluster.refuses = set()
    await bench.until(lambda: "a bad" in names(bench))
    assert len(bench.cluster.written) == refused + 1


async def test_a_backlog_is_sent_in_few_writes(bench: Bench) -> None:
    """A thousand writes of their own kept every other write of the process waiting behind them."""
    await bench.until(lambda: bench.push.synced)
    before = bench.cluster.writes
    for number in range(1000):
        bench.add(f"s{number}")
    await bench.until(lambda: len(bench.cluster.catalog.services) == 1001)
    assert bench.cluster.writes - before == math.ceil(1000 / push.MAX_COMMANDS_PER_WRITE)


async def test_maintenance_and_its_end_reach_the_catalog(bench: Bench) -> None:
    bench.state.set_maintenance("", enable=True, reason="why", now=0.0)
    await bench.until(lambda: "_node_maintenance" in bench.cluster.catalog.checks)
    assert bench.cluster.catalog.checks["_node_maintenance"].status is HealthStatus.CRITICAL
    bench.state.set_maintenance("", enable=False, reason="", now=0.0)
    bench.push.queue(bench.state.take_changes())
    await bench.until(lambda: not bench.cluster.catalog.checks)


@pytest.mark.parametrize(("nodes", "seconds"), [(1, 60), (128, 60), (129, 120), (256, 120), (257, 180), (1024, 240), (8192, 420)])
def test_the_whole_is_compared_at_an_interval_that_grows_with_the_cluster(nodes: int, seconds: float) -> None:
    assert full_sync_interval_s(nodes) == seconds
