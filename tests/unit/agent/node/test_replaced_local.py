"""A local service that returns may reach the catalog before gossip can refuse it."""

import asyncio

import pytest

from rostra.errors import Conflict
from tests.support.waiting import until

from ..paths.live_node import live_node


@pytest.mark.ci
async def test_it_removes_no_instance_while_gossip_names_a_successor(monkeypatch):
    asked = asyncio.Semaphore(0)

    async def refuse(*_):
        asked.release()
        raise Conflict("local already runs")

    monkeypatch.setattr("rostra.local.push.full_sync_interval_s", lambda _: 0.05)
    async with live_node("separate", monkeypatch) as node, node.new_gateway() as client:
        services = node.parts["catalog"].driver.state.store.services
        with monkeypatch.context() as patch:
            patch.setattr("rostra.agent.node.sole_roles.require_role", refuse)
            await client.write("/v1/catalog/register", {"Node": "n1", "SkipNodeUpdate": True, "Service": {"Service": "new"}})
            for _ in range(2):
                await asyncio.wait_for(asked.acquire(), 60)
            assert services.get(("n1", "new"))
        await until(lambda: not services.get(("n1", "new")))
