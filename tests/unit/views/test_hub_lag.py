"""A hub knows since when no server has confirmed its views."""

import asyncio

import pytest

from tests.support.virtual_time import in_virtual_time

from .two_catalogs import _real_pace, running  # noqa: F401 (a fixture)


def lag_s(hub):
    return 0.0 if (lag := hub.health.lag()) is None else asyncio.get_running_loop().time() - lag.since


@pytest.mark.ci
@pytest.mark.parametrize(("fault", "value"), [("silent", True), ("cut_off", True), ("hindrance", "something new")])
@in_virtual_time
async def test_the_lag_grows_while_no_server_is_sound_and_ends_with_the_fault(fault, value):
    async with running() as (world, hub, other):
        await asyncio.sleep(60)
        assert lag_s(hub) < 1
        catalogs, before = (world.serving(), other), getattr(other, fault)
        for catalog in catalogs:
            setattr(catalog, fault, value)
        await asyncio.sleep(60)
        assert lag_s(hub) > 55
        for catalog in catalogs:
            setattr(catalog, fault, before)
        await asyncio.sleep(20)
        assert lag_s(hub) < 1


@in_virtual_time
async def test_a_server_that_is_behind_at_each_report_but_advances_is_no_lag():
    async with running() as (world, hub, other):
        world.serving().hindrance = other.hindrance = "the server is still catching up"
        for number in range(120):
            world.cluster.register(f"n{number}", "busy")
            await asyncio.sleep(0.5)
            assert lag_s(hub) < 5
