"""An agent whose node is refused writes nothing, also if the server would take the rest; and all as soon as it may."""

import asyncio

import pytest
from msgspec.structs import replace

from rostra.common.model.catalog import Node, Registration, Service
from rostra.common.model.changes import Command
from rostra.common.telemetry import troubles
from rostra.errors import Conflict
from tests.support.virtual_time import run

from .push_bench import Cluster, names, running

OTHER = Node("n1", "127.0.0.9", "another")
ALIVE, UNDECIDED = Conflict("another node has that name"), Conflict("it may return", retry_after_s=1.0)


class TakenCluster(Cluster):
    """Another machine has the name. Only the registration of the node itself is refused."""

    def __init__(self, conflict: Conflict | None) -> None:
        super().__init__()
        self.conflict = conflict
        self.catalog.node = OTHER
        self.catalog.services["db"] = Service("db", "db")

    async def write(self, command: Command, **more: object) -> int:
        if self.conflict is not None and isinstance(command, Registration) and not command.skip_node_update:
            raise self.conflict
        return await super().write(command, **more)


def kinds() -> list[str]:
    return [each.kind for each in troubles.active()]


@pytest.mark.parametrize(("conflict", "lasting"), [(ALIVE, ["name_taken"]), (UNDECIDED, [])])
def test_nothing_is_written_until_the_node_is_taken_and_then_all_at_once(conflict: Conflict, lasting: list[str]) -> None:
    async def main() -> None:
        cluster = TakenCluster(conflict)
        async with running(cluster) as bench:
            await asyncio.sleep(15.0)
            assert kinds() == [], "gossip may not have noticed yet that this machine has moved"
            bench.add("api")
            async with asyncio.timeout(0.01):
                await bench.push.wait_until_synced({"service\0api"})
            await asyncio.sleep(300.0)
            assert (cluster.written, kinds(), bench.push.is_refused) == ([], lasting, True)
            cluster.conflict, cluster.catalog.node, cluster.catalog.services = None, bench.state.node, {}  # by the leader
            cluster.news.set()
            await asyncio.sleep(0.01)
            assert (names(bench), kinds(), bench.push.is_refused) == (["api", "consul", "web"], [], False)

    run(main())


def test_an_agent_that_sees_no_change_tries_again_by_itself() -> None:
    async def main() -> None:
        cluster = TakenCluster(ALIVE)
        async with running(cluster) as bench:
            await asyncio.sleep(300.0)
            cluster.conflict = None
            await asyncio.sleep(8.0)
            assert (names(bench), kinds()) == (["consul", "web"], [])

    run(main())


@pytest.mark.parametrize("change", [{"name": "N1"}, {"create_index": 999}])
def test_an_entry_that_was_made_anew_gets_its_services_at_once(change: dict[str, object]) -> None:
    async def main() -> None:
        async with running(Cluster()) as bench:
            await asyncio.sleep(5.0)
            catalog = bench.cluster.catalog
            bench.cluster.news.set()
            await asyncio.sleep(5.0)
            assert bench.cluster.reads == 1, "its own registration is no reason to compare"
            catalog.node, catalog.services = replace(catalog.node, **change), {}
            bench.cluster.news.set()
            await asyncio.sleep(0.01)
            assert names(bench) == ["consul", "web"]

    run(main())
