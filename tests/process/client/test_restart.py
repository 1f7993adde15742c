"""An agent that ends and comes back with nothing, not even its index."""

import asyncio

import pytest

from rostra.client import Client, LockLost, Service

from .conftest import Server

pytestmark = pytest.mark.process


async def test_everything_goes_on_after_a_restart(server: Server, client: Client) -> None:
    for number in range(30):  # so that the index falls
        await client.keys.put("index", str(number).encode())
    await client.agent.register(Service("web", port=80))
    services, keys = client.health.watch("web"), client.keys.watch("index")
    before = await anext(services)
    await anext(keys)
    chosen = await client.health.choose("web")
    following = asyncio.gather(anext(services), anext(keys))

    async def work() -> None:
        async with client.lock("jobs/x"):
            await asyncio.to_thread(server.kill)
            while not (await client.health.known("web")).is_old:  # noqa: ASYNC110
                await asyncio.sleep(0.01)
            assert await client.health.choose("web") == chosen
            await asyncio.to_thread(server.start)
            await asyncio.Event().wait()

    with pytest.raises(LockLost):
        await work()
    gone, emptied = await following
    assert gone.removed == (chosen,)
    assert gone.index < before.index
    assert [entry.key for entry in emptied.removed] == ["index"]
    await client.agent.register(Service("web", port=81))
    assert (await anext(services)).instances[0].port == 81
