"""How long a stopping gateway keeps its process alive, while its port is already closed."""

import asyncio

import pytest

from tests.support.waiting import until

from ..conftest import World


@pytest.mark.parametrize(("is_draining", "status"), [(False, 500), (True, 200)])
async def test_a_stop_waits_for_idle_connections_but_not_for_blocking_queries(monkeypatch, is_draining, status):
    monkeypatch.setattr("rostra.gateway.server.listener.HAND_OVER_S", 3600.0)
    world = World()
    world.drain_s = 3600.0
    await world.start()
    watcher, idle = await world.connect(), await world.connect()
    idle.send("GET", "/v1/catalog/services")
    index = (await idle.receive()).headers["x-consul-index"]
    watcher.send("GET", f"/v1/catalog/services?index={index}&wait=10m")
    await until(lambda: world.role.stats()["gateway"]["blocked_queries"] == "1")

    if is_draining:
        world.role.drain()
    stopping = asyncio.create_task(world.role.stop())
    await until(lambda: world.role.listener._draining)
    idle.send("GET", "/v1/catalog/services")
    assert (await idle.receive()).status == 200

    await until(stopping.done)
    assert (await watcher.receive()).status == status
    for connection in (watcher, idle):
        connection.writer.close()
