"""Orders for maintenance from the leader."""

import asyncio
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from rostra.common.model.maintenance import NOTICE, MaintenanceOrder, notice_for
from rostra.local.events import EventLog
from rostra.local.orders import MaintenanceOrders
from tests.support.waiting import until

from .guarded_node import guarded_node


class Leader:
    def __init__(self, *orders: MaintenanceOrder) -> None:
        self.orders = orders
        self.reports: dict[bytes, str] = {}

    async def fetch(self, node: str) -> tuple[MaintenanceOrder, ...]:
        return self.orders

    async def report(self, node: str, order_id: bytes, refusal: str = "") -> None:
        self.reports[order_id] = refusal


@pytest.mark.parametrize(
    ("service_id", "name", "refusal"),
    [("w1", "web", ""), ("d1", "web", 'the ID "d1" belongs to another service now'), ("gone", "web", 'Unknown service ID "gone"')],
)
async def test_an_order_is_only_for_the_service_that_was_judged(tmp_path: Path, service_id: str, name: str, refusal: str) -> None:
    async with guarded_node(tmp_path) as node:
        leader: Any = Leader(MaintenanceOrder(b"1", service_id, name, True, "why"))
        orders = MaintenanceOrders(node.driver, leader, None)
        task = asyncio.create_task(orders.run())
        orders.on_announcement()
        await until(lambda: leader.reports)
        task.cancel()
        assert leader.reports == {b"1": refusal}
        assert (node.driver.state.check(f"_service_maintenance:{service_id}") is None) == bool(refusal)


async def test_only_a_notice_for_this_node_counts_and_it_is_no_user_event(tmp_path: Path) -> None:
    async with guarded_node(tmp_path) as node:
        noticed: list[bool] = []
        log = EventLog(node.driver.state, None, lambda: noticed.append(True))
        for ltime, name in enumerate(("another", node.driver.state.node.name.upper())):
            await log.receive(NOTICE, notice_for(name), ltime)
        assert noticed == [True]
        assert not (await anext(log.follow())).events


async def test_a_refused_node_fetches_no_order_because_it_is_for_the_other_machine() -> None:
    leader: Any = Leader(MaintenanceOrder(b"1", "", "", True, "why"))
    driver: Any = SimpleNamespace(is_refused=True)
    orders = MaintenanceOrders(driver, leader, None)
    task = asyncio.create_task(orders.run())
    orders.on_announcement()
    await until(lambda: not orders._announced.is_set())
    assert not task.done()
    task.cancel()
    assert leader.reports == {}
