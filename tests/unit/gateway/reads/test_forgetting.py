"""The gateway forgets what nobody asks for any more, and no blocking query notices it."""

import asyncio
import gc
import weakref
from types import SimpleNamespace

import pytest

from rostra.common.access.caller import unrestricted
from rostra.gateway import role
from rostra.gateway.reads.reads import JITTER_FRACTION
from rostra.gateway.reads.resultsets import UNUSED_PERIODS, UNUSED_S
from rostra.gateway.settings import GatewaySettings
from rostra.views.access.callers import TokenPermissions
from tests.support.waiting import until

from ..conftest import World


class PermissionsOfTest(TokenPermissions):
    """Without slots, so that it can have a weak reference."""


@pytest.mark.ci
async def test_a_running_gateway_forgets_reads_with_the_permissions_and_the_secret_of_their_token(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    world.hub.register("n1", "web")
    listener, tokens = world.role.listener, {"deleted": PermissionsOfTest(unrestricted(), {})}
    permissions = weakref.ref(tokens["deleted"])
    monkeypatch.setattr(listener.guard, "_callers", SimpleNamespace(is_on=True, cached_permissions=tokens.get))
    connection = await world.connect()
    for _ in range(2):
        connection.send("GET", "/v1/health/service/web", headers={"X-Consul-Token": "deleted"})
        assert (await connection.receive()).status == 200
    connection.writer.close()
    await until(lambda: not listener.connections)
    tokens.clear()
    gc.collect()
    assert (len(listener.reads.results), permissions() is None, "deleted" in repr(vars(listener.memo))) == (1, False, True)
    monkeypatch.setattr(role, "UNUSED_S", 0.0)
    running = asyncio.create_task(world.role.run())
    await until(lambda: not len(listener.reads.results))
    running.cancel()
    assert (permissions(), "deleted" in repr(vars(listener.memo))) == (None, False)


@pytest.mark.parametrize(("pause", "is_kept"), [(UNUSED_PERIODS, True), (UNUSED_PERIODS + 1, False)])
async def test_a_read_that_is_repeated_in_time_keeps_its_index(world: World, pause: int, is_kept: bool) -> None:
    first, indexes = world.hub.register("n1"), set()
    for round_ in range(3):
        indexes.add((await world.get("/v1/catalog/nodes?filter=Node==n1")).index)
        world.hub.register(f"other{round_}")
        for _ in range(pause):
            world.role.listener.forget_unused()
    assert (indexes == {first}) is is_kept


def test_the_longest_blocking_query_asks_again_in_time() -> None:
    assert GatewaySettings().max_query_time_s * (1 + JITTER_FRACTION) < UNUSED_PERIODS * UNUSED_S
