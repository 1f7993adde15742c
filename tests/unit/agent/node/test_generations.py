"""What gossip does with the generations that processes report."""

import asyncio

import pytest

from rostra.agent.node.generations import Generation, LatestGenerations, Store
from rostra.agent.node.link import Link
from rostra.errors import Conflict
from tests.support.virtual_time import in_virtual_time

from .small_node import own, running


def link_with(world, generation):
    """None stands for an older release."""
    process, store = own("local"), Store("local", None)
    if generation is not None:
        store.generation, process.stores = generation, {"local": store}
    return Link(process, world.channel)


async def visit(world, generation):
    link = link_with(world, generation)
    await link.start()
    await link.stop()


@pytest.mark.parametrize("former", [Generation(4, "a"), Generation(5, "another copy")])
@in_virtual_time
async def test_a_process_that_has_missed_its_successor_is_refused_although_the_role_is_free(former):
    async with running() as world:
        await world.gossip()
        await visit(world, Generation(5, "b"))
        with pytest.raises(Conflict, match="has newer data"):
            await visit(world, former)
        await visit(world, Generation(5, "b"))


@in_virtual_time
async def test_after_an_older_release_has_had_the_role_any_store_counts_as_current():
    async with running() as world:
        relay = await world.gossip()
        for generation in (Generation(5, "b"), None, Generation(1, "a")):
            await visit(world, generation)
        assert (await relay.GetList(None, None)).generations["local"].id == "a"


@pytest.mark.parametrize("has_claimed", [False, True])
@in_virtual_time
async def test_a_process_yields_to_the_current_store_until_it_claims_a_generation(has_claimed):
    async with running() as world:
        await world.gossip()
        await visit(world, Generation(5, "b"))
        interim = link_with(world, Generation(6, "a") if has_claimed else Generation(5))
        await interim.start()
        serving = asyncio.create_task(interim.run())
        if has_claimed:
            with pytest.raises(Conflict):
                await visit(world, Generation(5, "b"))
            assert serving.cancel()
        else:
            await visit(world, Generation(5, "b"))
            with pytest.raises(Conflict, match="takes over"):
                await serving
        await interim.stop()


def test_gossip_reads_the_generations_from_among_the_other_keys_of_its_file():
    latest = LatestGenerations((), ())
    latest.record(["consensus", "local"], {"consensus": Generation(2, "a"), "local": Generation(3, "b")})
    assert LatestGenerations(["local", "at:local:1:2", "boot:x", *latest.keys], ["local"]).by_role == {"local": Generation(3, "b")}


def test_a_corrupt_file_loses_no_registration(tmp_path):
    (tmp_path / "local").mkdir()
    (registrations := tmp_path / "local/registrations.mdb").touch()
    (tmp_path / "local.generation").write_bytes(b"\0\0")
    store = Store("local", tmp_path)
    store.load(has_data=True)
    store.compare(latest := Generation(5, "b"))
    assert (registrations.exists(), store.generation) == (True, latest)
