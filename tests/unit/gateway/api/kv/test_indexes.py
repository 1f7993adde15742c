"""Plain and blocking reads of keys give the same index."""

import pytest

from tests.support.small_tables import shrink_tables


@pytest.fixture(autouse=True)
def small(monkeypatch):
    shrink_tables(monkeypatch)


async def index_of(world, target):
    index = (await world.get(f"/v1/kv/{target}")).index
    assert (await world.get(f"/v1/kv/{target}&index={index}&wait=1ms")).index == index
    return index


@pytest.mark.parametrize("form", ["recurse", "keys"])
async def test_the_index_of_an_unchanged_prefix_stays(world, form):
    written = (await world.put("/v1/kv/config/a", b"")).index
    for number in range(30):
        await world.put(f"/v1/kv/jobs/{number}", b"")
        await world.ask("DELETE", f"/v1/kv/jobs/{number}")
        if number % 7 == 0:
            assert await index_of(world, f"config/?{form}") == written
            await index_of(world, f"jobs/0?{form}")


@pytest.mark.ci
@pytest.mark.parametrize("form", ["raw", "recurse", "keys"])
async def test_the_index_of_a_missing_key_does_not_fall_after_its_directory_is_deleted(world, form):
    await world.put("/v1/kv/folder/a", b"")
    before = await index_of(world, f"folder/missing?{form}")
    await world.ask("DELETE", "/v1/kv/folder/?recurse")
    assert await index_of(world, f"folder/missing?{form}") >= before
