"""``?cached`` on prepared queries and the list of datacenters, while no server answers."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import contextmanager
from typing import Any
from unittest.mock import AsyncMock, patch

import pytest
from msgspec.structs import replace

from rostra.errors import NoPath, NoServers
from rostra.gateway.role import GatewayRole
from rostra.views.access.callers import UncheckedPermissions
from tests.support.virtual_time import skip, stopped_clock
from tests.support.waiting import until

from ... import conftest
from ...conftest import World

QUERY, LIST = "/v1/query/q/execute?cached", "/v1/catalog/datacenters?cached"


class Outage:
    """A gateway with the query ``q``. ``reason`` is why it reaches no server."""

    def __init__(self) -> None:
        self.world = World()
        self.reason = ""
        self.permissions: dict[str, UncheckedPermissions] = {}

    is_on = False
    changes = 0

    def listen(self, listener: object) -> None:
        pass

    def cached_permissions(self, secret: str) -> UncheckedPermissions:
        return self.permissions.setdefault(secret, UncheckedPermissions(secret))

    async def while_current(self, secret: str, work: Any) -> Any:
        return await work(self.cached_permissions(secret))

    @contextmanager
    def failing(self, effect: Any = NoServers) -> Any:
        call = AsyncMock(side_effect=effect)
        with patch.object(type(self.world.queries), "execute", call), patch.object(self.world.datacenters, "list", call):
            yield call


@pytest.fixture
async def outage(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Outage]:
    outage = Outage()

    def role(backends: Any, settings: Any) -> GatewayRole:
        return GatewayRole(replace(backends, unreachable_reason=lambda: outage.reason, callers=outage), settings)

    monkeypatch.setattr(conftest, "GatewayRole", role)
    await outage.world.start()
    await outage.world.ask("POST", "/v1/query", '{"Name": "q", "Service": {"Service": "web"}}')
    yield outage
    await outage.world.stop()


@pytest.mark.parametrize("target", [QUERY, LIST])
async def test_the_last_result_is_returned_with_its_age_if_the_request_accepts_that(outage: Outage, target: str) -> None:
    world = outage.world
    with outage.failing():
        assert (await world.get(target)).status == 500
    with stopped_clock() as move:
        first = await world.get(target)
        move(5.5)
        with outage.failing():
            last = await world.get(target)
            assert (last.status, last.body, last.headers["age"]) == (200, first.body, "5")
            assert last.headers.get("x-consul-knownleader", "false") == "false"
            assert (await world.get(target.removesuffix("?cached"))).status == 500
            controls = ("max-age=6", "max-age=1, stale-if-error=9", "max-age=5", "max-age=1, stale-if-error=2", "must-revalidate")
            assert [(await world.get(target, {"Cache-Control": each})).status for each in controls] == [200, 200, 500, 500, 500]
    assert (await world.get(target)).headers["age"] == "0"


async def test_a_result_is_only_for_the_same_request_token_and_permissions(outage: Outage) -> None:
    world, token = outage.world, {"X-Consul-Token": "a"}
    await world.get(QUERY, token)
    with outage.failing():
        assert (await world.get(QUERY, token)).status == 200
        for target, headers in [
            (QUERY, {}),
            (QUERY, {"X-Consul-Token": "b"}),
            (QUERY + "&limit=1", token),
            (QUERY.replace("/q/", "/r/"), token),
        ]:
            assert (await world.get(target, headers)).status == 500
        outage.permissions.clear()
        assert (await world.get(QUERY, token)).status == 500


async def test_a_deleted_query_does_not_return(outage: Outage) -> None:
    world = outage.world
    await world.get(QUERY)
    await world.ask("DELETE", f"/v1/query/{(await world.get('/v1/query')).json[0]['ID']}")
    assert (await world.get(QUERY)).status == 404
    with outage.failing():
        assert (await world.get(QUERY)).status == 500


async def test_another_datacenter_has_results_as_long_as_it_is_listed(outage: Outage) -> None:
    world = outage.world
    with outage.failing([await world.queries.execute("q"), NoPath(), NoPath()]):
        assert [(await world.get(QUERY + "&dc=dc2")).status for _ in range(2)] == [200, 200]
        world.datacenters.hubs.clear()
        assert (await world.get(QUERY + "&dc=dc2")).status == 500


async def test_a_slow_server_is_waited_for_but_a_lost_one_only_once(outage: Outage) -> None:
    async def hang(*arguments: object, **options: object) -> None:
        await asyncio.Event().wait()

    world = outage.world
    await world.get(QUERY)
    with outage.failing(hang) as call:
        waiting = asyncio.create_task(world.get(QUERY))
        await until(lambda: call.called)
        await skip(5.0)
        assert not waiting.done()
        outage.reason = "No known servers"
        await skip(2.0)
        assert (await waiting).status == 200
        with stopped_clock():
            assert (await world.get(QUERY)).status == 200


async def test_the_least_recently_used_results_make_room(outage: Outage, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("rostra.gateway.api.base.last_results.MAX_BYTES", 3000)
    world = outage.world
    for limit in (1, 2, 1, 3):
        await world.get(f"{QUERY}&limit={limit}")
    with outage.failing():
        assert [(await world.get(f"{QUERY}&limit={limit}")).status for limit in (1, 2, 3)] == [200, 500, 200]
