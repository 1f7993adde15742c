"""Which instances a node's failure is blamed for."""

import asyncio

import pytest

from rostra.catalog.console.impact import Impact, impact_of
from rostra.catalog.console.scans import instances
from rostra.common.access.caller import unrestricted

from .instances import CRITICAL, WARNING, Fleet, overview


def impact(fleet: Fleet, node: str) -> list[Impact]:
    async def compute() -> list[Impact]:
        rows = [row async for row in instances(fleet.state.store, unrestricted(), fleet.rows, service="", node=node)]
        return impact_of(rows, await fleet.rows.services())

    return asyncio.run(compute())


def test_a_failed_node_has_taken_only_the_instances_that_were_usable() -> None:
    fleet = Fleet()
    fleet.instance("a", WARNING, "slow", at=1)
    fleet.instance("a", CRITICAL, "broken")
    fleet.instance("b", name="broken")
    fleet.instance("a", name="probed")
    fleet.node_check("a", CRITICAL, at=2)
    fleet.instance("a", CRITICAL, "probed", at=3)
    fleet.instance("b", CRITICAL, "broken")
    assert {each.service: each.lost for each in impact(fleet, "a")} == {"slow": 1, "broken": 0, "probed": 1}
    assert [problem.lost_services for problem in overview(fleet).problems if problem.node] == [["probed", "slow"]]


@pytest.mark.parametrize(("maintained_at", "failed_at", "lost"), [(2, 3, 0), (3, 2, 1)])
def test_a_node_that_was_in_maintenance_takes_nothing_with_it(maintained_at: int, failed_at: int, lost: int) -> None:
    fleet = Fleet()
    fleet.instance("a", at=1)
    for at, check_id in sorted([(maintained_at, "_node_maintenance"), (failed_at, "serfHealth")]):
        fleet.node_check("a", CRITICAL, check_id, at=at)
    assert impact(fleet, "a") == [Impact("web", usable=0, left=0, lost=lost)]
